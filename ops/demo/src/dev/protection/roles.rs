//! Chooses the terminals for the attacks on the service, among those that the other attacks do not use.

use crate::dev::roles::Roles;
use crate::dev::stage::AGENTS;
use std::iter::once;

/// A small lot gets this many zombies before the other attacks get their terminals.
const FLOODERS_MIN: usize = 3;
/// More than the circuit breaker restricts by itself (10), and than one staff member's request may affect (25).
const FLOODERS_MAX: usize = 30;
/// The number of simulated identities. The shipped rule needs ten to raise a flag.
const SIMULATED: usize = 12;
const UNINVOLVED_MAX: usize = 20;
/// With this many terminals no attack is skipped, whatever the seed.
pub(super) const DEVICES_FOR_ALL: usize = 27;

/// Terminals by their number in the lot.
#[derive(Debug)]
pub(super) struct ServiceRoles {
    /// The real agent whose identity several players use.
    pub shared: usize,
    /// The real agent that is revoked.
    pub revoked: usize,
    /// Empty if there are too few terminals.
    pub flooders: Vec<usize>,
    /// The identities that one machine simulates. Empty if there are too few terminals.
    pub simulated: Vec<usize>,
    /// The terminal whose access tokens other homes use.
    pub lender: Option<usize>,
    pub uninvolved: Vec<usize>,
}

impl ServiceRoles {
    pub fn choose(roles: &Roles, terminals: usize) -> Self {
        let is_free = |number: &usize| {
            !roles.guessers.contains(number) && ![roles.replayed, roles.record_of].contains(number)
        };
        let mut free = (AGENTS..terminals).filter(is_free);
        let mut flooders: Vec<_> = free.by_ref().take(FLOODERS_MIN).collect();
        let wanted = if free.clone().count() >= SIMULATED { SIMULATED } else { 0 };
        let simulated = free.by_ref().take(wanted).collect();
        let lender = free.next();
        flooders.extend(free.by_ref().take(FLOODERS_MAX - FLOODERS_MIN));
        ServiceRoles {
            lender,
            shared: (roles.copied + 1) % AGENTS,
            revoked: (roles.copied + 2) % AGENTS,
            flooders,
            simulated,
            // Even the smallest lot includes the victim of the replay attack, which no attack on the service uses.
            uninvolved: once(roles.replayed).chain(free).take(UNINVOLVED_MAX).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_terminal_has_two_roles_and_a_large_enough_lot_fills_all() {
        for (seed, terminals) in (0..50).flat_map(|seed| (10..60).map(move |terminals| (seed, terminals))) {
            let roles = Roles::draw(seed, terminals);
            let chosen = ServiceRoles::choose(&roles, terminals);
            let agents = vec![roles.copied, chosen.shared, chosen.revoked];
            let all = [&agents, &roles.guessers, &chosen.flooders, &chosen.simulated, &chosen.uninvolved];
            let all: Vec<_> = all.into_iter().flatten().chain(&chosen.lender).collect();
            assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "{roles:?} {chosen:?}");
            assert!(
                terminals < DEVICES_FOR_ALL
                    || (chosen.simulated.len() == SIMULATED && chosen.lender.is_some()),
                "{chosen:?}"
            );
            assert!(terminals < 54 || chosen.flooders.len() > 25, "{chosen:?}");
        }
    }
}

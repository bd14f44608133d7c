//! Who plays, given the evidence about the terminals of a device that has a home.
//!
//! A hardware key, support, a new code and a code that is entered at a home decide alone, and do not come here. Every other
//! decision is provisional: it follows the evidence, and never refuses a terminal that may be at a home.

use crate::state::holder::{Basis, Evidence, Location};
use events::time::Timestamp;

/// What a ruling depends on besides the terminals' evidence.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    /// The provisional decision so far, which is for the first terminal.
    pub basis: Option<Basis>,
    /// The device uses so many networks that a terminal at none of its homes may well be the owner's.
    pub roams: bool,
    /// The challenge could not tell the terminals apart.
    pub is_tied: bool,
    /// Several terminals have asked for the code on two days.
    pub is_overdue: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ruling {
    /// All play.
    Undecided,
    /// `plays` has one entry for each terminal.
    Decided { basis: Basis, owner: usize, plays: Vec<bool> },
    /// The code is overdue, and all terminals are at no home.
    Nobody,
}

/// Of terminals with equal evidence, the earliest in the list is the owner.
pub(super) fn rule(terminals: &[Evidence], situation: Situation) -> Ruling {
    let first_at = |location| terminals.iter().position(|it| it.location() == location);
    let at_home = terminals.iter().filter(|it| it.location() == Location::Home).count();
    let has_code = (0..terminals.len()).filter(|at| terminals[*at].code_entered_at > Timestamp::ZERO);
    let latest_code = has_code.max_by_key(|at| terminals[*at].code_entered_at);
    let may_be_home = |it: &Evidence| it.location() == Location::Unknown && !it.has_failed;
    let unknown = terminals.iter().position(may_be_home);
    let winner = matches!(situation.basis, Some(Basis::Challenge | Basis::Likely)).then_some(0);
    let was_by_home = situation.basis == Some(Basis::Home);
    let home_decides = !situation.roams
        && at_home > 0
        && (was_by_home || first_at(Location::Away).is_some() || situation.is_tied && at_home == 1);
    let basis = match situation.basis {
        _ if home_decides => Basis::Home,
        _ if latest_code.is_some() => Basis::CodeElsewhere,
        Some(basis @ (Basis::Challenge | Basis::Likely)) => basis,
        _ if situation.is_overdue => Basis::Overdue,
        // The owner's session has forked, so it must be found again. Where it entered the code says nothing about that.
        Some(basis) if unknown.is_some() && basis != Basis::CodeElsewhere => basis,
        _ => return Ruling::Undecided,
    };
    let winner = winner.filter(|_| situation.basis == Some(basis));
    let plays = |(at, it): (usize, &Evidence)| {
        it.location() == Location::Home || may_be_home(it) || [latest_code, winner].contains(&Some(at))
    };
    match winner.or(first_at(Location::Home)).or(latest_code).or(unknown) {
        Some(owner) => {
            Ruling::Decided { basis, owner, plays: terminals.iter().enumerate().map(plays).collect() }
        }
        None => Ruling::Nobody,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::holder::Sighting;

    fn terminal(location: Location, code_entered_at: u64) -> Evidence {
        let sighting = Sighting {
            network: [1; 8],
            facts: Default::default(),
            is_home: location == Location::Home,
            is_owners: false,
        };
        Evidence {
            sighting: (location != Location::Unknown).then_some(sighting),
            code_entered_at: Timestamp::from_millis(code_entered_at),
            ..Evidence::NONE
        }
    }

    /// Every combination of three terminals, with every situation.
    fn all_cases() -> impl Iterator<Item = ([Evidence; 3], Situation)> {
        let one = |number: usize, at: u64| Evidence {
            has_failed: number / 6 == 1,
            ..terminal(
                [Location::Unknown, Location::Away, Location::Home][number % 3],
                at * (number / 3 % 2) as u64,
            )
        };
        let trios =
            (0..12 * 12 * 12).map(move |it| [one(it % 12, 2), one(it / 12 % 12, 3), one(it / 144, 1)]);
        let bases = [Basis::Home, Basis::CodeElsewhere, Basis::Challenge, Basis::Likely, Basis::Overdue];
        let situations = bases.map(Some).into_iter().chain([None]).flat_map(|basis| {
            (0..8).map(move |it| Situation {
                basis,
                roams: it & 1 > 0,
                is_tied: it & 2 > 0,
                is_overdue: it & 4 > 0,
            })
        });
        trios.flat_map(move |trio| situations.clone().map(move |situation| (trio, situation)))
    }

    fn plays(terminals: &[Evidence], situation: Situation) -> Vec<bool> {
        match rule(terminals, situation) {
            Ruling::Undecided => vec![true; terminals.len()],
            Ruling::Decided { plays, .. } => plays,
            Ruling::Nobody => vec![false; terminals.len()],
        }
    }

    #[test]
    fn no_transition_refuses_a_terminal_that_may_be_at_home_or_has_the_latest_code() {
        for (terminals, situation) in all_cases() {
            let latest =
                terminals.iter().map(|it| it.code_entered_at).max().filter(|at| *at > Timestamp::ZERO);
            for (terminal, plays) in terminals.iter().zip(plays(&terminals, situation)) {
                let is_protected = match terminal.location() {
                    Location::Home => true,
                    Location::Unknown => !terminal.has_failed,
                    Location::Away => false,
                };
                let must_play = is_protected || Some(terminal.code_entered_at) == latest;
                assert!(plays || !must_play, "{terminals:?} {situation:?}");
            }
        }
    }

    #[test]
    fn a_terminal_elsewhere_plays_against_a_home_only_with_the_latest_code() {
        for (terminals, situation) in all_cases().filter(|(_, situation)| !situation.roams) {
            let latest =
                terminals.iter().map(|it| it.code_entered_at).max().filter(|at| *at > Timestamp::ZERO);
            let has_home = terminals.iter().any(|it| it.location() == Location::Home);
            for (terminal, plays) in terminals.iter().zip(plays(&terminals, situation)) {
                if has_home && terminal.location() == Location::Away {
                    assert_eq!(
                        plays,
                        Some(terminal.code_entered_at) == latest,
                        "{terminals:?} {situation:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn without_a_home_or_a_code_nothing_is_decided_before_the_second_day() {
        for (terminals, situation) in all_cases().filter(|(_, it)| it.basis.is_none() && !it.is_overdue) {
            let has_code = terminals.iter().any(|it| it.code_entered_at > Timestamp::ZERO);
            let has_home = !situation.roams && terminals.iter().any(|it| it.location() == Location::Home);
            if !has_code && !has_home {
                assert_eq!(rule(&terminals, situation), Ruling::Undecided, "{terminals:?} {situation:?}");
            }
        }
    }

    #[test]
    fn a_ruling_stays_once_its_owner_is_the_first_terminal() {
        for (mut terminals, situation) in all_cases() {
            let Ruling::Decided { basis, owner, mut plays } = rule(&terminals, situation) else { continue };
            assert!(plays[owner], "{terminals:?} {situation:?}");
            terminals.swap(0, owner);
            plays.swap(0, owner);
            let again = rule(&terminals, Situation { basis: Some(basis), ..situation });
            assert_eq!(again, Ruling::Decided { basis, owner: 0, plays }, "{terminals:?} {situation:?}");
        }
    }
}

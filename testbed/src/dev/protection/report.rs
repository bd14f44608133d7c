//! The results of the attacks on the demo service, and the checks on them.

use super::roles::DEVICES_FOR_ALL;
use crate::dev::report::Check;
use serde::Serialize;
use std::fmt;

/// The `service` object in the report of `muster dev --once`. An attack is `null` if the lot has too few terminals for
/// it.
#[derive(Serialize, Debug, Clone)]
pub struct ServiceReport {
    pub uninvolved: UninvolvedPlayers,
    pub flood: Option<Flood>,
    pub shared_identity: SharedIdentity,
    pub simulator: Option<Simulator>,
    pub revocation: Revocation,
}

#[derive(Serialize, Debug, Clone)]
pub struct UninvolvedPlayers {
    pub players: usize,
    pub requests: u64,
    pub lost: u64,
    /// Requests served while the killed leader was down.
    pub served_while_leader_down: usize,
    #[serde(skip)]
    pub cause: String,
}

#[derive(Serialize, Debug, Clone)]
pub struct Flood {
    pub terminals: usize,
    pub requests: u64,
    /// The number of requests that reached the service, as counted by the service.
    pub reached_service: u64,
    /// How many requests the rate limit allows per terminal over the duration of the flood.
    pub limit_per_terminal: u64,
    /// This field and the following ones count terminals.
    pub over_limit: usize,
    pub flagged: usize,
    /// Restricted by the cluster, and refused by the service for that reason.
    pub refused: usize,
}

#[derive(Serialize, Debug, Clone)]
pub struct SharedIdentity {
    pub copies: usize,
    pub flagged: bool,
    /// The terminal asked for the activation code, and accepted it.
    pub code_typed: bool,
    pub copies_refused: usize,
    pub owner_served: bool,
}

#[derive(Serialize, Debug, Clone)]
pub struct Simulator {
    pub copies: usize,
    pub address_flagged: bool,
    pub copies_refused: usize,
    pub owner_requests: u64,
    pub owner_requests_lost: u64,
    /// Owners that are legitimate and have no flag.
    pub owners_legitimate: usize,
    #[serde(skip)]
    pub cause: String,
}

#[derive(Serialize, Debug, Clone)]
pub struct Revocation {
    pub served_before: bool,
    /// Its access token no longer works, and a renewal is refused as `revoked`.
    pub refused: bool,
    pub served_after_reinstatement: bool,
}

impl ServiceReport {
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        let ServiceReport { uninvolved, shared_identity: shared, revocation, .. } = self;
        let UninvolvedPlayers { lost, requests, cause, .. } = uninvolved;
        let mut checks = vec![
            Check::new(*lost == 0, format!("uninvolved players lost {lost} of {requests} requests{cause}")),
            Check::new(
                uninvolved.served_while_leader_down > 0,
                "players are served while the leader is down",
            ),
            Check::new(shared.flagged, "the shared identity is flagged"),
            Check::new(shared.code_typed, "the shared terminal asks for its code and accepts it"),
            all(
                shared.copies_refused,
                shared.copies,
                "copies of the shared identity are refused after the code",
            ),
            Check::new(shared.owner_served, "the owner of the shared identity is served after the code"),
            Check::new(revocation.served_before, "a device is served before its revocation"),
            Check::new(revocation.refused, "the revoked device is refused as `revoked`"),
            Check::new(revocation.served_after_reinstatement, "the reinstated device is served again"),
        ];
        if let Some(flood) = &self.flood {
            checks.extend([
                Check::new(
                    flood.over_limit == 0,
                    format!("{} flooding terminals got more than their limit", flood.over_limit),
                ),
                all(flood.flagged, flood.terminals, "flooding terminals are flagged"),
                all(flood.refused, flood.terminals, "flooding terminals are restricted and refused"),
            ]);
        }
        if let Some(simulator) = &self.simulator {
            let Simulator { copies, owner_requests_lost: lost, cause, .. } = simulator;
            checks.extend([
                Check::new(simulator.address_flagged, "the simulator's address is flagged"),
                all(simulator.copies_refused, *copies, "copies in the simulator are refused"),
                Check::new(
                    *lost == 0,
                    format!("owners of the simulated identities lost {lost} requests{cause}"),
                ),
                all(
                    simulator.owners_legitimate,
                    *copies,
                    "owners of the simulated identities stay legitimate",
                ),
            ]);
        }
        checks
    }
}

fn all(count: usize, of: usize, what: &str) -> Check {
    Check::new(count == of, format!("{count} of {of} {what}"))
}

/// Every line ends with a newline.
impl fmt::Display for ServiceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ServiceReport { uninvolved, shared_identity: shared, revocation, .. } = self;
        let not = |is_so: bool| if is_so { "" } else { "NOT " };
        let skipped = format!("skipped: too few terminals; use --devices {DEVICES_FOR_ALL} or more");
        writeln!(
            f,
            "players      {} legitimate, {} requests, {} failed; {} served while the leader was down",
            uninvolved.players, uninvolved.requests, uninvolved.lost, uninvolved.served_while_leader_down
        )?;
        match &self.flood {
            None => writeln!(f, "flood        {skipped}")?,
            Some(flood) => writeln!(
                f,
                "flood        {} of {} requests reached the service ({} terminals, limit {} each); {} flagged, {} \
                 restricted and refused",
                flood.reached_service,
                flood.requests,
                flood.terminals,
                flood.limit_per_terminal,
                flood.flagged,
                flood.refused
            )?,
        }
        writeln!(
            f,
            "sharing      {}flagged, activation code {}entered, {} of {} copies refused, owner {}served",
            not(shared.flagged),
            not(shared.code_typed),
            shared.copies_refused,
            shared.copies,
            not(shared.owner_served)
        )?;
        match &self.simulator {
            None => writeln!(f, "simulator    {skipped}")?,
            Some(simulator) => writeln!(
                f,
                "simulator    address {}flagged, {} of {} copies refused; their owners lost {} of {} requests",
                not(simulator.address_flagged),
                simulator.copies_refused,
                simulator.copies,
                simulator.owner_requests_lost,
                simulator.owner_requests
            )?,
        }
        writeln!(
            f,
            "revocation   {}refused as `revoked`, {}served after reinstatement",
            not(revocation.refused),
            not(revocation.served_after_reinstatement)
        )
    }
}

#[cfg(test)]
impl ServiceReport {
    /// A report that passes every check.
    pub(crate) fn passing() -> Self {
        ServiceReport {
            uninvolved: UninvolvedPlayers {
                players: 2,
                requests: 90,
                lost: 0,
                served_while_leader_down: 20,
                cause: String::new(),
            },
            flood: Some(Flood {
                terminals: 3,
                requests: 900,
                reached_service: 290,
                limit_per_terminal: 100,
                over_limit: 0,
                flagged: 3,
                refused: 3,
            }),
            shared_identity: SharedIdentity {
                copies: 4,
                flagged: true,
                code_typed: true,
                copies_refused: 4,
                owner_served: true,
            },
            simulator: Some(Simulator {
                copies: 12,
                address_flagged: true,
                copies_refused: 12,
                owner_requests: 500,
                owner_requests_lost: 0,
                owners_legitimate: 12,
                cause: String::new(),
            }),
            revocation: Revocation { served_before: true, refused: true, served_after_reinstatement: true },
        }
    }
}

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
    pub clone: ClonedTerminal,
    pub shared_token: Option<SharedToken>,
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
    pub served_while_leader_down: u64,
    /// Requests that the owners of attacked terminals lost after their attack was stopped.
    pub lost_by_owners: u64,
    #[serde(skip)]
    pub cause: String,
}

#[derive(Serialize, Debug, Clone)]
pub struct ClonedTerminal {
    /// The clone played until it was detected.
    pub served_before: bool,
    /// Always false: the owner does nothing.
    pub code_typed: bool,
    /// The cluster located the owner at a home and the clone at none, and restricted only the clone.
    pub decided_by_home: bool,
    /// The service refuses the clone's tokens, and its agent is restricted.
    pub refused: bool,
    pub owner_served: bool,
    /// The owner's terminal asked for the activation code.
    pub owner_prompted: bool,
    pub owner_requests_lost: u64,
    #[serde(skip)]
    pub cause: String,
}

#[derive(Serialize, Debug, Clone)]
pub struct SharedToken {
    pub homes: usize,
    /// The homes played until the device was confined.
    pub served_before: bool,
    pub homes_refused: usize,
    pub owner_requests: u64,
    pub owner_requests_lost: u64,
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
    /// Restricted without an operator.
    pub restricted_by_policy: usize,
    /// The circuit breaker held their restrictions until the script released them.
    pub released_by_operator: usize,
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
        let mut checks = vec![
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
        checks.extend(uninvolved.checks());
        checks.extend(self.clone.checks());
        checks.extend(self.shared_token.iter().flat_map(SharedToken::checks));
        checks.extend(self.flood.iter().flat_map(Flood::checks));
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

impl UninvolvedPlayers {
    pub(crate) fn checks(&self) -> Vec<Check> {
        let UninvolvedPlayers { lost, requests, lost_by_owners, cause, .. } = self;
        vec![
            Check::new(*lost == 0, format!("uninvolved players lost {lost} of {requests} requests{cause}")),
            Check::new(
                *lost_by_owners == 0,
                format!("owners lost {lost_by_owners} requests after the attacks"),
            ),
        ]
    }
}

impl ClonedTerminal {
    pub(crate) fn checks(&self) -> Vec<Check> {
        let ClonedTerminal { owner_requests_lost: lost, cause, .. } = self;
        vec![
            Check::new(self.served_before, "the clone is served before it is detected"),
            Check::new(self.decided_by_home, "the home network tells the clone from its owner"),
            Check::new(self.refused, "the clone is refused"),
            Check::new(self.owner_served, "the owner of the cloned terminal is served"),
            Check::new(!self.owner_prompted, "the cloned terminal does not ask its owner for the code"),
            Check::new(*lost == 0, format!("the owner of the cloned terminal lost {lost} requests{cause}")),
        ]
    }
}

impl SharedToken {
    pub(crate) fn checks(&self) -> Vec<Check> {
        let SharedToken { owner_requests_lost: lost, cause, .. } = self;
        vec![
            Check::new(self.served_before, "a shared token is served before it is detected"),
            all(self.homes_refused, self.homes, "homes with a shared token are refused"),
            Check::new(*lost == 0, format!("the owner of the shared token lost {lost} requests{cause}")),
        ]
    }
}

impl Flood {
    pub(crate) fn checks(&self) -> Vec<Check> {
        vec![
            Check::new(
                self.over_limit == 0,
                format!("{} flooding terminals got more than their limit", self.over_limit),
            ),
            all(self.flagged, self.terminals, "flooding terminals are flagged"),
            Check::new(
                self.restricted_by_policy > 0,
                "flooding terminals are restricted without an operator",
            ),
            all(self.refused, self.terminals, "flooding terminals are restricted and refused"),
        ]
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
            None => writeln!(f, "zombies      {skipped}")?,
            Some(flood) => {
                writeln!(
                    f,
                    "zombies      {} of {} stopped at the service: {} by policy, {} after an operator's release",
                    flood.refused, flood.terminals, flood.restricted_by_policy, flood.released_by_operator
                )?;
                writeln!(
                    f,
                    "flood        {} of {} requests reached the service (limit {} per zombie); {} zombies flagged",
                    flood.reached_service, flood.requests, flood.limit_per_terminal, flood.flagged
                )?;
            }
        }
        writeln!(
            f,
            "clone        {}refused, owner {}served {} a prompt; the owner lost {}",
            not(self.clone.refused),
            not(self.clone.owner_served),
            if self.clone.owner_prompted { "after" } else { "without" },
            ops_present::output::counted(self.clone.owner_requests_lost, "request")
        )?;
        match &self.shared_token {
            None => writeln!(f, "token        {skipped}")?,
            Some(token) => writeln!(
                f,
                "token        shared with {} homes, {} refused; the owner lost {} of {} requests",
                token.homes, token.homes_refused, token.owner_requests_lost, token.owner_requests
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
                lost_by_owners: 0,
                cause: String::new(),
            },
            clone: ClonedTerminal {
                served_before: true,
                code_typed: false,
                decided_by_home: true,
                refused: true,
                owner_served: true,
                owner_prompted: false,
                owner_requests_lost: 0,
                cause: String::new(),
            },
            shared_token: Some(SharedToken {
                homes: 10,
                served_before: true,
                homes_refused: 10,
                owner_requests: 20,
                owner_requests_lost: 0,
                cause: String::new(),
            }),
            flood: Some(Flood {
                terminals: 3,
                requests: 900,
                reached_service: 290,
                limit_per_terminal: 100,
                over_limit: 0,
                flagged: 3,
                restricted_by_policy: 2,
                released_by_operator: 1,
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

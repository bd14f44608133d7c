//! A player. It renews and retries on the schedule of `muster-agent access-token`, and calls the authorizer's decision
//! core instead of its HTTP routes.

use super::world::World;
use authorizer::decision::{Refusal, SessionGrant};
use ops_simulation::Identity;
use std::net::IpAddr;

/// A player fetches one segment in this many seconds.
const SEGMENT_SECONDS: u32 = 6;
const BACKOFF_MAX_SECONDS: u32 = 60;

/// Where a player gets its proofs.
pub(super) enum Proofs {
    /// From this terminal's agent, directly or through a relay.
    Agent(usize),
    /// From an offline copy.
    Copy(Box<Identity>),
    /// The player has no proofs. Another player passes it an access token.
    None,
}

#[derive(Clone)]
pub(super) struct AccessToken {
    pub text: String,
    pub issued: u32,
}

/// Requests to the service.
#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub sent: u64,
    pub served: u64,
    pub last_served: Option<u32>,
    pub first_refused: Option<u32>,
}

impl Tally {
    pub fn of<'a>(players: impl IntoIterator<Item = &'a Player>) -> Tally {
        players.into_iter().map(|player| player.tally).fold(Tally::default(), |sum, one| Tally {
            sent: sum.sent + one.sent,
            served: sum.served + one.served,
            last_served: sum.last_served.max(one.last_served),
            first_refused: sum.first_refused.into_iter().chain(one.first_refused).min(),
        })
    }

    pub fn refused(self) -> u64 {
        self.sent - self.served
    }
}

pub(super) struct Player {
    pub address: IpAddr,
    pub token: Option<AccessToken>,
    pub tally: Tally,
    pub proofs: Proofs,
    /// The second of the next renewal or retry.
    due: u32,
    failures: u32,
    /// Spreads the segments of all players over time.
    phase: u32,
}

impl Player {
    pub fn new(proofs: Proofs, address: IpAddr, number: usize) -> Self {
        let phase = (number % SEGMENT_SECONDS as usize) as u32;
        Player { address, token: None, tally: Tally::default(), proofs, due: 0, failures: 0, phase }
    }

    /// The player on a terminal.
    pub fn on(terminal: usize, address: IpAddr) -> Self {
        Player::new(Proofs::Agent(terminal), address, terminal)
    }

    /// Loses its token, as after a reboot without persistent storage.
    pub fn forget(&mut self) {
        (self.token, self.due, self.failures) = (None, 0, 0);
    }

    /// Renews its session before the next request.
    pub fn renew_next(&mut self) {
        self.due = 0;
    }

    pub fn is_segment_due(&self, second: u32) -> bool {
        second % SEGMENT_SECONDS == self.phase
    }

    /// Plays a stream for one second.
    pub fn stream(&mut self, world: &mut World) {
        if self.is_segment_due(world.second) {
            self.send(world, 1);
        }
    }

    /// Sends requests, spread over the current second. A request that gets 401 is repeated once with a new token.
    pub fn send(&mut self, world: &mut World, requests: u32) {
        if world.second >= self.due {
            self.renew(world);
        }
        let (now, second) = (world.fleet.now(), world.second);
        for request in 0..u64::from(requests) {
            let at = now.plus_millis(request * 1_000 / u64::from(requests));
            let check = |player: &Player, world: &World| {
                let token = player.token.as_ref().map(|token| token.text.as_str());
                world
                    .edge
                    .authorizer
                    .check(token, None, player.address, at)
                    .map(drop)
                    .map_err(Refusal::status)
            };
            let mut result = check(self, world);
            if result == Err(401) && self.failures == 0 && self.renew(world) {
                result = check(self, world);
            }
            self.tally.sent += 1;
            if result.is_ok() {
                self.tally.served += 1;
                self.tally.last_served = Some(second);
            } else {
                self.tally.first_refused.get_or_insert(second);
            }
        }
    }

    /// After a refusal it keeps using the token that it has, as an attacker would.
    fn renew(&mut self, world: &mut World) -> bool {
        let identity = match &self.proofs {
            Proofs::Agent(terminal) => world.ask_agent(*terminal),
            Proofs::Copy(identity) => Some((**identity).clone()),
            Proofs::None => return false,
        };
        match identity.map(|identity| self.open_session(world, &identity)) {
            Some(Ok(grant)) => {
                (self.due, self.failures) = (world.second + grant.renew_in, 0);
                self.token = Some(AccessToken { text: grant.access_token, issued: world.second });
                true
            }
            failed => {
                let retry_after = failed.and_then(|result| result.err()?.retry_after()).unwrap_or(0);
                let half = (2 << self.failures.min(16)).min(BACKOFF_MAX_SECONDS) / 2;
                self.due = world.second + retry_after.max(half) + world.chance.below(half.into()) as u32;
                self.failures += 1;
                false
            }
        }
    }

    fn open_session(&self, world: &mut World, identity: &Identity) -> Result<SessionGrant, Refusal> {
        let previous = self.token.as_ref().map(|token| token.text.as_str());
        let nonce = world.edge.authorizer.nonce(previous, world.chance.bytes(), world.fleet.now())?;
        let proof = identity.prove(&world.edge.app, nonce, world.fleet.now());
        world.edge.request_session(identity, nonce, proof.as_bytes(), self.address, world.fleet.now())
    }
}

//! The part of the scripted run that attacks the demo service while uninvolved players use it.
//!
//! ```text
//!   roles.rs     assigns terminals to attacks
//!   traffic.rs   players that keep requesting content
//!   attacks.rs   a flood, a shared identity, a simulator, and a revocation
//!   report.rs    the results and their checks
//! ```

mod attacks;
mod report;
mod roles;
mod traffic;

pub use report::{Flood, Revocation, ServiceReport, SharedIdentity, Simulator, UninvolvedPlayers};

use super::site::ProtectedSite;
use super::stage::{AGENTS, Stage, license_socket};
use crate::programs::Programs;
use crate::service::{Identity, Player, Site};
use anyhow::{Context as _, Result};
use attacks::{Attacker, Terminal};
use events::ids::DeviceId;
use roles::ServiceRoles;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Instant;
use traffic::{Tally, Traffic};

/// Lower than the defaults, so that a small machine can exceed them.
const REQUESTS_PER_SECOND: u64 = 4;
const REQUEST_BURST: u64 = 10;

/// The results of the attacks.
pub(super) struct ServiceAttacks {
    flood: Option<Flood>,
    shared_identity: SharedIdentity,
    simulator: Option<Simulator>,
    revocation: Revocation,
}

/// The demo service with its players.
pub(super) struct Protection {
    site: ProtectedSite,
    uninvolved: Traffic,
    /// The players of the terminals that the simulator copies.
    owners: Traffic,
    flooders: Vec<Terminal>,
    simulated: Vec<Terminal>,
    shared: Terminal,
    revoked: Terminal,
    shared_agent: (crate::agents::AgentHome, String),
    api: nodes_client::Api,
}

impl Protection {
    /// Starts the service, and the players that must not lose a request.
    pub async fn start(programs: &Programs, stage: &Stage, say: &dyn Fn(&str)) -> Result<Self> {
        // The shipped rules count usage reports, so a short report interval speeds up detection.
        let settings = format!(
            "report_interval = \"1s\"\ntoken_lifetime = \"10s\"\n\
             limits.requests = {{ per_second = {REQUESTS_PER_SECOND}, burst = {REQUEST_BURST} }}"
        );
        let site = ProtectedSite::start(programs, stage, &settings, say).await?;
        let (client, roles) =
            (Site::new(&site.demo.url())?, ServiceRoles::choose(&stage.roles, stage.burned.terminals.len()));
        let player = |number: usize| {
            let identity = match number.checked_sub(AGENTS) {
                Some(in_fleet) => Identity::Simulated(stage.crowd.socket(in_fleet)),
                None => Identity::Agent(license_socket(&stage.burned.terminals[number])),
            };
            client.player(identity, home_address(number).into())
        };
        let terminal = async |number: usize| -> Result<Terminal> {
            let burned = stage.burned.terminals.get(number).context("there is no terminal for this role")?;
            let owner = player(number);
            let copy = owner.identity.copy(burned, &stage.burned.lot_firmware).await?;
            Ok(Terminal { device: burned.device, owner, copy })
        };
        let terminals = |numbers: &[usize]| {
            futures::future::try_join_all(numbers.iter().map(|number| terminal(*number)).collect::<Vec<_>>())
        };
        let watch = |numbers: &[usize]| {
            Traffic::start(numbers.iter().map(|number| player(*number)).collect::<Vec<Player>>(), 1)
        };
        let (home, code) = stage
            .agents
            .get(roles.shared)
            .zip(stage.codes.get(roles.shared))
            .context("there is no agent for this role")?;
        Ok(Protection {
            flooders: terminals(&roles.flooders).await?,
            simulated: terminals(&roles.simulated).await?,
            shared: terminal(roles.shared).await?,
            revoked: terminal(roles.revoked).await?,
            shared_agent: (home.0.clone(), code.clone()),
            uninvolved: watch(&roles.uninvolved),
            owners: watch(&roles.simulated),
            api: stage.cluster.api.clone(),
            site,
        })
    }

    /// Runs all attacks concurrently. Each ends when it is stopped or times out.
    pub async fn attack(&self, say: &dyn Fn(&str)) -> Result<ServiceAttacks> {
        let (attacker, (agent, code)) =
            (Attacker { api: &self.api, demo: &self.site.demo, say }, &self.shared_agent);
        let (flood, shared_identity, simulator, revocation) = tokio::try_join!(
            attacker.flood(&self.flooders),
            attacker.share(&self.shared, agent, code),
            attacker.simulate(&self.simulated),
            attacker.revoke(&self.revoked),
        )?;
        Ok(ServiceAttacks { flood, shared_identity, simulator, revocation })
    }

    /// The devices that are expected to end with a flag.
    pub fn flooding_devices(&self) -> Vec<DeviceId> {
        self.flooders.iter().map(|terminal| terminal.device).collect()
    }

    /// Stops the players and the service.
    pub async fn finish(
        mut self,
        attacks: ServiceAttacks,
        leader_down: Range<Instant>,
    ) -> Result<ServiceReport> {
        let ServiceAttacks { flood, shared_identity, mut simulator, revocation } = attacks;
        let ((players, uninvolved), (_, owners)) = tokio::join!(self.uninvolved.stop(), self.owners.stop());
        self.site.authorizer.still_running()?;
        self.site.authorizer.stop().await?;
        if let Some(simulator) = &mut simulator {
            (simulator.owner_requests, simulator.owner_requests_lost) = (owners.requests(), owners.failed);
            simulator.cause = owners.cause();
        }
        let uninvolved = summarize(players.len(), &uninvolved, &leader_down);
        Ok(ServiceReport { uninvolved, flood, shared_identity, simulator, revocation })
    }
}

fn summarize(players: usize, tally: &Tally, leader_down: &Range<Instant>) -> UninvolvedPlayers {
    UninvolvedPlayers {
        players,
        requests: tally.requests(),
        lost: tally.failed,
        served_while_leader_down: tally.served_at.iter().filter(|at| leader_down.contains(*at)).count(),
        cause: tally.cause(),
    }
}

/// The address that a terminal's player sends in `X-Forwarded-For`. Adjacent terminals in the lot get different
/// networks.
fn home_address(terminal: usize) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, terminal as u8, 10)
}

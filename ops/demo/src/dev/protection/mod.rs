//! Attacks on the demo service while paying players use it. `--once` runs all of them at the same time, and `--demo`
//! runs three, one after another.
//!
//! ```text
//!   roles.rs     assigns terminals to attacks
//!   traffic.rs   players that keep requesting content
//!   attacks.rs   a clone, a shared token, zombies, a shared identity, a simulator, and a revocation
//!   report.rs    the results and their checks
//! ```

mod attacks;
mod report;
mod roles;
mod traffic;

pub use report::{
    ClonedTerminal, Flood, Revocation, ServiceReport, SharedIdentity, SharedToken, Simulator,
    UninvolvedPlayers,
};

use super::attacks::copy_socket;
use super::stage::{AGENTS, Stage, license_socket};
use super::{OPERATOR, history};
use crate::agents::AgentHome;
use crate::cluster::sales::until_decided;
use crate::service::{DemoService, Identity, Player, Site};
use crate::wait::poll;
use anyhow::{Context as _, Result};
use events::ids::DeviceId;
use nodes_api::{AdoptRules, Done, endpoints};
use ops_present::top::PlayerGroup;
use parking_lot::Mutex;
use roles::ServiceRoles;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;
use traffic::{Behavior, SharedTally, Traffic};

/// Lower than the defaults, so that a small machine can exceed them.
const REQUESTS_PER_SECOND: u64 = 2;
const REQUEST_BURST: u64 = 40;
/// The usage reports after which a flood is restricted. A busy machine takes minutes to produce the shipped rule's
/// twenty for each zombie.
const FLOOD_REPORTS: i64 = 4;
/// The timeout for one step.
const PATIENCE: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The authorizer's settings. The shipped rules count usage reports, so a short report interval speeds up detection.
pub(super) fn authorizer_settings() -> String {
    format!(
        "report_interval = \"1s\"\n\
         limits.requests = {{ per_second = {REQUESTS_PER_SECOND}, burst = {REQUEST_BURST} }}\n"
    )
}

/// Tells the user how the run differs from a default installation.
pub(super) fn changed_settings() -> [String; 3] {
    let default = authorizer::Config::default().limits.requests;
    [
        "Shortened: heartbeats 60 s → 1 s, usage reports 30 s → 1 s, agents' retries,".to_owned(),
        format!(
            "zombie rule 20 → {FLOOD_REPORTS} reports. Request limit {}/s → {REQUESTS_PER_SECOND}/s, burst {} → {REQUEST_BURST}.",
            default.per_second, default.burst
        ),
        format!("A home needs 24 h, so the log starts {} h ago, with the cloned terminal.", history::HOURS),
    ]
}

/// A terminal that is involved in an attack.
struct Terminal {
    device: DeviceId,
    /// The terminal's own player, which has no session yet.
    owner: Player,
    /// Its license token and key, as they were before the attacks.
    copy: Identity,
    /// `None` for a simulated terminal.
    agent: Option<AgentHome>,
    code: String,
}

/// The demo service with its players.
pub(super) struct Protection<'a> {
    service: &'a DemoService,
    api: nodes_client::Api,
    /// The time that a viewer gets to read, before the script acts as a person.
    pause: Duration,
    uninvolved: Traffic,
    /// The players of attacked terminals, which play on afterwards. Each has the failures that its attack reported.
    owners: Mutex<Vec<(Traffic, u64)>>,
    groups: Mutex<Vec<(&'static str, SharedTally)>>,
    cloned: Terminal,
    /// The license sockets of the cloned terminal and of its clone.
    clone_sockets: [PathBuf; 2],
    lender: Option<Terminal>,
    flooders: Vec<Terminal>,
    simulated: Vec<Terminal>,
    shared: Terminal,
    revoked: Terminal,
}

impl<'a> Protection<'a> {
    /// Starts the players that must not lose a request.
    pub async fn start(stage: &Stage, service: &'a DemoService, pause: Duration) -> Result<Self> {
        shorten_zombie_rule(&stage.cluster.api).await?;
        let site = Site::new(&service.url())?;
        let roles = ServiceRoles::choose(&stage.roles, stage.burned.terminals.len());
        let player = |number: usize| {
            let identity = match number.checked_sub(AGENTS) {
                Some(in_fleet) => Identity::Simulated(stage.crowd.socket(in_fleet)),
                None => Identity::Agent(license_socket(&stage.burned.terminals[number])),
            };
            let is_cloned = number == stage.roles.copied;
            site.player(identity, if is_cloned { history::HOME_ADDRESS } else { home_address(number) }.into())
        };
        let terminal = async |number: usize| -> Result<Terminal> {
            let burned = stage.burned.terminals.get(number).context("there is no terminal for this role")?;
            let owner = player(number);
            let copy = owner.identity.copy(burned, &stage.burned.lot_firmware).await?;
            let agent = stage.agents.get(number).map(|(home, _)| home.clone());
            Ok(Terminal { device: burned.device, owner, copy, agent, code: stage.codes[number].clone() })
        };
        let terminals = |numbers: &[usize]| {
            futures::future::try_join_all(numbers.iter().map(|number| terminal(*number)).collect::<Vec<_>>())
        };
        let uninvolved =
            Traffic::start(roles.uninvolved.iter().copied().map(player).collect(), &Behavior::Play);
        Ok(Protection {
            service,
            api: stage.cluster.api.clone(),
            pause,
            groups: Mutex::new(vec![("paying", uninvolved.tally.clone())]),
            uninvolved,
            owners: Mutex::default(),
            cloned: terminal(stage.roles.copied).await?,
            clone_sockets: [license_socket(&stage.burned.terminals[stage.roles.copied]), copy_socket(stage)],
            lender: terminals(roles.lender.as_slice()).await?.pop(),
            flooders: terminals(&roles.flooders).await?,
            simulated: terminals(&roles.simulated).await?,
            shared: terminal(roles.shared).await?,
            revoked: terminal(roles.revoked).await?,
        })
    }

    /// The devices that are expected to end with a flag.
    pub fn abusing_devices(&self) -> Vec<DeviceId> {
        self.flooders.iter().chain(&self.lender).map(|terminal| terminal.device).collect()
    }

    /// All players so far, in order of appearance.
    pub fn groups(&self) -> Vec<PlayerGroup> {
        self.groups.lock().iter().map(|(name, tally)| tally.lock().group(name)).collect()
    }

    /// The requests of uninvolved players that were served so far.
    pub fn served(&self) -> u64 {
        self.uninvolved.tally().served
    }

    /// What paying players have experienced so far.
    pub fn paying_players(&self, served_while_leader_down: u64) -> UninvolvedPlayers {
        let tally = self.uninvolved.tally();
        let owners = self.owners.lock();
        UninvolvedPlayers {
            players: tally.players,
            requests: tally.requests(),
            lost: tally.failed,
            served_while_leader_down,
            lost_by_owners: owners.iter().map(|(owner, reported)| owner.tally().failed - reported).sum(),
            cause: tally.cause(),
        }
    }

    /// Stops the players, and waits for their last responses.
    pub async fn stop(&mut self) {
        self.uninvolved.stop().await;
        for (owner, _) in self.owners.get_mut() {
            owner.stop().await;
        }
    }

    fn start_group(
        &self,
        name: &'static str,
        players: impl IntoIterator<Item = Player>,
        behavior: &Behavior,
    ) -> Traffic {
        let traffic = Traffic::start(players.into_iter().collect(), behavior);
        self.groups.lock().push((name, traffic.tally.clone()));
        traffic
    }

    /// Lets owners play on after their attack, from when they must not lose a request. Returns their tally so far.
    fn keep_playing(&self, owners: Traffic) -> traffic::Tally {
        let tally = owners.tally();
        self.owners.lock().push((owners, tally.failed));
        tally
    }
}

/// Adopts the shipped rules, with [`FLOOD_REPORTS`] as the only change.
async fn shorten_zombie_rule(api: &nodes_client::Api) -> Result<()> {
    let shipped = ops_present::output::joined(projector::rule::SHIPPED.iter().map(|file| file.text), "\n");
    let mut rules: toml::Table = toml::from_str(&shipped)?;
    let capacity =
        rules.get_mut("rule").and_then(|rules| rules.get_mut("service-flood-continues")?.get_mut("capacity"));
    *capacity.context("the shipped rules have no zombie rule")? = (FLOOD_REPORTS - 1).into();
    let reason = format!("demo: the shipped rules, but floods are restricted after {FLOOD_REPORTS} reports");
    let request = AdoptRules { text: toml::to_string(&rules)?, by: OPERATOR.to_owned(), reason };
    let _: Done = until_decided(|| api.post(endpoints::ADOPT_RULES, &request)).await?;
    Ok(())
}

/// Returns whether the condition became true before the timeout.
async fn eventually(mut condition: impl AsyncFnMut() -> Result<bool>) -> Result<bool> {
    Ok(poll(PATIENCE, POLL_INTERVAL, async || Ok(condition().await?.then_some(()))).await?.is_some())
}

/// The address that a terminal's player sends in `X-Forwarded-For`. Adjacent terminals in the lot get different
/// networks.
fn home_address(terminal: usize) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, terminal as u8, 10)
}

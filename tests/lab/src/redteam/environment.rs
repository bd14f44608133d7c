//! The environment for attacks: a separate cluster on loopback, legitimate terminals that work normally, and a clock that
//! can be moved forward.

use anyhow::{Context as _, Result, ensure};
use events::ids::{AddressDigest, DeviceId, LogIndex, RegionName, SourceId};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use events::vocabulary::ConnectionSeen;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use nodes::auth_callout::SpeaksFor;
use nodes_api::{OrderAnswer, OrderOperation, endpoints};
use ops_demo::attacker::{Connection, ScriptedTerminal};
use ops_demo::cluster::nats::User;
use ops_demo::cluster::sales::{import, sell_codes};
use ops_demo::cluster::sources::crowd_user;
use ops_demo::cluster::tap::Tap;
use ops_demo::cluster::{LocalCluster, LocalPlan, region};
use ops_demo::factory::{BurnedLot, BurnedTerminal, burn};
use ops_demo::fleet::task::{FleetPlan, Login, SimulatedFleet};
use ops_demo::wait;
use platform::clock::Clock as _;
use platform::fake_clock::FakeClock;
use projector::Projector;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const SETTLES_WITHIN: Duration = Duration::from_mins(1);
/// The time limit for a message of a legitimate terminal.
const HEARD_WITHIN: Duration = Duration::from_secs(10);
/// The clock advances in steps of this size, with a log entry between steps. A longer gap would look like a cluster
/// outage.
const STEP: Duration = Duration::from_mins(2);
/// After this much time every legitimate terminal sends a heartbeat, so that none seems silent.
const ALL_SPEAK_WITHIN: Duration = Duration::from_mins(15);
/// The NATS user shared by the legitimate terminals, and its inbox token.
const TOWN: &str = "town";
/// The number of static NATS users. The nats-server uses the system clock, so auth callout logins fail once the nodes'
/// clock has been advanced.
const LATER_SOURCES: u32 = 18;
const INBOX_TOKEN: &str = "heard";

pub struct Environment {
    pub local: LocalCluster,
    pub tap: Tap,
    /// Legitimate terminals that no attack targets.
    pub town: Vec<BurnedTerminal>,
    clock: Arc<FakeClock>,
    crowd: SimulatedFleet,
    dir: PathBuf,
    lots: u32,
    sources: u32,
    later: Vec<User>,
}

/// The terminals for one attack, with a code for each. They are not activated yet.
pub struct Lot {
    pub burned: BurnedLot,
    codes: Vec<String>,
    cluster: ClusterPublic,
    nats_url: String,
    dir: PathBuf,
}

/// The first terminal of a lot. It is legitimate, and its flash is on disk, so that it can be copied.
pub struct Victim {
    pub device: DeviceId,
    pub fleet: SimulatedFleet,
    pub lot: Lot,
    /// Its NATS user, or `None` if it logs in via auth callout.
    user: Option<User>,
}

impl Environment {
    /// `honest` is the number of legitimate terminals that no attack targets. `dir` must be a new directory.
    pub async fn set_up(nats_server: &Path, dir: PathBuf, nodes: u64, honest: u32) -> Result<Self> {
        let clock = Arc::new(FakeClock::running());
        let later: Vec<_> =
            (1..=LATER_SOURCES).map(|number| crowd_user(&format!("later-{number}"), INBOX_TOKEN)).collect();
        let usual = LocalPlan::new(Path::new("muster"), nats_server, &dir, nodes);
        let local =
            LocalCluster::start(LocalPlan { users: &later, clock: Some(clock.clone()), ..usual }).await?;
        let rules = nodes_api::AdoptRules {
            text: super::rules()?.text(),
            by: "redteam".to_owned(),
            reason: "with the examples".to_owned(),
        };
        local.nodes.api.post(nodes_api::endpoints::ADOPT_RULES, &rules).await?;
        let tap = local.tap().await?;
        let town = Lot::sell(&local, &dir.join("town"), honest, "corner-shop").await?;
        let user = local.source(&region(), TOWN, &SpeaksFor::Token(INBOX_TOKEN.to_owned()))?;
        let crowd = SimulatedFleet::start(town.fleet_plan(Login::Source(&user, INBOX_TOKEN)))?;
        let town = town.burned.terminals;
        let environment = Environment { local, tap, town, clock, crowd, dir, lots: 0, sources: 0, later };
        environment
            .wait_until("all bystander terminals are legitimate", SETTLES_WITHIN, |fold| {
                environment.town.iter().all(|terminal| speaks(fold, terminal.device, Timestamp::ZERO))
            })
            .await?;
        Ok(environment)
    }

    /// The time of the nodes' clock.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Reads the state of a node.
    pub fn read<T>(&self, ask: impl FnOnce(&Projector) -> T) -> Result<T> {
        let node = self.local.in_process.first().context("no node is running")?;
        Ok(node.core().projector().read(ask))
    }

    /// Polls the state until there is a result. Returns `None` on timeout.
    pub async fn ask_until<T>(
        &self,
        patience: Duration,
        ask: impl Fn(&Projector) -> Option<T>,
    ) -> Result<Option<T>> {
        wait::poll(patience, wait::POLL, async || self.read(&ask)).await
    }

    /// Waits until a condition is true, or returns an error at the time limit.
    pub async fn wait_until(
        &self,
        what: &str,
        patience: Duration,
        holds: impl Fn(&Projector) -> bool,
    ) -> Result<()> {
        wait::until(&format!("{what}; see {}", self.dir.display()), patience, || self.read(&holds)).await
    }

    /// Advances the clock while the legitimate terminals keep sending heartbeats.
    pub async fn pass(&self, time: Duration) -> Result<()> {
        let (mut left, mut since_heard) = (time, Duration::ZERO);
        while !left.is_zero() {
            let step = left.min(STEP);
            self.clock.advance(step.as_millis() as u64);
            (left, since_heard) = (left - step, since_heard + step);
            let now = self.now();
            self.wait_until("the log advances", SETTLES_WITHIN, |fold| fold.stamp() >= now).await?;
            if since_heard >= ALL_SPEAK_WITHIN {
                self.unheard(HEARD_WITHIN).await?;
                since_heard = Duration::ZERO;
            }
        }
        Ok(())
    }

    /// Simulates a cluster outage of this length, after which the legitimate terminals continue.
    pub async fn be_down(&self, time: Duration) -> Result<()> {
        self.clock.advance(time.as_millis() as u64);
        let now = self.now();
        self.wait_until("the log advances", SETTLES_WITHIN, |fold| fold.stamp() >= now).await?;
        let unheard = self.unheard(SETTLES_WITHIN).await?;
        ensure!(unheard.is_empty(), "{} legitimate terminals no longer get replies", unheard.len());
        Ok(())
    }

    /// Makes a node log the network from which a terminal connects, as it does for auth callout logins. Use it after
    /// the clock has been advanced, when such logins no longer work.
    pub async fn connects_from(&self, device: DeviceId, network: u8) -> Result<()> {
        let node = self.local.in_process.first().context("no node is running")?;
        let source = SourceId::of_terminal(device);
        let seen = ConnectionSeen { device, source, network: [network; AddressDigest::BYTES] };
        node.core().proposer().propose_events(&[seen.into()]).await.context("logging the network")?;
        Ok(())
    }

    /// The legitimate terminals that send nothing during the next `patience`.
    pub async fn unheard(&self, patience: Duration) -> Result<BTreeSet<DeviceId>> {
        let since = self.now();
        let silent = |fold: &Projector| -> BTreeSet<DeviceId> {
            let devices = self.town.iter().map(|terminal| terminal.device);
            devices.filter(|device| !speaks(fold, *device, since)).collect()
        };
        let all_speak = self.ask_until(patience, |fold| silent(fold).is_empty().then_some(())).await?;
        if all_speak.is_some() { Ok(BTreeSet::new()) } else { self.read(silent) }
    }

    /// Provisions and imports the terminals of a new lot, and issues a code for each.
    pub async fn lot(&mut self, terminals: u32) -> Result<Lot> {
        self.lots += 1;
        let dir = self.dir.join(format!("lot-{}", self.lots));
        Lot::sell(&self.local, &dir, terminals, &format!("dealer-{}", self.lots)).await
    }

    /// Connects as a new NATS user, which may use any device ID.
    pub async fn line(&mut self) -> Result<Connection> {
        self.line_in(&region()).await
    }

    /// Connects as `count` new NATS users.
    pub async fn lines(&mut self, count: usize) -> Result<Vec<Connection>> {
        let mut lines = Vec::new();
        for _ in 0..count {
            lines.push(self.line().await?);
        }
        Ok(lines)
    }

    /// As [`Environment::line`], in another region.
    pub async fn line_in(&mut self, region: &RegionName) -> Result<Connection> {
        self.sources += 1;
        let name = format!("garage-{}", self.sources);
        let user = self.local.source(region, &name, &SpeaksFor::Token(INBOX_TOKEN.to_owned()))?;
        Connection::of_source(&self.local.nats.url(), &user, INBOX_TOKEN, region).await
    }

    /// A static NATS user, which still works after the clock has been advanced.
    pub fn later_source(&mut self) -> Result<User> {
        self.later.pop().context("no static NATS user is left")
    }

    /// Like [`Environment::line`], for use after the clock has been advanced.
    pub async fn later_line(&mut self) -> Result<Connection> {
        let user = self.later_source()?;
        Connection::of_source(&self.local.nats.url(), &user, INBOX_TOKEN, &region()).await
    }

    /// The terminal's own connection, from this local address.
    pub async fn line_at_gate(&self, terminal: &ScriptedTerminal, from: IpAddr) -> Result<Connection> {
        Connection::at_gate(&self.local.nats.url(), terminal.login(), from).await
    }

    /// As [`Environment::line_at_gate`], from an address that is new to the device. Returns when every node knows the address.
    pub async fn line_from_elsewhere(&self, terminal: &ScriptedTerminal, from: IpAddr) -> Result<Connection> {
        let slot = self.read(|fold| fold.slot_of(&terminal.device))?.context("the device is unknown")?;
        let known = || self.local.in_process.iter().map(|node| node.networks().of(slot));
        let before: Vec<_> = known().collect();
        let line = self.line_at_gate(terminal, from).await?;
        let all_know = || Ok(known().zip(&before).all(|(now, before)| now != *before));
        wait::until("every node knows the terminal's address", HEARD_WITHIN, all_know).await?;
        Ok(line)
    }

    /// Issues a command as an operator.
    pub async fn order(&self, kind: OperationKind, device: DeviceId) -> Result<OrderAnswer> {
        let (by, reason) = ("the suite".to_owned(), "a part of the attack".to_owned());
        let order = OrderOperation { kind, by, reason, for_seconds: None, factors: Vec::new() };
        self.local.nodes.api.post(endpoints::ORDER_DEVICE.at(device), &order).await
    }

    /// Starts the first terminal of a lot as a legitimate one. It connects as `user`, or else through the auth callout.
    pub async fn victim(&self, lot: Lot, user: Option<User>) -> Result<Victim> {
        let fleet = lot.boot(login_of(user.as_ref()))?;
        let victim = Victim { device: lot.terminal(0)?.device, fleet, lot, user };
        self.wait_until_heard(victim.device).await?;
        Ok(victim)
    }

    /// Waits until the node being read has applied this entry.
    pub async fn wait_until_applied(&self, index: LogIndex) -> Result<()> {
        self.wait_until("the node is up to date", SETTLES_WITHIN, |fold| fold.applied() >= index).await
    }

    /// Waits until a device is legitimate and has sent a new message.
    pub async fn wait_until_heard(&self, device: DeviceId) -> Result<()> {
        let since = self.now();
        let what = format!("{device} is legitimate and sends heartbeats");
        self.wait_until(&what, SETTLES_WITHIN, |fold| speaks(fold, device, since)).await
    }

    pub async fn stop(mut self) -> Result<()> {
        self.crowd.end().await?;
        for node in self.local.in_process.drain(..) {
            node.stop().await.context("stopping a node")?;
        }
        Ok(())
    }
}

impl Lot {
    async fn sell(local: &LocalCluster, dir: &Path, count: u32, reseller: &str) -> Result<Lot> {
        let burned = burn(dir, &local.public, count, &|_| {}).await?;
        import(&local.nodes.api, &burned).await?;
        let codes = sell_codes(&local.nodes.api, dir, count, reseller).await?;
        Ok(Lot {
            burned,
            codes,
            cluster: local.public.clone(),
            nats_url: local.nats.url(),
            dir: dir.to_owned(),
        })
    }

    pub fn terminal(&self, number: usize) -> Result<&BurnedTerminal> {
        self.burned.terminals.get(number).context("the lot has no such terminal")
    }

    /// An attacker's terminal, with its code.
    pub fn scripted(&self, number: usize) -> Result<ScriptedTerminal> {
        let mut terminal =
            ScriptedTerminal::open(self.terminal(number)?, &self.burned.lot_firmware, &self.cluster)?;
        terminal.code = Some(self.codes.get(number).context("no code is left")?.parse()?);
        Ok(terminal)
    }

    /// As [`Lot::scripted`], for all terminals.
    pub fn all_scripted(&self) -> Result<Vec<ScriptedTerminal>> {
        (0..self.codes.len()).map(|number| self.scripted(number)).collect()
    }

    /// Boots a board with this flash. The attacker who has it does not know the activation code.
    pub fn boot_copy(
        &self,
        board: &BurnedTerminal,
        flash: PathBuf,
        login: Login<'_>,
    ) -> Result<SimulatedFleet> {
        let (terminals, flash) = (std::slice::from_ref(board), Some(flash));
        SimulatedFleet::start(FleetPlan { terminals, codes: &[], flash, ..self.fleet_plan(login) })
    }

    /// Boots the first terminal with its present flash.
    fn boot(&self, login: Login<'_>) -> Result<SimulatedFleet> {
        let (terminals, flash) = (std::slice::from_ref(self.terminal(0)?), Some(self.dir.join("flash")));
        SimulatedFleet::start(FleetPlan { terminals, flash, ..self.fleet_plan(login) })
    }

    fn fleet_plan<'a>(&'a self, login: Login<'a>) -> FleetPlan<'a> {
        FleetPlan {
            nats_url: self.nats_url.clone(),
            login,
            cluster: &self.cluster,
            firmware: &self.burned.lot_firmware,
            terminals: &self.burned.terminals,
            codes: &self.codes,
            flash: None,
        }
    }
}

impl Victim {
    /// Copies the flash while the terminal is running. Each state file is complete at all times.
    pub fn copy_flash(&self) -> Result<()> {
        let [from, to] =
            ["flash", "flash.copy"].map(|name| self.lot.dir.join(name).join(self.device.to_string()));
        ops_present::dirs::copy_dir(&from, &to, |_| false)
    }

    /// Boots the copied flash, on a board with the same record and component values.
    pub fn boot_copy(&self, login: Login<'_>) -> Result<SimulatedFleet> {
        self.lot.boot_copy(self.lot.terminal(0)?, self.lot.dir.join("flash.copy"), login)
    }

    /// Switches the terminal on again, after it was stopped or lost power.
    pub fn boot(&mut self) -> Result<()> {
        self.fleet = self.lot.boot(login_of(self.user.as_ref()))?;
        Ok(())
    }

    /// Stops the terminal. Returns its legitimacy in the last encrypted reply, and how long it was restricted.
    pub async fn last_legitimacy(&mut self) -> Result<(Option<Legitimacy>, Duration)> {
        let report = self.fleet.end().await?;
        let Some(terminal) = report.terminals.first() else { return Ok((None, Duration::ZERO)) };
        let ends = terminal.legitimacies.iter().skip(1).map(|(at, _)| *at).chain([Instant::now()]);
        let spans = terminal.legitimacies.iter().zip(ends);
        let restricted = spans.filter(|((_, legitimacy), _)| *legitimacy == Legitimacy::Restricted);
        let restricted = restricted.map(|((from, _), until)| until.saturating_duration_since(*from)).sum();
        Ok((terminal.legitimacy, restricted))
    }
}

/// Logs in as this NATS user, or via auth callout if there is none.
pub fn login_of(user: Option<&User>) -> Login<'_> {
    user.map_or(Login::Gate(None), |user| Login::Source(user, INBOX_TOKEN))
}

/// Whether a device is legitimate and has sent a message after `since`.
fn speaks(fold: &Projector, device: DeviceId, since: Timestamp) -> bool {
    let device = fold.slot_of(&device).and_then(|slot| fold.device(slot));
    device.is_some_and(|device| {
        device.legitimacy() == Legitimacy::Legitimate
            && device.heartbeats() > 0
            && device.last_heard() >= since
    })
}

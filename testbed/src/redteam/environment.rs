//! The environment for attacks: a separate cluster on loopback, honest terminals that work normally, and a clock that
//! can be moved forward.

use super::clock::AdvancingClock;
use crate::attacker::{self, Connection, ScriptedTerminal};
use crate::cluster::nats::User;
use crate::cluster::sources::crowd_user;
use crate::cluster::tap::Tap;
use crate::cluster::{Hosts, LocalCluster, LocalPlan};
use crate::dev::stage::{import, sell_codes};
use crate::factory::{BurnedLot, BurnedTerminal, burn_lot};
use crate::fleet::task::{CrowdPlan, Login, SimulatedFleet, TerminalsPlan, spec};
use anyhow::{Context as _, Result, bail, ensure};
use events::identity::lot::LotFirmware;
use events::ids::{AddressDigest, DeviceId, LogIndex, RegionName, SourceId};
use events::license::ActivationCode;
use events::time::Timestamp;
use events::vocabulary::ConnectionSeen;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use nodes::api::shapes::{OrderAnswer, OrderOperation};
use nodes::clock::Clock as _;
use nodes::gate::SpeaksFor;
use projector::Projector;
use provisioning::lot::load_firmware;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The interval of the honest terminals' heartbeats.
const HEARTBEAT_MILLIS: u32 = 1_000;
const POLL: Duration = Duration::from_millis(20);
const SETTLES_WITHIN: Duration = Duration::from_secs(60);
/// The time limit for a message of an honest terminal.
const HEARD_WITHIN: Duration = Duration::from_secs(10);
/// The clock moves in steps of this size, each after an entry of the log: after a longer gap the cluster would seem to have been
/// down.
const STEP: Duration = Duration::from_secs(120);
/// After this much time every honest terminal sends a heartbeat, so that none seems silent.
const ALL_SPEAK_WITHIN: Duration = Duration::from_secs(15 * 60);
/// The shared source of the honest terminals, and the token in its inboxes.
const TOWN: &str = "town";
/// Sources that the nats-server accepts by itself. It uses the system's clock, so that no other login works after the nodes' clock
/// was moved.
const LATER: [&str; 14] = [
    "later-1", "later-2", "later-3", "later-4", "later-5", "later-6", "later-7", "later-8", "later-9",
    "later-10", "later-11", "later-12", "later-13", "later-14",
];
const INBOX_TOKEN: &str = "heard";

/// The plan of the environment.
pub struct EnvironmentPlan {
    pub nodes: u64,
    /// Honest terminals that no attack targets.
    pub honest: u32,
    /// A new folder, which is kept afterwards.
    pub dir: PathBuf,
}

pub struct Environment {
    pub local: LocalCluster,
    pub region: RegionName,
    pub tap: Tap,
    /// Honest terminals that no attack targets.
    pub town: Vec<BurnedTerminal>,
    clock: Arc<AdvancingClock>,
    crowd: SimulatedFleet,
    dir: PathBuf,
    lots: u32,
    sources: u32,
    later: Vec<User>,
}

/// The terminals for one attack, with a code for each. They are not activated yet.
pub struct Lot {
    pub burned: BurnedLot,
    pub firmware: LotFirmware,
    pub codes: Vec<String>,
    dir: PathBuf,
}

/// An honest terminal whose flash is on disk, so that it can be copied.
pub struct Victim {
    pub device: DeviceId,
    pub fleet: SimulatedFleet,
    terminal: BurnedTerminal,
    firmware: LotFirmware,
    flash: PathBuf,
    code: String,
    /// The source that it uses; none if it logs in at the gate.
    user: Option<User>,
}

impl Environment {
    pub async fn set_up(nats_server: &Path, plan: &EnvironmentPlan) -> Result<Self> {
        let region: RegionName = "home".parse().context("a fixed name")?;
        let clock = Arc::new(AdvancingClock::default());
        let mut local = LocalCluster::start(LocalPlan {
            muster: Path::new("muster"),
            nats_server,
            users: LATER.map(|name| crowd_user(name, INBOX_TOKEN)).into(),
            dir: &plan.dir,
            nodes: plan.nodes,
            region: &region,
            heartbeat_millis: HEARTBEAT_MILLIS,
            otlp: None,
            hosts: Hosts::InProcess(clock.clone()),
        })
        .await?;
        let later = std::mem::take(&mut local.users);
        let tap = Tap::start(attack::connect(&local.nats.url(), &local.tap).await?, region.as_str()).await?;
        let dir = plan.dir.join("town");
        let town = burn(&local, &dir, plan.honest, "corner-shop").await?;
        let crowd = SimulatedFleet::start(CrowdPlan {
            nats_url: local.nats.url(),
            user: &local.source(TOWN, &SpeaksFor::Token(INBOX_TOKEN.to_owned()))?,
            token: INBOX_TOKEN,
            region: &region,
            cluster: &local.public,
            firmware: &town.firmware,
            terminals: &town.burned.terminals,
            codes: &town.codes,
        })?;
        let town = town.burned.terminals;
        let dir = plan.dir.clone();
        let environment =
            Environment { local, region, tap, town, clock, crowd, dir, lots: 0, sources: 0, later };
        environment
            .wait_until("all honest terminals are legitimate", SETTLES_WITHIN, |fold| {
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
        let node = self.local.here.first().context("no node runs")?;
        Ok(node.core().projector().read(ask))
    }

    /// Reads until there is a result; none at the time limit.
    pub async fn ask_until<T>(
        &self,
        patience: Duration,
        ask: impl Fn(&Projector) -> Option<T>,
    ) -> Result<Option<T>> {
        let deadline = Instant::now() + patience;
        loop {
            let answer = self.read(&ask)?;
            if answer.is_some() || Instant::now() > deadline {
                return Ok(answer);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until a condition is true, or returns an error at the time limit.
    pub async fn wait_until(
        &self,
        what: &str,
        patience: Duration,
        holds: impl Fn(&Projector) -> bool,
    ) -> Result<()> {
        match self.ask_until(patience, |fold| holds(fold).then_some(())).await? {
            Some(()) => Ok(()),
            None => bail!("after {patience:?} this is still not true: {what}; see {}", self.dir.display()),
        }
    }

    /// Lets time pass, while the honest terminals go on sending heartbeats.
    pub async fn pass(&self, time: Duration) -> Result<()> {
        let (mut left, mut since_heard) = (time, Duration::ZERO);
        while !left.is_zero() {
            let step = left.min(STEP);
            self.clock.pass(step);
            (left, since_heard) = (left - step, since_heard + step);
            let now = self.now();
            self.wait_until("the log goes on", SETTLES_WITHIN, |fold| fold.stamp() >= now).await?;
            if since_heard >= ALL_SPEAK_WITHIN {
                self.unheard(HEARD_WITHIN).await?;
                since_heard = Duration::ZERO;
            }
        }
        Ok(())
    }

    /// The cluster is down for so long. Afterwards the honest terminals go on.
    pub async fn be_down(&self, time: Duration) -> Result<()> {
        self.clock.pass(time);
        let now = self.now();
        self.wait_until("the log goes on", SETTLES_WITHIN, |fold| fold.stamp() >= now).await?;
        let unheard = self.unheard(SETTLES_WITHIN).await?;
        ensure!(unheard.is_empty(), "{} honest terminals are not answered any more", unheard.len());
        Ok(())
    }

    /// Has a node say from which network a terminal connects, as it does for those that log in at the gate. For after the clock was
    /// moved, when nobody can log in there.
    pub async fn connects_from(&self, device: DeviceId, network: u8) -> Result<()> {
        let node = self.local.here.first().context("no node runs")?;
        let source = SourceId::of_terminal(device);
        let seen = ConnectionSeen { device, source, network: [network; AddressDigest::BYTES] };
        node.core().proposer().propose_events(&[seen.into()]).await.context("telling a network")?;
        Ok(())
    }

    /// Honest terminals that send nothing from now on within `patience`.
    pub async fn unheard(&self, patience: Duration) -> Result<BTreeSet<DeviceId>> {
        let since = self.now();
        let silent = |fold: &Projector| -> BTreeSet<DeviceId> {
            let devices = self.town.iter().map(|terminal| terminal.device);
            devices.filter(|device| !speaks(fold, *device, since)).collect()
        };
        let all_speak = self.ask_until(patience, |fold| silent(fold).is_empty().then_some(())).await?;
        if all_speak.is_some() { Ok(BTreeSet::new()) } else { self.read(silent) }
    }

    /// Burns and imports the terminals of a new lot, and issues a code for each.
    pub async fn lot(&mut self, terminals: u32) -> Result<Lot> {
        self.lots += 1;
        let dir = self.dir.join(format!("lot-{}", self.lots));
        burn(&self.local, &dir, terminals, &format!("dealer-{}", self.lots)).await
    }

    /// A new source, which may use any device id.
    pub async fn line(&mut self) -> Result<Connection> {
        self.line_in(&self.region.clone()).await
    }

    /// As [`Environment::line`], in another region.
    pub async fn line_in(&mut self, region: &RegionName) -> Result<Connection> {
        self.sources += 1;
        let name = format!("garage-{}", self.sources);
        let user = self.local.source_in(region, &name, &SpeaksFor::Token(INBOX_TOKEN.to_owned()))?;
        Connection::of_source(&self.local.nats.url(), &user, INBOX_TOKEN, region).await
    }

    /// A source for after the clock was moved.
    pub fn later_source(&mut self) -> Result<User> {
        self.later.pop().context("no source is left for later")
    }

    /// As [`Environment::line`], for after the clock was moved.
    pub async fn later_line(&mut self) -> Result<Connection> {
        let user = self.later_source()?;
        Connection::of_source(&self.local.nats.url(), &user, INBOX_TOKEN, &self.region).await
    }

    /// The terminal's own connection, from this local address.
    pub async fn line_at_gate(&self, terminal: &ScriptedTerminal, from: IpAddr) -> Result<Connection> {
        Connection::at_gate(&self.local.nats.url(), terminal.login(), &self.region, Some(from)).await
    }

    /// As [`Environment::line_at_gate`], from an address that is new to the device. Returns when every node knows the address.
    pub async fn line_from_elsewhere(&self, terminal: &ScriptedTerminal, from: IpAddr) -> Result<Connection> {
        let slot = self.read(|fold| fold.slot_of(&terminal.device))?.context("the device is unknown")?;
        let known = || self.local.here.iter().map(|node| node.networks().of(slot));
        let before: Vec<_> = known().collect();
        let line = self.line_at_gate(terminal, from).await?;
        let deadline = Instant::now() + HEARD_WITHIN;
        while known().zip(&before).any(|(now, before)| now == *before) {
            ensure!(Instant::now() < deadline, "a node was not told from where a terminal connects");
            tokio::time::sleep(POLL).await;
        }
        Ok(line)
    }

    /// Gives an order, as a person.
    pub async fn order(&self, kind: OperationKind, device: DeviceId) -> Result<OrderAnswer> {
        let (by, reason) = ("the suite".to_owned(), "a part of the attack".to_owned());
        let order = OrderOperation { kind, by, reason, for_seconds: None, factors: Vec::new() };
        self.local.nodes.api.post(&format!("/v1/devices/{device}/operations"), &order).await
    }

    /// Starts an honest terminal at its normal address, with its own code.
    pub async fn victim(&self, lot: &Lot, number: usize) -> Result<Victim> {
        self.victim_of(lot, number, None).await
    }

    /// As [`Environment::victim`], through this source.
    pub async fn victim_of(&self, lot: &Lot, number: usize, user: Option<User>) -> Result<Victim> {
        let terminal = lot.terminal(number)?.clone();
        let flash = lot.dir.join("flash");
        let code = lot.codes.get(number).context("no code is left")?;
        let fleet = self.boot(&terminal, &lot.firmware, Some(code), &flash, login_of(user.as_ref()))?;
        let firmware = lot.firmware.clone();
        let code = code.clone();
        let victim = Victim { device: terminal.device, fleet, terminal, firmware, flash, code, user };
        self.wait_until_heard(victim.device).await?;
        Ok(victim)
    }

    /// Waits until the node that is read has applied this entry.
    pub async fn wait_until_applied(&self, index: LogIndex) -> Result<()> {
        self.wait_until("the node is up to date", SETTLES_WITHIN, |fold| fold.applied() >= index).await
    }

    /// Waits until a device is legitimate and has sent a new message.
    pub async fn wait_until_heard(&self, device: DeviceId) -> Result<()> {
        let since = self.now();
        let what = format!("{device} is legitimate and sends heartbeats");
        self.wait_until(&what, SETTLES_WITHIN, |fold| speaks(fold, device, since)).await
    }

    /// Boots a terminal with its present flash.
    pub fn boot(
        &self,
        terminal: &BurnedTerminal,
        firmware: &LotFirmware,
        code: Option<&String>,
        flash: &Path,
        login: Login<'_>,
    ) -> Result<SimulatedFleet> {
        SimulatedFleet::boot(TerminalsPlan {
            nats_url: self.local.nats.url(),
            login,
            region: &self.region,
            cluster: &self.local.public,
            firmware,
            terminals: vec![spec(terminal, code)?],
            flash: Some(flash.to_owned()),
        })
    }

    pub async fn stop(mut self) -> Result<()> {
        self.crowd.end().await?;
        self.local.stop_here().await
    }
}

impl Lot {
    pub fn terminal(&self, number: usize) -> Result<&BurnedTerminal> {
        self.burned.terminals.get(number).context("the lot has no such terminal")
    }

    /// An attacker's terminal, and its activation code.
    pub fn held(&self, number: usize) -> Result<(ScriptedTerminal, ActivationCode)> {
        let code = self.codes.get(number).context("no code is left")?;
        Ok((ScriptedTerminal::open(self.terminal(number)?, &self.firmware)?, code.parse()?))
    }
}

impl Victim {
    /// Copies the whole terminal, with its present flash, while it runs. Each state file on flash is whole at any moment.
    pub fn copy(&self) -> Result<PathBuf> {
        let taken = self.flash.with_extension("copy");
        let (from, to) = (self.flash.join(self.device.to_string()), taken.join(self.device.to_string()));
        control::files::copy_dir(&from, &to, |_| false)?;
        Ok(taken)
    }

    /// Boots a copy, on a board with the same component values, from this address.
    pub fn boot_copy(&self, environment: &Environment, taken: &Path, from: IpAddr) -> Result<SimulatedFleet> {
        environment.boot(&self.terminal, &self.firmware, None, taken, Login::Gate(Some(from)))
    }

    /// As [`Victim::boot_copy`], through a source.
    pub fn boot_copy_as(
        &self,
        environment: &Environment,
        taken: &Path,
        user: &User,
    ) -> Result<SimulatedFleet> {
        environment.boot(&self.terminal, &self.firmware, None, taken, Login::Source(user, INBOX_TOKEN))
    }

    /// Switches the terminal on again, after it was stopped or lost power.
    pub fn boot(&mut self, environment: &Environment) -> Result<()> {
        let login = login_of(self.user.as_ref());
        self.fleet =
            environment.boot(&self.terminal, &self.firmware, Some(&self.code), &self.flash, login)?;
        Ok(())
    }

    /// Stops the terminal. Returns its legitimacy in the last sealed answer, and how long it was restricted.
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

fn login_of(user: Option<&User>) -> Login<'_> {
    user.map_or(Login::Gate(None), |user| Login::Source(user, INBOX_TOKEN))
}

/// Whether a device is legitimate and has sent a message since.
fn speaks(fold: &Projector, device: DeviceId, since: Timestamp) -> bool {
    let device = fold.slot_of(&device).and_then(|slot| fold.device(slot));
    device.is_some_and(|device| {
        device.legitimacy() == Legitimacy::Legitimate
            && device.heartbeats() > 0
            && device.last_heard() >= since
    })
}

async fn burn(local: &LocalCluster, dir: &Path, count: u32, reseller: &str) -> Result<Lot> {
    let (to, public) = (dir.to_owned(), local.public.clone());
    // Burning waits for the disk most of the time, so it has its own thread.
    let burned = tokio::task::spawn_blocking(move || burn_lot(&to, &public, count, |_| {}));
    let burned = burned.await.context("burning")??;
    import(&local.nodes.api, &burned).await?;
    let codes = sell_codes(&local.nodes.api, dir, count, reseller).await?;
    Ok(Lot { firmware: load_firmware(&burned.firmware)?, burned, codes, dir: dir.to_owned() })
}

//! Simulated terminals: a fleet in its own task, with one shared source or with logins at the gate.

use crate::cluster::nats::User;
use crate::cluster::tap::HeartbeatName;
use crate::factory::BurnedTerminal;
use crate::fleet::{self, Counters, FleetConnection, FleetError, FleetOptions, FleetReport, TerminalSpec};
use anyhow::{Context as _, Result, bail};
use edge_agent::machine::Settings;
use events::identity::lot::LotFirmware;
use events::ids::{GATE, LogIndex, RegionName};
use events::keyring::ClusterPublic;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use zeroize::Zeroizing;

/// How long the fleet waits for open verdicts after the stop.
const DRAIN: Duration = Duration::from_secs(5);
/// The time between two boots.
const RAMP_MILLIS_PER_TERMINAL: u64 = 10;

/// The plan of a fleet with one source.
pub struct CrowdPlan<'a> {
    pub nats_url: String,
    pub user: &'a User,
    pub token: &'a str,
    pub region: &'a RegionName,
    pub cluster: &'a ClusterPublic,
    pub firmware: &'a LotFirmware,
    pub terminals: &'a [BurnedTerminal],
    /// One for each terminal, in the same order.
    pub codes: &'a [String],
}

/// Terminals with their own flash.
pub struct TerminalsPlan<'a> {
    pub nats_url: String,
    pub login: Login<'a>,
    pub region: &'a RegionName,
    pub cluster: &'a ClusterPublic,
    pub firmware: &'a LotFirmware,
    pub terminals: Vec<TerminalSpec>,
    /// The folder of their flash; without it the flash is only in memory.
    pub flash: Option<PathBuf>,
}

/// How terminals log in.
pub enum Login<'a> {
    /// All through one source, whose inboxes contain this token.
    Source(&'a User, &'a str),
    /// Each at the gate with the key that the factory burned, from this local address.
    Gate(Option<IpAddr>),
}

/// A heartbeat with a verified verdict, and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub name: HeartbeatName,
    pub index: LogIndex,
    pub at: Instant,
}

/// A running fleet.
pub struct SimulatedFleet {
    counters: Arc<Mutex<Counters>>,
    stop: Option<oneshot::Sender<()>>,
    running: Option<JoinHandle<Result<FleetReport, FleetError>>>,
}

impl SimulatedFleet {
    /// Boots every terminal. Each enters its code when it is asked for one.
    pub fn start(plan: CrowdPlan<'_>) -> Result<Self> {
        let specs = plan.terminals.iter().zip(plan.codes).map(|(terminal, code)| spec(terminal, Some(code)));
        SimulatedFleet::boot(TerminalsPlan {
            nats_url: plan.nats_url,
            login: Login::Source(plan.user, plan.token),
            region: plan.region,
            cluster: plan.cluster,
            firmware: plan.firmware,
            terminals: specs.collect::<Result<_>>()?,
            flash: None,
        })
    }

    /// As [`SimulatedFleet::start`], with the present flash of each terminal.
    pub fn boot(plan: TerminalsPlan<'_>) -> Result<Self> {
        let (user, password, token) = match plan.login {
            Login::Source(user, token) => (user.name.as_str(), user.password.as_str(), token),
            Login::Gate(_) => (GATE, "", "simulated"),
        };
        let connection = FleetConnection {
            url: plan.nats_url,
            user: user.to_owned(),
            password: Zeroizing::new(password.to_owned()),
            authority: None,
            region: plan.region.clone(),
            source: user.parse().context("the fleet's source")?,
            token: token.to_owned(),
            traces_file: None,
        };
        let specs = plan.terminals;
        let options = options(connection, plan.cluster, plan.firmware, specs.len(), plan.flash);
        let from = match plan.login {
            Login::Source(..) => None,
            Login::Gate(from) => Some(from),
        };
        Ok(SimulatedFleet::spawn(|stopped, shared| async move {
            let tell = |counters: &Counters| *shared.lock() = counters.clone();
            match from {
                None => fleet::run(options, specs, stopped, tell).await,
                Some(from) => fleet::run_at_gate(from, options, specs, stopped, tell).await,
            }
        }))
    }

    fn spawn<F>(run: impl FnOnce(Stopped, Arc<Mutex<Counters>>) -> F) -> Self
    where
        F: Future<Output = Result<FleetReport, FleetError>> + Send + 'static,
    {
        let (stop, stopped) = oneshot::channel();
        let counters = Arc::new(Mutex::new(Counters::default()));
        let until_stopped: Stopped = Box::pin(async {
            // Dropping the sender stops the fleet, too.
            let _ = stopped.await;
        });
        let running = tokio::spawn(run(until_stopped, counters.clone()));
        SimulatedFleet { counters, stop: Some(stop), running: Some(running) }
    }

    /// What the fleet counted, as of half a second ago.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters.lock().clone()
    }

    /// An error if the fleet has ended by itself.
    pub async fn still_running(&mut self) -> Result<()> {
        if self.running.as_ref().is_some_and(JoinHandle::is_finished) {
            self.end().await?;
            bail!("the simulated terminals ended by themselves");
        }
        Ok(())
    }

    /// Waits for open answers and ends. Returns the acknowledgements in the order of their arrival.
    pub async fn stop(&mut self) -> Result<Vec<Acknowledgement>> {
        let acknowledgements =
            self.end().await?.acknowledged.into_iter().map(|acknowledged| Acknowledgement {
                name: (acknowledged.device, acknowledged.epoch, acknowledged.sequence),
                index: acknowledged.index,
                at: acknowledged.at,
            });
        Ok(acknowledgements.collect())
    }

    /// As [`SimulatedFleet::stop`], with the state of each terminal.
    pub async fn end(&mut self) -> Result<FleetReport> {
        drop(self.stop.take());
        let running = self.running.take().context("the fleet was stopped before")?;
        running.await.context("the fleet's task")?.context("the fleet")
    }

    /// Simulates a power cut of all terminals: nothing more is written or sent.
    pub async fn cut_power(&mut self) -> Result<()> {
        let running = self.running.take().context("the fleet was stopped before")?;
        running.abort();
        // The task returns an error because it was aborted.
        let _aborted = running.await;
        Ok(())
    }
}

type Stopped = futures::future::BoxFuture<'static, ()>;

fn options(
    connection: FleetConnection,
    cluster: &ClusterPublic,
    firmware: &LotFirmware,
    terminals: usize,
    flash: Option<PathBuf>,
) -> FleetOptions {
    FleetOptions {
        connection,
        cluster: Arc::new(cluster.clone()),
        firmware: Arc::new(firmware.clone()),
        settings: impatient(),
        ramp: Duration::from_millis(RAMP_MILLIS_PER_TERMINAL * terminals as u64),
        state_dir: flash,
        drain: DRAIN,
        progress_every: Duration::from_millis(500),
    }
}

/// A new terminal with its activation code.
pub fn spec(terminal: &BurnedTerminal, code: Option<&String>) -> Result<TerminalSpec> {
    let fingerprint = control::components::read_fingerprint(&terminal.components())?;
    let record =
        std::fs::read(terminal.otp()).with_context(|| format!("reading {}", terminal.otp().display()))?;
    Ok(TerminalSpec {
        record,
        fuse_secret: None,
        components: fingerprint.components().to_vec(),
        code: code.map(|code| code.parse()).transpose().context("an activation code")?,
        snapshot: None,
    })
}

/// Terminals of the development cluster retry quickly, because its scene is short.
fn impatient() -> Settings {
    Settings { reply_timeout: 1_000, backoff_first: 200, backoff_max: 2_000, ..Settings::default() }
}

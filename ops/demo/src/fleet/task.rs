//! Runs a simulated fleet against a local cluster in its own task, with one shared NATS user or with auth callout
//! logins.

use super::license_socket::LicenseRequest;
use super::{
    Acknowledgement, Counters, FleetConnection, FleetError, FleetOptions, FleetReport, SimulatedSocket,
    TerminalSpec,
};
use crate::cluster::nats::User;
use crate::factory::BurnedTerminal;
use anyhow::{Context as _, Result, bail};
use edge_agent::machine::Settings;
use events::identity::lot::LotFirmware;
use events::ids::GATE;
use events::keyring::ClusterPublic;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use zeroize::Zeroizing;

/// How long the fleet waits for outstanding verdicts after it is stopped.
const DRAIN: Duration = Duration::from_secs(5);
/// The time between two boots.
const RAMP_MILLIS_PER_TERMINAL: u64 = 10;
/// Low enough that a busy machine answers each activation before it is retried.
const ACTIVATING_MAX: u64 = 8;

pub struct FleetPlan<'a> {
    pub nats_url: String,
    pub login: Login<'a>,
    pub cluster: &'a ClusterPublic,
    pub firmware: &'a LotFirmware,
    pub terminals: &'a [BurnedTerminal],
    /// The activation codes of the first terminals, in the same order.
    pub codes: &'a [String],
    /// The directory that simulates their flash. If unset, flash is kept only in memory.
    pub flash: Option<PathBuf>,
}

/// How terminals log in.
#[derive(Clone, Copy)]
pub enum Login<'a> {
    /// All terminals share one NATS user, whose inboxes contain this token.
    Source(&'a User, &'a str),
    /// Each terminal logs in via auth callout with its provisioned key, from this local address.
    Gate(Option<IpAddr>),
}

/// A running fleet, which stops when it is dropped.
pub struct SimulatedFleet {
    counters: watch::Receiver<Counters>,
    apps: mpsc::UnboundedSender<LicenseRequest>,
    stop: Option<oneshot::Sender<()>>,
    running: Option<JoinHandle<Result<FleetReport, FleetError>>>,
}

impl SimulatedFleet {
    /// Boots every terminal from its current flash contents. Each enters its code when prompted.
    pub fn start(plan: FleetPlan<'_>) -> Result<Self> {
        SimulatedFleet::start_with_authority(plan, None)
    }

    /// Like `start`, for new terminals that all have a code. They boot no faster than the cluster activates them.
    pub fn start_new(plan: FleetPlan<'_>) -> Result<Self> {
        SimulatedFleet::launch(plan, None, Some(ACTIVATING_MAX))
    }

    /// Like [`SimulatedFleet::start`], but over TLS if a CA certificate is given.
    pub fn start_with_authority(plan: FleetPlan<'_>, authority: Option<PathBuf>) -> Result<Self> {
        SimulatedFleet::launch(plan, authority, None)
    }

    fn launch(plan: FleetPlan<'_>, authority: Option<PathBuf>, activating_max: Option<u64>) -> Result<Self> {
        let (user, password, token, gate) = match plan.login {
            Login::Source(user, token) => (user.name.as_str(), user.password.as_str(), token, None),
            Login::Gate(from) => (GATE, "", "simulated", Some(from)),
        };
        let specs = specs(plan.terminals, plan.codes)?;
        let options = FleetOptions {
            connection: FleetConnection {
                url: plan.nats_url,
                user: user.to_owned(),
                password: Zeroizing::new(password.to_owned()),
                authority,
                region: crate::cluster::region(),
                source: user.parse().context("parsing the fleet's NATS user")?,
                token: token.to_owned(),
                traces_file: None,
            },
            cluster: Arc::new(plan.cluster.clone()),
            firmware: Arc::new(plan.firmware.clone()),
            // Retry quickly, because scripted runs and tests are short.
            settings: Settings {
                reply_timeout: 1_000,
                backoff_first: 200,
                backoff_max: 2_000,
                ..Settings::default()
            },
            ramp: Duration::from_millis(RAMP_MILLIS_PER_TERMINAL * specs.len() as u64),
            activating_max,
            state_dir: plan.flash,
            drain: DRAIN,
            progress_every: Duration::from_millis(500),
        };
        let ((stop, stopped), (progress, counters)) =
            (oneshot::channel(), watch::channel(Counters::default()));
        let (apps, requests) = mpsc::unbounded_channel();
        let running = tokio::spawn(async move {
            let stopped = async { stopped.await.unwrap_or_default() };
            let mut progress = |counters: &Counters| drop(progress.send_replace(counters.clone()));
            match gate {
                None => super::run_boxed(options, specs, requests, Box::pin(stopped), &mut progress).await,
                Some(from) => super::run_at_gate(from, options, specs, requests, stopped, progress).await,
            }
        });
        Ok(SimulatedFleet { counters, apps, stop: Some(stop), running: Some(running) })
    }

    /// The license socket of the terminal at this position in [`FleetPlan::terminals`].
    #[must_use]
    pub fn socket(&self, terminal: usize) -> SimulatedSocket {
        SimulatedSocket { terminal, fleet: self.apps.clone() }
    }

    /// The fleet's counters, up to half a second old.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters.borrow().clone()
    }

    /// Returns an error if the fleet has stopped unexpectedly.
    pub async fn still_running(&mut self) -> Result<()> {
        if self.running.as_ref().is_some_and(JoinHandle::is_finished) {
            self.end().await?;
            bail!("the simulated terminals stopped unexpectedly");
        }
        Ok(())
    }

    /// Waits for outstanding replies and stops. Returns the acknowledgments in order of arrival.
    pub async fn stop(&mut self) -> Result<Vec<Acknowledgement>> {
        Ok(self.end().await?.acknowledged)
    }

    /// As [`SimulatedFleet::stop`], with the state of each terminal.
    pub async fn end(&mut self) -> Result<FleetReport> {
        drop(self.stop.take());
        let running = self.running.take().context("the fleet was already stopped")?;
        running.await.context("the fleet's task")?.context("the fleet")
    }

    /// Simulates a power cut of all terminals: nothing more is written or sent.
    pub async fn cut_power(&mut self) -> Result<()> {
        let running = self.running.take().context("the fleet was already stopped")?;
        running.abort();
        // The task returns an error because it was aborted.
        let _aborted = running.await;
        Ok(())
    }
}

/// Builds the specifications of new terminals. `codes` are assigned to the first ones.
pub fn specs(terminals: &[BurnedTerminal], codes: &[String]) -> Result<Vec<TerminalSpec>> {
    let spec = |(number, terminal): (usize, &BurnedTerminal)| {
        let code =
            codes.get(number).map(|code| code.parse()).transpose().context("parsing an activation code")?;
        TerminalSpec::read(&terminal.dir, code)
    };
    terminals.iter().enumerate().map(spec).collect()
}

//! A generated fleet that a real cluster can serve: each device is activated and has a usable session secret.
//!
//! Provisioning and activating a million terminals takes hours of P-384 arithmetic. This module writes the resulting
//! log directly, once for each node, so that a benchmark can start with their heartbeats.

use super::fleet::Fleet;
use super::writer::{LogOwner, LogWriter};
use super::{LogPlan, factory};
use anyhow::{Context as _, Result, anyhow};
use events::ids::{DeviceId, Epoch, Sequence, SourceId};
use events::keyring::{Keyring, Purpose};
use events::limits::SEGMENT_BYTES_TARGET;
use events::time::Timestamp;
use events::vocabulary::ClusterCreated;
use events::vocabulary::shared::{Suite, Wrapped};
use nodes::config::NodeConfig;
use ops_demo::cluster::InitialLog;
use ops_simulation::Chance;
use platform::clock::{Clock as _, SystemClock};
use platform::entropy::{EntropyRng, OsEntropy};
use protocol::envelope::{ResumptionSecret, SessionKeys};

/// Log time that the import and the activations take, rounded up. The log must not end in the future.
const SETUP_MILLIS: u64 = 10_000;
const SETUP_MICROS_PER_DEVICE: u64 = 2_250;

pub struct ActiveFleet {
    plan: LogPlan,
    /// The NATS users, assigned to devices round-robin.
    sources: Vec<SourceId>,
    devices: Vec<DeviceId>,
    is_activated: bool,
}

/// The values that the activation events of an [`ActiveFleet`] contain instead of random bytes.
pub(super) struct UsableSessions<'a> {
    pub sources: &'a [SourceId],
    /// Indexed by device.
    pub secrets: Vec<Wrapped>,
}

impl ActiveFleet {
    /// The epoch of every session.
    pub const EPOCH: Epoch = Epoch(1);
    /// The sequence number of each device's last heartbeat in the log.
    pub const LAST_SEQUENCE: Sequence = Sequence(1);
    /// The firmware version that every device reported.
    pub const FIRMWARE: u32 = 1;

    #[must_use]
    pub fn new(devices: u32, interval_seconds: u32, sources: Vec<SourceId>) -> Self {
        let setup = SETUP_MILLIS + u64::from(devices) * SETUP_MICROS_PER_DEVICE / 1_000;
        let plan = LogPlan {
            max_age_days: None,
            devices,
            heartbeats: 0,
            batch: 1,
            interval_seconds,
            incidents: u32::MAX,
            copied: 0,
            begin: Timestamp::from_millis(SystemClock::new().now().as_millis() - setup),
            seed: 1,
            segment_bytes: SEGMENT_BYTES_TARGET,
        };
        ActiveFleet {
            plan,
            sources,
            is_activated: true,
            devices: (0..devices).map(|unit| factory::device(&plan, unit)).collect(),
        }
    }

    /// A fleet whose devices are imported, but have neither a license nor a session.
    #[must_use]
    pub fn unlicensed(devices: u32) -> Self {
        ActiveFleet { is_activated: false, ..Self::new(devices, 60, Vec::new()) }
    }

    #[must_use]
    pub fn device(&self, unit: usize) -> DeviceId {
        self.devices[unit]
    }

    /// Derives the keys on each call: a million prepared ciphers would take gigabytes.
    #[must_use]
    pub fn session_keys(&self, unit: usize) -> SessionKeys {
        secret(unit).session_keys(self.devices[unit], Self::EPOCH, Suite::Aes256Gcm)
    }

    fn write(&self, keyring: &Keyring, node: &NodeConfig, sessions: &UsableSessions<'_>) -> Result<()> {
        let plan = &self.plan;
        let mut writer = LogWriter::begin(&node.data_directory, keyring, plan, &LogOwner::member(node))?;
        writer
            .commit_events([ClusterCreated { cluster: keyring.cluster, ..factory::cluster(plan) }.into()])?;
        factory::create_lots_and_codes(&mut writer, plan, &mut || Ok(()))?;
        factory::import(&mut writer, plan, &mut |_| Ok(()))?;
        if self.is_activated {
            Fleet::new(plan, Chance::new(plan.seed)).with(sessions).activate(&mut writer, &mut |_| Ok(()))?;
        }
        writer.close().map(drop).with_context(|| format!("writing the log of node {}", node.node))
    }
}

impl InitialLog for ActiveFleet {
    fn install(&self, keyring: &Keyring, nodes: &[NodeConfig]) -> Result<()> {
        let wrap = |(unit, device): (usize, &DeviceId)| {
            let rng = &mut EntropyRng(&OsEntropy);
            keyring.wrap(rng, Purpose::Resumption, device.as_bytes(), Self::EPOCH, secret(unit).as_bytes())
        };
        let secrets = self.devices.iter().enumerate().map(wrap).collect();
        let sessions = &UsableSessions { sources: &self.sources, secrets };
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                nodes.iter().map(|node| scope.spawn(move || self.write(keyring, node, sessions))).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a writer panicked"))?)
        })
    }
}

/// Predictable, which is acceptable for a benchmark's own cluster.
fn secret(unit: usize) -> ResumptionSecret {
    ResumptionSecret::from_bytes(Chance::new(0x5ec2_e700_0000_0000 ^ unit as u64).bytes())
}

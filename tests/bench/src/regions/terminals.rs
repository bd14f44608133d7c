//! The terminals of one region: a fleet in its network, with the default time limits.

use super::scene::Verdict;
use super::wan::Region;
use super::world::{World, runtime};
use anyhow::{Context as _, Result};
use edge_agent::machine::Settings;
use ops_demo::fleet::task::specs;
use ops_demo::fleet::{self, FleetConnection, FleetOptions};
use provisioning::ceremony::load_cluster_public;
use std::ops::Range;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

/// How long the fleet waits for outstanding verdicts after it is stopped.
const DRAIN: Duration = Duration::from_secs(20);

/// Terminals that run until they are stopped.
pub struct Terminals {
    pub region: &'static str,
    stop: oneshot::Sender<()>,
    running: JoinHandle<Result<Result<Vec<Verdict>>>>,
}

impl Terminals {
    /// Starts the terminals `numbers` in a region. Their state is stored, so that a later start continues with it.
    pub fn start(world: &World, region: &'static str, numbers: Range<usize>) -> Result<Terminals> {
        let specs = specs(&world.burned.terminals[numbers.clone()], &world.codes[numbers])?;
        let nats = world.cluster().join("nats").join(region);
        let Region { address, .. } = world.wan.region(region);
        let options = FleetOptions {
            connection: FleetConnection {
                url: format!("nats://{address}:4222"),
                user: "fleet".to_owned(),
                password: Zeroizing::new(nodes_client::files::read_text(&nats.join("fleet.password"))?),
                authority: Some(nats.join("ca.pem")),
                region: region.parse().context("a fixed name")?,
                source: "fleet".parse().context("a fixed name")?,
                token: "fleet".to_owned(),
                traces_file: None,
            },
            cluster: Arc::new(load_cluster_public(&world.cluster().join("cluster.public.json"))?),
            firmware: Arc::new(world.burned.lot_firmware.clone()),
            settings: Settings::default(),
            ramp: Duration::from_secs(1),
            activating_max: None,
            state_dir: Some(world.dir.join("flash").join(region)),
            drain: DRAIN,
            progress_every: Duration::from_secs(1),
        };
        let (stop, stopped) = oneshot::channel();
        let running = world.wan.region(region).spawn(move || {
            let until_stopped = async {
                let _ = stopped.await;
            };
            let report = runtime()?.block_on(fleet::run(options, specs, until_stopped, |_| {}))?;
            let heard = report.acknowledged.into_iter().map(|verdict| Verdict {
                name: verdict.name,
                at: verdict.at,
                after: Some(verdict.after),
            });
            Ok(heard.collect())
        });
        Ok(Terminals { region, stop, running })
    }

    /// Waits for outstanding replies and stops. Returns the verdicts in order of arrival.
    pub fn stop(self) -> Result<Vec<Verdict>> {
        let Terminals { region, stop, running } = self;
        drop(stop);
        let ended = running.join().map_err(|_| anyhow::anyhow!("the terminals of {region} panicked"))?;
        ended?.with_context(|| format!("the terminals of {region}"))
    }
}

//! Measures the limits that protect a service from terminals that stay below the request limit. This part has its own
//! cluster and terminals, so that no earlier flood has restricted a zombie. It uses only loopback, and needs no root.
//!
//! | Module | Purpose |
//! |---|---|
//! | `service` | A mock API with a fixed number of workers |
//! | `load` | Open-loop requests from a group of terminals |
//! | `overload` | Sales and searches through nginx and the relay, with and without `capacity` |
//! | `overhead` | The relay's throughput, and the CPU time and memory of path and channel limits |
//! | `report` | The targets and the output |

mod load;
mod overhead;
mod overload;
mod report;
mod service;

pub use report::ApiReport;

use super::BotnetPlan;
use super::detection::Detection;
use crate::authorizer::nginx::{Nginx, NginxProgram, relayed_site};
use crate::authorizer::{Fleet, cores};
use crate::machine::Machine;
use crate::{Plan, own_folder};
use anyhow::{Context as _, Result};
use ops_demo::ports;
use ops_demo::service::AuthorizerProcess;
use serde::Serialize;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The zombies together ask for this multiple of the API's capacity.
const OVERLOAD_FACTOR: u32 = 10;
/// With fewer zombies, each would come close to the request limit.
const ZOMBIES_MIN: usize = 10;
/// With fewer paying terminals, each could exceed its request limit while throughput is measured.
const PAYING_MIN: usize = 20;

#[derive(Clone, Serialize)]
pub struct ApiPlan {
    paying: usize,
    zombies: usize,
    /// The API's workers, and the route's `capacity`.
    workers: u32,
    sale_time: Duration,
    search_time: Duration,
    /// The time between two sales of a paying terminal.
    sale_period: Duration,
    report_interval_seconds: u32,
    calm: Duration,
    /// How long the attack continues after the onset.
    attack: Duration,
    control: Duration,
    pub rounds: usize,
    round_for: Duration,
    invented_paths: usize,
    #[serde(skip)]
    cluster: Plan,
}

impl ApiPlan {
    /// `cluster` names the programs.
    #[must_use]
    pub fn new(botnet: &BotnetPlan, cluster: Plan) -> Self {
        let (paying, zombies) = (botnet.paying.max(PAYING_MIN), botnet.zombies.max(ZOMBIES_MIN));
        let full = ApiPlan {
            paying,
            zombies,
            workers: 16,
            sale_time: Duration::from_millis(10),
            search_time: Duration::from_secs(1),
            sale_period: Duration::from_secs(6),
            report_interval_seconds: 30,
            calm: Duration::from_secs(12),
            attack: Duration::from_secs(95),
            control: Duration::from_secs(5),
            rounds: 7,
            round_for: Duration::from_millis(600),
            invented_paths: 1_000_000,
            cluster: Plan { terminals: (paying + zombies) as u32, heartbeat_millis: 60_000, ..cluster },
        };
        if !botnet.smoke {
            return full;
        }
        ApiPlan {
            workers: 4,
            sale_time: Duration::from_millis(1),
            search_time: Duration::from_millis(200),
            sale_period: Duration::from_millis(500),
            report_interval_seconds: 1,
            // As in the full plan, each paying terminal is served before the attack.
            calm: Duration::from_millis(600),
            attack: Duration::from_millis(300),
            control: Duration::from_millis(100),
            rounds: 1,
            round_for: Duration::from_millis(30),
            // Enough for each paying terminal to use up its burst of channels.
            invented_paths: 6_000,
            ..full
        }
    }

    /// The time between two searches of a zombie.
    fn search_period(&self) -> Duration {
        self.search_time * self.zombies as u32 / (OVERLOAD_FACTOR * self.workers)
    }
}

/// Starts the servers of the measurements, each in a directory of the given name.
struct Launcher<'a> {
    muster: &'a Path,
    nginx: NginxProgram,
    context: PathBuf,
    dir: &'a Path,
}

/// An authorizer's relay, behind nginx with the shipped snippets.
struct Relay {
    address: SocketAddr,
    authorizer: AuthorizerProcess,
    nginx: Nginx,
}

impl Launcher<'_> {
    async fn authorizer(&self, muster: &Path, name: &str, settings: &str) -> Result<AuthorizerProcess> {
        AuthorizerProcess::start(muster, &self.context, &self.dir.join(name), settings).await
    }

    /// `routes` has the path prefixes, each with its `capacity`.
    async fn relay(
        &self,
        name: &str,
        settings: &str,
        upstream: SocketAddr,
        routes: &[(&str, Option<u32>)],
    ) -> Result<Relay> {
        let address = *ports::free(1)?.first().context("no free port")?;
        let upstream = format!("upstream = \"http://{upstream}\"");
        let mut settings =
            format!("token_lifetime = \"1h\"\n{settings}\n[relay]\nlisten = \"{address}\"\n{upstream}\n");
        settings.extend(routes.iter().filter_map(|&(prefix, capacity)| {
            Some(format!("[relay.routes.\"{prefix}\"]\n{upstream}\ncapacity = {}\n", capacity?))
        }));
        let authorizer = self.authorizer(self.muster, name, &settings).await?;
        let prefixes: Vec<_> = routes.iter().map(|(prefix, _)| *prefix).collect();
        let site = |listen| relayed_site(listen, authorizer.address(), address, &prefixes);
        // Each waiting request holds two of a process's connections, so a single process could run out of them.
        let nginx = self.nginx.start_with(&self.dir.join(name).join("nginx"), cores().max(2), site).await?;
        Ok(Relay { address, authorizer, nginx })
    }
}

/// Call it from the main thread, because it starts processes.
pub async fn run(plan: &ApiPlan, say: &dyn Fn(&str)) -> Result<ApiReport> {
    let nginx = NginxProgram::find(Path::new("nginx")).context("this benchmark needs nginx")?;
    let (machine, folder) = (Machine::this(), own_folder()?);
    let Fleet { stage, context, players, .. } = Fleet::start(&plan.cluster, folder.path(), say).await?;
    let launcher = Launcher { muster: &plan.cluster.muster, nginx, context, dir: folder.path() };
    let (zombies, paying) = players.split_at(plan.zombies);

    let overload = overload::measure(plan, &launcher, paying, zombies, say).await?;
    // Read the flags now, because the paying terminals exceed limits in the following measurements.
    let devices = zombies.iter().map(|zombie| zombie.licensee.device).collect();
    let detection = Detection::read(&stage.cluster.api, &devices, overload.attack_began).await?;
    say("short requests through the relay and through nginx");
    let proxies = overhead::proxies(plan, &launcher, paying).await?;
    say("the CPU time and memory of path and channel limits");
    let (checks, invented_paths) = overhead::limits(plan, &launcher, paying).await?;
    let (plan, targets) = (plan.clone(), Vec::new());
    Ok(ApiReport { machine, plan, targets, overload, detection, proxies, checks, invented_paths }.judged())
}

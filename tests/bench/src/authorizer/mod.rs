//! Measures `muster authorizer` against its targets, in one run on loopback.
//!
//! ```text
//!   throughput.rs    load ─▶ nginx ─▶ authorizer, beside load ─▶ nginx ─▶ an endpoint that always answers 200
//!   revocation.rs    API of three nodes ─▶ feed ─▶ authorizer ─▶ nginx refuses
//!   sessions.rs      load ─▶ authorizer, beside its signature arithmetic
//!   flood.rs         players and zombies ─▶ nginx ─▶ authorizer
//!   large_fleet.rs   restart and memory with a million devices, after the cluster has stopped
//!   playback/        the local proxy and the stream relay, beside nginx as a reverse proxy
//!   credentials.rs, http.rs, nginx.rs, resources.rs, report.rs   what they share
//! ```
//!
//! The authorizers are `muster authorizer` processes. Except in `large_fleet`, they follow a real cluster with activated
//! terminals.

pub(super) mod credentials;
mod flood;
pub(super) mod http;
mod large_fleet;
pub(super) mod nginx;
pub mod playback;
mod report;
pub(super) mod resources;
mod revocation;
mod sessions;
pub(super) mod throughput;

pub use http::always_allow;
pub use report::AuthorizerReport;

use super::machine::Machine;
use super::stage::Stage;
use super::{Plan, activations};
use anyhow::{Result, ensure};
use authorizer::cluster::fetch_keys;
use credentials::{Issuer, Licensee, Player};
use nginx::{NginxProgram, SERVICE_PATH};
use nodes_api::endpoint::Address;
use nodes_api::{AuthorizationPage, endpoints};
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::service::AuthorizerProcess;
use ops_replay::read_keyring;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CHECK_PATH: &str = "/check";
/// A few thousand devices cannot saturate nginx within the default limit. The limit is still evaluated for each request.
pub(super) const HIGH_LIMIT: &str = "limits.requests = { per_second = 10000, burst = 100000 }";

/// The size of the measurement.
#[derive(Clone, Debug)]
pub struct AuthorizerPlan {
    /// The programs, and the terminals that are activated.
    pub cluster: Plan,
    pub nginx: PathBuf,
    /// The `muster-agent` program, for its local proxy.
    pub agent: PathBuf,
    pub rounds: usize,
    /// How long each side of a round sends requests through nginx.
    pub round_for: Duration,
    pub revocations: usize,
    /// The number of flooding devices. Each is accompanied by twenty legitimate players.
    pub zombies: usize,
    pub flood_for: Duration,
    /// The number of devices for the memory and restart measurement.
    pub large_fleet: u32,
    /// The number of open streams for the relay's memory.
    pub streams: usize,
    /// How long each memory measurement of playback runs.
    pub play_for: Duration,
}

impl AuthorizerPlan {
    #[must_use]
    pub fn full(cluster: Plan, nginx: PathBuf) -> Self {
        AuthorizerPlan {
            agent: cluster.muster.with_file_name("muster-agent"),
            cluster: Plan { terminals: 2_000, ..cluster },
            nginx,
            rounds: 7,
            round_for: Duration::from_secs(2),
            revocations: 200,
            zombies: 50,
            flood_for: Duration::from_secs(20),
            large_fleet: 1_000_000,
            streams: 2_000,
            play_for: Duration::from_secs(10),
        }
    }

    #[must_use]
    pub fn smoke(cluster: Plan, nginx: PathBuf) -> Self {
        AuthorizerPlan {
            agent: cluster.muster.with_file_name("muster-agent"),
            cluster: Plan { terminals: 24, ..cluster },
            nginx,
            rounds: 1,
            round_for: Duration::from_millis(200),
            revocations: 3,
            zombies: 1,
            // Long enough to use up the burst.
            flood_for: Duration::from_millis(1_500),
            large_fleet: 1_000,
            streams: 20,
            play_for: Duration::from_millis(100),
        }
    }
}

/// A cluster of three nodes whose terminals are activated and have access tokens.
pub(super) struct Fleet {
    pub stage: Stage,
    /// The context file for authorizers.
    pub context: PathBuf,
    pub issuer: Issuer,
    pub players: Vec<Player>,
}

impl Fleet {
    pub async fn start(plan: &Plan, dir: &Path, say: &dyn Fn(&str)) -> Result<Self> {
        let terminals = plan.terminals;
        say(&format!("starting three nodes and activating {terminals} terminals"));
        let mut stage = Stage::set_up(plan, dir).await?;
        activations::activate(&mut stage).await?;
        stage.cluster.settle().await?;
        let context = stage.cluster.authorizer_context();
        let api = Api::of(&Context::load(Some(&context))?)?;
        let keyring = read_keyring(&stage.cluster.files.keyring)?;
        let issuer = Issuer::new(fetch_keys(&api, keyring.cluster).await?, keyring.license_key().clone())?;
        let players = issuer.players(&licensees(&api).await?)?;
        ensure!(
            players.len() == terminals as usize,
            "only {} of {terminals} terminals may play",
            players.len()
        );
        Ok(Fleet { stage, context, issuer, players })
    }
}

/// Measures everything. `say` reports the progress.
pub async fn run(plan: &AuthorizerPlan, say: &dyn Fn(&str)) -> Result<AuthorizerReport> {
    let (machine, folder, program) = (Machine::this(), super::own_folder()?, NginxProgram::find(&plan.nginx));
    let (dir, muster, terminals) = (folder.path(), &plan.cluster.muster, plan.cluster.terminals);
    let Fleet { stage, context, issuer, players } = Fleet::start(&plan.cluster, dir, say).await?;
    // The revoked players are not used in the flood.
    let (others, revoked) = players.split_at(players.len() - plan.revocations);

    let authorizer = AuthorizerProcess::start(muster, &context, &dir.join("high-limit"), HIGH_LIMIT).await?;
    let (mut throughput, mut proxy) = (Vec::new(), None);
    if let Some(program) = &program {
        say("requests through nginx");
        let nginx = program.start(&dir.join("nginx"), authorizer.address()).await?;
        throughput =
            throughput::measure(plan, program, dir, (authorizer.process()?, &nginx), &players).await?;
        proxy = Some(nginx);
    }
    // Measure sessions after the requests, because the players keep their first access tokens, and an outdated token
    // costs more to check.
    say("sessions, and their signature arithmetic");
    let sessions = sessions::measure(plan, &authorizer, &issuer, &players).await?;
    say("revocations");
    let (address, path) =
        proxy.as_ref().map_or((authorizer.address(), CHECK_PATH), |nginx| (nginx.address, SERVICE_PATH));
    let revocation = revocation::measure(&stage.cluster.api, address, path, revoked).await?;
    drop((proxy, authorizer));

    let mut flood = None;
    if let Some(program) = &program {
        say("a flood from zombies");
        let authorizer = AuthorizerProcess::start(muster, &context, &dir.join("default-limits"), "").await?;
        let nginx = program.start(&dir.join("nginx-flood"), authorizer.address()).await?;
        flood = Some(flood::measure(plan, &nginx, others).await);
    }
    drop(stage);
    let large_fleet =
        large_fleet::measure(plan, muster, &context, &dir.join("large-fleet"), &issuer, say).await?;
    let baseline_large_fleet = match &plan.cluster.baseline {
        Some(baseline) => {
            Some(large_fleet::measure(plan, baseline, &context, &dir.join("baseline"), &issuer, say).await?)
        }
        None => None,
    };
    let playback = match &program {
        Some(program) => Some(playback::measure(plan, program, &dir.join("playback"), say).await?),
        None => None,
    };
    let (nginx, goals) = (program.map(|program| program.version), Vec::new());
    Ok(AuthorizerReport {
        machine,
        terminals,
        nginx,
        throughput,
        flood,
        sessions,
        revocation,
        large_fleet,
        baseline_large_fleet,
        playback,
        goals,
    }
    .conclude())
}

/// The devices that may play, from the cluster's feed.
async fn licensees(api: &Api) -> Result<Vec<Licensee>> {
    let (mut query, mut rows) = (Vec::new(), Vec::new());
    loop {
        let page: AuthorizationPage = api.get(endpoints::FOLLOW_AUTHORIZATIONS.with_common(&query)).await?;
        rows.extend(page.devices.into_iter().filter(|row| row.refusal.is_none()));
        if page.as_of.is_some() {
            let licensed = (0..).zip(rows).filter_map(|(number, row)| {
                Some(Licensee { number, device: row.device, license: row.license? })
            });
            return Ok(licensed.collect());
        }
        query = vec![("cursor", page.cursor)];
    }
}

pub(super) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

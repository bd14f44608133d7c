//! A cluster with a real agent, an origin that serves media files, and the proxies that are compared in front of it.

use crate::authorizer::credentials::{Issuer, Player};
use crate::authorizer::nginx::{Nginx, NginxProgram};
use crate::authorizer::{AuthorizerPlan, HIGH_LIMIT, licensees};
use anyhow::{Context as _, Result, ensure};
use authorizer::cluster::fetch_keys;
use bytes::Bytes;
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::children::spawn;
use ops_demo::dev::DevPlan;
use ops_demo::dev::stage::{Stage, set_up};
use ops_demo::programs::{Fetch, Programs};
use ops_demo::service::{AuthorizerProcess, Identity};
use ops_demo::{ports, wait};
use ops_present::dirs::create_dir;
use ops_replay::read_keyring;
use serde::Serialize;
use std::any::Any;
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const SEGMENT_PATH: &str = "/segment.ts";
pub const SEGMENT_BYTES: u32 = 2_500_000;
/// A long response at 256 kbit/s, which a small machine can deliver to thousands of clients.
pub const LIVE_PATH: &str = "/live.ts";
/// A long response at any speed.
pub const FILM_PATH: &str = "/film.ts";
const FILM_BYTES: u32 = 1 << 30;
const SOCKET: &str = "agent.sock";
const READY_WITHIN: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyKind {
    LocalProxy,
    Relay,
    /// With its default buffers, but without temporary files. The goals refer to this one.
    Nginx,
    /// Tuned for streaming.
    NginxLargeBuffer,
}

/// One running process.
pub struct Proxy {
    pub address: SocketAddr,
    pub pid: u32,
    path_prefix: String,
    access_token: Option<String>,
    _process: Box<dyn Any>,
}

impl Proxy {
    fn new(address: SocketAddr, pid: u32, process: impl Any) -> Self {
        Proxy { address, pid, path_prefix: String::new(), access_token: None, _process: Box::new(process) }
    }

    pub fn request(&self, path: &str) -> Bytes {
        let mut text = format!("GET {}{path} HTTP/1.1\r\nHost: {}\r\n", self.path_prefix, self.address);
        text.extend(self.access_token.as_ref().map(|token| format!("Authorization: Bearer {token}\r\n")));
        (text + "\r\n").into()
    }
}

pub struct Site<'a> {
    programs: Programs,
    nginx: &'a NginxProgram,
    stage: Stage,
    origin: Nginx,
    /// The client of the relay.
    player: Player,
    proxies_started: usize,
    /// Issues the local proxy's access tokens.
    _authorizer: AuthorizerProcess,
}

impl<'a> Site<'a> {
    pub async fn start(plan: &AuthorizerPlan, nginx: &'a NginxProgram, dir: &Path) -> Result<Self> {
        let (dir, agent) = (std::path::absolute(dir)?, std::path::absolute(&plan.agent)?);
        ensure!(agent.is_file(), "there is no {}; build it, or name it with --agent", agent.display());
        let programs = Programs {
            muster: plan.cluster.muster.clone(),
            agent,
            nats_server: plan.cluster.nats_server.clone(),
        };
        let stage = start_terminals(&programs, dir.clone()).await?;
        let context = stage.cluster.authorizer_context();
        let authorizer =
            AuthorizerProcess::start(&programs.muster, &context, &dir.join("sessions"), "").await?;
        let origin = start_origin(nginx, &dir.join("origin"), authorizer.address()).await?;
        let api = Api::of(&Context::load(Some(&context))?)?;
        let keyring = read_keyring(&stage.cluster.files.keyring)?;
        let issuer = Issuer::new(fetch_keys(&api, keyring.cluster).await?, keyring.license_key().clone())?;
        let player = issuer.players(&licensees(&api).await?)?.pop().context("no terminal may play")?;
        Ok(Site { programs, nginx, stage, origin, player, proxies_started: 0, _authorizer: authorizer })
    }

    /// Starts a new process.
    pub async fn proxy(&mut self, kind: ProxyKind) -> Result<Proxy> {
        self.proxies_started += 1;
        let dir = self.stage.dir.join(format!("proxy-{}", self.proxies_started));
        create_dir(&dir)?;
        match kind {
            ProxyKind::LocalProxy => self.local_proxy(&dir).await,
            ProxyKind::Relay => self.relay(&dir).await,
            ProxyKind::Nginx => self.nginx(&dir, "proxy_max_temp_file_size 0;").await,
            ProxyKind::NginxLargeBuffer => {
                self.nginx(&dir, "proxy_buffering off; proxy_buffer_size 64k; proxy_buffers 4 64k;").await
            }
        }
    }

    async fn local_proxy(&self, dir: &Path) -> Result<Proxy> {
        let (mut command, url_file) = (Command::new(&self.programs.agent), dir.join("url"));
        command.arg("--config").arg(self.stage.agents[0].0.config());
        command.args([
            "proxy",
            "--url",
            &format!("http://{}", self.origin.address),
            "--listen",
            "127.0.0.1:0",
        ]);
        command.arg("--url-file").arg(&url_file).arg("--socket").arg(self.stage.dir.join(SOCKET));
        let mut process = spawn("the local proxy", command, &dir.join("proxy.log"))?;
        let (address, path_prefix) = wait::answer("the local proxy listens", READY_WITHIN, async || {
            process.still_running()?;
            let url = std::fs::read_to_string(&url_file).unwrap_or_default();
            let parts = url.trim().strip_prefix("http://").and_then(|rest| rest.split_once('/'));
            Ok(parts.and_then(|(address, secret)| Some((address.parse().ok()?, format!("/{secret}")))))
        })
        .await?;
        Ok(Proxy { path_prefix, ..Proxy::new(address, process.pid(), process) })
    }

    async fn relay(&self, dir: &Path) -> Result<Proxy> {
        let (address, origin) = (*ports::free(1)?.first().context("no free port")?, self.origin.address);
        let settings = format!(
            "{HIGH_LIMIT}\nlimits.streams.per_device = 4096\ntoken_lifetime = \"1h\"\n\
             [relay]\nlisten = \"{address}\"\nupstream = \"http://{origin}\""
        );
        let context = self.stage.cluster.authorizer_context();
        let authorizer = AuthorizerProcess::start(&self.programs.muster, &context, dir, &settings).await?;
        let access_token = Some(self.player.access_token.clone());
        Ok(Proxy { access_token, ..Proxy::new(address, authorizer.process()?.pid(), authorizer) })
    }

    async fn nginx(&self, dir: &Path, buffers: &str) -> Result<Proxy> {
        let origin = self.origin.address;
        let site = |address| {
            Ok(format!(
                "upstream origin {{ server {origin}; keepalive 32; }}
server {{
listen {address};
location / {{ proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection ''; {buffers} }}
}}"
            ))
        };
        let nginx = self.nginx.start_with(dir, 1, site).await?;
        Ok(Proxy::new(nginx.address, nginx.pids()[0], nginx))
    }
}

/// Starts a node and a few terminals, and waits until the first agent serves its license token.
async fn start_terminals(programs: &Programs, dir: PathBuf) -> Result<Stage> {
    create_dir(&dir)?;
    let plan = DevPlan {
        devices: 4,
        nodes: 1,
        beat_for: Duration::ZERO,
        seed: 1,
        otlp: None,
        dir: Some(dir.clone()),
        fetch: Fetch::Ask,
    };
    let mut stage = set_up(programs, &plan, &dir, &|_| {}).await?;
    stage.wait_until_all_legitimate(READY_WITHIN).await?;
    let (home, agent) = &mut stage.agents[0];
    agent.stop().await?;
    home.enable_license_socket(&dir.join(SOCKET))?;
    *agent = home.run()?;
    let has_token = async || Ok(Identity::Agent(dir.join(SOCKET)).session_request([0; 32]).await.ok());
    wait::answer("the agent has a license token", READY_WITHIN, has_token).await?;
    Ok(stage)
}

/// The origin sends sparse files and checks no tokens, so that it takes little CPU time from the proxies. Its fixed
/// send buffer bounds the kernel's memory for stalled streams.
async fn start_origin(program: &NginxProgram, dir: &Path, authorizer: SocketAddr) -> Result<Nginx> {
    create_dir(dir)?;
    for (path, bytes) in [(SEGMENT_PATH, SEGMENT_BYTES), (LIVE_PATH, FILM_BYTES), (FILM_PATH, FILM_BYTES)] {
        File::create(dir.join(path.trim_start_matches('/')))?.set_len(bytes.into())?;
    }
    let site = |address| {
        Ok(format!(
            "server {{
listen {address} sndbuf=128k;
root \"{}\"; sendfile on; default_type video/mp2t; send_timeout 10m;
location /muster/ {{ proxy_pass http://{authorizer}; }}
location {LIVE_PATH} {{ limit_rate 32000; }}
}}",
            dir.display()
        ))
    };
    program.start_with(dir, 1, site).await
}

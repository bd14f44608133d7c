//! The servers: the nodes and the nats-server as `muster cluster init` configures them, an authorizer, and nginx.

use super::BotnetPlan;
use super::network::Network;
use crate::authorizer::nginx::{Nginx, NginxProgram, protected_site};
use crate::regions::succeed;
use anyhow::{Context as _, Result};
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::processes::NodeProcesses;
use ops_demo::cluster::{REGION, members};
use ops_demo::service::AuthorizerProcess;
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Servers {
    pub api: Api,
    pub nginx: Nginx,
    /// The directory of `muster cluster init`.
    pub cluster_dir: PathBuf,
    pub nats_dir: PathBuf,
    /// nginx serves this directory as `/film/`.
    pub film_dir: PathBuf,
    authorizer: AuthorizerProcess,
    nodes: NodeProcesses,
    nats: Child,
}

impl Servers {
    /// The servers use their default ports, so they need the namespace.
    pub async fn start(plan: &BotnetPlan, _: &Network, dir: &Path) -> Result<Self> {
        let nginx = NginxProgram::find(Path::new("nginx")).context("this benchmark needs nginx")?;
        let muster = || Command::new(&plan.programs.muster);
        let cluster_dir = dir.join("cluster");
        let init = ["cluster", "init", "--auth-callout", "--nats-host", "127.0.0.1", "--nodes"];
        succeed(muster().args(init).arg(plan.nodes.to_string()).arg("--dir").arg(&cluster_dir))?;

        let nats_dir = cluster_dir.join("nats").join(REGION);
        let mut nats = Command::new(std::path::absolute(&plan.programs.nats_server)?);
        nats.arg("--config").arg(nats_dir.join("server.conf")).current_dir(&nats_dir);
        let nats = spawn("nats-server", nats, &dir.join("nats.log"))?;
        let mut nodes = NodeProcesses::open(&plan.programs.muster, &cluster_dir);
        nodes.spawn_stopped()?;
        let context = cluster_dir.join("context.json");
        let api = Api::of(&Context::load(Some(&context))?)?;
        nodes
            .until(&api, "all nodes follow one leader", |all| {
                members::common_leader(all, plan.nodes).is_some()
            })
            .await?;

        let login = dir.join("login");
        let create = "token create --name edge --role authorizer --until 90d --reason benchmark".split(' ');
        succeed(muster().args(create).arg("--out").arg(&login).arg("--context").arg(&context))?;
        let authorizer = AuthorizerProcess::start(
            &plan.programs.muster,
            &login.join("context.json"),
            &dir.join("authorizer"),
            plan.authorizer_settings,
        )
        .await?;
        let film = format!("location /film/ {{ root \"{}\"; }}", dir.display());
        let site = |address| protected_site(address, authorizer.address(), &film);
        let nginx = nginx.start_with(&dir.join("nginx"), 2, site).await?;
        Ok(Servers { api, nginx, cluster_dir, nats_dir, film_dir: dir.join("film"), authorizer, nodes, nats })
    }

    pub fn still_running(&mut self) -> Result<()> {
        self.nodes.still_running()?;
        self.nats.still_running()?;
        self.authorizer.still_running()
    }
}

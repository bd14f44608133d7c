//! Clusters that are restored from each other's backups, and share one NATS server, one fleet and one webhook receiver.

use crate::support::{CommandOutput, ran};
use axum::extract::{Path as UrlPath, State};
use events::ids::{LogIndex, NodeId};
use events::vocabulary::license::Plan;
use nodes::config::NodeConfig;
use nodes_api::health_issues::HealthIssue;
use nodes_api::{MembershipStatus, Status};
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::cluster::members::common_leader;
use ops_demo::cluster::processes::NodeProcesses;
use ops_demo::programs::Programs;
use ops_present::uploads::register_codes;
use parking_lot::Mutex;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::codes::{IssuedCodes, SaleTerms};
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;
use tests::TemporaryStage;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The webhook requests, each with the name of the site that sent it.
type Deliveries = Arc<Mutex<Vec<(String, String)>>>;

/// What all sites share.
pub struct Shared {
    pub staged: TemporaryStage,
    deliveries: Deliveries,
}

impl Shared {
    /// Returns the original site too, which is running and has the name `cluster`.
    pub async fn start(nodes: u64, programs: &Programs) -> (Shared, Site) {
        Shared::start_with(nodes, programs, "").await
    }

    /// Appends `settings` to the configuration of each node.
    pub async fn start_with(nodes: u64, programs: &Programs, settings: &str) -> (Shared, Site) {
        let mut staged = tests::staged_on(nodes, programs, 6).await;
        let (deliveries, listener) = (Deliveries::default(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let receiver = listener.local_addr().unwrap();
        let record = async |State(all): State<Deliveries>, UrlPath(site): UrlPath<String>, body: String| {
            all.lock().push((site, body));
        };
        let app = axum::Router::new().route("/{site}/hook", axum::routing::post(record));
        tokio::spawn(axum::serve(listener, app.with_state(deliveries.clone())).into_future());
        (1..=nodes).for_each(|node| staged.stage.cluster.kill(node).unwrap());
        let nats = staged.stage.nats.address;
        let mut site = Site::open(staged.dir.path(), "cluster", (nats, nats)).await;
        site.nodes.program.clone_from(&programs.muster);
        site.json("webhook secret --out cluster/hook.secret");
        site.edit_configs(|text| {
            format!(
                "{text}\n[[webhooks]]\nname = \"shop\"\nurl = \"http://{receiver}/cluster/hook\"\n\
                 secret_file = \"../../hook.secret\"\n{settings}"
            )
        });
        site.start().await;
        (Shared { staged, deliveries }, site)
    }

    pub fn webhooks_of(&self, site: &Site) -> Vec<String> {
        self.deliveries
            .lock()
            .iter()
            .filter(|(name, _)| *name == site.name)
            .map(|(_, body)| body.clone())
            .collect()
    }
}

/// A site's route to NATS, which a test can cut.
pub struct NatsLink {
    address: SocketAddr,
    server: SocketAddr,
    is_up: watch::Sender<bool>,
    /// The time of the first connection since the link was last switched.
    pub reached_at: Arc<Mutex<Option<Instant>>>,
}

impl NatsLink {
    async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, is_up) = (listener.local_addr().unwrap(), watch::Sender::new(true));
        let link = NatsLink { address, server, is_up, reached_at: Arc::default() };
        let (is_up, reached_at) = (link.is_up.subscribe(), link.reached_at.clone());
        tokio::spawn(async move {
            while let Ok((mut node, _)) = listener.accept().await {
                let mut is_up = is_up.clone();
                if !*is_up.borrow_and_update() {
                    continue;
                }
                reached_at.lock().get_or_insert_with(Instant::now);
                tokio::spawn(async move {
                    let Ok(mut server) = TcpStream::connect(server).await else { return };
                    let _ = (node.set_nodelay(true), server.set_nodelay(true));
                    tokio::select! {
                        _ = tokio::io::copy_bidirectional(&mut node, &mut server) => {}
                        _ = is_up.changed() => {}
                    }
                });
            }
        });
        link
    }

    pub fn switch(&self, is_up: bool) {
        *self.reached_at.lock() = None;
        self.is_up.send_replace(is_up);
    }
}

/// One cluster directory, and its node processes.
pub struct Site {
    pub name: String,
    pub nodes: NodeProcesses,
    pub link: NatsLink,
    /// How far the clocks of the site's hosts are ahead, in seconds.
    pub clock_offset: i64,
    root: PathBuf,
}

pub fn faketime() -> Option<PathBuf> {
    let libraries = std::fs::read_dir("/usr/lib").ok()?.flatten();
    libraries.map(|it| it.path().join("faketime/libfaketimeMT.so.1")).find(|it| it.exists())
}

/// Builds a library that replaces the kernel's clock status with that in the file `$KERNEL_CLOCK`.
pub fn kernel_clock(dir: &Path) -> PathBuf {
    let library = dir.join("kernel_clock.so");
    let source = tests::root().join("tests/tests/system/recovery/kernel_clock.c");
    let built = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status();
    assert!(built.unwrap().success());
    library
}

/// Sells one code through a reseller of this name. Returns the log index if the cluster confirms the sale.
pub async fn sell(api: &Api, reseller: &str) -> Option<LogIndex> {
    let plan =
        Plan { name: "basic".into(), entitlements: Vec::new(), term_seconds: 864_000, lease_seconds: 86_400 };
    let codes =
        IssuedCodes::issue(SaleTerms { plan, reseller: reseller.into() }, 1, &mut EntropyRng(&OsEntropy));
    register_codes(api, &codes.unwrap(), None).await.ok().map(|done| done.index)
}

pub fn reports(status: &Status, health_issue: &HealthIssue) -> bool {
    status.health_issues.iter().any(|it| it.code == health_issue.code)
}

impl Site {
    async fn open(root: &Path, name: &str, (configured, server): (SocketAddr, SocketAddr)) -> Site {
        let nodes = NodeProcesses::open(&tests::muster(), &root.join(name));
        let link = NatsLink::to(server).await;
        let site = Site { name: name.to_owned(), nodes, link, clock_offset: 0, root: root.to_owned() };
        site.edit_configs(|text| text.replace(&configured.to_string(), &site.link.address.to_string()));
        site
    }

    /// Step 2 of the runbook.
    pub async fn replacement(&self, name: &str, nodes: u8) -> Site {
        let hosts: String = (1..=nodes).map(|at| format!(" --host 127.0.0.{at}")).collect();
        self.json(&format!("backup replace --dir {} --out {name}{hosts} {}", self.name, free_ports()));
        let site = Site::open(&self.root, name, (self.link.address, self.link.server)).await;
        site.edit_configs(|text| text.replace(&format!("/{}/hook", self.name), &format!("/{name}/hook")));
        site
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.ids().collect()
    }

    pub fn config(&self, node: NodeId) -> String {
        format!("{}/nodes/{node}/node.toml", self.name)
    }

    /// The data directories, as arguments.
    pub fn data(&self) -> String {
        self.nodes.ids().map(|node| format!("{}/nodes/{node}/data", self.name)).collect::<Vec<_>>().join(" ")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Adds a member with the settings of the first, and waits until it votes.
    pub async fn add_member(&mut self) -> NodeId {
        let (first, new) = (self.config(self.ids()[0]), self.ids().last().unwrap() + 1);
        self.json(&format!(
            "cluster extend --dir {} --like {first} --host 127.0.0.1 {}",
            self.name,
            free_ports()
        ));
        self.boot_node(new);
        self.json(&format!("member add {} --reason test", self.config(new)));
        let voters =
            |it: &Status| it.members.iter().filter(|it| it.standing == Some(MembershipStatus::Voter)).count();
        self.until("the new member votes", |all| all.iter().all(|it| voters(it) == all.len())).await;
        new
    }

    pub fn edit_configs(&self, edit: impl Fn(&str) -> String) {
        for file in self.nodes.ids().map(|node| self.root.join(self.config(node))) {
            std::fs::write(&file, edit(&std::fs::read_to_string(&file).unwrap())).unwrap();
        }
    }

    /// Moves the stopped nodes to peer ports that no backup names. To other sites, this looks like a firewall.
    pub fn hide_peers(&self) {
        let own = |node| NodeConfig::load(&self.root.join(self.config(node))).unwrap().own_member().clone();
        for (member, new) in
            self.ids().into_iter().map(own).zip(ops_demo::ports::free(self.nodes.count()).unwrap())
        {
            let (id, name, old) = (member.id, member.name, member.address);
            let new = format!("{}:{}", old.split(':').next().unwrap(), new.port());
            let entry = format!(
                "\n[[members]]\nid = {id}\nname = \"{name}\"\nregion = \"home\"\naddress = \"{new}\"\n"
            );
            self.edit_configs(|text| {
                if text.contains(&old) { text.replace(&old, &new) } else { text.to_owned() + &entry }
            });
        }
    }

    pub fn context(&self) -> Context {
        Context::load(Some(&self.root.join(&self.name).join("context.json"))).unwrap()
    }

    pub fn api(&self) -> Api {
        Api::of(&self.context()).unwrap()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.nodes.program);
        command.args(line.split_whitespace()).current_dir(&self.root);
        command.env("MUSTER_CONTEXT", format!("{}/context.json", self.name));
        command.env("MUSTER_BACKUP_REMOTE", self.root.join("backups")).env("RCLONE_CONFIG", "/dev/null");
        command.envs(self.clock_environment());
        command
    }

    fn clock_environment(&self) -> Vec<(&'static str, String)> {
        let Some(library) = faketime().filter(|_| self.clock_offset != 0) else { return Vec::new() };
        vec![
            ("LD_PRELOAD", library.display().to_string()),
            ("FAKETIME", format!("{:+}", self.clock_offset)),
            ("DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        ran(self.command(line).output().unwrap())
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        let ran = self.run(&format!("{line} --json"));
        assert_eq!(ran.code, 0, "{}: {line}\n{}{}", self.name, ran.stdout, ran.stderr);
        serde_json::from_str(&ran.stdout).unwrap()
    }

    /// The command that backs up the first node.
    pub fn backup(&self, to: &str) -> String {
        format!("backup create --config {} --to {to}", self.config(self.ids()[0]))
    }

    /// The command that restores the first node.
    pub fn restore_first(&self, options: &str) -> String {
        format!("backup restore --config {} --until latest {options}", self.config(self.ids()[0]))
    }

    /// Restores every node, and returns the last report.
    #[track_caller]
    pub fn restore(&self, options: &str) -> Value {
        let mut report = Value::Null;
        for node in self.ids() {
            report =
                self.json(&format!("backup restore --config {} --until latest {options}", self.config(node)));
        }
        report
    }

    pub fn boot_node(&mut self, node: NodeId) {
        self.nodes.environment = self.clock_environment();
        self.nodes.spawn(node).unwrap();
    }

    pub fn boot(&mut self) {
        self.nodes.stopped().into_iter().for_each(|node| self.boot_node(node));
    }

    /// Starts the stopped nodes, and waits until all are ready.
    pub async fn start(&mut self) {
        self.boot();
        let is_ready = |status: &Status| status.health_issues.iter().all(|it| it.not_ready.is_none());
        self.until("it is ready", |all| common_leader(all, all.len()).is_some() && all.iter().all(is_ready))
            .await;
    }

    pub fn cut_power(&mut self) {
        self.nodes.kill_all().unwrap();
    }

    /// Waits until all nodes respond, and their statuses satisfy `fit`.
    pub async fn until(&mut self, what: &str, fit: impl Fn(&[Status]) -> bool) -> Vec<Status> {
        let api = self.api();
        self.nodes.until_all(&api, what, fit).await.unwrap()
    }

    pub async fn until_all_report(&mut self, health_issue: &HealthIssue) {
        let is_reported = |all: &[Status]| all.iter().all(|status| reports(status, health_issue));
        self.until(health_issue.code, |all| is_reported(all) && common_leader(all, all.len()).is_some())
            .await;
    }

    pub async fn until_heartbeats(&mut self) {
        let before = self.until("it responds", |_| true).await[0].counts.heartbeats;
        self.until("terminals are served", |all| all[0].counts.heartbeats > before + 5).await;
    }

    /// Retries until the sale is confirmed.
    pub async fn sell(&self, reseller: &str) {
        let api = self.api();
        tests::wait::until_true("a sale", async || sell(&api, reseller).await.is_some()).await;
    }

    pub fn has_sale(&self, reseller: &str) -> bool {
        self.json("code list --resellers").to_string().contains(&format!("\"{reseller}\""))
    }

    /// The resellers of the sales that `backup fence writes` lists.
    pub fn unshared_sales(&self, options: &str) -> Option<Vec<String>> {
        let ran = self.run(&format!("backup fence writes --json --data {} {options}", self.data()));
        let report: Value = serde_json::from_str(&ran.stdout).ok()?;
        let writes = report["writes"].as_array()?.iter();
        Some(writes.filter_map(|it| Some(it["event"]["data"]["reseller"].as_str()?.to_owned())).collect())
    }
}

pub fn free_ports() -> String {
    let ports = ops_demo::ports::free(2).unwrap();
    format!("--peers-port {} --api-port {}", ports[0].port(), ports[1].port())
}

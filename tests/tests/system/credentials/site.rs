//! Nodes and NATS servers that run from the directory of `cluster init`.

use crate::support::{free_port, muster, muster_json};
use async_nats::{Client, ConnectOptions};
use nodes_api::Status;
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::processes::NodeProcesses;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub struct Site {
    pub servers: Vec<Child>,
    nodes: NodeProcesses,
    pub ports: Vec<u16>,
    dir: tempfile::TempDir,
}

impl Site {
    /// Writes the files of a cluster with two NATS servers.
    pub fn init(options: &str) -> Site {
        let dir = tempfile::tempdir().unwrap();
        ops_present::dirs::close_dir(dir.path()).unwrap();
        let [one, two, peers, api] =
            [[2_000, 3_000], [2_000, 3_000], [1, 2], [1, 2]].map(|offsets| free_port(&offsets));
        let site = Site {
            servers: Vec::new(),
            nodes: NodeProcesses::open(&tests::muster(), dir.path()),
            ports: vec![one, two],
            dir,
        };
        site.run(&format!(
            "cluster init --dir . --region eu --nats-host 127.0.0.1:{one} --nats-host 127.0.0.1:{two} \
             --peers-port {peers} --api-port {api} {options}"
        ));
        site
    }

    pub async fn start(&mut self) {
        self.servers = vec![self.server(0), self.server(1)];
        self.nodes = NodeProcesses::open(&tests::muster(), self.dir.path());
        self.nodes.spawn_stopped().unwrap();
        self.until_connected().await;
    }

    pub fn server(&self, at: usize) -> Child {
        let mut server = Command::new(tests::nats_server());
        server.args(["--config", &format!("server-{}.conf", at + 1)]).current_dir(self.path("nats/eu"));
        spawn("nats-server", server, &self.path(&format!("nats-{at}.log"))).unwrap()
    }

    /// Keeps a server down until every node uses the other one.
    pub async fn restart_server(&mut self, at: usize) {
        self.servers[at].kill().unwrap();
        let other = Some(format!("127.0.0.1:{}", self.ports[1 - at]));
        self.until_all("nodes use the other server", |status| status.nats.server == other).await;
        self.servers[at] = self.server(at);
    }

    pub async fn until_connected(&mut self) {
        let is_connected = |status: &Status| status.leader.is_some() && status.nats.connected;
        self.until_all("nodes have a leader and NATS", is_connected).await;
    }

    async fn until_all(&mut self, what: &str, condition: impl Fn(&Status) -> bool) {
        let api = self.api(".");
        self.nodes.until_all(&api, what, |all| all.iter().all(&condition)).await.unwrap();
    }

    pub async fn statuses(&self) -> anyhow::Result<Vec<Status>> {
        self.api(".").get_from_each("/v1/status").await.into_iter().map(|(_, status)| status).collect()
    }

    pub fn api(&self, client: &str) -> Api {
        Api::of(&Context::load(Some(&self.path(client).join("context.json"))).unwrap()).unwrap()
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).unwrap()
    }

    pub fn write(&self, file: &str, text: &str) {
        ops_present::dirs::create_dir(self.path(file).parent().unwrap()).unwrap();
        nodes_client::files::write_secret(&self.path(file), text.as_bytes()).unwrap();
    }

    pub fn edit(&self, file: &str, from: &str, to: &str) {
        assert!(self.read(file).contains(from), "{file} has no {from}");
        self.write(file, &self.read(file).replace(from, to));
    }

    pub fn run(&self, line: &str) -> Value {
        muster_json(self.dir.path(), &Vec::from_iter(line.split_whitespace()))
    }

    pub fn exit_code(&self, line: &str) -> i32 {
        muster(self.dir.path(), &Vec::from_iter(line.split_whitespace())).code
    }

    pub async fn try_login(&self, host: &str, at: usize, user: &str, password: &str) -> Option<Client> {
        let options = ConnectOptions::with_user_and_password(user.to_owned(), password.to_owned());
        let options = options
            .add_root_certificates(self.path("nats-ca.pem"))
            .connection_timeout(Duration::from_secs(5));
        options.connect(format!("tls://{host}:{}", self.ports[at])).await.ok()
    }

    pub async fn login(&self, at: usize, user: &str, password: &str) -> Client {
        let attempt = async || Ok(self.try_login("127.0.0.1", at, user, password).await);
        ops_demo::wait::answer(&format!("{user} logs in"), Duration::from_mins(1), attempt).await.unwrap()
    }
}

/// Whether a client still has its first connection.
pub fn is_undisturbed(client: &Client) -> bool {
    client.connection_state() == async_nats::connection::State::Connected
        && client.statistics().connects.load(Ordering::Relaxed) == 1
}

//! Runs the current version's node on the files that a release stored, with the clock set to the time of the recording.

use super::text_of;
use crate::support::CommandOutput;
use events::time::Timestamp;
use nodes::config::NodeConfig;
use nodes::node::{Node, NodeDeps};
use ops_install::cluster::certificates::Authority;
use ops_replay::{Moment, Replay, open_logs, read_keyring};
use platform::clock::{Clock, SystemClock};
use platform::fake_clock::FakeClock;
use std::fs::{self, Permissions};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use tempfile::TempDir;

/// The ports in the stored files: of NATS, which does not run, of peers, of the API and of webhooks.
const PORTS: [u16; 4] = [4222, 7400, 7500, 7600];
/// Only the role `authorizer` may call these routes.
const AUTHORIZER_ROUTES: [&str; 4] =
    ["/v1/authorizer/devices", "/v1/authorizer/keys", "/v1/authorizer/status", "/v1/authorizer/usage"];
pub(super) const CONFIG: &str = "cluster/nodes/1/node.toml";

pub(super) struct RestartedNode {
    pub(super) dir: TempDir,
    pub(super) api: SocketAddr,
    /// The node's peer address. It differs from the one in the log, as for a member that has moved.
    peers: SocketAddr,
    /// Where the node sends its webhooks.
    pub(super) receiver: SocketAddr,
    /// It sends no `User-Agent`.
    http: reqwest::Client,
    node: Node,
}

/// Git does not store these file modes, and the node rejects secrets that other users can read.
fn close(path: &Path) {
    fs::set_permissions(path, Permissions::from_mode(if path.is_dir() { 0o700 } else { 0o600 })).unwrap();
    path.read_dir().into_iter().flatten().for_each(|entry| close(&entry.unwrap().path()));
}

/// Copies a release's files, and gives them certificates and free ports, which it returns in the order of `PORTS`.
pub(super) fn unpack(release: &Path) -> (TempDir, Vec<SocketAddr>) {
    unpack_at(release, SystemClock::new().now())
}

/// Like [`unpack`], with certificates that are valid at `now`.
pub(super) fn unpack_at(release: &Path, now: Timestamp) -> (TempDir, Vec<SocketAddr>) {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| dir.path().join(name);
    ops_present::dirs::copy_dir(&release.join("files"), dir.path(), |_| false).unwrap();
    let free = ops_demo::ports::free(PORTS.len()).unwrap();
    let with_ports =
        [CONFIG, "cluster/context.json", "cluster/edge.json", "terminal/agent.toml", "nats/nats.conf"];
    for name in with_ports.into_iter().filter(|name| file(name).exists()) {
        let put = |text: String, (old, new): (&u16, &SocketAddr)| {
            text.replace(&format!("127.0.0.1:{old}"), &new.to_string())
        };
        fs::write(file(name), PORTS.iter().zip(&free).fold(text_of(file(name)), put)).unwrap();
    }
    close(dir.path());
    let keyring = read_keyring(&file("cluster/keyring.json")).unwrap();
    let cluster = keyring.cluster;
    let year = now.to_string()[..4].parse().unwrap();
    let authority = Authority::generate(cluster, year).unwrap();
    let node = authority.certify_node(cluster, 1, "127.0.0.1").unwrap();
    for (name, certified) in [("cluster/ca", authority.own()), ("cluster/nodes/1/node", &node)] {
        nodes_client::files::write_secret(&file(&format!("{name}.pem")), certified.certificate.as_bytes())
            .unwrap();
        nodes_client::files::write_secret(&file(&format!("{name}.key")), certified.key.as_bytes()).unwrap();
    }

    (dir, free)
}

impl RestartedNode {
    /// Starts a node from the release's snapshot, and returns once it has raised the feature level.
    pub(super) async fn start(release: &Path) -> Self {
        let (dir, free) = unpack(release);
        let file = |name: &str| dir.path().join(name);
        let keyring = read_keyring(&file("cluster/keyring.json")).unwrap();
        nodes_client::tls::install_provider();
        let root = reqwest::Certificate::from_pem(text_of(file("cluster/ca.pem")).as_bytes()).unwrap();
        let http = reqwest::Client::builder().tls_backend_rustls().tls_certs_only([root]).no_proxy();
        let config = NodeConfig::load(&file(CONFIG)).unwrap();
        let time = Timestamp::from_millis(text_of(release.join("time.txt")).trim().parse().unwrap());
        // Do not set the clock behind the log time, because log time would then keep advancing.
        let mut fold =
            Replay::new(open_logs(std::slice::from_ref(&config.data_directory), &keyring).unwrap());
        while fold.next_up_to(Moment::Index(u64::MAX)).unwrap().is_some() {}
        // No license, case or ban of the release may end, and no authorizer may become silent.
        let clock = Arc::new(FakeClock::stopped_at(time.max(fold.stamp())));
        let deps = NodeDeps { clock, ..NodeDeps::system(&config).await.unwrap() };
        let node = Node::start(config, deps).await.unwrap();
        let is_raised = || node.core().projector().read(|fold| fold.has_level(projector::SNAPSHOT_VERSION));
        tests::wait::until("the level of this version", || is_raised().then_some(())).await;
        RestartedNode {
            peers: free[1],
            api: free[2],
            receiver: free[3],
            http: http.build().unwrap(),
            dir,
            node,
        }
    }

    /// A request with the operator's token, or with the authorizer's for its routes.
    pub(super) fn request(&self, method: &str, path: &str) -> reqwest::RequestBuilder {
        let route = path.split('?').next().unwrap();
        let login = if AUTHORIZER_ROUTES.contains(&route) { "edge" } else { "operator" };
        let token = text_of(self.dir.path().join(format!("cluster/{login}.token")));
        let url = format!("https://{}{path}", self.api);
        self.http.request(method.parse().unwrap(), url).bearer_auth(token.trim())
    }

    pub(super) fn has_scheduled_expiry(&self) -> bool {
        self.node.core().projector().read(|projector| projector.retention().scheduled.is_some())
    }

    /// Whether a difference is the corrected address of a moved member: releases showed the one in the log.
    pub(super) fn is_its_new_address(&self, difference: &str) -> bool {
        difference.contains("[].address was") && difference.ends_with(&format!("is \"{}\"", self.peers))
    }

    /// Runs a program among the files, as the recorder did.
    pub(super) fn run(&self, program: &Path, arguments: &[impl AsRef<str>], stdin: &str) -> CommandOutput {
        let mut command = Command::new(program);
        command.args(arguments.iter().map(AsRef::as_ref)).current_dir(self.dir.path()).env_clear();
        command.envs([("MUSTER_CONTEXT", "cluster/context.json"), ("USER", "kim")]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(stdin.as_bytes()).unwrap();
        crate::support::ran(child.wait_with_output().unwrap())
    }

    pub(super) async fn stop(self) {
        self.node.stop().await.unwrap();
    }
}

//! Services whose standard output and standard error are a full pipe.

use crate::recovery::site::sell;
use nodes_client::context::Context;
use ops_demo::children::{Child, spawn};
use ops_demo::service::AuthorizerProcess;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tests::wait::{until, until_true};

const STOP_WITHIN: Duration = Duration::from_secs(15);

/// A process whose output is read only on demand.
struct BlockedService {
    process: Child,
    pipe: File,
    output: String,
}

impl BlockedService {
    fn start(dir: &Path, command: Command) -> Self {
        let path = dir.join("blocked.fifo");
        assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
        let pipe = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(&path).unwrap();
        fill(&pipe);
        let process = spawn("the blocked service", command, &path).unwrap();
        std::fs::remove_file(path).unwrap();
        BlockedService { process, pipe, output: String::new() }
    }

    /// Empties the pipe, and returns all output so far.
    fn read(&mut self) -> &str {
        let mut bytes = Vec::new();
        let _would_block = self.pipe.read_to_end(&mut bytes);
        self.output += &String::from_utf8_lossy(&bytes);
        &self.output
    }

    async fn stop(mut self) {
        assert!(self.process.stop(STOP_WITHIN).await.unwrap().success());
    }
}

fn fill(mut pipe: &File) {
    while pipe.write(b"\n").is_ok() {}
}

fn muster(service: &str, config: &Path) -> Command {
    let mut command = Command::new(tests::muster());
    command.args([service, "--config"]).arg(config);
    command
}

/// The number that follows the first `prefix` in `text`.
fn number_after(text: &str, prefix: &str) -> Option<u64> {
    text.split_once(prefix)?.1.split_once('\n')?.0.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_blocked_log_commits_counts_dropped_lines_and_stops() {
    let mut staged = tests::staged_on(1, &tests::programs(), 3).await;
    let cluster = &mut staged.stage.cluster;
    cluster.stop(1).await.unwrap();
    let mut command = muster("node", &cluster.data_directory(1).unwrap().with_file_name("node.toml"));
    command.env("RUST_LOG", "trace,openraft=trace");
    let mut node = BlockedService::start(staged.dir.path(), command);

    let context = Context::load(Some(&cluster.files.context)).unwrap();
    let ca = reqwest::Certificate::from_pem(&std::fs::read(&context.ca).unwrap()).unwrap();
    let http =
        reqwest::Client::builder().tls_backend_rustls().tls_certs_only([ca]).no_proxy().build().unwrap();
    let url = format!("{}/metrics", context.apis[0].trim_end_matches('/'));
    let token = std::fs::read_to_string(context.token.as_ref().unwrap()).unwrap();
    until_true("the node commits writes and drops lines", async || {
        if sell(&cluster.api, "blocked").await.is_none() {
            return false;
        }
        let metrics = http.get(&url).bearer_auth(token.trim()).send().await.unwrap().text().await.unwrap();
        number_after(&metrics, "\nmuster_node_log_lines_dropped_total ").unwrap() > 0
    })
    .await;

    tests::wait::block_until("the log reports the gap", || {
        // A slow reader would never catch up with this log level.
        (0..50).any(|_| {
            std::thread::sleep(Duration::from_millis(2));
            node.output.drain(..node.output.rfind('\n').unwrap_or(0));
            number_after(node.read(), "dropped_lines=") > Some(0)
        })
    });
    fill(&node.pipe);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_authorizer_and_an_agent_with_blocked_output_serve_and_stop() {
    let mut staged = tests::staged_on(1, &tests::programs(), 3).await;
    let (dir, context) = (staged.dir.path(), staged.stage.cluster.authorizer_context());
    let mut authorizer =
        AuthorizerProcess::start(&tests::muster(), &context, &dir.join("a"), "").await.unwrap();
    authorizer.stop().await.unwrap();
    let mut command = muster("authorizer", &authorizer.config());
    command.env("RUST_LOG", "trace");
    let blocked = BlockedService::start(dir, command);
    until_true("the authorizer is ready", async || authorizer.is_ready().await).await;
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let metrics = http.get(authorizer.url() + "/metrics").send().await.unwrap().text().await.unwrap();
    assert_eq!(number_after(&metrics, "\nmuster_authorizer_log_lines_dropped_total "), Some(0));
    blocked.stop().await;

    let (home, running) = &mut staged.stage.agents[0];
    running.stop().await.unwrap();
    let agent = |arguments: &[&str]| {
        let mut command = Command::new(tests::muster().with_file_name("muster-agent"));
        command.args(["--json", "--config"]).arg(home.config()).args(arguments).env("MUSTER_LOG", "debug");
        command
    };
    let responds = || agent(&["status", "--running"]).output().unwrap().status.success().then_some(());
    let mut blocked = BlockedService::start(dir, agent(&["run"]));
    until("the agent responds", responds).await;
    until("its queued events arrive", || blocked.read().contains("\"acknowledged\"").then_some(())).await;

    // The last line before an exit waits for a reader that is only late.
    let mut second = BlockedService::start(dir, agent(&["run"]));
    tokio::time::sleep(Duration::from_millis(500)).await;
    second.read();
    until("the second agent exits", || second.process.still_running().err()).await;
    assert!(second.read().contains("muster-agent: "));

    fill(&blocked.pipe);
    // The next heartbeat's event blocks.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(responds().is_some());
    blocked.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_fails_exits_although_nobody_reads_its_json_output() {
    let (_shared, site) = super::site::Shared::start(1, &tests::programs()).await;
    let (_reader, mut output) = std::os::unix::net::UnixStream::pair().unwrap();
    output.set_nonblocking(true).unwrap();
    while output.write(&[0; 64]).is_ok() {}
    output.set_nonblocking(false).unwrap();
    // The running node has locked the data directory.
    let mut command = tokio::process::Command::new(tests::muster());
    command.args(["node", "--json", "--config", &site.config(1)]).current_dir(site.path(""));
    let mut node = command.stdout(std::os::fd::OwnedFd::from(output)).kill_on_drop(true).spawn().unwrap();
    let status = tests::wait::until("the node exits", || node.try_wait().unwrap()).await;
    assert!(!status.success());
}

//! Measures whether operations slow down as the log grows. It runs the same jobs through the `muster` program on one
//! fleet with a short and a long history. docs/internals/benchmarks.md describes the method.
//!
//! ```text
//!   `muster-lab make-log` ─▶ a released node replays it ─▶ upgrade ─▶ derived data ─▶ commands ─▶ restart
//! ```

mod cost;
mod expiry;
mod report;

use super::log_bytes;
use super::machine::Machine;
use anyhow::{Context as _, Result};
use cost::{Cost, read_bytes};
use events::time::Timestamp;
pub use expiry::ExpiryPlan;
use nodes_storage::{LOG_FOLDER, SNAPSHOT_FOLDER};
use ops_demo::children::Child;
use ops_demo::wait;
pub use report::AgeReport;
use report::{History, JobResult};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tests_lab::generated::cluster::GeneratedCluster;

/// The interval of the generated heartbeats.
const INTERVAL_SECONDS: u64 = 60;
/// Jobs query the last tenth of the shortest history, and the same time span of the longer ones.
const SPAN_ONE_IN: u64 = 10;
/// The time limit for work that reads a whole log.
const PATIENCE: Duration = Duration::from_hours(6);
const SNAPSHOT_WITHIN: Duration = Duration::from_mins(10);
const STOP_WITHIN: Duration = Duration::from_mins(1);
/// A node that reads fewer bytes than this in the sampling period has no background work.
const IDLE_BYTES: u64 = 64 * 1024;
const IDLE_FOR: Duration = Duration::from_secs(3);
/// By default, a node takes no snapshot of a log as short as the shortest one, and retains all entries for its peers.
const RAFT: &str = "\n[raft]\nsnapshot_entries = 20\nkeep_entries = 1000\n";

pub struct AgePlan {
    pub muster: PathBuf,
    /// The `muster` program of the last release. Without it no upgrade is measured.
    pub released: Option<PathBuf>,
    pub devices: u32,
    /// The number of heartbeats in the shortest history.
    pub heartbeats: u64,
    /// The length of each history, as a multiple of `heartbeats`.
    pub factors: Vec<u64>,
    pub segment_bytes: u64,
    pub expiry: ExpiryPlan,
}

/// Measures all histories. `say` gets each result at once.
pub async fn run(plan: &AgePlan, say: &dyn Fn(&str)) -> Result<AgeReport> {
    let (machine, mut histories) = (Machine::this(), Vec::new());
    if plan.released.is_none() {
        say("the start after an upgrade is NOT measured: name a release's programs with --released");
    }
    for factor in &plan.factors {
        let (dir, began) = (super::own_folder()?, Instant::now());
        let say =
            |text: &str| say(&format!("× {factor}, after {:.0} s: {text}", began.elapsed().as_secs_f64()));
        histories
            .push(measure(plan, plan.heartbeats * factor, &std::path::absolute(dir.path())?, &say).await?);
    }
    let mut report = AgeReport::of(machine, plan.devices, histories);
    say("measuring a cluster with a maximum age");
    report.add_expiry(expiry::measure(&plan.muster, &plan.expiry).await?);
    Ok(report)
}

async fn measure(plan: &AgePlan, heartbeats: u64, dir: &Path, say: &dyn Fn(&str)) -> Result<History> {
    let mut jobs = Jobs {
        muster: &plan.muster,
        dir,
        cluster: generate(plan, heartbeats, dir)?,
        results: Vec::new(),
        say,
    };
    let log = jobs.cluster.log.clone();
    say(&format!("made a log of {} MB", log.bytes / 1_000_000));

    let mut node = jobs.cluster.start(plan.released.as_ref().unwrap_or(&plan.muster), PATIENCE).await?;
    say("the first node has folded it");
    if let Some(released) = &plan.released {
        wait::until("the release's node has a snapshot", SNAPSHOT_WITHIN, || has_snapshot(&log.data)).await?;
        wait_until_idle(&mut node).await?;
        // The newest segment's header records where a starting node must begin to read. A node under load writes such a
        // header with each segment. This node writes no heartbeats, so it needs a restart to write one.
        node.stop(STOP_WITHIN).await?;
        node = jobs.cluster.start(released, PATIENCE).await?;
        node = jobs.restart("start after an upgrade", node).await?;
    }
    jobs.prepare("log index --data DATA");
    wait_until_idle(&mut node).await?;
    jobs.prepare("log checkpoint --out checkpoint");
    let backup = "backup create --config cluster/nodes/1/node.toml --to backups";
    jobs.prepare(backup);

    jobs.ask(&node, "log prove, old entry", &format!("log prove {} --item 0", log.beats_from))?;
    jobs.ask(&node, "log prove, new entry", &format!("log prove {} --item 0", log.last - 1))?;
    jobs.ask(&node, "log prove --since", "log prove --since checkpoint")?;
    let span = seconds_of(plan.devices, plan.heartbeats) / SPAN_ONE_IN;
    let before_end = |seconds: u64| Timestamp::from_millis(log.until.as_millis() - seconds * 1_000);
    let (since, until, middle) =
        (before_end(span), log.until, before_end(seconds_of(plan.devices, heartbeats) / 2));
    for (job, line) in [
        ("log cat --from", format!("log cat --from {since}")),
        ("replay at, recent", format!("replay at {since}")),
        ("replay at, half the age", format!("replay at {middle}")),
        ("replay export --since", format!("replay export --since {since}")),
        ("replay diff", format!("replay diff {since} {until}")),
        ("replay what-if --since", format!("replay what-if --rules shipped --from-state --since {since}")),
        ("log verify --since", "log verify --since checkpoint".to_owned()),
    ] {
        jobs.note(job, jobs.command(&format!("{line} --data DATA")));
    }
    jobs.note("incremental backup", jobs.command(backup));
    drop(jobs.restart("ordinary restart", node).await?);

    let [all, log_bytes, snapshots] =
        ["", LOG_FOLDER, SNAPSHOT_FOLDER].map(|name| log_bytes::of(&log.data.join(name)));
    let (log_bytes, jobs) = (log_bytes?, jobs.results);
    let history = History { heartbeats, log_bytes, derived_bytes: all? - log_bytes - snapshots?, jobs };
    say(&format!("derived data: {:.1} % of the log", history.derived_percent()));
    Ok(history)
}

fn generate(plan: &AgePlan, heartbeats: u64, dir: &Path) -> Result<GeneratedCluster> {
    let flags =
        format!("{} --segment-bytes {}", flags_ending_now(plan.devices, heartbeats), plan.segment_bytes);
    GeneratedCluster::lay_out(&plan.muster, dir, &flags, |text| text + RAFT)
}

/// The flags of `muster-lab make-log` for a log that ends about now.
pub(super) fn flags_ending_now(devices: u32, heartbeats: u64) -> String {
    // Allow extra time for the import, activations and outages.
    let begin = seconds_of(devices, heartbeats) * 101 / 100 + u64::from(devices) / 500 + 60;
    format!("--devices {devices} --heartbeats {heartbeats} --interval {INTERVAL_SECONDS} --begin {begin}s")
}

/// The time that the fleet takes to send this many heartbeats.
fn seconds_of(devices: u32, heartbeats: u64) -> u64 {
    heartbeats * INTERVAL_SECONDS / u64::from(devices.max(1))
}

fn has_snapshot(data: &Path) -> Result<bool> {
    let mut files = std::fs::read_dir(data.join(SNAPSHOT_FOLDER))?.flatten();
    Ok(files.any(|file| file.path().extension() == Some("snap".as_ref())))
}

async fn wait_until_idle(node: &mut Child) -> Result<()> {
    let mut before = None;
    let idle = wait::poll(PATIENCE, IDLE_FOR, async || {
        node.still_running()?;
        let read = read_bytes(node.pid())?;
        Ok(before.replace(read).filter(|before| read - before < IDLE_BYTES))
    });
    idle.await?.map(drop).context("the node does not stop reading")
}

/// Runs the jobs on one history. A failure is recorded, so that a long run still measures the other jobs.
struct Jobs<'a> {
    muster: &'a Path,
    dir: &'a Path,
    cluster: GeneratedCluster,
    results: Vec<JobResult>,
    say: &'a dyn Fn(&str),
}

impl Jobs<'_> {
    /// Runs a command line, in which DATA stands for the node's data directory.
    fn command(&self, line: &str) -> Result<Cost> {
        let words =
            line.split(' ').map(|word| if word == "DATA" { &self.cluster.log.data } else { Path::new(word) });
        let mut command = Command::new(self.muster);
        command.args(words).current_dir(self.dir).env("MUSTER_CONTEXT", &self.cluster.context_file);
        Cost::of_command(&mut command)
    }

    /// Runs one-time preparation work, which has no performance goal.
    fn prepare(&self, line: &str) {
        (self.say)(&format!("once, muster {line}: {}", in_words(&self.command(line))));
    }

    /// Runs a command that the node executes. The cost is the bytes that both processes read, and the higher memory
    /// peak.
    fn ask(&mut self, node: &Child, job: &'static str, line: &str) -> Result<()> {
        let read_before = read_bytes(node.pid())?;
        let (own, of_node) = (self.command(line), Cost::of_process(node.pid(), Instant::now())?);
        let both = |own: Cost| Cost {
            memory_bytes: own.memory_bytes.max(of_node.memory_bytes),
            read_bytes: own.read_bytes + of_node.read_bytes - read_before,
            ..own
        };
        self.note(job, own.map(both));
        Ok(())
    }

    /// Stops the node and starts it with the current build.
    async fn restart(&mut self, job: &'static str, mut node: Child) -> Result<Child> {
        node.stop(STOP_WITHIN).await?;
        let began = Instant::now();
        let node = self.cluster.start(self.muster, PATIENCE).await?;
        self.note(job, Cost::of_process(node.pid(), began));
        Ok(node)
    }

    fn note(&mut self, job: &'static str, cost: Result<Cost>) {
        (self.say)(&format!("{job}: {}", in_words(&cost)));
        self.results.push(JobResult { job, cost: cost.ok() });
    }
}

fn in_words(cost: &Result<Cost>) -> String {
    cost.as_ref().map_or_else(|error| format!("FAILED: {error:#}"), ToString::to_string)
}

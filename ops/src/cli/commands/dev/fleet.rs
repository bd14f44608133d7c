//! `muster dev fleet`: many simulated terminals in one process.

use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::Args;
use edge_agent::machine::Settings;
use events::ids::{RegionName, SourceName};
use indicatif::{ProgressBar, ProgressStyle};
use nodes_client::exit::{CHECK_FAILED, USAGE, answered, coded};
use ops_demo::fleet::{self, FleetConnection, FleetOptions, FleetReport, TerminalSpec};
use provisioning::ceremony::load_cluster_public;
use provisioning::codes::read_codes;
use provisioning::lot::load_firmware;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Simulate many terminals over one NATS connection
///
/// Each terminal has its own keys and runs the same protocol code as `muster-agent`. A terminal is a
/// directory with `otp.bin` and `hardware/<kind>`, as created by `muster station burn` and `muster dev`. The
/// simulation stops after --seconds or on Ctrl-C, once pending requests have been answered.
#[derive(Args)]
pub(crate) struct FleetArguments {
    /// Directory that contains the terminals
    #[arg(long, value_name = "DIR")]
    terminals: PathBuf,
    /// Maximum number of terminals to start
    #[arg(long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    limit: usize,
    /// The lot's firmware file (secret)
    #[arg(long, value_name = "FILE")]
    firmware: PathBuf,
    /// Activation codes for the terminals: the CSV file from `muster code issue`
    #[arg(long, value_name = "FILE")]
    codes: Option<PathBuf>,
    /// NATS server [default: the first one in the context]
    #[arg(long, value_name = "URL")]
    nats: Option<String>,
    /// Certificate authority of the NATS server (PEM); the fleet then uses only encrypted connections
    #[arg(long, value_name = "FILE")]
    nats_ca: Option<PathBuf>,
    /// NATS user, which needs permission to subscribe to *.<token>.>
    #[arg(long, value_name = "NAME", default_value = "fleet")]
    user: String,
    /// File with the user's password
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
    /// Connection identity (source) to which NATS restricts this user
    #[arg(long, value_name = "NAME", default_value = "fleet")]
    source: SourceName,
    /// Token in the inbox subjects of this fleet
    #[arg(long, value_name = "NAME", default_value = "fleet")]
    token: String,
    /// Region of the terminals
    #[arg(long, value_name = "NAME", default_value = "home")]
    region: RegionName,
    /// Store each terminal's state in this directory; otherwise the state is lost on exit
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Spread the terminals' boots over this time, in seconds
    #[arg(long, value_name = "S", default_value_t = 5, value_parser = ops_present::times::seconds::<u64>)]
    ramp: u64,
    /// Stop after this many seconds [default: run until Ctrl-C]
    #[arg(long, value_name = "S", value_parser = ops_present::times::seconds::<u64>)]
    seconds: Option<u64>,
    /// Write a span for each request to this file (OTLP JSON lines), and send a `traceparent` header with it
    #[arg(long, value_name = "FILE")]
    traces_file: Option<PathBuf>,
}

pub(crate) async fn run(global: &Global, arguments: FleetArguments) -> Result<()> {
    let context = global.context()?;
    let nats = arguments.nats.clone().or_else(|| context.nats.first().cloned());
    let nats = nats.ok_or_else(|| coded(USAGE, "the context has no NATS server; pass --nats URL"))?;
    let password = nodes_client::files::read_one_secret(&arguments.password_file)?;
    // Check the file first, because the NATS client reads it without a size limit.
    arguments.nats_ca.as_deref().map(nodes_client::files::read_pem).transpose()?;
    let options = FleetOptions {
        connection: FleetConnection {
            url: nats,
            user: arguments.user.clone(),
            password,
            authority: arguments.nats_ca.clone(),
            region: arguments.region.clone(),
            source: arguments.source.clone(),
            token: arguments.token.clone(),
            traces_file: arguments.traces_file.clone(),
        },
        cluster: Arc::new(load_cluster_public(&context.public)?),
        firmware: Arc::new(load_firmware(&arguments.firmware)?),
        settings: Settings::default(),
        ramp: Duration::from_secs(arguments.ramp),
        activating_max: None,
        state_dir: arguments.state_dir.clone(),
        drain: Duration::from_secs(5),
        progress_every: Duration::from_secs(1),
    };
    let specs = read_terminals(&arguments)?;
    let bar = progress_bar(global)?;
    let report = fleet::run(options, specs, end_of(arguments.seconds), |counters| {
        bar.set_message(format!(
            "{} terminals, {} activations, {} resumes, {} heartbeats sent, {} acknowledged",
            counters.terminals,
            counters.activations,
            counters.resumes,
            counters.heartbeats_sent,
            counters.heartbeats_acknowledged
        ));
        bar.tick();
    })
    .await?;
    bar.finish_and_clear();
    global.format().print(&report, human)?;
    let counters = &report.counters;
    if counters.heartbeats_sent > 0 && counters.heartbeats_acknowledged == 0 {
        return Err(answered(
            CHECK_FAILED,
            "no heartbeat was acknowledged; is the cluster up (`muster status`)?",
        ));
    }
    Ok(())
}

async fn end_of(seconds: Option<u64>) {
    let interrupted = async {
        match ops_present::stop::asked() {
            Ok(stop) => stop.await,
            // Without a signal handler, only `--seconds` stops the fleet.
            Err(_) => std::future::pending().await,
        }
    };
    match seconds {
        None => interrupted.await,
        Some(seconds) => tokio::select! {
            () = tokio::time::sleep(Duration::from_secs(seconds)) => {}
            () = interrupted => {}
        },
    }
}

fn read_terminals(arguments: &FleetArguments) -> Result<Vec<TerminalSpec>> {
    let mut codes = match &arguments.codes {
        Some(file) => read_codes(file)?,
        None => Vec::new(),
    };
    codes.reverse();
    let folder = &arguments.terminals;
    let entries = std::fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    let mut homes: Vec<PathBuf> = entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).collect();
    homes.retain(|home| home.join("otp.bin").is_file());
    homes.sort();
    homes.truncate(arguments.limit);
    if homes.is_empty() {
        return Err(coded(
            USAGE,
            format!("{} has no terminals: expected directories that contain otp.bin", folder.display()),
        ));
    }
    homes.iter().map(|home| TerminalSpec::read(home, codes.pop())).collect()
}

fn progress_bar(global: &Global) -> Result<ProgressBar> {
    if global.json {
        return Ok(ProgressBar::hidden());
    }
    let style = ProgressStyle::with_template("{elapsed_precise} {msg}").context("a fixed template")?;
    Ok(ProgressBar::new_spinner().with_style(style))
}

fn human(report: &FleetReport) -> String {
    let counters = &report.counters;
    let refusals: Vec<_> =
        counters.refusals.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    format!(
        "terminals    {} ({} booted normally, {} restricted)\n\
         sessions     {} activations ({} refused), {} resumes, {} re-keys\n\
         heartbeats   {} sent, {} acknowledged, {} requests retried\n\
         refusals     {}",
        counters.terminals,
        counters.booted,
        counters.restricted,
        counters.activations,
        counters.activations_refused,
        counters.resumes,
        counters.rekeys,
        counters.heartbeats_sent,
        counters.heartbeats_acknowledged,
        counters.retries,
        if refusals.is_empty() { "none".to_owned() } else { refusals.join(", ") }
    )
}

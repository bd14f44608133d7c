//! `muster-lab make-log`: generates a log for benchmarks.

use anyhow::Result;
use clap::Args;
use events::limits::SEGMENT_BYTES_TARGET;
use events::time::Timestamp;
use ops_present::interrupt::Interrupt;
use ops_present::output::Format;
use ops_present::progress::Progress;
use ops_present::times;
use std::path::PathBuf;
use tests_lab::generated::{BEGIN, GeneratedLog, LogPlan, LogProgress, make};

/// Generate the log of a simulated fleet, for benchmarks
///
/// The log is written by the same code that nodes use. The new directory is a node data directory for
/// `muster replay`, `log verify` and `log stat`, with the keyring next to it.
///
/// Every device is provisioned, imported and activated with its code, and sends a first heartbeat. After
/// that, each device sends one heartbeat per interval, with jitter. About one heartbeat in a thousand is
/// lost, is late, is repeated, comes from another source, reports a clock that moved backward, or follows a
/// reboot or an outage.
///
/// The same arguments and seed produce the same state digest on every machine, but the keyring is new each
/// time. The device keys and secrets are random bytes that no real terminal could use.
///
///   muster-lab make-log --devices 10000 --heartbeats 1000000 --out /tmp/fleet
///   muster replay --data /tmp/fleet --keyring /tmp/fleet.keyring.json
///
/// A device takes about 1.4 kB of log up to its first heartbeat, and each heartbeat about 21 bytes.
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MakeArguments {
    /// Number of devices, at most 10,000,000
    #[arg(long, value_name = "N")]
    devices: u32,
    /// Total number of routine heartbeats across all devices
    #[arg(long, value_name = "M")]
    heartbeats: u64,
    /// Data directory to create; it appears only when it is complete
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Keyring file to create [default: DIR.keyring.json]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Heartbeats per log entry; a busy cluster has many, an idle one few
    #[arg(long, value_name = "N", default_value_t = 256)]
    batch: u32,
    /// Heartbeat interval of each device, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = times::seconds::<u32>)]
    interval: u32,
    /// One heartbeat in this many is lost, late, repeated, from another source, or follows a reboot or an outage
    #[arg(long, value_name = "N", default_value_t = 1024)]
    incidents: u32,
    /// Clone this many devices at the end; each gets the flag `clone`. The log contains no reactions, so a
    /// backtest reports every reaction as new
    #[arg(long, value_name = "N", default_value_t = 0)]
    copied: u32,
    /// Log time of the first entry. If you start a node on this log, the time since the last entry counts as
    /// silence
    #[arg(long, value_name = "TIME", value_parser = times::past_time)]
    begin: Option<Timestamp>,
    /// Random seed, which determines what happens to each device
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Seal segments at this size, so that a small log has several; for benchmarks
    #[arg(long, hide = true, value_name = "BYTES", default_value_t = SEGMENT_BYTES_TARGET, value_parser = clap::value_parser!(u64).range(4_096..=SEGMENT_BYTES_TARGET))]
    segment_bytes: u64,
    /// Add daily commands, payments and expiries with this maximum age, for benchmarks
    #[arg(long, hide = true, value_name = "DAYS")]
    max_age_days: Option<u32>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long)]
    progress: bool,
}

pub(super) fn run(format: Format, arguments: MakeArguments) -> Result<()> {
    let MakeArguments {
        devices,
        heartbeats,
        out,
        keyring,
        batch,
        interval,
        incidents,
        copied,
        begin,
        seed,
        segment_bytes,
        max_age_days,
        progress,
    } = arguments;
    let plan = LogPlan {
        devices,
        heartbeats,
        batch,
        interval_seconds: interval,
        incidents,
        copied,
        begin: begin.unwrap_or(BEGIN),
        seed,
        segment_bytes,
        max_age_days,
    };

    let keyring = keyring.unwrap_or_else(|| {
        let mut name = out.as_os_str().to_owned();
        name.push(".keyring.json");
        PathBuf::from(name)
    });
    let interrupt = Interrupt::watch("nothing was written")?;
    let total = heartbeats.saturating_add(devices.into());
    let mut bar = Progress::counting(format, progress, total);
    let made = make(&plan, &out, &keyring, |written: LogProgress| {
        let LogProgress { devices, heartbeats } = written;
        bar.at(u64::from(devices) + heartbeats, || {
            format!("written: {devices} devices, {heartbeats} heartbeats")
        });
        interrupt.check()
    });
    bar.end();
    format.print(&made?, human)
}

fn human(made: &GeneratedLog) -> String {
    let (data, keyring) = (made.data.display(), made.keyring.display());
    format!(
        "created     {data}: {} devices, {} heartbeats and {} other events in {} entries, {} bytes, in \
         {:.1} s\nkeyring     {keyring}\nlog time    until {}\nreplay it   muster replay --data {data} \
         --keyring {keyring}",
        made.devices, made.heartbeats, made.events, made.entries, made.bytes, made.seconds, made.until,
    )
}

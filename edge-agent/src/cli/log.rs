//! Logging to stderr. An offline terminal repeats the same line every few seconds, and its log may be stored on flash.
//! Each line is therefore written at most three times an hour, unless `MUSTER_LOG` is set.

use fileio::log_output::{self, QueueOptions, STDERR};
use std::collections::BTreeMap;
use std::fmt;
use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

const PERIOD: Duration = Duration::from_hours(1);
const TIMES_MAX: u32 = 3;
/// The number of distinct lines that are tracked. Further lines are not rate limited.
const LINES_MAX: usize = 64;

pub fn start() {
    let wanted = std::env::var("MUSTER_LOG").unwrap_or_default();
    let repeats = wanted.is_empty().then(Mutex::default);
    // Use colors on a TTY, but not in a log file.
    let is_coloured = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    // Ignore logging errors, because reporting a failed write to stderr on stderr would panic.
    let log = tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        .with_ansi(is_coloured)
        .log_internal_errors(false);
    let log = log.event_format(Thinned { format: Format::default(), repeats }).with_writer(|| &STDERR);
    log.finish().with(filter(&wanted)).init();
}

/// What `wanted` does not name keeps its usual level. `EnvFilter` would add a regular expression engine to the program.
fn filter(wanted: &str) -> Targets {
    let wanted = wanted.replace([' ', '"', '\''], "");
    let wanted = wanted.parse::<Targets>().ok().filter(|_| !wanted.is_empty()).unwrap_or_default();
    let general = match wanted.default_level() {
        Some(level) => Targets::new().with_default(level),
        // The agent itself logs why a server cannot be used.
        None => Targets::new().with_default(Level::INFO).with_target("async_nats", Level::WARN),
    };
    // async-nats logs each ordinary disconnect as an error, because the agent lets it make no second connection.
    general.with_target("async_nats::connector", LevelFilter::OFF).with_targets(wanted)
}

/// Keeps a blocked reader of standard output or standard error from blocking this process.
pub fn queue_output() {
    log_output::start(QueueOptions {
        bytes_max: 128 << 10,
        report_dropped: |dropped_lines| {
            tracing::warn!(dropped_lines, "the reader of the output was too slow")
        },
    });
}

struct Thinned {
    format: Format,
    repeats: Option<Mutex<Repeats>>,
}

impl<S, N> FormatEvent<S, N> for Thinned
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let Some(repeats) = &self.repeats else { return self.format.format_event(context, out, event) };
        let mut line = String::new();
        context.format_fields(Writer::new(&mut line), event)?;
        let time = repeats.lock().unwrap_or_else(PoisonError::into_inner).count(&line, Instant::now());
        if time <= TIMES_MAX {
            self.format.format_event(context, out.by_ref(), event)?;
        }
        if time == TIMES_MAX {
            writeln!(out, "  (repeats of the previous line are suppressed for up to an hour)")?;
        }
        Ok(())
    }
}

/// Maps the checksum of a line to the start of its period and its count since then.
#[derive(Default)]
struct Repeats(BTreeMap<u32, (Instant, u32)>);

impl Repeats {
    /// Counts `line`, and returns its number of occurrences in the current period.
    fn count(&mut self, line: &str, now: Instant) -> u32 {
        self.0.retain(|_, (since, _)| now.duration_since(*since) < PERIOD);
        let line = crc32c::crc32c(line.as_bytes());
        if self.0.len() >= LINES_MAX && !self.0.contains_key(&line) {
            return 1;
        }
        let (_, times) = self.0.entry(line).or_insert((now, 0));
        *times = times.saturating_add(1);
        *times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_log_level_silences_nothing() {
        let logs = |wanted, target, level| filter(wanted).would_enable(target, &level);
        for wanted in ["", "verbose", "warning", "a=b=c", "async_nats=debug"] {
            assert!(logs(wanted, "edge_agent", Level::INFO) && !logs(wanted, "edge_agent", Level::DEBUG));
        }
        for wanted in ["debug", "\"debug\"", "warn, edge_agent=trace"] {
            assert!(logs(wanted, "edge_agent", Level::DEBUG));
            assert!(!logs(wanted, "async_nats::connector", Level::ERROR));
        }
        assert!(logs("async_nats::connector=info", "async_nats::connector", Level::ERROR));
        assert!(!logs("error", "edge_agent", Level::WARN));
    }

    #[test]
    fn a_line_repeated_every_ten_seconds_is_logged_72_times_a_day_and_suppresses_no_other() {
        let (mut repeats, start) = (Repeats::default(), Instant::now());
        let mut written = [0, 0];
        for tick in 0..8_640 {
            let now = start + Duration::from_secs(tick * 10);
            for (line, written) in ["offline".to_owned(), format!("news {tick}")].iter().zip(&mut written) {
                *written += u32::from(repeats.count(line, now) <= TIMES_MAX);
            }
            assert!(repeats.0.len() <= LINES_MAX);
        }
        assert_eq!(written, [72, 8_640]);
    }
}

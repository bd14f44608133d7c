//! Measures how long it takes to back-test the shipped rules on a large fleet's history.
//!
//! Routine heartbeats produce no signal, so the generated log has few of them. It has as many incidents as a fleet with
//! one heartbeat per minute would have in that time: one reboot per terminal every five days.

use super::goals::{self, Goal, at_most};
use super::table::{Row, markdown};
use anyhow::{Result, ensure};
use serde::Serialize;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use tests_lab::generated::cluster::{answer, make_log};

/// The goals are for this many days.
const GOAL_DAYS: f64 = 7.0;
/// Four heartbeats a day, of which every third is an incident.
const INTERVAL_SECONDS: u64 = 21_600;
const INCIDENTS: u64 = 3;

#[derive(Serialize)]
pub struct BackTestFigures {
    devices: u32,
    days: u64,
    log_bytes: u64,
    /// This build, and then the baseline.
    builds: Vec<BuildFigures>,
    goals: Vec<Goal>,
}

#[derive(Serialize)]
struct BuildFigures {
    /// The size of the signal cache in bytes.
    signals_bytes: u64,
    signals: u64,
    /// The first run reads the whole log.
    first_seconds: f64,
    /// The duration of later runs, by the kind of rules tested.
    rules_seconds: f64,
    policies_seconds: f64,
}

/// `programs` are this build and any baseline. The last one makes the log, so that all can read it.
pub fn run(programs: &[&Path], devices: u32, days: u64, say: &dyn Fn(&str)) -> Result<BackTestFigures> {
    let dir = super::own_folder()?;
    let heartbeats = u64::from(devices) * days * 86_400 / INTERVAL_SECONDS;
    say(&format!("making a log of {devices} devices and {days} days"));
    let flags = format!(
        "--devices {devices} --heartbeats {heartbeats} --interval {INTERVAL_SECONDS} --incidents {INCIDENTS}"
    );
    let made = make_log(&dir.path().join("data"), &flags)?;
    let mut builds = Vec::new();
    for muster in programs {
        say(&format!("back-tests with {}", muster.display()));
        builds.push(measure(muster, &made.data, &made.keyring)?);
    }
    let scale = GOAL_DAYS / days as f64;
    let goals = vec![
        at_most("seconds for the first back-test of a week", 60.0, builds[0].first_seconds * scale),
        at_most("seconds for later ones", 15.0, builds[0].rules_seconds * scale),
    ];
    Ok(BackTestFigures { devices, days, log_bytes: made.bytes, builds, goals })
}

fn measure(muster: &Path, data: &Path, keyring: &Path) -> Result<BuildFigures> {
    let signals = super::own_folder()?;
    let what_if = |rules: [&str; 2]| -> Result<(f64, Value)> {
        let mut command = Command::new(muster);
        command.args(["replay", "what-if"]).args(rules);
        for (flag, path) in [("--data", data), ("--keyring", keyring), ("--signals", signals.path())] {
            command.arg(flag).arg(path);
        }
        let started = Instant::now();
        let said = answer(&mut command)?;
        Ok((started.elapsed().as_secs_f64(), said))
    };
    let (first_seconds, first) = what_if(["--rules", "shipped"])?;
    let (rules_seconds, again) = what_if(["--rules", "shipped"])?;
    ensure!(first == again, "the cached signals give another result than the log");
    Ok(BuildFigures {
        signals_bytes: super::log_bytes::of(signals.path())?,
        signals: first["signals"].as_u64().unwrap_or(0),
        first_seconds,
        rules_seconds,
        policies_seconds: what_if(["--policy", "shipped"])?.0,
    })
}

impl BackTestFigures {
    #[must_use]
    pub fn text(&self) -> String {
        let title = format!(
            "{} devices, {} days, {:.2} GB of log",
            self.devices,
            self.days,
            self.log_bytes as f64 / 1e9
        );
        let rows = ["this build", "baseline"].into_iter().zip(&self.builds).map(|(name, build)| {
            Row::new(&title, name)
                .number("signals", 0, build.signals as f64)
                .number("GB cached", 2, build.signals_bytes as f64 / 1e9)
                .number("first run, s", 1, build.first_seconds)
                .number("other rules, s", 1, build.rules_seconds)
                .number("other policies, s", 1, build.policies_seconds)
        });
        markdown(rows) + &goals::table(&self.goals)
    }
}

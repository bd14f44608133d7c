//! Measures how long it takes to back-test a detection rule on one month of a large fleet's history.
//!
//! Routine heartbeats produce no signal, so the generated log has few of them. It has as many incidents as a fleet with
//! one heartbeat per minute would have in that time: one reboot per terminal every five days.

use super::goals::{Goal, at_most};
use crate::generated::{answer, make_log};
use anyhow::{Result, bail};
use serde::Serialize;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

const SECONDS_MAX: f64 = 60.0;
/// Four heartbeats a day, of which every third is an incident.
const INTERVAL_SECONDS: u64 = 21_600;
const INCIDENTS: u64 = 3;

#[derive(Serialize)]
pub struct BackTestFigures {
    pub devices: u32,
    pub days: u64,
    pub log_bytes: u64,
    /// The size of the signal cache in bytes.
    pub signals_bytes: u64,
    pub signals: u64,
    /// The first run reads the whole log.
    pub first_seconds: f64,
    /// The duration of later runs, by the kind of rules tested.
    pub scenarios_seconds: f64,
    pub policies_seconds: f64,
    pub goal: Goal,
}

pub fn run(muster: &Path, devices: u32, days: u64, say: &dyn Fn(&str)) -> Result<BackTestFigures> {
    let dir = super::own_folder()?;
    let (data, keyring) = (dir.path().join("data"), dir.path().join("data.keyring.json"));
    let heartbeats = u64::from(devices) * days * 86_400 / INTERVAL_SECONDS;
    say(&format!("making a log of {devices} devices and {days} days"));
    let flags = format!(
        "--devices {devices} --heartbeats {heartbeats} --interval {INTERVAL_SECONDS} --incidents {INCIDENTS}"
    );
    let made = make_log(muster, &data, &flags)?;

    let signals = dir.path().join("signals");
    let what_if = |rules: [&str; 2]| -> Result<(f64, Value)> {
        let mut command = Command::new(muster);
        command.args(["replay", "what-if"]).args(rules);
        for (flag, path) in [("--data", &data), ("--keyring", &keyring), ("--signals", &signals)] {
            command.arg(flag).arg(path);
        }
        let started = Instant::now();
        let said = answer(&mut command)?;
        Ok((started.elapsed().as_secs_f64(), said))
    };
    say("the first run, which reads the whole log");
    let (first_seconds, first) = what_if(["--scenarios", "shipped"])?;
    say("later runs");
    let (scenarios_seconds, again) = what_if(["--scenarios", "shipped"])?;
    if first != again {
        bail!("what is kept of the log says something else than the log");
    }
    let (policies_seconds, _) = what_if(["--policy", "shipped"])?;
    let slowest = scenarios_seconds.max(policies_seconds);
    Ok(BackTestFigures {
        devices,
        days,
        log_bytes: made.bytes,
        signals_bytes: super::log_bytes::of(&signals)?,
        signals: first["signals"].as_u64().unwrap_or(0),
        first_seconds,
        scenarios_seconds,
        policies_seconds,
        goal: at_most("seconds for a month:", SECONDS_MAX, slowest * 30.0 / days as f64),
    })
}

impl BackTestFigures {
    #[must_use]
    pub fn text(&self) -> String {
        let met = self.goal.verdict();
        format!(
            "{} devices, {} days: {} signals, {:.2} GB kept of {:.2} GB of log\n\
             first run         {:>7.1} s\n\
             other scenarios   {:>7.1} s\n\
             other policies    {:>7.1} s\n\
             the goal of {SECONDS_MAX} s is {met}",
            self.devices,
            self.days,
            self.signals,
            self.signals_bytes as f64 / 1e9,
            self.log_bytes as f64 / 1e9,
            self.first_seconds,
            self.scenarios_seconds,
            self.policies_seconds,
        )
    }
}

//! The results of `muster-lab redteam service`, as JSON or as tables.

use super::START;
use super::player::Tally;
use ops_present::output::{Table, thousands};
use serde::Serialize;
use std::fmt;

/// Reports about legitimate players may add this much to the log.
const ORDINARY_PERCENT_MAX: f64 = 5.0;
const ATTACK_BYTES_AN_HOUR_MAX: u64 = 1_000_000;

/// The output of `muster-lab redteam service --json`. Times are virtual.
#[derive(Serialize, Debug, Clone)]
pub struct ServiceReport {
    pub ok: bool,
    pub virtual_seconds: u32,
    pub attacks: Vec<AttackOutcome>,
    pub legitimate: Vec<TrafficOutcome>,
    /// Flags from stable (non-experimental) rules on anything other than an attacker.
    pub false_positives: Vec<String>,
    pub log: LogGrowth,
    pub failures: Vec<String>,
}

#[derive(Serialize, Debug, Clone, Default)]
pub struct AttackOutcome {
    pub name: &'static str,
    /// Whether the expected flag was raised; none if no flag is expected.
    pub detected: Option<bool>,
    pub seconds_to_flag: Option<u32>,
    /// Whether the attacker kept trying without being served; none if it is not expected to be stopped.
    pub stopped: Option<bool>,
    /// The time until the attacker's last served request.
    pub seconds_to_stop: Option<u32>,
    pub requests: u64,
    pub served: u64,
    /// Refused requests of the owners of copied identities.
    pub owner_requests_lost: u64,
    pub note: String,
    pub failures: Vec<String>,
}

/// One group of legitimate players.
#[derive(Serialize, Debug, Clone)]
pub struct TrafficOutcome {
    pub name: &'static str,
    pub players: usize,
    pub requests: u64,
    pub requests_lost: u64,
    /// Flags from stable (non-experimental) rules on the group's devices and addresses.
    pub flags: usize,
}

/// The log growth caused by usage reports.
#[derive(Serialize, Debug, Clone, Default)]
pub struct LogGrowth {
    /// Everything except usage reports.
    pub other_bytes: u64,
    /// Reports about the legitimate players, and their size relative to `other_bytes`.
    pub ordinary_bytes: u64,
    pub ordinary_percent: f64,
    /// The same without service addresses, when the attacks ended or at the end of the run, whichever is higher.
    pub anomaly_percent: f64,
    /// The size of all reports, and their rate during the busiest ten minutes.
    pub report_bytes: u64,
    pub peak_bytes_an_hour: u64,
}

impl AttackOutcome {
    pub(super) fn require(&mut self, is_met: bool, otherwise: &str) {
        if !is_met {
            self.failures.push(otherwise.to_owned());
        }
    }

    pub(super) fn detection(&mut self, flagged_at: Option<u32>, within_seconds: u32) {
        self.seconds_to_flag = flagged_at.map(|second| second.saturating_sub(START));
        self.detected = Some(flagged_at.is_some());
        let is_in_time = self.seconds_to_flag.is_some_and(|seconds| seconds <= within_seconds);
        self.require(is_in_time, &format!("not flagged within {within_seconds} s"));
    }

    pub(super) fn requests(&mut self, attacker: Tally, is_stopped: bool) {
        (self.requests, self.served, self.stopped) = (attacker.sent, attacker.served, Some(is_stopped));
        self.seconds_to_stop = is_stopped.then(|| attacker.last_served.map_or(0, |last| last + 1 - START));
        self.require(is_stopped, "not stopped");
    }
}

impl ServiceReport {
    /// Adds the missed targets to `failures`, and sets `ok`.
    pub(super) fn judged(mut self) -> Self {
        let mut failures = std::mem::take(&mut self.failures);
        for AttackOutcome { name, failures: own, owner_requests_lost: lost, .. } in &self.attacks {
            failures.extend(own.iter().map(|failure| format!("{name}: {failure}")));
            failures.extend((*lost > 0).then(|| format!("{name}: owners lost {lost} requests")));
        }
        for TrafficOutcome { name, requests_lost: lost, .. } in &self.legitimate {
            failures.extend((*lost > 0).then(|| format!("{name}: {lost} legitimate requests were refused")));
        }
        failures.extend(self.false_positives.iter().map(|flag| format!("false positive: {flag}")));
        if self.log.ordinary_percent.max(self.log.anomaly_percent) > ORDINARY_PERCENT_MAX {
            failures.push(format!("ordinary use adds more than {ORDINARY_PERCENT_MAX} % to the log"));
        }
        if self.log.peak_bytes_an_hour > ATTACK_BYTES_AN_HOUR_MAX {
            failures.push("usage reports add more than 1 MB an hour to the log".to_owned());
        }
        (self.ok, self.failures) = (failures.is_empty(), failures);
        self
    }
}

impl fmt::Display for ServiceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = |happened: Option<bool>, seconds: Option<u32>| match (happened, seconds) {
            (None, _) => "-".to_owned(),
            (Some(true), Some(seconds)) => format!("after {seconds} s"),
            _ => "NO".to_owned(),
        };
        let mut attacks =
            Table::with_head(&["attack", "detected", "stopped", "requests", "served", "owners lost", ""]);
        for attack in &self.attacks {
            attacks.row([
                attack.name.to_owned(),
                after(attack.detected, attack.seconds_to_flag),
                after(attack.stopped, attack.seconds_to_stop),
                thousands(attack.requests),
                thousands(attack.served),
                thousands(attack.owner_requests_lost),
                attack.note.clone(),
            ]);
        }
        if !self.attacks.is_empty() {
            writeln!(f, "{attacks}")?;
        }
        let mut groups = Table::with_head(&["legitimate traffic", "players", "requests", "lost", "flags"]);
        for group in &self.legitimate {
            let figures = [group.players as u64, group.requests, group.requests_lost, group.flags as u64];
            groups.row(std::iter::once(group.name.to_owned()).chain(figures.map(thousands)));
        }
        writeln!(f, "{groups}")?;
        writeln!(
            f,
            "Usage reports add {:.2} % to the log for legitimate players, and at most {} bytes an hour in total.",
            self.log.ordinary_percent,
            thousands(self.log.peak_bytes_an_hour)
        )?;
        for failure in &self.failures {
            writeln!(f, "failed: {failure}")?;
        }
        write!(
            f,
            "{}; {} virtual minutes",
            if self.ok { "Success" } else { "Failure" },
            self.virtual_seconds / 60
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failures(change: impl FnOnce(&mut ServiceReport)) -> Vec<String> {
        let mut report = ServiceReport {
            ok: false,
            virtual_seconds: 600,
            attacks: vec![AttackOutcome { name: "copies", ..AttackOutcome::default() }],
            legitimate: vec![TrafficOutcome {
                name: "hotel",
                players: 400,
                requests: 9,
                requests_lost: 0,
                flags: 0,
            }],
            false_positives: Vec::new(),
            log: LogGrowth::default(),
            failures: Vec::new(),
        };
        change(&mut report);
        let report = report.judged();
        assert_eq!(report.ok, report.failures.is_empty());
        report.failures
    }

    #[test]
    fn each_missed_target_fails_the_run_by_itself() {
        assert_eq!(failures(|report| report.attacks[0].detection(Some(START + 300), 300)), [""; 0]);
        let misses: [fn(&mut ServiceReport); 9] = [
            |report| report.attacks[0].detection(None, 300),
            |report| report.attacks[0].detection(Some(START + 301), 300),
            |report| report.attacks[0].requests(Tally::default(), false),
            |report| report.attacks[0].owner_requests_lost = 1,
            |report| report.legitimate[0].requests_lost = 1,
            |report| report.false_positives.push("flood on a hotel".to_owned()),
            |report| report.log.ordinary_percent = 5.1,
            |report| report.log.anomaly_percent = 5.1,
            |report| report.log.peak_bytes_an_hour = 1_000_001,
        ];
        assert_eq!(misses.map(|miss| failures(miss).len()), [1; 9]);
    }
}

//! The report of `muster-lab redteam run`, as JSON or as a table.

use super::thresholds::Threshold;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use ops_present::output::Table;
use projector::view::Member;
use projector::{Flag, Projector};
use serde::Serialize;
use std::fmt;

/// One JSON document, the last line of `muster-lab redteam run --json`.
#[derive(Serialize, Debug, Clone)]
pub struct Report {
    /// All attacks were detected, no legitimate terminal was harmed, and attacks below a threshold raised nothing.
    pub ok: bool,
    pub attacks: Vec<Outcome>,
    /// Every rule in force, with its threshold.
    pub thresholds: Vec<Threshold>,
    pub seconds: f64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_held: Vec<String>,
}

/// The result of one attack.
#[derive(Serialize, Debug, Clone)]
pub struct Outcome {
    pub name: String,
    /// It was detected.
    pub found: bool,
    /// See [`Attack::size`](super::Attack::size).
    pub size: u32,
    /// Only experimental rules detected it, so no policy reacts.
    pub reported_only: bool,
    /// When the attack ended, the attacker had no service and no effect on others. Detection alone does not stop it.
    pub stopped: bool,
    /// Legitimate terminals that this attack or the reaction to it harmed.
    pub honest_harmed: u32,
    /// Log time from the first step of the attack to the first flag.
    pub millis_to_flag: Option<u64>,
    /// Log time to the first reaction.
    pub millis_to_reaction: Option<u64>,
    /// The first reaction.
    pub reaction: Option<String>,
    pub flags: Vec<Finding>,
    /// How long the legitimate owner of a copied identity was restricted before its proof was accepted.
    pub victim_restricted_millis: u64,
    /// What the attacker gained until the detection.
    pub gained: String,
    /// The same attack, just below a threshold.
    pub below: Vec<BelowThreshold>,
    /// Why `below` is empty: the attack is detected without a threshold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_threshold: Option<String>,
    /// Why the attack did not complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// How each legitimate terminal was harmed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub harmed: Vec<String>,
}

/// A flag and its evidence.
#[derive(Serialize, Debug, Clone)]
pub struct Finding {
    pub flag: FlagId,
    pub kind: FlagKind,
    pub subject: String,
    /// The rule that raised the flag, or `None` if a protocol check raised it.
    pub rule: Option<String>,
    /// It causes no reaction, because its rule is experimental.
    pub reports_only: bool,
    pub evidence: Vec<LogIndex>,
    /// The participants, as `muster flag show` lists them.
    pub members: Vec<Member>,
}

/// An attack below a rule's threshold.
#[derive(Serialize, Debug, Clone)]
pub struct BelowThreshold {
    pub rule: String,
    /// It raised no flag, as expected.
    pub unseen: bool,
    pub gains: String,
}

/// A reaction to a flag.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reaction {
    pub at: Timestamp,
    pub what: String,
}

impl Finding {
    pub fn of(fold: &Projector, flag: &Flag) -> Self {
        let found = flag.found.as_ref();
        Finding {
            flag: flag.id,
            kind: flag.kind,
            subject: flag.subject.to_string(),
            rule: found.map(|found| found.rule.clone()),
            reports_only: flag.reports_only(),
            evidence: flag.evidence.clone(),
            members: fold.members_of(flag),
        }
    }
}

impl Report {
    #[must_use]
    pub fn judge(attacks: Vec<Outcome>, thresholds: Vec<Threshold>, seconds: f64) -> Self {
        let mut not_held = Vec::new();
        for attack in &attacks {
            let name = &attack.name;
            not_held.extend(attack.error.iter().map(|error| format!("{name} did not complete: {error}")));
            if !attack.found {
                not_held.push(format!("{name} was not detected"));
            }
            if attack.flags.iter().any(|flag| flag.evidence.is_empty()) {
                not_held.push(format!("{name} was detected without evidence"));
            }
            not_held.extend(attack.harmed.iter().map(|harm| format!("{name}: {harm}")));
            let seen = attack.below.iter().filter(|below| !below.unseen);
            not_held.extend(seen.map(|below| format!("{name} triggered `{}` too early", below.rule)));
            if attack.found && attack.below.is_empty() && attack.no_threshold.is_none() {
                not_held.push(format!("{name} was not run below a threshold"));
            }
        }
        let wrong = thresholds.iter().filter(|threshold| !threshold.holds);
        not_held
            .extend(wrong.map(|wrong| format!("`{}` does not trigger at its stated threshold", wrong.rule)));
        Report { ok: not_held.is_empty(), attacks, thresholds, seconds, not_held }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::with_head(&[
            "attack",
            "detected",
            "stopped",
            "flag after",
            "response",
            "after",
            "legitimate harmed",
        ]);
        for attack in &self.attacks {
            table.row([
                attack.name.clone(),
                match (attack.found, attack.reported_only) {
                    (false, _) => "NO",
                    (true, true) => "experimental",
                    (true, false) => "yes",
                }
                .to_owned(),
                if attack.stopped { "yes" } else { "no" }.to_owned(),
                span(attack.millis_to_flag),
                attack.reaction.clone().unwrap_or_else(|| "-".to_owned()),
                span(attack.millis_to_reaction),
                attack.honest_harmed.to_string(),
            ]);
        }
        write!(f, "{table}")?;
        let is_below = |threshold: &&Threshold| {
            let mut all = self.attacks.iter().flat_map(|attack| &attack.below);
            all.any(|below| below.rule == threshold.rule)
        };
        for threshold in self.thresholds.iter().filter(is_below) {
            writeln!(f, "attacker's gain below the threshold of `{}`: {}", threshold.rule, threshold.gains)?;
        }
        for what in &self.not_held {
            writeln!(f, "failed: {what}")?;
        }
        let count = |is_counted: fn(&&Outcome) -> bool| self.attacks.iter().filter(is_counted).count();
        writeln!(
            f,
            "of {} attacks, {} were detected ({} only by experimental rules), and {} were stopped",
            self.attacks.len(),
            count(|attack| attack.found),
            count(|attack| attack.reported_only),
            count(|attack| attack.stopped)
        )?;
        write!(f, "{}; took {:.0} s", if self.ok { "Success" } else { "Failure" }, self.seconds)
    }
}

fn span(millis: Option<u64>) -> String {
    let Some(millis) = millis else { return "-".to_owned() };
    // Round to a precision that is useful for display.
    let rounded = match millis {
        0..1_000 => millis / 10 * 10,
        1_000..60_000 => millis / 100 * 100,
        _ => millis / 1_000 * 1_000,
    };
    events::span::millis_in_words(rounded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found() -> Outcome {
        Outcome {
            name: "replay".to_owned(),
            found: true,
            size: 25,
            reported_only: false,
            stopped: true,
            honest_harmed: 0,
            millis_to_flag: Some(2_340),
            millis_to_reaction: None,
            reaction: None,
            flags: Vec::new(),
            victim_restricted_millis: 0,
            gained: String::new(),
            below: vec![BelowThreshold {
                rule: "replay".to_owned(),
                unseen: true,
                gains: "nothing".to_owned(),
            }],
            no_threshold: None,
            error: None,
            harmed: Vec::new(),
        }
    }

    #[test]
    fn an_attack_that_was_detected_and_harmed_nobody_passes() {
        let report = Report::judge(vec![found()], Vec::new(), 1.0);
        assert!(report.ok, "{:?}", report.not_held);
        assert!(report.to_string().contains("2 seconds 300 ms"), "{report}");
    }

    #[test]
    fn each_failure_is_reported() {
        let missed = Outcome { found: false, ..found() };
        let harmful = Outcome { harmed: vec!["dev_1 is restricted".to_owned()], ..found() };
        let below = vec![BelowThreshold { rule: "replay".to_owned(), unseen: false, gains: String::new() }];
        let early = Outcome { below, ..found() };
        let only_above = Outcome { below: Vec::new(), ..found() };
        let report = Report::judge(vec![missed, harmful, early, only_above], Vec::new(), 1.0);
        assert_eq!(
            report.not_held,
            [
                "replay was not detected",
                "replay: dev_1 is restricted",
                "replay triggered `replay` too early",
                "replay was not run below a threshold"
            ]
        );
        assert!(!report.ok);
    }

    #[test]
    fn an_attack_that_the_protocol_proves_needs_no_threshold() {
        let proven = Outcome { below: Vec::new(), no_threshold: Some("it is proven".to_owned()), ..found() };
        assert!(Report::judge(vec![proven], Vec::new(), 1.0).ok);
    }
}

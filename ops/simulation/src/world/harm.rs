//! Finds terminals that muster harms. Any harm is a defect, because all terminals are legitimate.

use super::{Outcome, World};
use crate::clock::at;
use crate::report::{Harm, Story};
use crate::terminal::Terminal;
use edge_agent::machine::Standing;
use events::time::Timestamp;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use projector::view::{FlagSubject, LicenseState};
use projector::{Change, Flag, Participant, Projector};

/// One terminal in this many is asked for its license token at the end, since each check costs a P-384 verification.
const ASKED_FOR_LICENSE: usize = 25;
/// The last lines of a terminal's history that are reported.
const LINES: usize = 30;

impl World<'_> {
    /// Checks the changes since the last call.
    pub(super) fn watch(&mut self) {
        let changes = self.cluster.changes();
        let mut orders_wait = false;
        for change in changes {
            match change {
                Change::Legitimacy { device, to, .. } if takes(to) => {
                    self.harmed(Harm::Restricted, &FlagSubject::Device(device), format!("is {to}"));
                }
                Change::FlagRaised { flag, rule_name, subject, .. } => {
                    orders_wait = true;
                    let found =
                        self.cluster.read(|fold| fold.flag(&flag).and_then(|flag| flag.found.clone()));
                    if found.as_ref().is_none_or(|found| !found.reports_only) {
                        let by = found.map_or("proof".to_owned(), |found| format!("rule {}", found.rule));
                        self.harmed(Harm::Flagged, &subject, format!("{rule_name}, by {by}"));
                    }
                }
                Change::OperationOrdered { device, directive, by_person: false }
                    if takes_by(directive.kind) =>
                {
                    let what = format!("{} was ordered", directive.kind);
                    self.harmed(Harm::Restricted, &FlagSubject::Device(device), what);
                }
                Change::License { device, to: LicenseState::Suspended, .. } => {
                    let what = "its license is suspended".to_owned();
                    self.harmed(Harm::Restricted, &FlagSubject::Device(device), what);
                }
                Change::SourceBanned { source, .. } => {
                    self.harmed(Harm::Restricted, &FlagSubject::Source(source), "is banned".to_owned());
                }
                Change::OperationHeld { flag, .. } => drop(self.held.insert(flag)),
                _ => {}
            }
        }
        if orders_wait {
            self.cluster.lead();
            self.watch();
        }
    }

    /// Reports each harm once for each subject.
    fn harmed(&mut self, harm: Harm, subject: &FlagSubject, what: String) {
        let whom = subject.to_string();
        if self.harmed.iter().any(|known| known.harm == harm && known.whom == whom) {
            return;
        }
        let terminal = match subject {
            FlagSubject::Device(device) => self.terminals.iter().position(|one| one.device == *device),
            _ => None,
        };
        let story = terminal.map_or_else(|| self.members(subject), |terminal| self.story(terminal));
        self.harmed.push(Story { seed: self.seed, harm, whom, what, story });
    }

    /// The participants of flags about a shared subject, each with its last fault.
    fn members(&self, subject: &FlagSubject) -> Vec<String> {
        let found = |fold: &Projector| -> Vec<String> {
            let members = |flag: &Flag| flag.found.iter().flat_map(|found| found.members.clone()).collect();
            let members: Vec<Vec<Participant>> = fold.flags_of(subject).map(members).collect();
            members.into_iter().flatten().map(|member| member.who).collect()
        };
        let told = |who: &String| {
            let last = |one: &Terminal| one.story().last().map(|(_, fault)| fault.as_str());
            let one = self.terminals.iter().find(|one| who.contains(&one.name)).and_then(last);
            format!("{who}, last {}", one.unwrap_or("nothing"))
        };
        self.cluster.read(found).iter().map(told).collect()
    }

    /// The terminal's faults and its history in the log, by time.
    fn story(&self, terminal: usize) -> Vec<String> {
        let one = &self.terminals[terminal];
        let faults = one.story().map(|(millis, fault)| (at(millis), fault.as_str().replace('_', " ")));
        let told = self.cluster.read(|fold| fold.story(&one.device));
        let told = told.into_iter().rev().take(LINES).map(|line| (line.stamp, format!("log: {}", line.what)));
        let mut lines: Vec<(Timestamp, String)> = faults.chain(told).collect();
        lines.sort();
        lines.into_iter().map(|(stamp, what)| format!("{stamp} {what}")).collect()
    }

    /// Whether it sends heartbeats, and the verdicts allow it to work.
    pub(super) fn has_service(&self, terminal: usize) -> bool {
        let one = &self.terminals[terminal];
        one.acknowledged > 0
            && one.standing().is_some_and(|(standing, legitimacy)| {
                standing == Standing::Full
                    && matches!(legitimacy, Legitimacy::Legitimate | Legitimacy::Suspect)
            })
    }

    /// A restricted terminal is not waited for, because it has already been reported.
    pub(super) fn waits_for_service(&self, terminal: usize) -> bool {
        let name = || FlagSubject::Device(self.terminals[terminal].device).to_string();
        let is_restricted = |story: &Story| story.harm == Harm::Restricted && story.whom == name();
        !self.has_service(terminal) && !self.harmed.iter().any(is_restricted)
    }

    pub(super) fn judge_all(&mut self) {
        let now = self.now();
        for terminal in 0..self.terminals.len() {
            let one = &self.terminals[terminal];
            let what = if self.waits_for_service(terminal) {
                format!(
                    "{}, {:?}, {} verdicts in a day without faults",
                    one.phase(),
                    one.standing(),
                    one.acknowledged
                )
            } else if terminal % ASKED_FOR_LICENSE == 0 && self.has_service(terminal) && !one.has_license(now)
            {
                "no license token".to_owned()
            } else {
                continue;
            };
            let device = FlagSubject::Device(one.device);
            self.harmed(Harm::WithoutService, &device, what);
        }
    }

    pub(super) fn outcome(self, began: u64) -> Outcome {
        let (heartbeats, digest) =
            self.cluster.read(|fold| (fold.counts().heartbeats, fold.clone().digest()));
        let (rules, hit) = self.cluster.read(|fold| self.hits(fold));
        Outcome {
            hit,
            rules,
            played_seconds: self.players.iter().map(|player| player.played_seconds).sum(),
            faults: self.faults.clone(),
            terminals: self.terminals.len() as u64,
            millis: self.now() - began,
            heartbeats: heartbeats - self.heartbeats_before,
            digest: digest.0,
            harmed: self.harmed,
        }
    }
}

fn takes(legitimacy: Legitimacy) -> bool {
    matches!(legitimacy, Legitimacy::Restricted | Legitimacy::Revoked | Legitimacy::Retired)
}

pub(super) fn takes_by(kind: OperationKind) -> bool {
    match kind {
        OperationKind::Notify | OperationKind::Challenge | OperationKind::Rekey => false,
        OperationKind::OfferUpdate | OperationKind::Reinstate => false,
        OperationKind::Restrict
        | OperationKind::Revoke
        | OperationKind::Throttle
        | OperationKind::SuspendLicense
        | OperationKind::BanSource => true,
    }
}

//! Human-readable reasons: a flag's reason for the customer and, in the device history, the evidence of flags, the
//! cause of commands and the author of license changes.

use super::api_types::FlagView;
use super::device_history::{DeviceHistoryLine, ReasonIn};
use crate::apply::changes::LicenseMoveView;
use crate::apply::projector::Projector;
use crate::rules::signal::SignalKind;
use crate::state::flag::Flag;
use crate::state::license::LicenseChange;
use crate::vocabulary::LicenseMove;
use crate::vocabulary::subject::FlagSubject;
use events::case_notice;
use events::ids::{DeviceId, LicenseId, LogIndex};
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{FlagKind, OperationKind};

/// Implements the same texts for the stored flag, which nodes use, and for its view, which clients use.
macro_rules! sentences {
    ($flag:ty, $raises:expr) => {
        impl $flag {
            /// The flag's kind, if its evidence supports the standard sentence for that kind. A rule may raise any
            /// kind for any signal.
            #[must_use]
            pub fn shown_kind(&self) -> Option<FlagKind> {
                let raises: fn(&Self) -> Option<FlagKind> = $raises;
                let Some(signal) = self.found.as_ref().and_then(|found| SignalKind::named(&found.signal))
                else {
                    return raises(self);
                };
                let shown = match signal {
                    SignalKind::Replayed => FlagKind::Replay,
                    SignalKind::NotAuthentic => FlagKind::Forgery,
                    SignalKind::RateExceeded => FlagKind::Flood,
                    SignalKind::Disobeyed => FlagKind::Zombie,
                    SignalKind::CodeRefused => FlagKind::CodeBruteforce,
                    SignalKind::Moved => FlagKind::ImpossibleTravel,
                    SignalKind::FirmwareLowered => FlagKind::Rollback,
                    SignalKind::Tampered => FlagKind::Tamper,
                    SignalKind::Silent => FlagKind::Silence,
                    SignalKind::DowngradeRefused => FlagKind::Downgrade,
                    _ => return None,
                };
                raises(self).filter(|kind| *kind == shown)
            }

            /// The reason in one sentence for the customer. It reveals neither evidence nor other parties.
            #[must_use]
            pub fn reason(&self) -> &str {
                if let Some(found) = self.found.as_ref().filter(|found| !found.tell_customer.is_empty()) {
                    return &found.tell_customer;
                }
                match (&self.subject, self.shown_kind()) {
                    (FlagSubject::Device(_), Some(kind))
                    | (_, Some(kind @ (FlagKind::CodeBruteforce | FlagKind::Flood))) => {
                        case_notice::reason(kind)
                    }
                    (FlagSubject::Device(_), None) => "The operator detected unusual use of this terminal.",
                    (FlagSubject::Source(_), Some(FlagKind::Replay)) => {
                        "Old messages were sent again through this connection."
                    }
                    (FlagSubject::Source(_), Some(FlagKind::Forgery)) => {
                        "Forged messages came through this connection."
                    }
                    (FlagSubject::Source(_), _) => "The operator detected unusual use of this connection.",
                    (_, _) => "The operator detected unusual use.",
                }
            }

            /// A one-sentence description of the flag; `None` if no rule raised it.
            #[must_use]
            pub fn says(&self) -> Option<String> {
                let found = self.found.as_ref()?;
                if found.says.is_empty() {
                    let (rule, signal, subject) = (&found.rule, &found.signal, self.subject.name());
                    return Some(format!("rule {rule} counted {signal} signals of {subject}"))
                        .filter(|_| !signal.is_empty());
                }
                let says = found.says.replace("{count}", &self.count.to_string());
                // The remaining placeholder is the field that it groups by.
                let (Some(from), Some(to)) = (says.find('{'), says.find('}')) else { return Some(says) };
                let place = says.get(from..=to)?.to_owned();
                Some(says.replace(&place, &self.subject.name()))
            }
        }
    };
}

sentences!(Flag, Flag::raises);
sentences!(FlagView, |flag| flag.raises);

impl Projector {
    pub(crate) fn add_reasons(&self, device: &DeviceId, lines: &mut [DeviceHistoryLine]) {
        for line in lines {
            let change = line.reason.and_then(|_| self.large_change_at(line.index));
            let reason = line.reason.take().and_then(|reason| match reason {
                ReasonIn::BulkChange => {
                    change.map(|it| format!(": {}, by {}: {}", it.what, it.asked.by, it.asked.reason))
                }
                ReasonIn::Flag(flag) => {
                    let Some(flag) = self.flag(&flag) else {
                        // The flag has expired, and this kind does not tell which rule raised it.
                        replace_kind(line, &format!("{} ", FlagKind::CodeReuse), "");
                        return None;
                    };
                    line.rule_name = Some(flag.rule().to_owned());
                    replace_kind(line, flag.kind.as_str(), flag.rule());
                    (line.index == flag.raised).then(|| format!(", {}", evidence(&flag.evidence)))
                }
                ReasonIn::Command(kind) => match self.cause_of(device, line.index, kind)? {
                    // The line already says that an operator ordered it.
                    Cause::Operator { name, reason } => {
                        let author = format!(" ({name}): {reason}");
                        line.summary = line.summary.take().map(|summary| summary + &author);
                        Some(author)
                    }
                    cause @ Cause::Flag(_) => Some(format!(", {cause}")),
                },
                ReasonIn::License(license) => self.who_changed(license, line.index),
                ReasonIn::LicenseChange(license, what) => {
                    if let Some(operation) = self.describe_operation(license, line.index, what) {
                        line.what = format!("license {license}: {operation}");
                    }
                    self.who_changed(license, line.index)
                }
            });
            line.what.push_str(&reason.unwrap_or_default());
            if let Some(change) = change {
                let number = format!(" (bulk change {})", change.id);
                line.what.push_str(&number);
                line.summary = line.summary.take().map(|summary| summary + &number);
                line.large_change = Some(change.id);
            }
        }
    }

    fn cause_of(&self, device: &DeviceId, index: LogIndex, kind: OperationKind) -> Option<&Cause> {
        let mut orders = self.operations_of(device).map(|order| (&order.directive, &order.cause));
        orders.find(|(order, _)| order.id.index == index && order.kind == kind).map(|(_, cause)| cause)
    }

    fn who_changed(&self, license: LicenseId, index: LogIndex) -> Option<String> {
        let done = self.changes_at(license, index).next()?;
        Some(format!(" by {}: {}", done.by, done.reason))
    }

    /// Describes a pause, a top-up or an undo, which the stored history records as a plain suspension or renewal.
    fn describe_operation(&self, license: LicenseId, index: LogIndex, what: LicenseMove) -> Option<String> {
        let change = LicenseMoveView::from(self.changes_at(license, index).find(|done| done.what == what)?);
        (change.operation.is_some() || change.undoes.is_some()).then(|| change.summary())
    }

    fn changes_at(&self, license: LicenseId, index: LogIndex) -> impl Iterator<Item = &LicenseChange> {
        let moves = self.state.index.moves_of.get(&license).into_iter().flatten();
        moves.filter_map(|at| self.state.moves.get(*at)).filter(move |done| done.index == index)
    }
}

/// The stored history has only a flag's kind, which many rules share.
fn replace_kind(line: &mut DeviceHistoryLine, kind: &str, name: &str) {
    for text in std::iter::once(&mut line.what).chain(&mut line.summary) {
        *text = text.replacen(kind, name, 1);
    }
}

/// For example, `evidence at log index 12, 14`.
#[must_use]
pub fn evidence(indices: &[LogIndex]) -> String {
    let shown: Vec<_> = indices.iter().map(ToString::to_string).collect();
    format!("evidence at log index {}", shown.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::FlagId;
    use serde_json::json;

    #[test]
    fn the_history_of_an_expired_flag_does_not_name_the_shared_kind() {
        let text = "flag code_reuse raised";
        let line = json!({ "index": 1, "stamp": 1, "what": text, "summary": text });
        let reason = Some(ReasonIn::Flag(FlagId::from_bytes([2; 8])));
        let mut lines = [DeviceHistoryLine { reason, ..serde_json::from_value(line).unwrap() }];
        Projector::new().add_reasons(&DeviceId::from_bytes([1; 16]), &mut lines);
        let [line] = lines;
        assert_eq!((line.what.as_str(), line.summary.as_deref()), ("flag raised", Some("flag raised")));
    }
}

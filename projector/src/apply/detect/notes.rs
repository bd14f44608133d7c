//! Produces *notes*, a summary of each entry that lets back-tests run without the log: signals, protocol-level proofs,
//! operator decisions, and automated actions.
//!
//! Notes are produced only on request ([`Projector::keeping_signals`]). A routine heartbeat produces none.

use super::trial::{DeviceFacts, Fleet};
use crate::apply::changes::{Change, LicenseMoveView};
use crate::apply::decide::POLICY;
use crate::apply::projector::Projector;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Detail, Signal, SignalKind};
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{FlagClass, LicenseMove, LicenseState};
use events::ids::{DeviceId, LogIndex, RecordDigest, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{DirectiveId, FlagKind, OperationKind};
use events::vocabulary::signal::CustomerKey;
use serde::{Deserialize, Serialize};

/// One note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note {
    /// Any kind except `flag`, since flags are raised again.
    Signal(Box<Signal>),
    Proven(Box<ProofNote>),
    /// A flag was raised.
    Flagged {
        class: FlagClass,
        rule: Option<String>,
        subject: FlagSubject,
    },
    /// An operator closed a flag.
    Cleared {
        class: FlagClass,
        subject: FlagSubject,
    },
    Allowed {
        subject: FlagSubject,
        until: Timestamp,
    },
    AllowanceEnded {
        subject: FlagSubject,
    },
    Ordered(Box<OrderNote>),
    /// Operators were notified of a flag for which automation takes no other action.
    Reported {
        kind: FlagKind,
        subject: FlagSubject,
    },
    /// Automation banned a NATS user.
    Banned {
        source: SourceId,
    },
    /// Approval was requested for a step.
    Asked {
        subject: FlagSubject,
        kind: OperationKind,
    },
    /// Terminals answered a challenge, or could not.
    ChallengeSettled {
        device: DeviceId,
        /// The device proved itself.
        is_proven: bool,
        /// One of several terminals with the identity proved it, so restrictions apply to the others.
        for_one: bool,
    },
    /// The circuit breaker stopped automation, everywhere or for one lot or region.
    Stopped,
    ScenariosAdopted {
        text: String,
    },
    PoliciesAdopted {
        text: String,
    },
    /// An operator reset or tripped the circuit breaker.
    BreakerReset,
    BreakerTripped,
    /// The cluster was restored, so former counts are void.
    Restored,
    /// How large the fleet is now.
    Fleet(Box<Fleet>),
    /// An operator released a step that the circuit breaker blocked.
    HeldStepAllowed {
        class: FlagClass,
        subject: FlagSubject,
    },
    /// An operator approved or rejected an automated step.
    Answered {
        class: FlagClass,
        subject: FlagSubject,
        step: OperationKind,
        /// The number of approvals including this one, or `None` for a rejection.
        allowed_by: Option<u8>,
    },
    /// An operator banned a NATS user; zero means no end time.
    BannedByPerson {
        source: SourceId,
        until: Timestamp,
    },
    /// An operator unbanned a NATS user.
    Unbanned {
        source: SourceId,
    },
    /// An operator decided in a subject's favor, which starts a cool-down.
    LeftAlone {
        subject: FlagSubject,
        device: Option<Box<DeviceFacts>>,
    },
    /// An operator suspended the license of a device, or ended its suspension.
    LicenseSwitched {
        device: Box<DeviceFacts>,
        to: LicenseState,
    },
    /// The rules of this level are in force from now on.
    LevelRaised(u16),
    /// An operator closed a confirmed flag, which starts no cool-down.
    ClosedAsCorrect {
        class: FlagClass,
        subject: FlagSubject,
    },
}

/// A detection that needs no counting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProofNote {
    pub kind: FlagKind,
    pub subject: FlagSubject,
    pub evidence: Vec<LogIndex>,
    pub count: u64,
    /// The affected device, if any. For an OTP record, the device that it was provisioned for.
    pub device: Option<DeviceFacts>,
    /// The signal of its flag.
    pub signal: Signal,
}

/// A command for a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderNote {
    pub device: DeviceFacts,
    pub kind: OperationKind,
    /// Zero means no end time.
    pub expires: Timestamp,
    /// The flag that caused it, or `None` if an operator issued it.
    pub because: Option<FlagKind>,
    /// The rule that raised that flag.
    pub rule_name: Option<String>,
    /// One terminal proved that it owns the identity, and is not restricted.
    pub spares_one: bool,
}

impl Projector {
    /// Makes every entry return notes. `key` is the keyring's, for the history before the log has it.
    #[must_use]
    pub fn keeping_signals(mut self, key: CustomerKey) -> Projector {
        self.state.unlogged_customer_key = Some(key);
        self.state.keeps_signals = true;
        self
    }
}

impl Step<'_> {
    pub(crate) fn note(&mut self, noted: impl FnOnce() -> Note) {
        if self.state.keeps_signals {
            self.noted.push(noted());
        }
    }

    /// Notes a detection that needs no counting.
    pub(crate) fn note_proof(
        &mut self,
        kind: FlagKind,
        subject: &FlagSubject,
        evidence: &[LogIndex],
        count: u64,
    ) {
        if self.state.keeps_signals {
            let (subject, evidence) = (subject.clone(), evidence.to_vec());
            // The facts that the flag's own signal has.
            let signal = Signal::new(SignalKind::Flag).with(Detail::Flag(kind));
            let signal = self.state.fill(Signal { subject: Some(subject.clone()), ..signal });
            let device = match &subject {
                FlagSubject::Record(record) => self.state.owner_of(record),
                _ => DeviceFacts::from_signal(&signal),
            };
            self.noted.push(Note::Proven(Box::new(ProofNote {
                kind,
                subject,
                evidence,
                count,
                device,
                signal,
            })));
        }
    }

    /// Notes the end of a challenge.
    pub(crate) fn note_challenge(&mut self, subject: &FlagSubject, is_proven: bool) {
        if let FlagSubject::Device(device) = *subject {
            let for_one = self
                .state
                .handle_of(&device)
                .is_some_and(|handle| self.state.ownership(handle).spares_primary());
            self.note(|| Note::ChallengeSettled { device, is_proven, for_one });
        }
    }

    /// Notes an operator's response to an approval request.
    pub(crate) fn note_answer(&mut self, flag: u32, step: OperationKind, allowed_by: Option<usize>) {
        let Some((class, subject)) =
            self.state.flags.get(flag).map(|flag| (flag.class(), flag.subject.clone()))
        else {
            return;
        };
        let allowed_by = allowed_by.map(|people| u8::try_from(people).unwrap_or(u8::MAX));
        self.note(|| Note::Answered { class, subject, step, allowed_by });
    }

    /// Notes that an operator decided in a subject's favor.
    pub(crate) fn note_left_alone(&mut self, subject: &FlagSubject) {
        if self.state.keeps_signals {
            let device = self.state.known_subject(subject).map(Box::new);
            self.noted.push(Note::LeftAlone { subject: subject.clone(), device });
        }
    }

    /// Notes that an operator closed a flag. Flags closed by automation are not noted.
    pub(crate) fn note_cleared(&mut self, class: FlagClass, subject: &FlagSubject, by: &str) {
        if by != POLICY {
            self.note(|| Note::Cleared { class, subject: subject.clone() });
        }
    }

    /// Returns all notes of the applied entry.
    pub(crate) fn take_notes(&mut self) -> Vec<Note> {
        if !self.state.keeps_signals {
            return Vec::new();
        }
        let mut notes = std::mem::take(&mut self.noted);
        let signals = std::mem::take(&mut self.signals).into_iter();
        notes.extend(signals.filter(|signal| signal.kind != SignalKind::Flag).map(|signal| {
            let signal = Box::new(signal);
            Note::Signal(signal)
        }));
        notes.extend(self.changes.iter().filter_map(|change| self.state.note_of(change)));
        notes
    }
}

impl WorkingState {
    /// The note of a change, if it needs one.
    pub(crate) fn note_of(&self, change: &Change) -> Option<Note> {
        match change {
            Change::FlagRaised { flag, subject, .. } => {
                let flag = self.flags.get(*self.index.flags.get(flag)?)?;
                let rule = flag.found.as_ref().map(|found| found.rule.clone());
                Some(Note::Flagged { class: flag.class(), rule, subject: subject.clone() })
            }
            Change::OperationOrdered { device, directive, by_person } => {
                let cause = if *by_person { None } else { self.cause_of(directive.id) };
                let because = cause.map(|flag| flag.kind);
                let rule_name = cause.map(|flag| flag.rule().to_owned());
                let (kind, expires) = (directive.kind, directive.expires);
                let spares_one = self.handle_of(device).is_some_and(|handle| self.is_spared(handle));
                let device = self.known(device)?;
                Some(Note::Ordered(Box::new(OrderNote {
                    device,
                    kind,
                    expires,
                    because,
                    rule_name,
                    spares_one,
                })))
            }
            Change::ApprovalAsked { subject, kind, .. } => {
                Some(Note::Asked { subject: subject.clone(), kind: *kind })
            }
            Change::AutomationStopped { .. } if self.breaker.is_tripped() => None,
            Change::AutomationStopped { .. } | Change::PartStopped { .. } => Some(Note::Stopped),
            Change::FlagNotified { flag, subject, .. } => {
                let kind = self.flags.get(*self.index.flags.get(flag)?)?.kind;
                Some(Note::Reported { kind, subject: subject.clone() })
            }
            Change::SourceBanned { source, until } => {
                let (source, until) = (source.clone(), *until);
                match self.bans.get(&source)?.cause {
                    Cause::Flag(_) => Some(Note::Banned { source }),
                    Cause::Operator { .. } => Some(Note::BannedByPerson { source, until }),
                }
            }
            Change::SourceUnbanned { source, .. } => Some(Note::Unbanned { source: source.clone() }),
            Change::LicenseMoved(LicenseMoveView { license, what, operation: None, .. }) => {
                let to = match what {
                    LicenseMove::Suspended => LicenseState::Suspended,
                    LicenseMove::Resumed => LicenseState::Active,
                    LicenseMove::Transferred { .. }
                    | LicenseMove::Renewed { .. }
                    | LicenseMove::Reissued { .. } => return None,
                };
                let device = self.device_of_license(self.license_by_id(license)?)?;
                Some(Note::LicenseSwitched { device: Box::new(self.known(&device)?), to })
            }
            Change::PoliciesAdopted { .. } => {
                let adopted = self.reactions.adopted.as_ref()?;
                Some(Note::PoliciesAdopted { text: adopted.text.clone() })
            }
            _ => None,
        }
    }

    /// Whether the device's owner proved ownership, so that automated steps affect only the other terminals.
    pub(crate) fn is_spared(&self, handle: DeviceHandle) -> bool {
        self.ownership(handle).spares_primary()
            || self.trial.as_ref().is_some_and(|trial| trial.settled.contains(&handle.slot()))
    }

    fn cause_of(&self, order: DirectiveId) -> Option<&Flag> {
        let at = self.index.operations.get(&(order.index, order.ordinal))?;
        let Cause::Flag(flag) = self.operations.get(*at)?.cause else { return None };
        self.flags.get(*self.index.flags.get(&flag)?)
    }

    fn known_subject(&self, subject: &FlagSubject) -> Option<DeviceFacts> {
        match subject {
            FlagSubject::Device(device) => self.known(device),
            _ => None,
        }
    }

    fn owner_of(&self, record: &RecordDigest) -> Option<DeviceFacts> {
        let handle = self.handle_of_record(record)?;
        self.known(&self.record(handle).factory.device)
    }

    fn known(&self, device: &DeviceId) -> Option<DeviceFacts> {
        DeviceFacts::from_signal(&self.fill(Signal::of_device(SignalKind::Resumed, *device)))
    }
}

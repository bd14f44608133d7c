//! Read models for a policy's escalation steps (its `ladder`): a subject's position, the reason for it, and the next
//! step.

use super::advice::{self, Advice};
use super::breaker::{BreakerView, PartView};
use crate::apply::decide::ban::BanGuard;
use crate::apply::decide::breaker::OpenBreaker;
use crate::apply::decide::may_step;
use crate::apply::outcome::Decline;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{CONFINE, EscalationStep, Finding, Policy, answering, takes};
use crate::rules::rule::{Rule, Status};
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The position of one subject in the escalation steps of one policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = LadderView))]
pub struct EscalationView {
    pub policy: String,
    /// The policy is simulated.
    pub simulate: bool,
    /// The flag that triggered the escalation.
    pub flag: FlagId,
    /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
    pub rule_name: String,
    pub steps: Vec<EscalationStepView>,
    /// `state`, followed by `advice` as text.
    pub now: String,
    /// The same as `outlook`.
    pub next: String,
    /// The present state and its reason.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// What comes next, and when.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub outlook: String,
    /// What an operator can do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<super::advice::schema::AdviceSchema>))]
    pub advice: Vec<Advice>,
    /// When the next step starts; zero if that does not depend on time.
    pub until: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = LadderStep))]
pub struct EscalationStepView {
    pub kind: OperationKind,
    /// The duration, such as `1h` or `2days`. It is `good` for a revocation, which has no end.
    pub lasts: String,
    /// The number of approvals that the step needs.
    pub approvals: u8,
    pub is_here: bool,
    /// The step is `confine`, whose `kind` is `notify`.
    #[serde(default)]
    pub confine: bool,
}

impl EscalationStepView {
    /// The step's name in a policy file.
    #[must_use]
    pub fn name(&self) -> &'static str {
        if self.confine { CONFINE } else { self.kind.as_str() }
    }
}

/// The policies in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PoliciesView {
    /// The entry that adopted them.
    pub index: LogIndex,
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
    /// The policy file as it was written.
    pub text: String,
    pub policies: Vec<Policy>,
    /// What simulated policies would have done, by policy and step.
    pub simulated: BTreeMap<String, BTreeMap<OperationKind, u64>>,
}

impl Projector {
    /// None before the first adoption.
    #[must_use]
    pub fn policies(&self) -> Option<PoliciesView> {
        let adopted = self.state.reactions.adopted.as_ref()?;
        Some(PoliciesView {
            index: adopted.index,
            at: adopted.at,
            by: adopted.by.clone(),
            reason: adopted.reason.clone(),
            text: adopted.text.clone(),
            policies: self.state.index.reactions.policies.as_ref()?.to_vec(),
            simulated: self.state.reactions.simulated.clone(),
        })
    }

    /// The positions of a subject in the escalation steps of all policies.
    #[must_use]
    pub fn ladders_of(&self, subject: &FlagSubject) -> Vec<EscalationView> {
        let state = &self.state;
        state
            .escalations_of(subject)
            .filter_map(|(key, escalation)| state.ladder_view(key, escalation))
            .collect()
    }

    /// Lots and regions in which automation restricted devices within an hour, or is stopped.
    #[must_use]
    pub fn breaker_parts(&self) -> Vec<PartView> {
        self.state.part_views().collect()
    }

    /// The policies that respond to a rule's flags. Some may apply to specific lots only.
    #[must_use]
    pub fn policies_for(&self, rule: &Rule) -> Vec<String> {
        self.policies_for_any_lot(Finding {
            kind: rule.raises,
            lot: None,
            rule: Some(rule.name.clone()),
            reports_only: rule.status == Status::Experimental,
            has_own_flags: rule.has_own_flags,
        })
    }

    /// Like [`Projector::policies_for`], for flags that the protocol proves.
    #[must_use]
    pub fn policies_for_proof(&self, kind: FlagKind) -> Vec<String> {
        self.policies_for_any_lot(Finding {
            kind,
            lot: None,
            rule: None,
            reports_only: false,
            has_own_flags: false,
        })
    }

    fn policies_for_any_lot(&self, finding: Finding) -> Vec<String> {
        let policies = self.state.index.reactions.policies.iter().flat_map(|policies| policies.iter());
        let of_any_lot: Vec<_> = policies.map(|policy| Policy { lots: None, ..policy.clone() }).collect();
        answering(&of_any_lot, &finding).map(|policy| policy.name.clone()).collect()
    }
}

/// What prevents a due step from being issued, with its description.
enum Guard {
    Breaker(String),
    Other(String),
}

impl WorkingState {
    fn ladder_view(&self, key: &EscalationKey, escalation: &Escalation) -> Option<EscalationView> {
        let (policy, flag) = (self.policy(&key.1)?, self.flags.get(escalation.flag)?);
        let here = usize::from(escalation.rung);
        let steps = policy.ladder.iter().enumerate().map(|(at, rung)| EscalationStepView {
            kind: rung.kind,
            lasts: lasts(rung, if at == here { escalation.repeats } else { 0 }),
            approvals: rung.approvals,
            confine: rung.confine,
            is_here: at == here && escalation.phase != Phase::Over,
        });
        let mut advice = Vec::new();
        let state = self.now_in_words(key, escalation, policy, &mut advice);
        let outlook = self.next_in_words(key, escalation, policy, &mut advice);
        Some(EscalationView {
            policy: policy.name.clone(),
            simulate: policy.simulate,
            flag: flag.id,
            rule_name: flag.rule().to_owned(),
            steps: steps.collect(),
            now: if advice.is_empty() {
                state.clone()
            } else {
                format!("{state}; {}", advice::text(&advice))
            },
            next: outlook.clone(),
            state,
            outlook,
            advice,
            until: escalation.until,
        })
    }

    fn now_in_words(
        &self,
        key: &EscalationKey,
        escalation: &Escalation,
        policy: &Policy,
        advice: &mut Vec<Advice>,
    ) -> String {
        let Some(rung) = policy.ladder.get(usize::from(escalation.rung)) else { return String::new() };
        let kind = rung.name();
        let time = match escalation.repeats {
            0 => String::new(),
            repeats => format!(", occurrence {}", repeats + 1),
        };
        match escalation.phase {
            _ if self.undecided_until(key, escalation).is_some() => {
                "a terminal's software does not support challenges, so the activation code or an operator must decide"
                    .to_owned()
            }
            Phase::Running if policy.simulate => {
                format!("the step `{kind}` would be in effect{time}: this policy is simulated")
            }
            Phase::Running => format!("the step `{kind}` is in effect{time}"),
            Phase::Asking if self.is_referred(key, escalation) => {
                let spares_owner = self.spares(&key.0, rung.kind);
                advice.push(Advice::ChooseOwner { device: key.0.device(), spares_owner });
                if spares_owner {
                    return format!("a second terminal keeps playing, so `{kind}` is waiting for approval");
                }
                let cause = match self.handle_of_subject(&key.0).is_none_or(|handle| self.lacks_code(handle)) {
                    true => "the customer has no activation code",
                    false => "nothing proves which terminal is the owner's",
                };
                format!("{cause}, so `{kind}` is waiting for approval; it may stop the owner")
            }
            Phase::Asking => format!("`{kind}` is waiting for approval"),
            Phase::Over => format!("the step `{kind}` is no longer requested or in effect"),
            Phase::Wanted => match self.held_by(key, escalation, rung) {
                Some(Guard::Breaker(why)) => {
                    advice.push(Advice::ResetBreaker);
                    format!("`{kind}` is held{time}: {why}")
                }
                Some(Guard::Other(why)) => format!("`{kind}` is held{time}: {why}"),
                None => format!("`{kind}` is being issued{time}"),
            },
        }
    }

    /// Describes the guard that prevents a due step from being issued.
    fn held_by(&self, key: &EscalationKey, escalation: &Escalation, rung: &EscalationStep) -> Option<Guard> {
        if self.is_outdated(key, escalation) {
            let seen = self.flags.get(escalation.flag)?.last_seen();
            return Some(Guard::Other(format!(
                "the flag's latest evidence is from {seen}, which is too old for a new step"
            )));
        }
        let FlagSubject::Device(device) = &key.0 else { return self.ban_held_by(key, escalation) };
        let handle = self.handle_of(device)?;
        if let Err(decline) = may_step(self, handle, rung.kind, escalation.approved) {
            return Some(Guard::Other(match decline {
                Decline::CoolingDown => {
                    let until = self.record(handle).incidents.hands_off_until;
                    format!(
                        "automation is paused for this device until {until}, after an operator's decision"
                    )
                }
                other => other.to_string(),
            }));
        }
        if self.waits_for_software(handle, rung.kind) {
            return Some(Guard::Other(
                "its software does not support challenges; update it, or decide manually".to_owned(),
            ));
        }
        self.stopped_in_words(key)
            .filter(|_| takes(rung.kind) && !escalation.approved || self.holds_confinement(key))
    }

    /// Describes the circuit breaker that holds this escalation's step.
    fn stopped_in_words(&self, key: &EscalationKey) -> Option<Guard> {
        let OpenBreaker { rule, part, breaker, limits } = self.open_breaker(key)?;
        let BreakerView { tripped, limit, period, until, .. } = breaker.view(self.stamp, &limits);
        let scope = match (rule, part) {
            (Some(rule), Some(part)) => format!(" for rule {rule} in {part}"),
            (Some(rule), None) => format!(" for rule {rule}"),
            (None, Some(part)) => format!(" for {part}"),
            (None, None) => String::new(),
        };
        let why = match tripped {
            true => "an operator tripped the circuit breaker, which stops automation".to_owned(),
            false => format!(
                "the breaker stopped automation{scope} until {until}, at its limit of {limit} within {period}"
            ),
        };
        Some(Guard::Breaker(why))
    }

    fn next_in_words(
        &self,
        key: &EscalationKey,
        escalation: &Escalation,
        policy: &Policy,
        advice: &mut Vec<Advice>,
    ) -> String {
        let here = usize::from(escalation.rung);
        let Some(rung) = policy.ladder.get(here) else { return String::new() };
        let (from, repeats) = escalation.next(policy);
        let mut later = policy.ladder.iter().enumerate().skip(from);
        let next = later.find(|(_, rung)| self.fits(&key.0, rung));
        let next = next.map(|(at, rung)| (rung, if at == from { repeats } else { 0 }));
        let after = |(rung, repeats): (&EscalationStep, u8)| match rung.approvals {
            0 if rung.kind == OperationKind::Revoke => format!("`{}`", rung.kind),
            0 => format!("`{}` for {}", rung.kind, events::span::millis_in_words(rung.lasts_at(repeats))),
            people => format!("`{}`, if {people} approve it", rung.kind),
        };
        let again = match next {
            _ if rung.grows_after(escalation.repeats) => after((rung, escalation.repeats + 1)),
            Some(next) => after(next),
            None => format!("`{}` again", rung.name()),
        };
        let is_asked_first = policy.challenge_before(here + 1).is_some();
        let again = if is_asked_first { format!("`challenge`, then {again}") } else { again };
        let is_confined_first = policy.confines() && (here > 0 || escalation.phase == Phase::Over);
        let again = if is_confined_first { format!("`{CONFINE}`, then {again}") } else { again };
        let asks = escalation.asks.and_then(|at| policy.ladder.get(usize::from(at)));
        match escalation.phase {
            Phase::Asking
                if self.handle_of_subject(&key.0).is_some_and(|handle| self.may_become_overdue(handle)) =>
            {
                format!(
                    "`{}` if the step is approved by {}; without approval, terminals at no home are restricted once \
                 several have asked for the activation code for a day",
                    rung.kind, escalation.until
                )
            }
            Phase::Asking => format!("no action, unless the step is approved by {}", escalation.until),
            _ if asks.is_some() => {
                let kind = asks.map_or(rung.kind, |rung| rung.kind);
                let by_itself = self.undecided_until(key, escalation).map(|from| {
                    format!(
                        "; without a decision, the policy continues at {from} if two terminals are still active"
                    )
                });
                let case = self.case_of_flag(escalation.flag).map(|(at, _)| CaseNumber::of(at));
                advice.push(Advice::ApproveStep { case });
                format!("`{kind}` as soon as it is approved{}", by_itself.unwrap_or_default())
            }
            Phase::Running if rung.kind == OperationKind::Challenge => match next {
                Some(next) => {
                    format!("{}, unless it is the only terminal that passes the challenge", after(next))
                }
                None => "waiting for the terminal to answer the challenge".to_owned(),
            },
            Phase::Running if escalation.until == Timestamp::ZERO => {
                "no further step: this step does not expire".to_owned()
            }
            Phase::Running if rung.takes() || rung.confine || rung.kind == OperationKind::Throttle => {
                format!("it ends at {}; if it happens again: {again}", escalation.until)
            }
            Phase::Running => match next {
                Some(next) => format!("{} at {}, if the flag is still open", after(next), escalation.until),
                None => {
                    "no further automatic step; the flag stays open until an operator clears it".to_owned()
                }
            },
            Phase::Wanted if self.is_outdated(key, escalation) => {
                format!(
                    "`{}` if there is new evidence; otherwise an operator can clear the flag",
                    rung.name()
                )
            }
            Phase::Wanted => match self.held_by(key, escalation, rung) {
                Some(_) => format!("`{}` as soon as it is no longer blocked", rung.name()),
                None => "the terminal receives the command with its next heartbeat".to_owned(),
            },
            Phase::Over => format!(
                "if it happens again: {again}; the escalation level drops by one step at {}",
                escalation.until
            ),
        }
    }

    /// Describes the guard that prevents a due ban from being issued.
    fn ban_held_by(&self, key: &EscalationKey, escalation: &Escalation) -> Option<Guard> {
        self.ban_guard(key).filter(|_| !escalation.approved).and_then(|guard| match guard {
            BanGuard::CoolDown(until) => Some(Guard::Other(format!(
                "automation is paused for this source until {until}, after an operator's decision"
            ))),
            BanGuard::Breaker => self.stopped_in_words(key),
        })
    }
}

fn lasts(rung: &EscalationStep, repeats: u8) -> String {
    match rung.kind {
        OperationKind::Revoke => "good".to_owned(),
        _ => abbreviated(rung.lasts_at(repeats)),
    }
}

/// The form of `lasts` in the API: `2days 1h 30m`.
fn abbreviated(mut millis: u64) -> String {
    const UNITS: [(u64, &str, &str); 7] = [
        (31_557_600_000, "year", "s"),
        (2_630_016_000, "month", "s"),
        (86_400_000, "day", "s"),
        (3_600_000, "h", ""),
        (60_000, "m", ""),
        (1_000, "s", ""),
        (1, "ms", ""),
    ];
    let mut parts = Vec::new();
    for (length, unit, plural) in UNITS {
        match millis / length {
            0 => {}
            1 => parts.push(format!("1{unit}")),
            count => parts.push(format!("{count}{unit}{plural}")),
        }
        millis %= length;
    }
    if parts.is_empty() { "0s".to_owned() } else { parts.join(" ") }
}

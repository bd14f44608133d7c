//! Conversions from stored values to their views.

use super::api_types::{BanView, FlagDecision, FlagView, OperationView, OrderEnd, RolloutEndView};
use super::case::{ApprovalView, AskView, DecisionView};
use super::charts::RegionBar;
use super::rule::{AdoptionView, Member, ObservationView, RuleFinding};
use crate::state::bans::Ban;
use crate::state::case::{Approval, Ask, CaseDecision};
use crate::state::charts::RegionCount;
use crate::state::command::{Command, CommandResult};
use crate::state::detection::Adoption;
use crate::state::flag::{Flag, Participant, Review, RuleMatch};
use crate::state::update::RolloutEnd;

/// Builds a view from the stored fields of the same names, plus the fields given after `;`.
macro_rules! view_of {
    ($stored:ident: $from:ty => $view:ident { $($same:ident),+ $(; $($other:ident: $value:expr),+)? }) => {
        impl From<&$from> for $view {
            fn from($stored: &$from) -> Self {
                $view { $($same: $stored.$same.clone(),)+ $($($other: $value),+)? }
            }
        }
    };
}

view_of!(flag: Flag => FlagView {
    id, subject, raised, raised_at, evidence, count;
    rule_name: flag.rule().to_owned(),
    raises: flag.raises(),
    last_seen: flag.last_seen(),
    cleared: flag.cleared.as_ref().map(Into::into),
    confirmed: flag.confirmed.as_deref().map(|review| Box::new(review.into())),
    found: flag.found.as_deref().map(|found| Box::new(found.into()))
});
view_of!(review: Review => FlagDecision { index, stamp, by, reason });
view_of!(found: RuleMatch => RuleFinding {
    rule, version, reports_only, says, tell_customer, signal, honest, gave_way;
    members: found.members.iter().map(Into::into).collect(),
    observations: found.observations.iter().map(|it| ObservationView::of(&found.signal, it)).collect()
});
view_of!(participant: Participant => Member { who, index });
view_of!(order: Command => OperationView {
    directive, device, cause, ordered_at;
    settled: order.settled.as_ref().map(Into::into)
});
view_of!(result: CommandResult => OrderEnd { index, stamp, settlement });
view_of!(ban: Ban => BanView { source, until, cause, index, at });
view_of!(decided: CaseDecision => DecisionView { decision, index, at, by, reason });
view_of!(approval: Approval => ApprovalView { by, reason, at });
view_of!(ask: Ask => AskView { kind, needed, until, settled; given: ask.given.iter().map(Into::into).collect(), effect: String::new(), advice: Vec::new() });
view_of!(end: RolloutEnd => RolloutEndView { index, at, how, by, reason });
view_of!(count: RegionCount => RegionBar { heartbeats, silent });
view_of!(adoption: Adoption => AdoptionView { index, at, by, reason, text });

//! Support for deciding many cases at once: counts by rule, what the devices have in common, and a checkbox that
//! selects all cases in a list, including those that are not shown.

use super::cases::{link, name_of};
use control::output::thousands;
use control::views::cases::{PAGE, PendingDecisions, Selection};
use control::views::shared_properties::{SharedProperty, in_common};
use events::vocabulary::shared::FlagKind;
use maud::{Markup, html};
use nodes_client::Api;
use projector::view::FlagSubject;
use std::collections::{BTreeMap, BTreeSet};

/// Renders nothing if there are few cases, or they have nothing in common.
pub(super) async fn overview(api: &Api, waiting: &PendingDecisions, selected: Option<&str>) -> Markup {
    let cases = waiting.cases.iter().map(|item| (item.what.flag_name(), item.what.kind, &item.what.subject));
    let flags = waiting.findings.iter().map(|item| (item.what.rule(), item.what.kind, &item.what.subject));
    let mut rules = BTreeMap::<(&str, FlagKind), Vec<&FlagSubject>>::new();
    cases.chain(flags).for_each(|(rule, kind, subject)| rules.entry((rule, kind)).or_default().push(subject));
    let mut rules = Vec::from_iter(rules);
    rules.sort_by_key(|(_, subjects)| std::cmp::Reverse(subjects.len()));
    let Some(((top_rule, kind), subjects)) = rules.first() else { return html! {} };
    let devices: BTreeSet<_> = subjects.iter().filter_map(|subject| subject.device()).collect();
    let common = in_common(api, kind.as_str(), &devices).await;
    html! {
        @if rules.len() > 1 {
            nav.chips aria-label="Rules" {
                @for ((rule, _), subjects) in rules.iter().filter(|((rule, _), _)| selected != Some(rule)) {
                    a.chip href=(link(rule)) { (name_of(rule)) " " strong { (thousands(subjects.len())) } }
                }
            }
        }
        @if let Some((looked_at, common)) = common { (shared(&name_of(top_rule), looked_at, &common)) }
    }
}

fn shared(name: &str, looked_at: usize, common: &[SharedProperty]) -> Markup {
    html! {
        section.panel.common {
            h2 { (name) ": what " (thousands(looked_at)) " devices have in common" }
            @if common.is_empty() { p { "Nothing. Their sources, lots and firmware versions differ." } } @else {
                ul {
                    @for shared in common { li { (in_words(shared)) } }
                }
            }
        }
    }
}

/// A property and the number of devices that share it.
pub(super) fn in_words(SharedProperty { property, value, devices }: &SharedProperty) -> Markup {
    html! {
        strong { (thousands(*devices)) } " "
        @match *property {
            "source" => { "last connected through source " a href={ "/device?source=" (value) } { (value) } }
            "lot" => { "belong to lot " a href={ "/device?lot=" (value) } { (value) } }
            _ => { "run " (property) " " (value) }
        }
    }
}

/// The number of items in a list; more may exist than were read.
pub(super) fn count(items: usize) -> String {
    let more = if items >= PAGE { " or more" } else { "" };
    format!("{}{more}", thousands(items))
}

/// A checkbox that selects every case in `list` up to log index `newest`, so that cases opened later are not decided
/// unseen.
pub(super) fn every(
    (list, is_chosen): (&str, bool),
    items: usize,
    selection: Selection<'_>,
    newest: u64,
) -> Markup {
    html! {
        input type="hidden" name="rule" value=(selection.rule);
        input type="hidden" name="except_groups" value=(selection.except_groups);
        input type="hidden" name="newest" value=(newest);
        input type="hidden" name="count" value=(items);
        label.check { input type="checkbox" name="every" value=(list) checked[is_chosen]; "All " (count(items)) ", including those not shown" }
    }
}

//! Support for deciding many cases at once: counts by kind, what the devices have in common, and a checkbox that
//! selects all cases in a list, including those that are not shown.

use super::finding::attack_by_rules;
use control::output::thousands;
use control::views::cases::{PAGE, PendingDecisions, Selection};
use control::views::shared_properties::{SharedProperty, in_common};
use events::vocabulary::shared::FlagKind;
use maud::{Markup, html};
use nodes_client::Api;
use projector::view::FlagSubject;
use std::collections::{BTreeMap, BTreeSet};

/// Renders nothing if there are few cases, or they have nothing in common.
pub(super) async fn overview(api: &Api, waiting: &PendingDecisions, kind: Option<&str>) -> Markup {
    let items = || {
        let cases = waiting.cases.iter().map(|item| (item.what.kind, &item.what.subject));
        cases.chain(waiting.findings.iter().map(|item| (item.what.kind, &item.what.subject)))
    };
    let mut kinds = BTreeMap::<FlagKind, usize>::new();
    items().for_each(|(kind, _)| *kinds.entry(kind).or_default() += 1);
    let mut kinds: Vec<_> = kinds.into_iter().collect();
    kinds.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let Some(&(most, _)) = kinds.first() else { return html! {} };
    let of_most = |(kind, subject): (FlagKind, &FlagSubject)| subject.device().filter(|_| kind == most);
    let devices: BTreeSet<_> = items().filter_map(of_most).collect();
    let common = in_common(api, most.as_str(), &devices).await;
    let name = |kind: FlagKind| {
        let cases = waiting
            .cases
            .iter()
            .map(|item| (item.what.kind, item.what.rule.as_deref().unwrap_or(kind.as_str())));
        let all = cases.chain(waiting.findings.iter().map(|item| (item.what.kind, item.what.rule())));
        attack_by_rules(kind, all.filter(|(of, _)| *of == kind).map(|(_, rule)| rule))
    };
    html! {
        @if kind.is_none() && kinds.len() > 1 {
            nav.chips aria-label="Kinds" {
                @for (kind, count) in kinds { a.chip href={ "/cases?kind=" (kind) } { (name(kind)) " " strong { (thousands(count)) } } }
            }
        }
        @if let Some((looked_at, common)) = common { (shared(&name(most), looked_at, &common)) }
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
        input type="hidden" name="kind" value=(selection.kind);
        input type="hidden" name="except_groups" value=(selection.except_groups);
        input type="hidden" name="newest" value=(newest);
        input type="hidden" name="count" value=(items);
        label.check { input type="checkbox" name="every" value=(list) checked[is_chosen]; "All " (count(items)) ", including those not shown" }
    }
}

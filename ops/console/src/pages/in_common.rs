//! Shows what sets the devices of one rule apart from the rest of the fleet.

use super::parts::address;
use maud::{Html, html};
use nodes_client::Api;
use ops_present::output::thousands;
use ops_present::views::cases::PendingDecisions;
use ops_present::views::shared_properties::{Distinction, SharedProperty, distinctions};

/// Renders nothing if there are few devices, or nothing sets them apart. All items are of one rule.
pub(super) async fn panel(api: &Api, pending: &PendingDecisions) -> Html {
    let cases = pending.cases.iter().map(|case| (&case.rule_name, &case.subject));
    let held = pending.held.iter().map(|step| (&step.rule_name, &step.subject));
    let items =
        Vec::from_iter(cases.chain(held).chain(pending.flags.iter().map(|it| (&it.rule_name, &it.subject))));
    let Some((rule, _)) = items.first() else { return html! {} };
    let devices = items.iter().filter_map(|(_, subject)| subject.device()).collect();
    let found = distinctions(api, rule, &devices).await;
    html! {
        @if !found.is_empty() {
            section.panel.common #common {
                h2 { "What sets these devices apart" }
                ul { @for distinction in &found { li { (in_words(distinction)) } } }
            }
        }
    }
}

/// One sentence that compares the examined devices with the others.
pub(super) fn in_words(distinction: &Distinction) -> Html {
    let Distinction { shared: SharedProperty { property, value, devices }, examined, .. } = distinction;
    let link = html! { a href=(address("/device", [(*property, value.as_str())])) { (value) } };
    html! {
        strong { (thousands(*devices)) " of " (thousands(*examined)) } " examined devices "
        @match *property {
            "source" => { "last connected through source " (link) }
            "lot" => { "belong to lot " (link) }
            _ => { "run " (property) " " (value) }
        }
        ", compared with " (thousands(distinction.others_with_it)) " of " (thousands(distinction.others)) " other devices."
    }
}

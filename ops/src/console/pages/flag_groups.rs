//! One row for all flags, cases and held steps of a rule, with the buttons that decide them.

use super::forms::{Forms, hidden};
use super::parts::since;
use control::output::thousands;
use control::views::cases::group_contents;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use maud::{Markup, html};
use nodes_api::endpoints;
use projector::view::{FlagGroup, FlagGroups};

/// The rows of the Cases page.
pub(super) fn group_forms(forms: &Forms, groups: &FlagGroups, now: Timestamp) -> Markup {
    html! {
        @for group in &groups.groups {
            @let id = format!("rule-{}", group.rule);
            @let may_uphold = group.held == 0 || forms.may(endpoints::RELEASE_HELD.right());
            @let has_copies = group.rule == FlagKind::Clone.as_str();
            form.decide.group id=(id) method="post" action="/act/flag-group" {
                div.listhead {
                    h2 { "Rule " (group.rule) @if group.stopped { " " span.state.restricted { "stopped" } } }
                    a href="/cases?ungrouped=yes" { "List individually" }
                }
                div.contents { (summary(group, now)) }
                @if forms.may(endpoints::DECIDE_FLAG_GROUP.right()) {
                    p.ways {
                        "“Close as false positives” restores service and drops the held steps. "
                        @if has_copies { "It also restores service to the copies. " }
                        @if may_uphold { "“Confirm all” keeps the restrictions and runs the held steps." }
                        @else { "Only an operator can confirm the flags and run the held steps." }
                    }
                    div.bar {
                        (hidden("rule", &group.rule))
                        (hidden("through", groups.through))
                        (forms.fields(&id).reason())
                        button.plain[has_copies].danger[has_copies] name="decision" value="reversed" { "Close as false positives" }
                        @if may_uphold { button.plain.danger name="decision" value="upheld" { "Confirm all" } }
                    }
                }
            }
        }
    }
}

/// A stopped rule in the overview's list of attacks.
pub(super) fn overview_row(group: &FlagGroup, now: Timestamp) -> Markup {
    html! {
        h3 { a href={ "/cases#rule-" (group.rule) } { "Rule " (group.rule) } " " span.state.restricted { "stopped" } }
        div { (summary(group, now)) }
    }
}

fn summary(group: &FlagGroup, now: Timestamp) -> Markup {
    html! {
        p { strong { (group_contents(group)) } " await one decision." }
        p.facts {
            span { (thousands(group.subjects)) " affected, " (thousands(group.licensed)) " with a license" }
            @for (rule, count) in &group.flags { span { (thousands(*count)) " by " a href="/scenarios" { (rule) } } }
            span { "latest " (since(group.latest, now)) }
            @for (at, flag) in group.examples.iter().enumerate() { a href={ "/flag/" (flag) } { "Example " (at + 1) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_api::roles::Right;

    #[test]
    fn each_role_is_offered_only_the_decisions_that_it_may_make() {
        let group = FlagGroup { rule: "flood".to_owned(), held: 490, ..FlagGroup::default() };
        let groups = FlagGroups { groups: vec![group], ..FlagGroups::default() };
        let offered = |rights| {
            let page = group_forms(&Forms::example(rights, ""), &groups, Timestamp::ZERO).into_string();
            ["reversed", "upheld"].map(|decision| page.contains(&format!("value=\"{decision}\"")))
        };
        assert_eq!(offered(&[Right::Assist]), [false, false]);
        assert_eq!(offered(&[Right::Detect]), [true, false]);
        assert_eq!(offered(&[Right::Detect, Right::Operate]), [true, true]);
    }
}

//! The form that decides all flags, cases and held steps of a rule at once.

use super::cases::link;
use super::forms::{Forms, hidden, no_default_button};
use super::parts::since;
use super::rule_titles::RuleTitles;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use maud::{Html, html};
use nodes_api::endpoints;
use ops_present::output::thousands;
use ops_present::views::cases::group_contents;
use projector::rule::default_title;
use projector::view::FlagGroup;

/// Renders nothing if there is nothing to combine, or the user may not decide it. The group was read at `through`.
pub(super) fn group_form(forms: &Forms, group: &FlagGroup, through: LogIndex, titles: &RuleTitles) -> Html {
    let flags: u32 = group.flags.values().sum();
    if flags == 0 || flags == 1 && !group.stopped || !forms.may(endpoints::DECIDE_FLAG_GROUP.right()) {
        return html! {};
    }
    let id = format!("rule-{}", group.rule);
    let fields = forms.fields(&id);
    let may_uphold = group.held == 0 || forms.may(endpoints::RELEASE_HELD.right());
    let has_copies = group.rule == FlagKind::Clone.as_str();
    html! {
        details.panel.wholerule id=(id) open[group.stopped || fields.is_refused()] data-expanded[group.stopped] {
            summary { "Decide the whole rule " (stopped_badge(group)) " " span.count { (group_contents(group)) } }
            p.facts {
                (affected(group))
                @for (rule, count) in group.flags.iter().filter(|(rule, _)| **rule != group.rule) {
                    span { "includes " (thousands(*count)) " of " a href=(link(rule)) { (titles.title(rule)) } }
                }
            }
            form method="post" action="/act/flag-group" {
                (hidden("rule", &group.rule))
                (hidden("through", through))
                (fields.reason())
                @if may_uphold { (no_default_button()) }
                button.plain[has_copies].danger[has_copies] name="decision" value="reversed" { "Close as false positives" }
                @if may_uphold { button.plain.danger name="decision" value="upheld" { "Confirm all" } }
                p.effect {
                    "“Close as false positives” restores service and drops the held steps. "
                    @if has_copies { "It also restores service to the copies. " }
                    @if may_uphold { "“Confirm all” keeps the restrictions and runs the held steps." }
                    @else { "Only an operator can confirm the flags and run the held steps." }
                }
            }
        }
    }
}

/// Marks a rule that its circuit breaker has stopped.
pub(super) fn stopped_badge(group: &FlagGroup) -> Html {
    html! { @if group.stopped { span.state.restricted { "stopped" } } }
}

/// A stopped rule in the overview's list of attacks.
pub(super) fn overview_row(group: &FlagGroup, now: Timestamp) -> Html {
    let title = group.title.clone().unwrap_or_else(|| default_title(&group.rule));
    html! {
        h3 { a href=(link(&group.rule)) { (title) } " " (stopped_badge(group)) }
        div {
            p { strong { (group_contents(group)) } " await one decision." }
            p.facts { (affected(group)) span { "latest " (since(group.latest, now)) } }
        }
    }
}

fn affected(group: &FlagGroup) -> Html {
    html! { span { (thousands(group.subjects)) " affected, " (thousands(group.licensed)) " with a license" } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_api::roles::Right;

    #[test]
    fn each_role_is_offered_only_the_decisions_that_it_may_make() {
        let flags = [("flood".to_owned(), 500)].into();
        let group = FlagGroup { rule: "flood".to_owned(), flags, held: 490, ..FlagGroup::default() };
        let offered = |rights| {
            let page =
                group_form(&Forms::example(rights, ""), &group, 0, &RuleTitles::default()).into_string();
            ["reversed", "upheld"].map(|decision| page.contains(&format!("value=\"{decision}\"")))
        };
        assert_eq!(offered(&[Right::Assist]), [false, false]);
        assert_eq!(offered(&[Right::Detect]), [true, false]);
        assert_eq!(offered(&[Right::Detect, Right::Operate]), [true, true]);
    }
}

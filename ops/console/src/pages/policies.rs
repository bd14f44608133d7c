//! Shows the active policies, which define the automated responses to flags.

use super::parts::{sentence, time, words};
use super::rule_titles::RuleTitles;
use events::vocabulary::shared::FlagKind;
use maud::{Html, html};
use nodes_api::Policies;
use ops_present::output::{joined, thousands};
use projector::policy::Policy;
use projector::rule::default_title;

pub(super) fn policies(policies: &Policies, titles: &RuleTitles) -> Html {
    html! {
        section.panel #policies {
            h2 { "Policies" }
            @match &policies.adopted {
                None => p { "No policies are adopted. A proven clone is restricted until an operator reinstates it." },
                Some(adopted) => {
                    p.quiet { "Policies define how automation responds to open flags. Adopted " (time(adopted.at)) " by " bdi { (adopted.by) } "." }
                    div.columns.policies {
                        @for policy in &adopted.policies {
                            section {
                                h3 { (policy.name) @if policy.simulate { " " span.state.suspect { "simulated" } } }
                                p.quiet { "Responds to: " (answers(policy, titles)) }
                                ol { @for step in policy.describe_steps() { li { (sentence(&step)) } } }
                                @for (step, count) in adopted.simulated.get(&policy.name).into_iter().flatten() {
                                    p { "Would have issued " strong { (words(step.as_str())) } " " (thousands(*count)) " times." }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The flags that a policy responds to.
fn answers(policy: &Policy, titles: &RuleTitles) -> String {
    let has_all_kinds = policy.flags.len() == FlagKind::ALL.len();
    let mut text = match &policy.rules {
        Some(rules) => joined(rules.iter().map(|rule| titles.title(rule)), "; "),
        None if has_all_kinds => "every flag".to_owned(),
        None => joined(policy.flags.iter().map(|kind| default_title(kind.as_str())), "; "),
    };
    if let Some(lots) = &policy.lots {
        text.push_str(&format!(" in {}", joined(lots, ", ")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::policy::{SHIPPED, read};

    #[test]
    fn a_policy_says_which_flags_it_handles() {
        let shipped = read(SHIPPED).expect("the shipped policies");
        let clone = shipped.iter().find(|policy| policy.name == "clone").expect("one for clones");
        let titles = RuleTitles::default();
        assert_eq!(answers(clone, &titles), "Copied devices");
        let all =
            Policy { flags: FlagKind::ALL.to_vec(), rules: Some(vec!["rush".to_owned()]), ..clone.clone() };
        assert_eq!(answers(&all, &titles), "Rush");
    }
}

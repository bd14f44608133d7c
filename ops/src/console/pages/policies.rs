//! Shows the active policies, which define the automated responses to flags.

use super::parts::{sentence, time, words};
use control::output::{joined, thousands};
use events::vocabulary::shared::FlagKind;
use maud::{Markup, html};
use nodes_api::Policies;
use projector::policy::Policy;

pub(super) fn policies(policies: &Policies) -> Markup {
    html! {
        section.panel #policies {
            h2 { "Policies" }
            @match &policies.adopted {
                None => p { "No policies are adopted. A proven clone is restricted until an operator reinstates it." },
                Some(adopted) => {
                    p.quiet { "Policies define how automation responds to open flags. Adopted " (time(adopted.at)) " by " bdi { (adopted.by) } "; " code { "muster policy adopt" } " changes them." }
                    div.columns.policies {
                        @for policy in &adopted.policies {
                            section {
                                h3 { (policy.name) @if policy.simulate { " " span.state.suspect { "simulated" } } }
                                p.quiet { "for " (answers(policy)) }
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
fn answers(policy: &Policy) -> String {
    let kinds: Vec<_> = policy.flags.iter().map(|kind| words(kind.as_str())).collect();
    let mut text =
        if kinds.len() == FlagKind::ALL.len() { "every flag".to_owned() } else { kinds.join(", ") };
    if let Some(scenarios) = &policy.scenarios {
        text.push_str(&format!(" from the rules {}", scenarios.join(", ")));
    }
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
        assert_eq!(answers(clone), "clone");
        let all = Policy {
            flags: FlagKind::ALL.to_vec(),
            scenarios: Some(vec!["rush".to_owned()]),
            ..clone.clone()
        };
        assert_eq!(answers(&all), "every flag from the rules rush");
    }
}

//! The automated steps that the circuit breaker is blocking. An operator can release or drop those that the page shows.

use super::cases::{Choice, subject};
use super::finding::attack;
use super::forms::Forms;
use super::labels::Labels;
use super::parts::{since, words};
use anyhow::Result;
use control::output::thousands;
use control::views::cases::Selection;
use events::time::Timestamp;
use maud::{Markup, html};
use nodes_api::{HeldPage, endpoints};
use nodes_client::Api;
use nodes_client::exit::catch_refusal;
use projector::HeldStep;

/// The maximum number of steps on the page. The next ones appear after a decision.
const SHOWN: usize = 50;

/// The first held steps. Older nodes do not have this list.
pub(super) async fn read_held(api: &Api, selection: Selection<'_>) -> Result<HeldPage> {
    let none = HeldPage { count: 0, steps: Vec::new(), next: None, warning: None };
    let mut query = selection.held_steps();
    query.limit = Some(SHOWN);
    Ok(catch_refusal(api.get(endpoints::HELD_STEPS.with(&query)).await)?.unwrap_or(none))
}

/// Renders nothing if no step is held. `choose` is the link that selects all steps in the list.
pub(super) fn held_form(
    forms: &Forms,
    held: &HeldPage,
    labels: &Labels,
    is_chosen: bool,
    choose: &Markup,
    now: Timestamp,
) -> Markup {
    let shown = held.steps.len() as u64;
    let choice = Choice::of(forms, "held", endpoints::RELEASE_HELD.right(), is_chosen);
    html! {
        @if shown > 0 {
            form.decide #held method="post" action="/act/held" {
                div.listhead {
                    h2 { "Held by the circuit breaker " span.count { (thousands(held.count)) } }
                    @if u64::from(held.count) > shown { span.quiet { "showing the first " (thousands(shown)) } }
                    @if choice.may { (choose) }
                }
                @if choice.may { p.ways { "“Release” lets automation perform the step now. “Drop” closes the flag as a false positive, so no further steps are taken." } }
                @for step in &held.steps { (one(step, labels, &choice, now)) }
                (choice.bar(&html! {}, &html! {
                    button name="do" value="release" { "Release" }
                    button.plain name="do" value="drop" { "Drop" }
                }))
            }
        }
    }
}

fn one(held: &HeldStep, labels: &Labels, choice: &Choice, now: Timestamp) -> Markup {
    let id = format!("held-{}", held.flag);
    html! {
        article.case {
            (choice.tick("flag", &held.flag.to_string(), &id))
            div {
                h3 { label for=(id) { @if held.says.is_empty() { (attack(held.kind)) } @else { bdi { (held.says) } } } }
                p.facts {
                    (subject(&held.subject, labels.get(held.subject.device())))
                    span { "step " strong { (words(held.step.as_str())) } }
                    span { (words(held.flag_name())) }
                    span { "detected " (since(held.found_at, now)) }
                    span { "policy " (held.policy) }
                    @if let Some(scenario) = &held.scenario { span { "rule " a href="/scenarios" { (scenario) } } }
                    @if held.licensed { strong { "has a license" } } @else { span { "no license" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::{DeviceId, FlagId};
    use events::vocabulary::shared::{FlagKind, OperationKind};
    use nodes_api::roles::Right;
    use projector::view::FlagSubject;

    fn step(number: u8) -> HeldStep {
        HeldStep {
            subject: FlagSubject::Device(DeviceId::from_bytes([number; 16])),
            step: OperationKind::Restrict,
            policy: "<b>clone</b>".to_owned(),
            flag: FlagId::from_bytes([number; 8]),
            kind: FlagKind::Clone,
            scenario: None,
            says: "<b>copied</b>".to_owned(),
            found_at: Timestamp::from_millis(1_000),
            licensed: number == 1,
        }
    }

    #[test]
    fn the_form_names_exactly_the_steps_that_it_shows() {
        let held = HeldPage { count: 70, steps: vec![step(1), step(2)], next: None, warning: None };
        let labels = Labels::example(DeviceId::from_bytes([1; 16]), "SN <b>1");
        let at = Timestamp::from_millis(601_000);
        let forms = Forms::example(&[Right::Operate], "");
        let form = |is_chosen| held_form(&forms, &held, &labels, is_chosen, &html! {}, at).into_string();
        let all = form(true);
        for held in &held.steps {
            assert!(all.contains(&format!("name=\"flag\" value=\"{}\"", held.flag)), "{all}");
        }
        let count = |form: &str, words: &str| form.matches(words).count();
        assert_eq!((count(&all, "name=\"flag\""), count(&all, " checked")), (2, 2), "{all}");
        assert_eq!(count(&form(false), " checked"), 0, "nothing is chosen for a person");
        assert_eq!((count(&all, "has a license"), count(&all, "10 min ago")), (1, 2), "{all}");
        assert!(all.contains(">SN &lt;b&gt;1</a>"), "a device has the name that people know: {all}");
        assert!(all.contains("showing the first 2") && !all.contains("<b>"), "{all}");

        let after = |rights, refused: &str| {
            held_form(&Forms::example(rights, refused), &held, &labels, false, &html! {}, at).into_string()
        };
        let again =
            after(&[Right::Operate], &format!("form=held&flag={}&reason=%22sold%22", held.steps[1].flag));
        assert!(count(&again, " checked") == 1 && again.contains("value=\"&quot;sold&quot;\""), "{again}");
        assert!(!after(&[], "").contains("<input"), "a reader decides nothing");
    }

    #[test]
    fn without_held_steps_there_is_no_form() {
        let none = HeldPage { count: 0, steps: Vec::new(), next: None, warning: None };
        assert_eq!(
            held_form(&Forms::example(&[], ""), &none, &Labels::default(), false, &html! {}, Timestamp::ZERO)
                .into_string(),
            ""
        );
    }
}

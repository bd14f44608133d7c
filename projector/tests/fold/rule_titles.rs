//! The titles and summaries of rules: the shipped ones, and those that an operator writes.

use crate::subscriptions::signed;
use crate::world::World;
use events::vocabulary::ScenariosAdopted;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::FlagKind;
use projector::rule::{RuleSet, default_summary, default_title, shipped};
use projector::{Decline, Outcome};
use std::collections::BTreeSet;

const UNTITLED: &str =
    "[rule.echo-chamber]\non = 'replayed'\ngroup_by = 'source'\ncapacity = 3\nleak_every = '1h'\n";
const TITLES: &str = "title = 'Échos in \"Büro\"'\nsummary = 'A shop repeats itself.'\n";

fn adopt(world: &mut World, text: &str) -> Outcome {
    world.tell(signed!(ScenariosAdopted { text: text.into() }))
}

#[test]
fn each_shipped_rule_and_built_in_detection_has_its_own_plain_title_and_summary() {
    let rules = crate::shipped::with_noisy_examples();
    let kinds = FlagKind::ALL.iter().map(|kind| kind.as_str());
    let names: BTreeSet<_> = rules.iter().map(|rule| rule.name.as_str()).chain(kinds).collect();
    let mut titles = BTreeSet::new();
    for name in names {
        let summary = default_summary(name).unwrap_or_else(|| panic!("add {name} to titles.toml"));
        let title = default_title(name);
        assert!(title.chars().count() <= 60 && !title.ends_with('.') && summary.ends_with('.'), "{name}");
        for text in [title.as_str(), summary] {
            assert!(text.starts_with(char::is_uppercase) && !text.contains(['{', '}', '`', '_']), "{text}");
            let text = text.to_lowercase();
            let words = Vec::from_iter(text.split([' ', ',', '.']).filter(|word| !word.is_empty()));
            assert!(!words.contains(&"n") && !words.contains(&"muster"), "{text}");
            assert!(words.windows(2).all(|pair| pair[0] != pair[1]), "{text}");
            assert!(words.windows(3).all(|it| it[0] != it[2] || !["a", "an"].contains(&it[1])), "{text}");
        }
        assert!(titles.insert(title), "{name} has the title of another rule");
    }
}

#[test]
fn the_shipped_titles_are_not_logged_and_apply_to_rules_that_were_adopted_earlier() {
    assert!(shipped().iter().all(|rule| rule.title.is_none() && rule.summary.is_none()));
    let adopted = RuleSet::read_adopted(&shipped().for_level(14).text()).unwrap();
    assert_eq!(adopted.get("customer-in-many-homes").unwrap().shown_title(), "Account shared between homes");
}

#[test]
fn a_rule_without_a_title_is_shown_by_its_name_and_what_it_counts() {
    let set = RuleSet::read(UNTITLED).unwrap();
    let rule = set.get("echo-chamber").unwrap();
    assert_eq!(rule.shown_title(), "Echo chamber");
    assert!(rule.shown_summary().contains("replayed") && rule.shown_summary().contains("source"));
}

#[test]
fn a_title_needs_level_15_and_keeps_the_counts_of_its_rule() {
    let titled = format!("{UNTITLED}{TITLES}");
    let mut released = World::of_level(14);
    assert_eq!(adopt(&mut released, UNTITLED), Outcome::Accepted);
    assert_eq!(adopt(&mut released, &titled), Outcome::Declined(Decline::Malformed));

    let mut world = World::new();
    assert_eq!(adopt(&mut world, UNTITLED), Outcome::Accepted);
    world.refuse("garage-9", RejectionReason::Replayed, None, 2);
    assert_eq!(adopt(&mut world, &titled), Outcome::Accepted);
    assert_eq!(world.flags(), []);
    world.refuse("garage-9", RejectionReason::Replayed, None, 2);
    assert_eq!(world.flags().len(), 1);
}

#[test]
fn a_title_is_one_short_line_without_placeholders() {
    for title in
        ["''", "' '", "7", "\"a\\nb\"", "\"a\\u202Eb\"", "'{count} echoes'", &format!("'{}'", "x".repeat(61))]
    {
        let error = RuleSet::read(&format!("{UNTITLED}title = {title}\n")).unwrap_err();
        assert!(error.what.contains("`title`"), "{title}: {error}");
    }
}

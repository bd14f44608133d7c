//! Rule changes that must preserve existing counts.

use crate::bans::obey;
use crate::world::{HOUR, World};
use events::vocabulary::rejection::RejectionReason;

const RULE: &str = "[scenario.again]\nstatus = \"stable\"\nsays = \"{source} repeats\"\non = \"replayed\"\ngroup_by = \"source\"\n\
                    capacity = 10\nleak_every = \"1d\"\nraises = \"replay\"\n";
const BANS: &str =
    "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ ban_source = \"1h\", again = \"double\" }]\n";

/// Whether eight signals before a change of the rule and eight after it raise a flag.
fn counts_on(level: u16, from: &str, to: &str) -> bool {
    assert!(RULE.contains(from));
    let mut world = World::of_level(level);
    for rule in [RULE, &RULE.replace(from, to)] {
        world.adopt(rule, BANS);
        world.refuse("garage-9", RejectionReason::Replayed, None, 8);
    }
    !world.flags().is_empty()
}

#[test]
fn only_changes_that_affect_counting_reset_a_rule() {
    for (from, to) in [
        ("repeats", "sends the same again"),
        ("capacity", "honest = [\"a broken switch\"]\nversion = 2\ncapacity"),
        ("stable", "experimental"),
        ("capacity = 10", "capacity = 12"),
        ("scenario.again", "scenario.repeats"),
    ] {
        assert!(counts_on(11, from, to), "{to}");
        assert!(!counts_on(10, from, to), "{to}, in the past");
    }
    for (from, to) in [("\"1d\"", "\"2d\""), ("capacity", "except = { source = \"eu.bench\" }\ncapacity")] {
        assert!(!counts_on(11, from, to), "{to}");
    }
}

/// The hours of the second ban of a source, if the policy was changed after the first.
fn second_ban(level: u16, changed: &str) -> u64 {
    let mut world = World::of_level(level);
    let mut hours = 0;
    for policy in [BANS, changed] {
        world.adopt(RULE, policy);
        world.refuse("garage-9", RejectionReason::Replayed, None, 50);
        world.wait(HOUR / 2);
        obey(&mut world);
        hours = world.fold.bans().map(|ban| ban.until.millis_since(ban.at) / HOUR).sum();
        world.wait(2 * HOUR);
    }
    hours
}

#[test]
fn a_renamed_or_extended_policy_keeps_its_repeat_offense_history() {
    let renamed = BANS.replace("policy.replay", "policy.repeats");
    let longer = BANS.replace("[{", "[{ notify = true, wait = \"10m\" }, {");
    for changed in [renamed, longer] {
        assert_eq!((second_ban(11, &changed), second_ban(10, &changed)), (2, 1), "{changed}");
    }
}

#[test]
fn a_renamed_simulated_policy_keeps_its_counts() {
    let mut world = World::new();
    world.adopt(RULE, &format!("{BANS}simulate = true\n"));
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    let counted = world.fold.policies().unwrap().simulated["replay"].clone();
    world.adopt(RULE, &format!("{}simulate = true\n", BANS.replace("policy.replay", "policy.repeats")));
    assert_eq!(world.fold.policies().unwrap().simulated["repeats"], counted);
}

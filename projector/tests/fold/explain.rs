//! Explanations of a device's state for operators.

use crate::breaker::{NEW_CUSTOMERS, RESTRICTS};
use crate::challenges::{MINUTE, asking_before, be_cloned};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code, source};
use events::case_notice::CaseNotice;
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::{ANSWERS_CHALLENGES, SHOWS_WORDS};
use events::vocabulary::policy::Decision;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, OperationKind};
use events::vocabulary::{
    CaseDecided, ChallengeOrdered, FlagCleared, LicenseSuspended, PoliciesAdopted, ScenariosAdopted,
    SourceBanned,
};
use projector::rule::RuleSet;
use projector::view::{Explanation, FlagSubject};
use projector::{CaseStatus, CaseView, Decline, Outcome, WantBan};

fn explain(world: &World, terminal: &Terminal) -> Explanation {
    world.fold.device(terminal.slot).unwrap().explain()
}

#[test]
fn a_silent_device_is_offline_since_its_last_message() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let well = explain(&world, &terminal);
    assert!(well.sentence.starts_with("legitimate, licensed until") && well.next_step.is_none(), "{well:?}");
    assert_eq!(well.offline_since, None);
    let heard = world.fold.device(terminal.slot).unwrap().last_heard();
    world.wait(HOUR);
    let silent = explain(&world, &terminal);
    assert_eq!(silent.offline_since, Some(heard));
    assert!(silent.sentence.contains("silent") && silent.next_step.is_some(), "{silent:?}");
}

#[test]
fn the_two_holders_of_a_cloned_identity_are_shown_separately() {
    let mut world = World::new();
    let mut honest = terminal::alive(&mut world, 1);
    let mut copy = honest.clone();
    (copy.source, copy.boot, copy.boot_count, copy.entropy) = (source("us.attic"), 99, 40, 900_000);
    honest.resume(&mut world);
    let _ = honest.beat(&mut world);
    copy.resume(&mut world);
    let _ = copy.beat(&mut world);
    honest.resume(&mut world);
    let _ = honest.beat(&mut world);
    let told = explain(&world, &honest);
    let sources: Vec<_> =
        told.holders.iter().map(|holder| holder.source.as_ref().unwrap().as_str()).collect();
    assert_eq!(sources.len(), 2, "{told:?}");
    assert!(sources.contains(&"us.attic") && sources.contains(&"home-1"), "{told:?}");
    assert_eq!(told.holders.iter().filter(|holder| holder.is_current).count(), 1);
    assert!(told.sentence.contains("two terminals use its identity"), "{told:?}");
}

#[test]
fn refusals_of_a_device_are_shown_by_reason_and_source_and_other_senders_cannot_add_any() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    world.refuse("home-1", RejectionReason::CodeRefused, Some(terminal.id), 2);
    world.refuse("home-1", RejectionReason::CodeRefused, Some(terminal.id), 1);
    world.refuse("attic", RejectionReason::NotAuthentic, None, 500);
    let refusals = explain(&world, &terminal).refusals;
    let [refused] = &refusals[..] else { panic!("one kind: {refusals:?}") };
    assert_eq!(
        (refused.reason.as_str(), refused.source.as_str(), refused.count),
        ("CODE_REFUSED", "home-1", 3)
    );
}

#[test]
fn refusals_during_session_setup_are_hidden_once_the_device_has_a_session() {
    let mut world = World::new();
    let mut terminal = terminal::burned(&mut world, 1);
    world.refuse("home-1", RejectionReason::NotLicensed, Some(terminal.id), 1);
    assert_eq!(explain(&world, &terminal).refusals.len(), 1);
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(explain(&world, &terminal).refusals, []);
    world.refuse("home-1", RejectionReason::NotLicensed, Some(terminal.id), 1);
    assert_eq!(explain(&world, &terminal).refusals.len(), 1);
}

#[test]
fn a_command_is_shown_with_its_author_and_reason() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let _ = world.by_hand(OperationKind::Restrict, terminal.id, "stolen truck");
    let told = explain(&world, &terminal);
    assert!(
        told.sentence.starts_with("restricted since")
            && told.sentence.contains("decided by ada, reason: stolen truck")
    );
    assert!(told.next_step.unwrap().contains("muster device reinstate"));
}

#[test]
fn a_suspended_license_is_shown_with_who_suspended_it_and_why() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let license = world.fold.device(terminal.slot).unwrap().license().unwrap();
    world.accept(LicenseSuspended { license, by: "kim".into(), reason: "chargeback".into() });
    let told = explain(&world, &terminal);
    assert!(
        told.sentence.contains("is suspended since")
            && told.sentence.ends_with("decided by kim, reason: chargeback")
    );
    assert!(told.next_step.unwrap().contains("muster license lift lic_"));
}

#[test]
fn a_suspect_device_is_explained_by_what_made_it_suspect() {
    let (mut world, mut terminal) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    let says = |world: &World, terminal: &Terminal, words: &str| {
        let sentence = explain(world, terminal).sentence;
        assert!(sentence.contains(words) && !sentence.contains("lost flash write"), "{words}: {sentence}");
    };
    let (device, expires) = (terminal.id, world.now().plus_millis(15 * MINUTE));
    let (by, reason) = ("kim".to_owned(), "routine".to_owned());
    world.tell(ChallengeOrdered {
        device,
        factors: vec![Factor::Otp],
        expires,
        by: by.clone(),
        reason: reason.clone(),
    });
    says(&world, &terminal, "to prove otp (decided by kim, reason: routine), and has not answered yet");
    assert_eq!((terminal.beat(&mut world), terminal.beat(&mut world)), (COMMITTED, COMMITTED));
    world.wait(HOUR);
    says(&world, &terminal, "did not prove it in time");

    world.wait(2 * DAY);
    let _ = be_cloned(&mut world, &mut terminal);
    let flag = world.fold.flags().next().unwrap().id;
    world.accept(FlagCleared { flag, by, reason });
    says(&world, &terminal, "kim cleared that flag");
}

/// A new customer whom this rule flags and a policy restricts.
fn restricted_by(rule: &str, abilities: u8) -> (World, Terminal) {
    let mut world = World::new();
    world.adopt(rule, RESTRICTS);
    let mut terminal = Terminal { abilities, ..terminal::burned(&mut world, 1) };
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    world.obey_wants();
    (world, terminal)
}

#[test]
fn the_explanation_does_not_claim_a_flag_kind_that_the_evidence_does_not_show() {
    let (world, terminal) = restricted_by(NEW_CUSTOMERS, 0);
    let sentence = explain(&world, &terminal).sentence;
    assert!(sentence.contains("rule new counted activated signals"), "{sentence}");
    assert_eq!(notice(&world, &terminal).unwrap().reason(), "The operator restricted this terminal.");
    assert_eq!(the_case(&world, &terminal).reason, "The operator detected unusual use of this terminal.");
}

#[test]
fn the_message_of_a_rule_reaches_support_verbatim_and_only_agents_that_support_it() {
    let rule = format!("{NEW_CUSTOMERS}tell_customer = \"Call {{count}} <b>us</b>.\"\n");
    for (abilities, sent) in [(ANSWERS_CHALLENGES, None), (SHOWS_WORDS, Some("Call {count} <b>us</b>."))] {
        let (world, terminal) = restricted_by(&rule, abilities);
        assert_eq!(the_case(&world, &terminal).reason, "Call {count} <b>us</b>.");
        assert_eq!(world.fold.case_words(terminal.slot, terminal.epoch).as_deref(), sent);
    }
    let adopted = ScenariosAdopted { text: rule, by: "ada".into(), reason: "a test".into() };
    assert_eq!(World::of_level(10).tell(adopted), Outcome::Declined(Decline::Malformed));
    for words in ["", "two\\nlines", "\\u001b[2J", "\\u202eevil", &"ü".repeat(121)] {
        let refused = RuleSet::read_adopted(&format!("{NEW_CUSTOMERS}tell_customer = \"{words}\"\n"));
        assert!(refused.unwrap_err().to_string().contains("at most 240 bytes"), "{words}");
    }
}

/// The only case of a device.
#[track_caller]
fn the_case(world: &World, terminal: &Terminal) -> CaseView {
    let mut cases = world.fold.cases_of(&FlagSubject::Device(terminal.id));
    assert_eq!(cases.len(), 1, "{cases:?}");
    cases.remove(0)
}

fn notice(world: &World, terminal: &Terminal) -> Option<CaseNotice> {
    world.fold.case_notice(terminal.slot, terminal.epoch)
}

const BANS: &str = "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ ban_source = \"1h\" }]\n";

#[test]
fn a_banned_device_is_shown_as_cut_off_with_an_end_time_and_a_case_number() {
    for connection in ["eu.gate.", "eu.shop-7"] {
        // At this level automation cuts off a terminal with a license, too.
        let mut world = World::of_level(10);
        let mut terminal = terminal::burned(&mut world, 1);
        let own = if connection.ends_with('.') { terminal.id.to_string() } else { String::new() };
        terminal.source = source(&format!("{connection}{own}"));
        terminal.activate(&mut world, code(1));
        assert_eq!(terminal.beat(&mut world), COMMITTED);
        world.accept(PoliciesAdopted { text: BANS.into(), by: "ada".into(), reason: "a test".into() });
        world.refuse(terminal.source.as_str(), RejectionReason::Replayed, None, 50);
        let WantBan { source, cause, until } = world.fold.wanted_bans().remove(0);
        world.accept(SourceBanned { source, until, cause });
        world.wait(HOUR / 2);

        let (told, case) = (explain(&world, &terminal), the_case(&world, &terminal));
        assert!(told.offline_since.is_some());
        for said in ["cut off", &format!("until {}", case.until), &format!("case {}", case.case)] {
            assert!(told.sentence.contains(said), "{said}: {told:?}");
        }
        let next = told.next_step.unwrap();
        assert!(next.contains(&format!("muster case decide {} --reverse", case.case)), "{next}");
        assert!(!next.contains("power"), "{next}");

        let (decision, by, reason) = (Decision::Reversed, "kim".into(), "a broken switch".into());
        world.accept(CaseDecided { case: case.case.at(), decision, by, reason });
        assert!(!explain(&world, &terminal).sentence.contains("cut off"));
    }
}

#[test]
fn a_terminal_shows_its_case_until_it_is_reinstated_whoever_extends_the_restriction() {
    let (mut world, terminal) = terminal::under("restrict = \"24h\"");
    let first = notice(&world, &terminal).unwrap();
    assert!(
        explain(&world, &terminal).sentence.contains(&format!("until {}, case {}", first.until, first.case))
    );
    world.by_hand(OperationKind::Revoke, terminal.id, "sold on a market");
    world.wait(2 * DAY);
    assert_eq!(notice(&world, &terminal), Some(CaseNotice { until: Timestamp::ZERO, ..first }));
    let case = the_case(&world, &terminal);
    assert_eq!((case.standing, case.until), (CaseStatus::InForce, Timestamp::ZERO));
    assert!(case.way_back.contains("muster device reinstate"), "its case was decided: {case:?}");
    world.by_hand(OperationKind::Reinstate, terminal.id, "receipt");
    assert_eq!(notice(&world, &terminal), None);
    assert_eq!(the_case(&world, &terminal).standing, CaseStatus::Ended);
}

#[test]
fn an_automatic_suspension_shows_its_case_and_the_token_returns_when_it_ends() {
    let (mut world, mut terminal) = terminal::under("suspend_license = \"6h\"");
    let (told, shown) = (explain(&world, &terminal), notice(&world, &terminal).unwrap());
    assert!(told.sentence.contains("its license is suspended since"), "{told:?}");
    assert!(told.sentence.contains(&format!("until {}, case {}", shown.until, shown.case)), "{told:?}");
    let held = |world: &World| world.fold.without_active_license([terminal.slot].into_iter()).len();
    assert_eq!((held(&world), shown.until), (1, the_case(&world, &terminal).until));
    world.wait(6 * HOUR);
    assert_eq!((held(&world), notice(&world, &terminal)), (0, None));
    let leases = |world: &World| world.fold.licenses().next().unwrap().leases;
    let before = leases(&world);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(leases(&world), before + 1, "the terminal had deleted its token");
}

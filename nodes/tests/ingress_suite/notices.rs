//! The case for a terminal's screen, as verdicts carry it.

use crate::terminal::{Live, Terminal};
use crate::update::roll_out_version;
use crate::world::World;
use events::case_notice::CaseNotice;
use events::envelope::verdict::VERDICT_BYTES;
use events::envelope::{RequestDigest, VerdictBody};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::{ANSWERS_CHALLENGES, SHOWS_WORDS};
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{Event, OperationOrdered, PoliciesAdopted, ScenariosAdopted};
use projector::WantOperation;

const RESTARTS: &str = "[scenario.restarts]\nstatus = \"stable\"\nsays = \"{device} started {count} times\"\non = \"resumed\"\n\
                        group_by = \"device\"\ncapacity = 1\nleak_every = \"1h\"\nraises = \"simulator\"\ntell_customer = \"Call us.\"\n";
const LADDER: &str =
    "[policy.simulator]\nwhen = { flag = \"simulator\" }\nladder = [{ suspend_license = \"6h\" }]\n";

/// A terminal that stands well and whose license automation suspended.
async fn suspended(world: &mut World) -> (Terminal, Live) {
    suspended_with(world, 0).await
}

async fn suspended_with(world: &mut World, abilities: u8) -> (Terminal, Live) {
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    world.commit(&[
        ScenariosAdopted { text: RESTARTS.into(), by: by.clone(), reason: reason.clone() }.into(),
        PoliciesAdopted { text: LADDER.into(), by, reason }.into(),
    ]);
    let mut terminal = world.burn();
    terminal.offered = terminal.offered.with_abilities(abilities);
    let mut live = terminal.activate(world).await;
    for nonce in [2, 3] {
        terminal.beat(world, &mut live).await;
        live = terminal.resume(world, &live, nonce).await;
    }
    let wanted = world.nodes[0].fold.read(|fold| fold.wanted_operations());
    let order = |want| {
        let WantOperation { kind, device, cause, expires } = want;
        Event::from(OperationOrdered { kind, device, cause, expires })
    };
    let orders: Vec<_> = wanted.into_iter().map(order).collect();
    assert_eq!(orders.len(), 1);
    world.commit(&orders);
    (terminal, live)
}

/// The first verdict with a notice. While the terminal does not report a directive as obeyed, verdicts name it; then it
/// counts as refused.
async fn noticed(world: &World, terminal: &Terminal, live: &mut Live) -> (VerdictBody, CaseNotice) {
    for _ in 0..8 {
        let verdict = terminal.beat(world, live).await;
        if let Some(notice) = verdict.notice {
            return (verdict, notice);
        }
    }
    panic!("no verdict has a notice");
}

#[tokio::test]
async fn verdicts_name_the_case_of_a_suspended_license_and_go_on_after_a_revocation() {
    let mut world = World::new().await;
    let (terminal, mut live) = suspended(&mut world).await;
    let (verdict, suspended) = noticed(&world, &terminal, &mut live).await;
    assert_eq!(
        (verdict.legitimacy, suspended.kind),
        (Legitimacy::Legitimate, None),
        "restarts show no simulator"
    );
    assert!(suspended.until > verdict.stamp);

    let cause = Cause::Operator { name: "kim".into(), reason: "stolen".into() };
    let (kind, device, expires) = (OperationKind::Revoke, terminal.id, Timestamp::ZERO);
    world.commit(&[OperationOrdered { kind, device, cause, expires }.into()]);
    let (verdict, revoked) = noticed(&world, &terminal, &mut live).await;
    assert_eq!(verdict.legitimacy, Legitimacy::Revoked);
    assert_eq!(revoked, CaseNotice { until: Timestamp::ZERO, ..suspended });
}

#[tokio::test]
async fn a_verdict_has_the_words_of_a_rule_only_for_an_agent_that_says_it_reads_them() {
    for (abilities, words) in
        [(ANSWERS_CHALLENGES, None), (ANSWERS_CHALLENGES | SHOWS_WORDS, Some("Call us."))]
    {
        let mut world = World::new().await;
        let (terminal, mut live) = suspended_with(&mut world, abilities).await;
        let _ = noticed(&world, &terminal, &mut live).await;
        let message = terminal.seal_heartbeat(&mut live);
        let answer = terminal.send_heartbeat(&world, 0, &message).await;
        assert_eq!(live.keys.verdict_words(&RequestDigest::of(&message), &answer).as_deref(), words);
        assert_eq!(answer.len() == VERDICT_BYTES, words.is_none());
    }
}

#[tokio::test]
async fn the_offer_of_an_update_does_not_keep_the_case_from_the_screen() {
    let mut world = World::new().await;
    let (terminal, mut live) = suspended(&mut world).await;
    let _ = noticed(&world, &terminal, &mut live).await;
    roll_out_version(&mut world, 8);
    let (mut offers, mut notices) = (0, 0);
    for _ in 0..4 {
        let verdict = terminal.beat(&world, &mut live).await;
        offers += u8::from(verdict.directive.is_some_and(|offer| offer.kind == OperationKind::OfferUpdate));
        notices += u8::from(verdict.notice.is_some());
    }
    assert_eq!((offers, notices), (2, 2));
}

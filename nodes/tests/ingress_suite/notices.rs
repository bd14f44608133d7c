//! Tests the case notices that verdicts carry for display on a terminal's screen.

use crate::terminal::{Live, Terminal};
use crate::update::roll_out_version;
use crate::world::World;
use events::case_notice::CaseNotice;
use events::ids::DeviceId;
use events::service::ServiceReason;
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::{ANSWERS_CHALLENGES, SHOWS_WORDS};
use events::vocabulary::challenge::extensions::READS_SERVICE_NOTICES;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{DeviceMarkedStolen, Event, OperationOrdered, PoliciesAdopted, ScenariosAdopted};
use nodes::bus::subject::UpKind;
use projector::WantOperation;
use protocol::envelope::verdict::VERDICT_BYTES;
use protocol::envelope::{DeviceStatus, RequestDigest, VerdictBody};

const RESTARTS: &str = "[scenario.restarts]\nstatus = \"stable\"\nsays = \"{device} started {count} times\"\non = \"resumed\"\n\
                        group_by = \"device\"\ncapacity = 1\nleak_every = \"1h\"\nraises = \"simulator\"\ntell_customer = \"Call us.\"\n";
const LADDER: &str =
    "[policy.simulator]\nwhen = { flag = \"simulator\" }\nladder = [{ suspend_license = \"6h\" }]\n";

/// A terminal in good standing whose license was suspended by automation.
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
async fn verdicts_name_the_case_of_a_suspended_license_and_continue_after_a_revocation() {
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
async fn a_verdict_includes_rule_text_only_for_an_agent_that_supports_it() {
    for (abilities, words) in
        [(ANSWERS_CHALLENGES, None), (ANSWERS_CHALLENGES | SHOWS_WORDS, Some("Call us."))]
    {
        let mut world = World::new().await;
        let (terminal, mut live) = suspended_with(&mut world, abilities).await;
        let _ = noticed(&world, &terminal, &mut live).await;
        let message = terminal.seal_heartbeat(&mut live);
        let answer = terminal.send_heartbeat(&world, 0, &message).await;
        assert_eq!(live.keys.verdict_trailer(&RequestDigest::of(&message), &answer).words.as_deref(), words);
        assert_eq!(answer.len() == VERDICT_BYTES, words.is_none());
    }
}

#[tokio::test]
async fn an_update_offer_does_not_hide_the_case_notice() {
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

#[tokio::test]
async fn only_agents_that_support_service_notices_get_one() {
    for extensions in [0, READS_SERVICE_NOTICES] {
        let mut world = World::new().await;
        let mut terminal = world.burn();
        terminal.offered = terminal.offered.with_extensions(extensions);
        let mut live = terminal.activate(&mut world).await;
        world.commit(&[
            DeviceMarkedStolen { device: terminal.id, by: "kim".into(), reason: "gone".into() }.into()
        ]);
        let message = terminal.seal_heartbeat(&mut live);
        // The second one is a retry after a lost verdict.
        for _ in 0..2 {
            let answer = terminal.send_heartbeat(&world, 0, &message).await;
            let notice = live.keys.verdict_trailer(&RequestDigest::of(&message), &answer).service;
            assert_eq!(
                notice.map(|notice| notice.reason),
                (extensions != 0).then_some(ServiceReason::Stolen)
            );
            assert_eq!(answer.len() == VERDICT_BYTES, extensions == 0);
        }
    }
}

#[tokio::test]
async fn a_status_request_writes_nothing_and_reveals_nothing_to_an_unauthenticated_sender() {
    let mut world = World::new().await;
    let (licensed, new) = (world.burn(), world.burn());
    let _live = licensed.activate(&mut world).await;
    let applied = || world.nodes[0].fold.read(|fold| fold.applied());
    let (before, mut lengths) = (applied(), Vec::new());
    for (device, key, may_rekey) in [
        (licensed.id, &licensed, Some(true)),
        (new.id, &new, Some(false)),
        (licensed.id, &new, None),
        (DeviceId::from_bytes([9; 16]), &new, None),
    ] {
        let request = DeviceStatus::request(device, new.offered, 7);
        let answer =
            world.ask_node(0, UpKind::Hello, &new.source, &device.to_string(), request.clone()).await;
        let opened = DeviceStatus::open(&key.seed.pre_shared_key(), &request, &answer);
        assert_eq!(opened.map(|(_, status)| status.may_rekey), may_rekey);
        lengths.push(answer.len());
    }
    lengths.dedup();
    assert_eq!((lengths.len(), applied()), (1, before));
}

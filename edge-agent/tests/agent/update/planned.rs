//! Tests operator-controlled updates on the terminal: installation windows, "not now", retries, and their reports.

use super::*;
use edge_agent::platform::Millis;
use events::ids::Generation;
use events::vocabulary::rollout::UpdateWindow;
use protocol::envelope::UpdateReport;
use protocol::update::{REPORT_ACKNOWLEDGEMENT, TerminalPlan};

impl Bench {
    /// Delivers the cluster's reply for a terminal that supports plans.
    fn give_planned(&self, updater: &Updater, attempt: u16, windows: &[UpdateWindow]) {
        let offer = self.offer().sign(&self.key).unwrap().encode();
        let plan = Some(TerminalPlan { attempt, windows: windows.to_vec() });
        let answer = UpdateAnswer { ask_after_millis: 0, offer, plan };
        updater.answered(Bytes::from(answer.encode()));
    }

    /// Returns the next effect for the agent's loop, while the cluster keeps repeating this offer.
    async fn planned(&self, updater: &mut Updater, attempt: u16, windows: &[UpdateWindow]) -> UpdateEffect {
        loop {
            let wanted = tokio::time::timeout(Duration::from_secs(20), updater.next()).await;
            match wanted.expect("nothing is wanted").unwrap() {
                UpdateEffect::Ask(_) => self.give_planned(updater, attempt, windows),
                wanted => return wanted,
            }
        }
    }

    /// Like `planned`, but returns the next user-visible event.
    async fn told(&self, updater: &mut Updater, attempt: u16, windows: &[UpdateWindow]) -> UpdateEvent {
        loop {
            if let UpdateEffect::Tell(event) = self.planned(updater, attempt, windows).await {
                return event;
            }
        }
    }
}

fn report(bench: &Bench, attempt: u16, result: u8, words: &str) -> UpdateEffect {
    UpdateEffect::Report(UpdateReport::new(bench.offer().rollout, attempt, result, words))
}

#[tokio::test]
async fn a_failure_is_reported_with_the_last_hook_output_until_acknowledged_even_after_a_restart() {
    let bench = Bench::new("echo trying; echo 'no space on slot B' >&2; exit 1", artifact());
    let mut updater = bench.start(7);
    bench.give_planned(&updater, 1, &[]);
    let expected = report(&bench, 1, UpdateFailure::HookFailed as u8, "no space on slot B");
    loop {
        match bench.planned(&mut updater, 1, &[]).await {
            UpdateEffect::Tell(UpdateEvent::Taken { .. } | UpdateEvent::Verified { .. }) => {}
            wanted => {
                assert_eq!(wanted, expected);
                break;
            }
        }
    }
    drop(updater);
    let mut updater = bench.start(7);
    verdict(&bench, &updater, NOW);
    assert_eq!(updater.next().await.unwrap(), expected, "nobody acknowledged it");
    updater.answered(Bytes::from_static(REPORT_ACKNOWLEDGEMENT));
    while bench.kept().said.report.is_some() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(updater);
    let mut updater = bench.start(7);
    for _ in 0..5 {
        verdict(&bench, &updater, NOW);
    }
    let more = tokio::time::timeout(Duration::from_millis(300), updater.next()).await;
    assert!(!matches!(more, Ok(Ok(UpdateEffect::Report(_)))), "{more:?}");
}

#[tokio::test]
async fn an_operator_can_retry_a_failed_rollout_and_a_replayed_reply_cannot() {
    let bench = Bench::new("test -e room", artifact());
    let (rollout, reason) = (bench.offer().rollout, UpdateFailure::HookFailed);
    let mut updater = bench.start(7);
    bench.give_planned(&updater, 1, &[]);
    while bench.told(&mut updater, 1, &[]).await != (UpdateEvent::Failed { rollout, reason }) {}
    fs::write(bench.path("room"), "").unwrap();
    bench.give_planned(&updater, 1, &[]);
    bench.give_planned(&updater, 2, &[]);
    assert_eq!(bench.told(&mut updater, 2, &[]).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.told(&mut updater, 2, &[]).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.told(&mut updater, 2, &[]).await, UpdateEvent::Installed { rollout, firmware: 8 });
}

#[tokio::test]
async fn an_offer_announced_again_after_an_acknowledged_failure_is_requested_at_once() {
    let bench = Bench::new("exit 1", artifact());
    let mut updater = bench.start(7);
    let id = DirectiveId { generation: Generation(1), index: 7, ordinal: 0 };
    let name = |updater: &Updater| updater.event(&AgentEvent::UpdateOffered { id });
    name(&updater);
    let rollout = bench.offer().rollout;
    let failed = UpdateEvent::Failed { rollout, reason: UpdateFailure::HookFailed };
    while bench.told(&mut updater, 1, &[]).await != failed {}
    updater.answered(Bytes::from_static(REPORT_ACKNOWLEDGEMENT));
    name(&updater);
    let asked = tokio::time::timeout(Duration::from_secs(20), updater.next()).await;
    std::assert_matches!(asked, Ok(Ok(UpdateEffect::Ask(_))));
}

#[tokio::test]
async fn a_hook_that_defers_is_retried_and_the_update_neither_fails_nor_installs_meanwhile() {
    let mut bench = Bench::new("test -e idle || { echo recording until 21:00; exit 75; }", artifact());
    bench.config.not_now_ms = Some(Millis::try_from(200).unwrap());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give_planned(&updater, 1, &[]);
    let _taken = (bench.told(&mut updater, 1, &[]).await, bench.told(&mut updater, 1, &[]).await);
    let words = "recording until 21:00".to_owned();
    for _ in 0..4 {
        // This repeats more often than the retry limit for a hook that never finishes.
        assert_eq!(bench.planned(&mut updater, 1, &[]).await, report(&bench, 1, 0, &words));
        let not_now = UpdateEvent::NotNow { rollout, words: words.clone() };
        assert_eq!(bench.planned(&mut updater, 1, &[]).await, UpdateEffect::Tell(not_now));
    }
    assert_eq!(updater.failure(), None);
    fs::write(bench.path("idle"), "").unwrap();
    loop {
        match bench.told(&mut updater, 1, &[]).await {
            UpdateEvent::NotNow { .. } => {}
            event => {
                assert_eq!(event, UpdateEvent::Installed { rollout, firmware: 8 });
                break;
            }
        }
    }
}

#[tokio::test]
async fn an_artifact_is_fetched_at_any_hour_and_installed_only_while_a_window_is_open() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    // A window some hours from now, in any time zone.
    let closed = |from: u16| UpdateWindow { from_minute: from, until_minute: from + 1, days: 127 };
    let minute = (NOW.as_millis() / 60_000 % 1_440) as u16;
    let windows = [closed((minute + 30) % 60 + 60 * ((minute / 60 + 12) % 24))];
    bench.give_planned(&updater, 1, &windows);
    assert_eq!(bench.told(&mut updater, 1, &windows).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.told(&mut updater, 1, &windows).await, UpdateEvent::Verified { rollout });
    let more = tokio::time::timeout(Duration::from_millis(500), bench.told(&mut updater, 1, &windows)).await;
    assert!(more.is_err() && !bench.hook_ran(), "{more:?}");
    drop(updater);
    // The operator allows it at any hour.
    let mut updater = bench.start(7);
    bench.give_planned(&updater, 1, &[]);
    assert_eq!(bench.told(&mut updater, 1, &[]).await, UpdateEvent::Installed { rollout, firmware: 8 });
}

#[tokio::test]
async fn the_update_hook_is_notified_of_an_offer_only_if_a_pinned_key_signed_it() {
    let mut bench = Bench::new(GOOD_HOOK, artifact());
    bench.config.install.clear();
    let (mut updater, id) = (bench.start(7), DirectiveId { generation: Generation(1), index: 9, ordinal: 0 });
    assert!(updater.describe(id));
    std::assert_matches!(updater.next().await.unwrap(), UpdateEffect::Ask(_));
    let forged = Offer { firmware: 9, ..bench.offer() }.sign(&SigningKey::from_bytes(&[2; 48]).unwrap());
    bench.give_bytes(&updater, forged.unwrap().encode());
    bench.give(&updater, Offer { firmware: 7, floor: 7, ..bench.offer() });
    bench.give(&updater, bench.offer());
    assert_eq!(updater.next().await.unwrap(), UpdateEffect::Described(id, Some(Box::new(bench.offer()))));
    assert_eq!(bench.kept().job, None, "the agent installs nothing");
}

#[tokio::test]
async fn a_manual_offer_deferred_by_the_hook_waits_until_it_is_submitted_again() {
    let bench = Bench::new("echo >> ran; exit 75", artifact());
    let (mut updater, rollout) = (bench.start(7), bench.offer().rollout);
    let offer = bench.offer().sign(&bench.key).unwrap().encode();
    for runs in 1..=2 {
        updater.handed(offer.clone());
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
        while !matches!(bench.next(&mut updater).await, UpdateEvent::NotNow { .. }) {}
        assert_eq!(fs::read(bench.path("ran")).unwrap().len(), runs);
    }
}

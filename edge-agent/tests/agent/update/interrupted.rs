//! Tests changes during an update: the time changes, or the offer is replaced or withdrawn.

use super::*;
use edge_agent::platform::Millis;

/// A server that accepts requests and never responds.
fn silent() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/artifact", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let _held: Vec<_> = listener.incoming().collect();
    });
    url
}

#[tokio::test]
async fn with_a_wrong_clock_an_accepted_update_waits_for_a_sealed_time() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, Offer { urls: vec![silent()], ..bench.offer() });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    drop(updater);
    let mut updater = bench.start_at(7, CENTURIES_LATER);
    // An offer that has expired by the terminal's clock is refused, and the refusal is not stored.
    let other = RolloutId::from_bytes([10; 16]);
    let offer = Offer { rollout: other, firmware: 9, floor: 8, ..bench.offer() };
    updater.handed(offer.clone().sign(&bench.key).unwrap().encode());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Refused { reason: UpdateRefusal::Expired });
    assert_eq!(updater.failure(), None);
    // The same offer once more, now that the time is known.
    verdict(&bench, &updater, NOW);
    updater.handed(offer.sign(&bench.key).unwrap().encode());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout: other, firmware: 9 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout: other });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout: other, firmware: 9 });
}

#[tokio::test]
async fn a_job_that_expired_only_by_a_wrong_clock_continues_after_a_verdict() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    drop(updater);
    let mut updater = bench.start_at(7, CENTURIES_LATER);
    verdict(&bench, &updater, NOW);
    let mut told = bench.next(&mut updater).await;
    if told == (UpdateEvent::Verified { rollout }) {
        told = bench.next(&mut updater).await;
    }
    assert_eq!(told, UpdateEvent::Installed { rollout, firmware: 8 });
}

#[tokio::test]
async fn an_offer_that_expires_during_download_is_abandoned_without_reporting_a_failure() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, Offer { urls: vec![silent()], ..bench.offer() });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    verdict(&bench, &updater, NOW.plus_millis(60_001));
    let reason = UpdateFailure::Expired;
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason });
    assert_eq!(updater.failure(), None, "a heartbeat that told it would count against the rollout");
    drop(updater);
    assert_eq!(bench.start(7).failure(), None);
}

#[tokio::test]
async fn a_newer_offer_replaces_one_whose_download_is_stalled() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    bench.give(&updater, Offer { urls: vec![silent()], ..bench.offer() });
    let _taken = bench.next(&mut updater).await;
    let rollout = RolloutId::from_bytes([10; 16]);
    bench.give(&updater, Offer { rollout, firmware: 9, ..bench.offer() });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 9 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 9 });
}

/// An operator aborts a rollout whose URL is dead, and signs the same version again with a working URL.
#[tokio::test]
async fn another_offered_rollout_replaces_one_whose_download_never_completes() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    bench.give(&updater, Offer { urls: vec!["http://127.0.0.1:1/dead".to_owned()], ..bench.offer() });
    let _taken = bench.next(&mut updater).await;
    let rollout = RolloutId::from_bytes([10; 16]);
    bench.give(&updater, Offer { rollout, ..bench.offer() });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
    assert_eq!(updater.failure(), None, "nothing of the dead one is told of the good one");
}

#[tokio::test]
async fn lagging_nodes_do_not_make_a_terminal_flap_between_two_rollouts() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    let offers = [10, 11].map(|id| {
        let rollout = RolloutId::from_bytes([id; 16]);
        Offer { rollout, urls: vec![silent()], ..bench.offer() }
    });
    for offer in offers.iter().cycle().take(6) {
        bench.give(&updater, offer.clone());
    }
    let taken = offers.clone().map(|offer| UpdateEvent::Taken { rollout: offer.rollout, firmware: 8 });
    assert_eq!([bench.next(&mut updater).await, bench.next(&mut updater).await], taken);
    assert!(tokio::time::timeout(Duration::from_millis(200), bench.next(&mut updater)).await.is_err());
}

#[tokio::test]
async fn a_rollout_stopped_during_download_is_not_installed_until_it_is_offered_again() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    bench.withdraw();
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Held { rollout });
    assert!(!bench.hook_ran());
    drop(updater);
    // The state survives a restart, and the agent sends no request whose timeout could count as consent.
    let mut updater = bench.start(7);
    assert_eq!(updater.next().await.unwrap(), UpdateEffect::Tell(UpdateEvent::Held { rollout }));
    assert!(!bench.hook_ran());
    bench.give(&updater, bench.offer());
    let installed = UpdateEvent::Installed { rollout, firmware: 8 };
    assert_eq!(
        updater.next().await.unwrap(),
        UpdateEffect::Tell(installed),
        "the cluster's word came before any question"
    );
}

#[tokio::test]
async fn a_rollout_replaced_before_installation_is_skipped_for_its_replacement() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let rollout = RolloutId::from_bytes([10; 16]);
    let other = Offer { rollout, ..bench.offer() };
    *bench.offered.lock().unwrap() = other.sign(&bench.key).unwrap().encode();
    let mut told = Vec::new();
    while !matches!(told.last(), Some(UpdateEvent::Installed { .. })) {
        told.push(bench.next(&mut updater).await);
    }
    assert_eq!(told.last(), Some(&UpdateEvent::Installed { rollout, firmware: 8 }), "{told:?}");
    assert_eq!(fs::read_to_string(bench.path("ran")).unwrap().lines().count(), 1, "{told:?}");
}

#[tokio::test]
async fn a_version_that_boots_although_its_hook_failed_at_the_end_raises_the_floor() {
    let bench = Bench::new(&format!("{GOOD_HOOK}\nexit 1"), artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let _taken = (bench.next(&mut updater).await, bench.next(&mut updater).await);
    let reason = UpdateFailure::HookFailed;
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason });
    drop(updater);
    assert_eq!(bench.start(7).failure(), Some(reason), "only the agent started again");
    assert_eq!(bench.floor(), 0);
    let mut updater = bench.start(8);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Running { firmware: 8, floor: 8 });
    assert_eq!((bench.floor(), updater.failure()), (8, None));
}

#[tokio::test]
async fn manually_submitting_a_held_offer_installs_it_without_asking_the_cluster_again() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let offer = bench.offered.lock().unwrap().clone();
    bench.withdraw();
    let _taken = (bench.next(&mut updater).await, bench.next(&mut updater).await);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Held { rollout });
    updater.handed(offer.clone());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
    updater.handed(offer);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Refused { reason: UpdateRefusal::AlreadyTaken });
}

#[tokio::test]
async fn a_clock_that_was_set_while_offline_is_used_from_then_on() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start_at(7, Timestamp::ZERO);
    bench.clock.set(CENTURIES_LATER, false);
    updater.handed(bench.offer().sign(&bench.key).unwrap().encode());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Refused { reason: UpdateRefusal::Expired });
}

/// Returns the next event, without replying to any request.
async fn next_told(updater: &mut Updater) -> UpdateEvent {
    loop {
        if let UpdateEffect::Tell(event) = updater.next().await.unwrap() {
            return event;
        }
    }
}

#[tokio::test]
async fn unanswered_requests_never_allow_installation_even_after_a_restart() {
    let mut bench = Bench::new(GOOD_HOOK, artifact());
    bench.config.ask_interval_ms = Some(Millis::try_from(20).unwrap());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let taken = (next_told(&mut updater).await, next_told(&mut updater).await);
    assert_eq!(taken, (UpdateEvent::Taken { rollout, firmware: 8 }, UpdateEvent::Verified { rollout }));
    for _start in 0..2 {
        for _question in 0..40 {
            std::assert_matches!(updater.next().await.unwrap(), UpdateEffect::Ask(_));
        }
        drop(updater);
        updater = bench.start(7);
    }
    assert!(!bench.hook_ran());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
}

#[tokio::test]
async fn an_artifact_that_is_downloaded_again_needs_the_clusters_consent_again() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let _verified = (next_told(&mut updater).await, next_told(&mut updater).await);
    std::assert_matches!(updater.next().await.unwrap(), UpdateEffect::Ask(_));
    for file in fs::read_dir(folder(bench.dir.path())).unwrap().map(|entry| entry.unwrap().path()) {
        if fs::read(&file).is_ok_and(|contents| contents == artifact()) {
            fs::write(file, vec![0; artifact().len()]).unwrap();
        }
    }
    bench.answer(&updater);
    bench.withdraw();
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Held { rollout });
    assert!(!bench.hook_ran());
}

#[tokio::test]
async fn a_version_that_fell_back_is_reported_as_failed_and_not_installed_again_unless_it_runs_again() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let rollout = bench.offer().rollout;
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let _taken = (bench.next(&mut updater).await, bench.next(&mut updater).await);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
    drop(updater);
    let mut updater = bench.start(8);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Running { firmware: 8, floor: 8 });
    assert_eq!(updater.failure(), None);
    drop(updater);
    let reason = UpdateFailure::NotBooted;
    let mut updater = bench.start(7);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason });
    assert_eq!((updater.failure(), bench.floor()), (Some(reason), 8));
    updater.handed(bench.offer().sign(&bench.key).unwrap().encode());
    let refused = UpdateEvent::Refused { reason: UpdateRefusal::AlreadyFailed };
    assert_eq!(bench.next(&mut updater).await, refused);
    drop(updater);
    let mut updater = bench.start(8);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Running { firmware: 8, floor: 8 });
    assert_eq!(updater.failure(), None, "it runs after all");
    drop(updater);
    let mut updater = bench.start(7);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason }, "each time");
}

#[tokio::test]
async fn a_failure_of_one_rollout_is_not_reported_during_another_even_after_a_restart() {
    let bench = Bench::new("exit 3", artifact());
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let _taken =
        (bench.next(&mut updater).await, bench.next(&mut updater).await, bench.next(&mut updater).await);
    assert_eq!(updater.failure(), Some(UpdateFailure::HookFailed));
    let rollout = RolloutId::from_bytes([10; 16]);
    bench.give(&updater, Offer { rollout, firmware: 9, urls: vec![silent()], ..bench.offer() });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 9 });
    drop(updater);
    assert_eq!(bench.start(7).failure(), None);
}

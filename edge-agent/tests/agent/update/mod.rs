//! Tests software updates from the offer to the vendor's hook, with a crash after every step, invalid offers, and
//! failing hooks.

use crate::failing_flash::{FailingFlash, Loss, fail_at};
use bytes::Bytes;
use edge_agent::machine::AgentEvent;
use edge_agent::platform::flash::FolderFlash;
use edge_agent::platform::memory_flash::MemoryFlash;
use edge_agent::platform::trusted_clock::TrustedClock;
use edge_agent::update::{
    Step, UpdateConfig, UpdateEffect, UpdateEvent, UpdateIdentity, UpdateState, Updater, folder, read,
};
use events::identity::key::SigningKey;
use events::ids::{DeviceId, Epoch, Generation, LotId, RecordDigest, RolloutId, Sequence};
use events::time::Timestamp;
use events::vocabulary::shared::DirectiveId;
use protocol::envelope::HeartbeatStatus;
use protocol::update::{Offer, UpdateAnswer, UpdateFailure, UpdateRefusal, UpdateScope};
use sha2::{Digest, Sha384};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;
use tempfile::TempDir;
use testkit::http::serve_file;

const LOT: LotId = LotId::from_bytes([1; 4]);
const NOW: Timestamp = Timestamp::from_millis(1_000_000);
/// A clock without a battery that started in the wrong century.
const CENTURIES_LATER: Timestamp = Timestamp::from_millis(10_000_000_000_000);

/// Delivers a valid verdict at this time.
fn verdict(bench: &Bench, updater: &Updater, at: Timestamp) {
    bench.clock.set(at, true);
    let status = HeartbeatStatus::Committed;
    updater.event(&AgentEvent::Acknowledged { epoch: Epoch(1), sequence: Sequence(1), index: 1, status });
}

mod interrupted;
mod planned;
mod streamed;

struct Bench {
    clock: TrustedClock,
    dir: TempDir,
    config: UpdateConfig,
    key: SigningKey,
    url: String,
    /// The offer that the cluster returns for every request.
    offered: Mutex<Vec<u8>>,
}

fn artifact() -> Vec<u8> {
    (0..60_000_u32).flat_map(u32::to_le_bytes).collect()
}

fn identity(firmware: u32) -> UpdateIdentity {
    UpdateIdentity {
        device: Some(DeviceId::from_bytes([4; 16])),
        record: RecordDigest::from_bytes([5; 16]),
        lot: LOT,
        own_lot: LOT,
        sku: "box".into(),
        firmware,
    }
}

impl Bench {
    /// A terminal whose hook runs `script`.
    fn new(script: &str, served: Vec<u8>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let hook = dir.path().join("hook.sh");
        fs::write(&hook, format!("#!/bin/sh\nset -eu\ncd {}\n{script}\n", dir.path().display())).unwrap();
        fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
        let key = SigningKey::from_bytes(&[1; 48]).unwrap();
        let text = format!(
            "keys = [\"{}\"]\nretry_first_ms = 1\ninstall_timeout_ms = 2000\n[install]\nraw = [\"{}\"]\n",
            key.public().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
            hook.display()
        );
        fs::write(dir.path().join("update.toml"), &text).unwrap();
        let (config, offered) = (toml::from_str(&text).unwrap(), Mutex::default());
        Bench { config, key, url: serve_file(served), offered, dir, clock: TrustedClock::default() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn offer(&self) -> Offer {
        Offer {
            rollout: RolloutId::from_bytes([9; 16]),
            scope: UpdateScope::Lots(vec![LOT]),
            firmware: 8,
            floor: 8,
            not_after: NOW.plus_millis(60_000),
            size: artifact().len() as u64,
            digest: Sha384::digest(artifact()).into(),
            kind: "raw".into(),
            urls: vec![self.url.clone()],
        }
    }

    /// Starts the updater with `firmware` as the running version.
    fn start(&self, firmware: u32) -> Updater {
        self.start_at(firmware, NOW)
    }

    fn start_at(&self, firmware: u32, time: Timestamp) -> Updater {
        self.clock.set(time, false);
        Updater::open(&self.config, identity(firmware), self.dir.path(), self.clock.clone()).unwrap()
    }

    fn give(&self, updater: &Updater, offer: Offer) {
        self.give_bytes(updater, offer.sign(&self.key).unwrap().encode());
    }

    fn give_bytes(&self, updater: &Updater, offer: Vec<u8>) {
        *self.offered.lock().unwrap() = offer;
        self.answer(updater);
    }

    /// Withdraws the cluster's offer, as an abort or pause does.
    fn withdraw(&self) {
        self.offered.lock().unwrap().clear();
    }

    fn answer(&self, updater: &Updater) {
        let offer = self.offered.lock().unwrap().clone();
        updater.answered(Bytes::from(UpdateAnswer { ask_after_millis: 0, offer, plan: None }.encode()));
    }

    /// Returns the next event, and replies to requests meanwhile.
    async fn next(&self, updater: &mut Updater) -> UpdateEvent {
        loop {
            let wanted = tokio::time::timeout(Duration::from_secs(20), updater.next()).await;
            match wanted.expect("nothing is told").unwrap() {
                UpdateEffect::Tell(event) => return event,
                UpdateEffect::Ask(_) => self.answer(updater),
                UpdateEffect::Report(_) | UpdateEffect::Described(..) => {}
            }
        }
    }

    fn kept(&self) -> UpdateState {
        read(&FolderFlash::existing(&folder(self.dir.path())).unwrap()).unwrap()
    }

    fn floor(&self) -> u32 {
        self.kept().floor
    }

    fn hook_ran(&self) -> bool {
        self.path("ran").exists()
    }
}

const GOOD_HOOK: &str = "sha384sum < \"$MUSTER_UPDATE_FILE\" >> ran";

/// The verdict that announces an offer also shows that the cluster is reachable, which normally postpones the next
/// poll.
#[tokio::test]
async fn an_offer_announced_in_a_verdict_is_requested_at_once() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    for index in 1..=20 {
        let id = DirectiveId { generation: Generation(1), index, ordinal: 1 };
        updater.event(&AgentEvent::UpdateOffered { id });
        verdict(&bench, &updater, NOW);
        let wanted = tokio::time::timeout(Duration::from_secs(20), updater.next()).await;
        std::assert_matches!(wanted.expect("nothing is asked").unwrap(), UpdateEffect::Ask(_), "{index}");
    }
}

#[tokio::test]
async fn an_offer_is_fetched_verified_and_installed_and_the_next_start_raises_the_floor() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    bench.give(&updater, bench.offer());
    let rollout = bench.offer().rollout;
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
    assert_eq!(bench.floor(), 0, "what has not booted must not lock out what has");
    drop(updater);
    let mut updater = bench.start(8);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Running { firmware: 8, floor: 8 });
    assert_eq!(bench.floor(), 8);
    drop(updater);
    // After a later boot loader fallback, a version below the floor is refused, even with a valid signature.
    let mut updater = bench.start(6);
    let reason = UpdateFailure::NotBooted;
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason });
    bench.give(&updater, Offer { firmware: 7, floor: 7, ..bench.offer() });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Refused { reason: UpdateRefusal::BelowFloor });
}

#[tokio::test]
async fn an_update_resumes_after_a_kill_at_any_step_and_the_hook_sees_only_the_complete_artifact() {
    for steps in 0..3 {
        let bench = Bench::new(GOOD_HOOK, artifact());
        let mut updater = bench.start(7);
        bench.give(&updater, bench.offer());
        for _ in 0..=steps {
            let _step = bench.next(&mut updater).await;
        }
        drop(updater);
        for _restart in 0..2 {
            let mut updater = bench.start(7);
            while !bench.hook_ran() {
                tokio::task::yield_now().await;
                match tokio::time::timeout(Duration::from_millis(20), updater.next()).await {
                    Ok(Ok(UpdateEffect::Tell(UpdateEvent::Failed { reason, .. }))) => {
                        panic!("after {steps} steps: {reason}");
                    }
                    Ok(Ok(UpdateEffect::Ask(_))) => bench.answer(&updater),
                    Ok(Ok(_)) | Err(_) => {}
                    Ok(Err(error)) => panic!("after {steps} steps: {error}"),
                }
            }
        }
        let digest: String = Sha384::digest(artifact()).iter().map(|byte| format!("{byte:02x}")).collect();
        let seen = fs::read_to_string(bench.path("ran")).unwrap();
        assert!(seen.lines().all(|line| line.starts_with(&digest)), "after {steps} steps: {seen}");
        let mut updater = bench.start(8);
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Running { firmware: 8, floor: 8 });
    }
}

/// One run of the worker in a child process. It continues from the state on flash, accepts the offer, and exits once
/// the update is installed or running. The test below starts it.
#[tokio::test]
#[ignore = "one life of a terminal, as a process that the test below starts: cargo test -p muster-agent --test agent update::"]
async fn one_life() {
    let said = |name: &str| std::env::var(name).unwrap();
    let (dir, firmware) = (PathBuf::from(said("LIFE_DIR")), said("LIFE_FIRMWARE").parse().unwrap());
    let config: UpdateConfig = toml::from_str(&fs::read_to_string(dir.join("update.toml")).unwrap()).unwrap();
    let flash = FailingFlash::of_this_life(&folder(&dir));
    let mut updater =
        Updater::open_on(&config, identity(firmware), &dir, Box::new(flash), TrustedClock::knowing(NOW))
            .unwrap();
    let kept = || read(&FolderFlash::existing(&folder(&dir)).unwrap()).unwrap();
    let is_done = || match kept().job {
        Some(job) => matches!(job.step, Step::Installed { .. }) && firmware < 8,
        None => kept().floor == 8,
    };
    let answer = || Bytes::from(fs::read(dir.join("answer")).unwrap());
    updater.answered(answer());
    while !is_done() {
        match updater.next().await.unwrap() {
            UpdateEffect::Tell(event) => assert!(!matches!(event, UpdateEvent::Failed { .. }), "{event:?}"),
            UpdateEffect::Ask(_) => updater.answered(answer()),
            UpdateEffect::Report(_) | UpdateEffect::Described(..) => {}
        }
    }
}

/// Cuts the power at `step` in four runs, but not in the run between them or the last one. Returns whether the first
/// run reached that step.
async fn live_through(step: u64, loss: Loss) -> bool {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let offer = bench.offer().sign(&bench.key).unwrap().encode();
    fs::write(bench.path("answer"), UpdateAnswer { ask_after_millis: 0, offer, plan: None }.encode())
        .unwrap();
    let live = async |firmware: u32, cut: Option<(u64, Loss)>| {
        let mut life = tokio::process::Command::new(std::env::current_exe().unwrap());
        life.args(["--exact", "update::one_life", "--ignored", "--nocapture"]);
        life.env("LIFE_DIR", bench.dir.path()).env("LIFE_FIRMWARE", firmware.to_string());
        fail_at(&mut life, cut);
        let output = life.kill_on_drop(true).output().await.unwrap();
        let lived = output.status.success();
        let killed = output.status.signal() == Some(9);
        assert!(lived || (killed && cut.is_some()), "{cut:?}: {}", String::from_utf8_lossy(&output.stdout));
        lived
    };
    let first = live(7, Some((step, loss))).await;
    live(7, Some((step, loss))).await;
    live(7, None).await;
    assert_eq!(bench.floor(), 0, "what has not booted must not lock out what has: {step}, {loss:?}");
    live(8, Some((step, loss))).await;
    live(8, None).await;
    assert_eq!(bench.floor(), 8, "cut at step {step}, {loss:?}");
    let digest: String = Sha384::digest(artifact()).iter().map(|byte| format!("{byte:02x}")).collect();
    let seen = fs::read_to_string(bench.path("ran")).unwrap();
    assert!(seen.lines().all(|line| line.starts_with(&digest)), "cut at step {step}, {loss:?}: {seen}");
    !first
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_at_any_write_of_an_update_ends_with_the_new_version_and_its_floor() {
    let mut reached = 0;
    for step in 0.. {
        let (nothing, unsynced) =
            tokio::join!(live_through(step, Loss::Nothing), live_through(step, Loss::Unsynced));
        if !nothing && !unsynced {
            break;
        }
        reached = step + 1;
    }
    // Accepted, verified, installing and installed: at least four saves of four steps each.
    assert!(reached >= 16, "only {reached} steps were cut: the story is too short to mean anything");
}

#[tokio::test]
async fn unsigned_altered_old_expired_and_wrong_lot_offers_are_rejected_and_change_nothing() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let mut updater = bench.start(7);
    let good = bench.offer().sign(&bench.key).unwrap().encode();
    let stranger = bench.offer().sign(&SigningKey::from_bytes(&[2; 48]).unwrap()).unwrap().encode();
    let mut altered = good.clone();
    altered[20] ^= 1;
    let bad = [
        (good[..good.len() - 7].to_vec(), UpdateRefusal::Malformed),
        (stranger, UpdateRefusal::NotAuthentic),
        (altered, UpdateRefusal::NotAuthentic),
    ];
    for (bytes, reason) in bad {
        bench.give_bytes(&updater, bytes);
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Refused { reason });
    }
    let other_lot = UpdateScope::Lots(vec![LotId::from_bytes([2; 4])]);
    let signed_and_wrong = [
        (Offer { scope: other_lot, ..bench.offer() }, UpdateRefusal::OtherLot),
        (Offer { firmware: 7, floor: 7, ..bench.offer() }, UpdateRefusal::NotNewer),
        (Offer { not_after: Timestamp::from_millis(1), ..bench.offer() }, UpdateRefusal::Expired),
        (Offer { kind: "other".into(), ..bench.offer() }, UpdateRefusal::UnknownKind),
    ];
    for (offer, reason) in signed_and_wrong {
        bench.give(&updater, offer);
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Refused { reason });
    }
    assert_eq!(updater.failure(), None, "a refusal is told to nobody");
    assert!(!bench.hook_ran() && bench.floor() == 0);
    assert!(!folder(bench.dir.path()).join("artifact").exists());
}

#[tokio::test]
async fn a_truncated_or_altered_artifact_never_reaches_the_hook_and_the_failure_is_reported() {
    let mut altered = artifact();
    altered[1234] ^= 1;
    let truncated = artifact()[..1000].to_vec();
    for (served, reason) in [(altered, UpdateFailure::Digest), (truncated, UpdateFailure::Size)] {
        let bench = Bench::new(GOOD_HOOK, served);
        let mut updater = bench.start(7);
        bench.give(&updater, bench.offer());
        let rollout = bench.offer().rollout;
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason });
        assert_eq!(updater.failure(), Some(reason));
        assert!(!bench.hook_ran());
        drop(updater);
        let updater = bench.start(7);
        assert_eq!(updater.failure(), Some(reason), "the next start tells it on");
    }
}

#[tokio::test]
async fn a_hook_that_fails_or_hangs_ends_the_update_and_the_rollout_is_not_taken_again() {
    for (script, reason) in [("exit 3", UpdateFailure::HookFailed), ("sleep 60", UpdateFailure::HookTimeout)]
    {
        let bench = Bench::new(script, artifact());
        let mut updater = bench.start(7);
        bench.give(&updater, bench.offer());
        let rollout = bench.offer().rollout;
        let _taken = (bench.next(&mut updater).await, bench.next(&mut updater).await);
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout, reason });
        bench.give(&updater, bench.offer());
        // A different rollout of the same version is handled independently.
        let other = RolloutId::from_bytes([10; 16]);
        bench.give(&updater, Offer { rollout: other, ..bench.offer() });
        assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout: other, firmware: 8 });
        assert_eq!(updater.failure(), None);
    }
}

#[tokio::test]
async fn a_failed_journal_write_ends_the_worker_with_its_error() {
    let bench = Bench::new(GOOD_HOOK, artifact());
    let dir = bench.dir.path();
    FolderFlash::open(&folder(dir)).unwrap();
    let flash = Box::<MemoryFlash>::default();
    flash.set_worn_out(true);
    let mut updater =
        Updater::open_on(&bench.config, identity(7), dir, flash, TrustedClock::knowing(NOW)).unwrap();
    bench.give(&updater, bench.offer());
    let error = loop {
        match tokio::time::timeout(Duration::from_secs(20), updater.next()).await.expect("nothing is told") {
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    assert!(error.to_string().contains("worn out"), "{error}");
}

//! Updates whose artifact is never stored: it goes through a pipe, or the hook downloads it.

use super::*;
use edge_agent::update::Delivery;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use testkit::http;

const BLOCK: usize = 256 * 1024;
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/update/raw-stream.sh");
/// A naive hook that assumes the image is complete when the pipe closes.
const CARELESS: &str = "cat \"$MUSTER_UPDATE_FILE\" > slot; touch ran";

fn image() -> Vec<u8> {
    (0..250_000_u32).flat_map(u32::to_le_bytes).collect()
}

/// What the server does with a request.
#[derive(Clone)]
enum Act {
    Serve(Vec<u8>),
    /// Closes after so many bytes.
    Cut(usize),
    Unavailable,
}

/// A terminal that streams updates, and an offer whose server performs `acts` in order, repeating the last one.
fn streaming(script: &str, acts: Vec<Act>) -> (Bench, Offer, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = requests.clone();
    let address = http::serve(move |_, stream| {
        let (status, body) = match &acts[count.fetch_add(1, Ordering::SeqCst).min(acts.len() - 1)] {
            Act::Serve(bytes) => (200, bytes.clone()),
            Act::Cut(after) => (200, image()[..*after].to_vec()),
            Act::Unavailable => (503, Vec::new()),
        };
        let head = http::head(status, &format!("Content-Length: {}\r\n", image().len()));
        stream.write_all(&[head.as_bytes(), &body].concat())
    });
    let url = format!("http://{address}/image");
    let mut bench = Bench::new(script, Vec::new());
    bench.config.delivery.insert("raw".into(), Delivery::Stream);
    bench.config.install_timeout_ms = None;
    let (size, digest) = (image().len() as u64, Sha384::digest(image()).into());
    let offer = Offer { size, digest, urls: vec![url], ..bench.offer() };
    (bench, offer, requests)
}

/// Starts an agent, and returns the event after the first download.
async fn install(bench: &Bench, offer: &Offer) -> (Updater, UpdateEvent) {
    let (mut updater, rollout) = (bench.start(7), offer.rollout);
    bench.give(&updater, offer.clone());
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Taken { rollout, firmware: 8 });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    let event = bench.next(&mut updater).await;
    (updater, event)
}

#[tokio::test]
async fn the_example_gets_the_whole_image_over_broken_connections_and_the_state_folder_stays_small() {
    let script = "sh example.sh slot sh -c 'find update -type f -exec cat {} + | wc -c > ran'";
    let whole = Act::Serve(image());
    let (bench, offer, _) =
        streaming(script, vec![Act::Cut(300_000), whole.clone(), Act::Cut(600_000), whole]);
    // The example must not reboot the machine that runs the test.
    fs::write(bench.path("example.sh"), fs::read_to_string(EXAMPLE).unwrap().replace("/run/muster/", ""))
        .unwrap();
    let (_updater, event) = install(&bench, &offer).await;
    assert_eq!(event, UpdateEvent::Installed { rollout: offer.rollout, firmware: 8 });
    assert!(fs::read(bench.path("slot")).unwrap() == image());
    let stored: usize = fs::read_to_string(bench.path("ran")).unwrap().trim().parse().unwrap();
    assert!((192..4_096).contains(&stored), "{stored} bytes");
    assert!(["digests", "pipe"].iter().all(|name| !folder(bench.dir.path()).join(name).exists()));
}

#[test]
fn the_example_does_not_boot_a_partially_written_slot() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("part"), "12345").unwrap();
    for (slot, size) in [("slot", "6"), ("missing/slot", "5")] {
        let mut hook = std::process::Command::new(EXAMPLE);
        hook.args([slot, "touch", "ran"]).current_dir(dir.path());
        let output = hook.env("MUSTER_UPDATE_FILE", "part").env("MUSTER_UPDATE_SIZE", size).output().unwrap();
        assert!(!output.status.success() && !dir.path().join("ran").exists(), "{output:?}");
    }
}

#[test]
fn the_example_boots_no_slot_whose_flash_fails_when_it_is_flushed() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("image"), "12345").unwrap();
    // All writes to /dev/null succeed, and fsync fails.
    let mut hook = std::process::Command::new(EXAMPLE);
    hook.args(["/dev/null", "sh", "-c", "touch ran; false"]).current_dir(dir.path());
    let output = hook.env("MUSTER_UPDATE_FILE", "image").env("MUSTER_UPDATE_SIZE", "5").output().unwrap();
    assert!(!output.status.success() && !dir.path().join("ran").exists(), "{output:?}");
}

#[tokio::test]
async fn an_altered_image_starts_no_hook() {
    let mut altered = image();
    altered[999_999] ^= 1;
    let (bench, offer, _) = streaming("touch ran", vec![Act::Serve(altered)]);
    let mut updater = bench.start(7);
    bench.give(&updater, offer.clone());
    let _taken = bench.next(&mut updater).await;
    let reason = UpdateFailure::Digest;
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Failed { rollout: offer.rollout, reason });
    assert!(!bench.hook_ran());
}

#[tokio::test]
async fn a_server_that_changes_the_image_after_the_check_gets_no_byte_of_it_to_the_hook() {
    for place in [2 * BLOCK + 5, 999_999] {
        let mut altered = image();
        altered[place] ^= 1;
        let (bench, offer, _) = streaming(CARELESS, vec![Act::Serve(image()), Act::Serve(altered)]);
        let (_updater, event) = install(&bench, &offer).await;
        assert_eq!(event, UpdateEvent::Failed { rollout: offer.rollout, reason: UpdateFailure::Download });
        let slot = fs::read(bench.path("slot")).unwrap();
        assert!(image()[..place].starts_with(&slot) && slot.len() > BLOCK, "{} bytes", slot.len());
        assert!(!bench.hook_ran(), "it was killed before the pipe ended");
    }
}

#[tokio::test]
async fn a_server_outage_during_installation_fails_no_rollout_and_verification_survives_a_restart() {
    let whole = Act::Serve(image());
    let (mut bench, offer, requests) = streaming(CARELESS, vec![whole.clone(), Act::Unavailable]);
    bench.config.install_timeout_ms = toml::Value::Integer(1_500).try_into().unwrap();
    let (updater, event) = install(&bench, &offer).await;
    std::assert_matches!(&event, UpdateEvent::NotNow { words, .. } if words.contains("503"));
    assert_eq!((updater.failure(), bench.hook_ran()), (None, false));
    drop(updater);

    // The server is back for one request, which is the second download.
    requests.store(0, Ordering::SeqCst);
    bench.config.install_timeout_ms = None;
    let mut updater = bench.start(7);
    assert_eq!(
        bench.next(&mut updater).await,
        UpdateEvent::Installed { rollout: offer.rollout, firmware: 8 }
    );
    assert!(fs::read(bench.path("slot")).unwrap() == image());
}

#[tokio::test]
async fn a_hook_that_stops_reading_is_judged_by_its_exit_code() {
    for script in ["exit 3", "head -c 10 \"$MUSTER_UPDATE_FILE\"; exit 3"] {
        let (bench, offer, _) = streaming(script, vec![Act::Serve(image())]);
        let reason = UpdateFailure::HookFailed;
        assert_eq!(install(&bench, &offer).await.1, UpdateEvent::Failed { rollout: offer.rollout, reason });
    }
}

/// Released agents wrote such a journal, and the new config may stream this kind.
#[tokio::test]
async fn an_update_verified_as_a_file_continues_as_a_stream() {
    let (mut bench, offer, _) =
        streaming(&format!("test -p update/pipe || exit 75; {CARELESS}"), vec![Act::Serve(image())]);
    let delivery = std::mem::take(&mut bench.config.delivery);
    std::assert_matches!(install(&bench, &offer).await.1, UpdateEvent::NotNow { .. });
    bench.config.delivery = delivery;
    let (mut updater, rollout) = (bench.start(7), offer.rollout);
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Verified { rollout });
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
}

#[tokio::test]
async fn a_hook_that_downloads_by_itself_gets_version_urls_digest_and_proxy() {
    let (mut bench, mut offer, requests) = streaming("env > ran", vec![Act::Unavailable]);
    bench.config.delivery.insert("raw".into(), Delivery::Url);
    bench.config.proxy = toml::Value::from("proxy.test:3128").try_into().unwrap();
    offer.urls.push("https://mirror.test/8".into());
    let (mut updater, rollout) = (bench.start(7), offer.rollout);
    bench.give(&updater, offer.clone());
    let _taken = bench.next(&mut updater).await;
    assert_eq!(bench.next(&mut updater).await, UpdateEvent::Installed { rollout, firmware: 8 });
    let told = fs::read_to_string(bench.path("ran")).unwrap();
    for line in [
        "MUSTER_UPDATE_FIRMWARE=8".to_owned(),
        format!("MUSTER_UPDATE_URL={}", offer.urls[0]),
        format!("MUSTER_UPDATE_URLS={} https://mirror.test/8", offer.urls[0]),
        format!("MUSTER_UPDATE_SHA384={}", data_encoding::HEXLOWER.encode(&offer.digest)),
        "https_proxy=http://proxy.test:3128".to_owned(),
    ] {
        assert!(told.lines().any(|found| found == line), "{line}: {told}");
    }
    assert!(!told.contains("MUSTER_UPDATE_FILE") && requests.load(Ordering::SeqCst) == 0);
}

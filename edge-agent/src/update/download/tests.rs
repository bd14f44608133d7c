//! Tests downloads against a local server that interrupts, sends wrong bytes, repeats itself or has nothing.

use super::super::mirrors::EMPTY_TRIES_MAX;
use super::super::store::{artifact, is_lost};
use super::*;
use crate::platform::trusted_clock::TrustedClock;
use crate::update::HttpClient;
use ServerAction::{Cut, Firewall, HangsUp, Says, Serve, Status, Whole, WholeCut};
use events::ids::{LotId, RolloutId};
use events::time::Timestamp;
use protocol::update::UpdateScope;
use sha2::{Digest, Sha384};
use std::fs::{self, File};
use std::io::Write as _;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use testkit::http;

/// What the server does with its nth request. The last one applies to all further requests.
#[derive(Clone)]
enum ServerAction {
    /// Sends the requested range, with the right length, and closes.
    Serve(Vec<u8>),
    /// Announces the whole range, and closes after this many bytes.
    Cut(Vec<u8>, usize),
    /// Ignores ranges.
    Whole(Vec<u8>),
    /// Ignores ranges, and closes the connection this many bytes after the requested offset.
    WholeCut(Vec<u8>, isize),
    Status(u16),
    /// Closes without an answer.
    HangsUp,
    /// Answers with this status and these headers.
    Says(u16, String),
    /// Serves, but refuses a request that does not name the program and its version.
    Firewall(Vec<u8>),
}

struct Server {
    url: String,
    /// The offsets that were requested.
    asked: Arc<Mutex<Vec<u64>>>,
}

fn server(acts: Vec<ServerAction>) -> Server {
    let asked: Arc<Mutex<Vec<u64>>> = Arc::default();
    let book = asked.clone();
    let address = http::serve(move |request, stream| {
        let from = request.offset();
        book.lock().unwrap().push(from as u64);
        let agent = request.header("User-Agent").unwrap_or_default();
        let is_named = agent.starts_with(concat!("muster-agent/", env!("CARGO_PKG_VERSION")));
        stream.write_all(&match acts.get(request.number).or(acts.last()).unwrap() {
            Firewall(_) if !is_named => http::response(403, "", "").into(),
            Serve(all) | Firewall(all) => http::file(all, from, usize::MAX),
            Cut(all, after) => http::file(all, from, *after),
            Whole(all) => http::file(all, 0, usize::MAX),
            WholeCut(all, beyond) => http::file(all, 0, from.saturating_add_signed(*beyond)),
            Status(status) => http::response(*status, "", "").into(),
            HangsUp => Vec::new(),
            Says(status, headers) => http::response(*status, &format!("{headers}\r\n"), "").into(),
        })
    });
    Server { url: format!("http://{address}/artifact"), asked }
}

fn artifact_bytes() -> Vec<u8> {
    (0..200_000_u32).flat_map(|n| n.to_le_bytes()).take(300_000).collect()
}

fn offer(urls: &[&Server], bytes: &[u8]) -> Offer {
    Offer {
        rollout: RolloutId::from_bytes([9; 16]),
        scope: UpdateScope::Lots(vec![LotId::from_bytes([1; 4])]),
        firmware: 8,
        floor: 8,
        not_after: Timestamp::from_millis(u64::MAX),
        size: bytes.len() as u64,
        digest: Sha384::digest(bytes).into(),
        kind: "rauc".into(),
        urls: urls.iter().map(|server| server.url.clone()).collect(),
    }
}

fn http() -> HttpClient {
    HttpClient::new(None, TrustedClock::default())
}

/// Downloads with very short pauses, and returns the result and the contents of the folder.
async fn fetch(folder: &TempDir, offer: &Offer) -> (DownloadOutcome, Option<Vec<u8>>) {
    let download = Download::new(offer, folder.path(), Duration::from_millis(1));
    let fetched = download.fetch(&mut http()).await;
    (fetched, fs::read(artifact(folder.path())).ok())
}

async fn completes(folder: &TempDir, servers: &[&Server]) {
    let bytes = artifact_bytes();
    assert_eq!(fetch(folder, &offer(servers, &bytes)).await, (DownloadOutcome::Whole, Some(bytes)));
}

/// Asserts that the download fails, and that no part of the artifact is left behind.
async fn fails(servers: &[&Server], failure: UpdateFailure) {
    let fetched = fetch(&TempDir::new().unwrap(), &offer(servers, &artifact_bytes())).await;
    assert_eq!(fetched, (DownloadOutcome::Failed(failure), None));
}

#[tokio::test]
async fn the_agent_passes_a_web_firewall_even_after_a_redirect() {
    let bytes = artifact_bytes();
    let firewall = server(vec![Firewall(bytes.clone())]);
    let redirect = server(vec![Says(302, format!("Location: {}", firewall.url))]);
    for first in [&firewall, &redirect] {
        assert_eq!(fetch(&TempDir::new().unwrap(), &offer(&[first], &bytes)).await.0, DownloadOutcome::Whole);
    }
}

#[tokio::test]
async fn a_stalled_download_reports_the_host_the_progress_and_the_cause() {
    let bytes = artifact_bytes();
    for (acts, expected) in [
        (vec![Status(404)], "from 127.0.0.1: the server answered 404"),
        (
            vec![Cut(bytes.clone(), 297_000), Cut(bytes.clone(), 0)],
            "beyond 99 % from 127.0.0.1: the transfer broke",
        ),
        (vec![Serve(vec![1; 10])], "from 127.0.0.1: the file has another size"),
    ] {
        let (folder, offer) = (TempDir::new().unwrap(), offer(&[&server(acts)], &bytes));
        let download = Download::new(&offer, folder.path(), Duration::from_millis(1));
        download.fetch(&mut http()).await;
        let fault = download.fault().borrow().clone().unwrap();
        assert!(fault.starts_with(expected), "{fault}");
    }
}

/// Tests may run as root, which can read every file, so this test injects the kernel's error.
#[test]
fn a_missing_or_inaccessible_artifact_counts_as_lost_and_a_disk_error_does_not() {
    assert!(is_lost(io::ErrorKind::NotFound) && is_lost(io::ErrorKind::PermissionDenied));
    assert!(!is_lost(io::ErrorKind::Other) && !is_lost(io::ErrorKind::OutOfMemory));
}

#[tokio::test]
async fn an_interrupted_download_resumes_at_its_offset() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let cut = |after| Cut(artifact_bytes(), after);
    let server = server(vec![cut(100_000), cut(50_000), Serve(bytes.clone())]);
    completes(&folder, &[&server]).await;
    let asked = server.asked.lock().unwrap().clone();
    assert_eq!(asked.len(), 3, "{asked:?}");
    assert!(asked[1] > 0 && asked[2] > asked[1], "no byte that came is fetched again: {asked:?}");
}

#[tokio::test]
async fn a_partial_download_from_an_earlier_run_is_resumed() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    fs::write(artifact(folder.path()), &bytes[..123]).unwrap();
    let server = server(vec![Serve(bytes.clone())]);
    completes(&folder, &[&server]).await;
    assert_eq!(*server.asked.lock().unwrap(), [123]);
}

#[tokio::test]
async fn holes_left_by_a_power_cut_are_detected_and_the_artifact_is_downloaded_again() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    fs::write(artifact(folder.path()), vec![0; 1000]).unwrap();
    let server = server(vec![Serve(bytes.clone())]);
    completes(&folder, &[&server]).await;
    assert_eq!(*server.asked.lock().unwrap(), [1000, 0]);
}

#[tokio::test]
async fn a_server_without_range_support_is_read_from_the_start() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    fs::write(artifact(folder.path()), &bytes[..5000]).unwrap();
    let server = server(vec![Whole(bytes.clone())]);
    completes(&folder, &[&server]).await;
}

#[tokio::test]
async fn the_next_mirror_is_tried_when_one_lacks_the_artifact() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let (gone, good) = (server(vec![Status(404)]), server(vec![Serve(bytes.clone())]));
    completes(&folder, &[&gone, &good]).await;
}

#[tokio::test]
async fn an_altered_artifact_is_rejected_and_deleted() {
    let bytes = artifact_bytes();
    let mut altered = bytes.clone();
    altered[299_999] ^= 1;
    let server = server(vec![Serve(altered)]);
    fails(&[&server], UpdateFailure::Digest).await;
}

#[tokio::test]
async fn an_artifact_of_another_size_is_refused_whether_truncated_or_longer() {
    let bytes = artifact_bytes();
    let longer = [&bytes[..], b"more"].concat();
    for other in [bytes[..bytes.len() - 1].to_vec(), longer] {
        let server = server(vec![Serve(other)]);
        fails(&[&server], UpdateFailure::Size).await;
        assert_eq!(server.asked.lock().unwrap().len(), EMPTY_TRIES_MAX as usize, "it may be a passing page");
    }
}

#[tokio::test]
async fn a_captive_portal_page_costs_one_attempt_and_keeps_the_offer_and_the_partial_download() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    fs::write(artifact(folder.path()), &bytes[..5000]).unwrap();
    let page = b"<html>Accept our terms</html>".to_vec();
    let acts = vec![Whole(page.clone()), Whole(page), Serve(bytes.clone())];
    let server = server(acts);
    completes(&folder, &[&server]).await;
    assert_eq!(*server.asked.lock().unwrap(), [5000, 5000, 5000]);
}

#[tokio::test]
async fn a_mirror_with_other_content_and_an_unreachable_one_do_not_cause_a_size_failure() {
    let (stale, gone) = (server(vec![Whole(b"old".to_vec())]), server(vec![Status(404)]));
    fails(&[&stale, &gone], UpdateFailure::Download).await;
}

#[tokio::test]
async fn stored_bytes_are_not_rewritten_when_a_server_restarts_from_the_beginning_each_time() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let begins_anew = |beyond| WholeCut(artifact_bytes(), beyond);
    let acts = vec![begins_anew(100_000), begins_anew(-90_000), begins_anew(50_000), Serve(bytes.clone())];
    let server = server(acts);
    completes(&folder, &[&server]).await;
    assert_eq!(*server.asked.lock().unwrap(), [0, 100_000, 100_000, 150_000]);
}

#[tokio::test]
async fn a_server_that_resends_everything_for_little_progress_is_abandoned() {
    let bytes = artifact_bytes();
    let server = server(vec![WholeCut(bytes.clone(), 5_000)]);
    fails(&[&server], UpdateFailure::Download).await;
    let sent: u64 = server.asked.lock().unwrap().iter().map(|from| from + 5_000).sum();
    let most = bytes.len() as u64 * RECEIVED_MAX + RECEIVED_EXTRA_BYTES;
    assert!(sent >= most && sent < most + bytes.len() as u64, "{sent} bytes came, {most} are enough");
}

/// A pipe replaces the file. It accepts no more than its buffer until somebody reads it.
#[tokio::test]
async fn slow_flash_does_not_block_the_agent_loop() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let pipe = artifact(folder.path());
    rustix::fs::mknodat(rustix::fs::CWD, &pipe, rustix::fs::FileType::Fifo, 0o600.into(), 0).unwrap();
    let (alive, signs) = std::sync::mpsc::channel();
    let flash = std::thread::spawn(move || {
        let mut pipe = File::open(pipe).unwrap();
        while rustix::io::ioctl_fionread(&pipe).unwrap() == 0 {
            std::thread::yield_now();
        }
        // One write is larger than a pipe's buffer, so from here on the writer blocks on this test. Discard earlier
        // ticks of the loop.
        while signs.try_recv().is_ok() {}
        let lives = signs.recv_timeout(Duration::from_secs(10)).is_ok();
        io::copy(&mut pipe, &mut io::sink()).unwrap();
        lives
    });
    let ticking = tokio::spawn(async move {
        loop {
            let _ended = alive.send(());
            sleep(Duration::from_millis(1)).await;
        }
    });
    let server = server(vec![Serve(bytes.clone())]);
    // A pipe cannot be synced, so the download ends as with failed flash.
    assert_eq!(
        fetch(&folder, &offer(&[&server], &bytes)).await.0,
        DownloadOutcome::Failed(UpdateFailure::Storage)
    );
    ticking.abort();
    assert!(flash.join().unwrap(), "the loop stopped while flash was written");
}

#[tokio::test]
async fn a_mirror_that_never_has_the_artifact_is_abandoned_after_several_attempts() {
    let server = server(vec![Status(404)]);
    fails(&[&server], UpdateFailure::Download).await;
    assert_eq!(server.asked.lock().unwrap().len(), EMPTY_TRIES_MAX as usize);
}

/// RFC 9110 15.5.9, 15.6 and RFC 6585 4: the server means "later", not "no".
#[tokio::test]
async fn an_overloaded_restarting_or_rate_limiting_server_is_retried_indefinitely() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let later = [408, 425, 429, 500, 501, 502, 503, 504, 505].map(Status);
    let mut acts: Vec<ServerAction> = std::iter::repeat_n(later, 4).flatten().collect();
    acts.extend(std::iter::repeat_n(HangsUp, EMPTY_TRIES_MAX as usize));
    acts.push(Serve(bytes.clone()));
    let server = server(acts);
    completes(&folder, &[&server]).await;
    assert!(server.asked.lock().unwrap().len() > 3 * EMPTY_TRIES_MAX as usize);
}

/// RFC 9110 10.2.3.
#[tokio::test]
async fn retry_after_is_honored_as_seconds_and_as_a_date_on_the_server_clock() {
    let date = "Date: Tue, 15 Nov 1994 08:12:31 GMT\r\nRetry-After: Tue, 15 Nov 1994 08:12:32 GMT";
    for head in ["Retry-After: 1", date] {
        let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
        let server = server(vec![Says(503, head.to_owned()), Serve(bytes.clone())]);
        let began = Instant::now();
        assert_eq!(fetch(&folder, &offer(&[&server], &bytes)).await.0, DownloadOutcome::Whole);
        assert!(began.elapsed() >= Duration::from_secs(1), "{head}");
    }
}

#[tokio::test]
async fn a_mirror_that_serves_wrong_bytes_does_not_block_other_mirrors() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let mut altered = bytes.clone();
    altered[7] ^= 1;
    let (bad, good) = (server(vec![Serve(altered)]), server(vec![Serve(bytes.clone())]));
    completes(&folder, &[&bad, &good]).await;
    assert_eq!(bad.asked.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn redirects_are_followed_and_a_redirect_loop_is_stopped() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let good = server(vec![Serve(bytes.clone())]);
    let moved = |status, to: &str| Says(status, format!("Location: {to}"));
    let beside = moved(307, "other");
    let to_good = [301, 302, 303, 307, 308].map(|status| moved(status, &good.url));
    for act in to_good {
        let first = server(vec![beside.clone(), act]);
        completes(&folder, &[&first]).await;
        fs::remove_file(artifact(folder.path())).unwrap();
    }
    let circle = server(vec![beside]);
    let failed = fetch(&folder, &offer(&[&circle], &bytes)).await;
    assert_eq!(failed, (DownloadOutcome::Failed(UpdateFailure::Download), None));
}

/// A device that is always full replaces the file, until the test removes it.
#[tokio::test]
async fn a_download_waits_out_a_temporarily_full_disk() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink("/dev/full", artifact(folder.path())).unwrap();
    let server = server(vec![Serve(bytes.clone())]);
    let (asked, file) = (server.asked.clone(), artifact(folder.path()));
    let frees = tokio::spawn(async move {
        while asked.lock().unwrap().len() < 3 {
            sleep(Duration::from_millis(1)).await;
        }
        fs::remove_file(file).unwrap();
    });
    let (fetched, found) = fetch(&folder, &offer(&[&server], &bytes)).await;
    frees.await.unwrap();
    assert_eq!((fetched, found), (DownloadOutcome::Whole, Some(bytes)));
}

#[tokio::test]
async fn unreachable_mirrors_never_fail_the_offer() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let server = server(vec![Serve(bytes.clone())]);
    let mut offer = offer(&[&server], &bytes);
    // Nothing listens on port 1.
    offer.urls.splice(0..0, vec!["http://127.0.0.1:1/artifact".to_owned(); 3 * EMPTY_TRIES_MAX as usize]);
    let download = Download::new(&offer, folder.path(), Duration::ZERO);
    assert_eq!(download.fetch(&mut http()).await, DownloadOutcome::Whole);
    assert_eq!(*server.asked.lock().unwrap(), [0]);
}

#[tokio::test]
async fn an_artifact_that_does_not_fit_is_not_downloaded() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let server = server(vec![Serve(bytes.clone())]);
    let huge = Offer { size: u64::MAX / 4, ..offer(&[&server], &bytes) };
    let (fetched, found) = fetch(&folder, &huge).await;
    assert_eq!((fetched, found), (DownloadOutcome::Failed(UpdateFailure::NoSpace), None));
    assert!(server.asked.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_file_that_was_changed_after_it_was_verified_does_not_verify_again() {
    let (bytes, folder) = (artifact_bytes(), tempfile::tempdir().unwrap());
    let server = server(vec![Serve(bytes.clone())]);
    let offer = offer(&[&server], &bytes);
    assert_eq!(fetch(&folder, &offer).await.0, DownloadOutcome::Whole);
    let download = Download::new(&offer, folder.path(), Duration::from_millis(1));
    assert!(download.verify().await.unwrap());
    fs::write(artifact(folder.path()), vec![7; bytes.len()]).unwrap();
    assert!(!download.verify().await.unwrap());
}

#[tokio::test]
async fn a_mirror_that_sends_one_byte_per_connection_is_abandoned_like_one_that_sends_none() {
    let bytes = artifact_bytes();
    let server = server(vec![Cut(bytes.clone(), 1)]);
    fails(&[&server], UpdateFailure::Download).await;
    assert_eq!(server.asked.lock().unwrap().len(), EMPTY_TRIES_MAX as usize);
}

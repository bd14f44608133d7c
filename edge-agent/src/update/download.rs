//! Downloads an artifact into a store, without trusting the server. It resumes an interrupted download, writes no more
//! than the offer's size, and verifies the whole file at the end.
//!
//! Invariants:
//! - Each byte is written at most once per round, even if a server resends it. Flash wears out, and a network attacker
//!   controls what a server sends.
//! - The bytes received for one job are at most a small multiple of the artifact's size.
//! - The download waits while a server is overloaded or the disk is full. Such failures do not count against the image.

use super::free_space::{FreeSpace, delete_artifact_if_full};
use super::http::{HttpClient, HttpError, Response, host_of};
use super::mirrors::{AttemptResult, Mirrors};
use super::pace::{PACE_BYTES_MIN, SpeedMonitor};
use super::store::{ArtifactFile, Store};
use crate::platform::boot_clock::{Instant, sleep, sleep_until};
use crate::platform::entropy::jitter;
use protocol::update::{Offer, UpdateFailure};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;

/// How many times a download restarts because a resumed file failed verification, in addition to once per URL.
const ROUNDS_MAX: usize = 2;
/// How many times a full disk is checked again, which takes about an hour.
const FULL_TRIES_MAX: u32 = 24;
/// The maximum number of bytes to receive for one job, as a multiple of the artifact's size. Small artifacts get an
/// extra allowance.
const RECEIVED_MAX: u64 = 8;
const RECEIVED_EXTRA_BYTES: u64 = 1024 * 1024;
/// The backoff grows to this multiple of the first pause, capped by the next constant.
const BACKOFF_GROWS: u32 = 300;
const BACKOFF_MAX: Duration = Duration::from_mins(5);

const OTHER_SIZE: &str = "the file has another size than the artifact";

/// One artifact and where it goes.
pub struct Download<'a> {
    offer: &'a Offer,
    folder: &'a Path,
    retry_first: Duration,
    fault: watch::Sender<Option<String>>,
}

/// The result of a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownloadOutcome {
    /// The store has the whole artifact, with the right size and digest.
    Whole,
    Failed(UpdateFailure),
}

/// Why one attempt ended.
enum AttemptEnd {
    /// The file is complete.
    Complete,
    Incomplete(AttemptResult),
    /// The server sent more bytes than a well-behaved one would.
    TooMuch,
    Disk(io::Error),
}

/// How the file was completed.
enum Assembly {
    /// Downloaded in one piece, from this URL.
    From(usize),
    /// Downloaded in several pieces. A power cut may have left gaps in an earlier piece, or two servers may have served
    /// different files.
    InParts,
}

impl<'a> Download<'a> {
    #[must_use]
    pub fn new(offer: &'a Offer, folder: &'a Path, retry_first: Duration) -> Self {
        Download { offer, folder, retry_first, fault: watch::Sender::new(None) }
    }

    /// Why the download is stalled, as text to follow "cannot download". `None` while data is arriving.
    #[must_use]
    pub fn fault(&self) -> watch::Receiver<Option<String>> {
        self.fault.subscribe()
    }

    pub(super) fn set_fault(&self, fault: Option<String>) {
        self.fault.send_if_modified(|known| std::mem::replace(known, fault) != *known);
    }

    /// An attempt ended while `have` bytes were on flash.
    fn interrupted(&self, url: &str, have: u64, why: impl std::fmt::Display) {
        tracing::info!(url, have, %why, "retrying the download");
        let percent = u128::from(have) * 100 / u128::from(self.offer.size.max(1));
        let beyond = if have > 0 { format!("beyond {percent} % ") } else { String::new() };
        self.set_fault(Some(format!("{beyond}from {}: {why}", host_of(url))));
    }

    /// Downloads the missing part of the file. Safe to call again after any interruption.
    pub async fn fetch(&self, http: &mut HttpClient) -> DownloadOutcome {
        self.fetch_into(&mut ArtifactFile::new(self.offer, self.folder), http).await
    }

    pub(super) async fn fetch_into(&self, store: &mut impl Store, http: &mut HttpClient) -> DownloadOutcome {
        let (mut received, mut mirrors) = (0, Mirrors::new(self.offer.urls.len()));
        for _round in 0..ROUNDS_MAX + self.offer.urls.len() {
            let came = match self.round(store, http, &mut mirrors, &mut received).await {
                Ok(came) => came,
                Err(failure) => return give_up(store, failure).await,
            };
            match store.verify().await {
                Ok(true) => return DownloadOutcome::Whole,
                Ok(false) => {}
                Err(error) => return give_up(store, storage(&error)).await,
            }
            match came {
                Assembly::From(place) => {
                    tracing::warn!(
                        url = self.offer.urls[place],
                        "the server's file is not the signed artifact"
                    );
                    mirrors.is_wrong(place);
                }
                Assembly::InParts => {
                    tracing::warn!("the resumed download does not match; starting over");
                    mirrors.turn();
                }
            }
            if let Err(error) = store.remove().await {
                return give_up(store, storage(&error)).await;
            }
        }
        give_up(store, UpdateFailure::Digest).await
    }

    /// Completes the file.
    async fn round(
        &self,
        store: &mut impl Store,
        http: &mut HttpClient,
        mirrors: &mut Mirrors,
        received: &mut u64,
    ) -> Result<Assembly, UpdateFailure> {
        let (mut in_parts, mut full) = (false, 0_u32);
        loop {
            let have = store.have().map_err(|error| storage(&error))?;
            if have == self.offer.size {
                return Ok(Assembly::InParts);
            }
            in_parts |= have > 0;
            match store.room_for(self.offer.size - have) {
                Ok(FreeSpace::Enough) => {}
                Ok(FreeSpace::NotNow) => {
                    self.wait_for_room(&mut full).await?;
                    continue;
                }
                Ok(FreeSpace::Never) => return Err(UpdateFailure::NoSpace),
                Err(error) => return Err(storage(&error)),
            }
            let Some((place, until)) = mirrors.next(Instant::now()) else {
                return Err(UpdateFailure::Digest);
            };
            if let Some(until) = until {
                sleep_until(until).await;
            }
            let met = match self.attempt(store, http, &self.offer.urls[place], have, received).await {
                AttemptEnd::Complete if in_parts => return Ok(Assembly::InParts),
                AttemptEnd::Complete => return Ok(Assembly::From(place)),
                AttemptEnd::TooMuch => return Err(UpdateFailure::Download),
                AttemptEnd::Disk(error) if is_full(&error) => {
                    self.wait_for_room(&mut full).await?;
                    continue;
                }
                AttemptEnd::Disk(error) => return Err(storage(&error)),
                AttemptEnd::Incomplete(met) => met,
            };
            if let Some(failure) = mirrors.judge(met, Instant::now()) {
                return Err(failure);
            }
            if met == AttemptResult::Something {
                full = 0;
            }
            sleep(self.pause(mirrors.failed_attempts())).await;
        }
    }

    /// Waits for free disk space. It deletes the artifact if the agent's own state needs the space.
    async fn wait_for_room(&self, full: &mut u32) -> Result<(), UpdateFailure> {
        *full += 1;
        tracing::warn!(tries = *full, "the disk is full; postponing the update");
        self.set_fault(Some("to a full disk".to_owned()));
        if *full >= FULL_TRIES_MAX {
            return Err(UpdateFailure::NoSpace);
        }
        delete_artifact_if_full(self.folder).map_err(|error| storage(&error))?;
        sleep(self.pause(*full)).await;
        Ok(())
    }

    async fn attempt(
        &self,
        store: &mut impl Store,
        http: &mut HttpClient,
        url: &str,
        have: u64,
        received: &mut u64,
    ) -> AttemptEnd {
        let error = match http.get(url, have).await {
            Ok(response) => return self.receive(store, url, response, have, received).await,
            Err(error) => error,
        };
        self.interrupted(url, have, &error);
        AttemptEnd::Incomplete(match error {
            // A server or proxy that restarts accepts connections and closes them without an answer.
            HttpError::Connect(_) | HttpError::Silence | HttpError::Transfer(_) => AttemptResult::Away(None),
            // A proxy's refusal is not a fault of the image.
            HttpError::Proxy(_) => AttemptResult::Away(None),
            HttpError::Later { after, .. } => AttemptResult::Away(after),
            _ => AttemptResult::Nothing,
        })
    }

    /// Writes the bytes that arrive, and makes them durable however the attempt ends.
    async fn receive(
        &self,
        store: &mut impl Store,
        url: &str,
        mut response: Response,
        have: u64,
        received: &mut u64,
    ) -> AttemptEnd {
        let promised =
            response.total.map(|total| if response.from == 0 { total } else { total.max(response.from) });
        if promised.is_some_and(|total| total != self.offer.size) {
            self.interrupted(url, have, OTHER_SIZE);
            return AttemptEnd::Incomplete(AttemptResult::OtherSize);
        }
        if let Err(error) = store.begin(have).await {
            return AttemptEnd::Disk(error);
        }
        let most = self.offer.size.saturating_mul(RECEIVED_MAX).saturating_add(RECEIVED_EXTRA_BYTES);
        let (mut at, mut pace) = (response.from, SpeedMonitor::default());
        let brought = |at: u64| match at.saturating_sub(have) {
            PACE_BYTES_MIN.. => AttemptEnd::Incomplete(AttemptResult::Something),
            _ => AttemptEnd::Incomplete(AttemptResult::Nothing),
        };
        let ended = loop {
            let asked = Instant::now();
            match response.piece().await {
                Ok(None) if at == self.offer.size => break AttemptEnd::Complete,
                Ok(None) => {
                    self.interrupted(url, at.max(have), "the file ends too early");
                    break brought(at);
                }
                Ok(Some(piece)) => {
                    *received = received.saturating_add(piece.len() as u64);
                    let after = at + piece.len() as u64;
                    if after > self.offer.size {
                        self.interrupted(url, have, OTHER_SIZE);
                        break AttemptEnd::Incomplete(AttemptResult::OtherSize);
                    }
                    if *received > most {
                        tracing::warn!(received, "the server sent too many bytes: stopping the download");
                        break AttemptEnd::TooMuch;
                    }
                    // A server without range requests starts at 0, so the bytes that are on flash are skipped.
                    let known = have.saturating_sub(at).min(piece.len() as u64) as usize;
                    match store.write(&piece[known..]).await {
                        Ok(()) => {}
                        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                            self.interrupted(url, at.max(have), error);
                            break AttemptEnd::Incomplete(AttemptResult::Nothing);
                        }
                        Err(error) => return AttemptEnd::Disk(error),
                    }
                    at = after;
                    if at.saturating_sub(have) >= PACE_BYTES_MIN {
                        self.set_fault(None);
                    }
                    if at == self.offer.size {
                        break AttemptEnd::Complete;
                    }
                    if !pace.keeps_up(piece.len() as u64, asked.elapsed()) {
                        self.interrupted(url, at.max(have), "the server is too slow");
                        break brought(at);
                    }
                }
                Err(error @ (HttpError::Transfer(_) | HttpError::Silence)) => {
                    self.interrupted(url, at.max(have), error);
                    break brought(at);
                }
                Err(error) => {
                    self.interrupted(url, at.max(have), error);
                    break AttemptEnd::Incomplete(AttemptResult::Nothing);
                }
            }
        };
        match store.finish().await {
            Ok(()) => ended,
            Err(error) => AttemptEnd::Disk(error),
        }
    }

    /// Whether the file on flash is the offered artifact.
    pub async fn verify(&self) -> io::Result<bool> {
        ArtifactFile::new(self.offer, self.folder).verify().await
    }

    fn pause(&self, failed_attempts: u32) -> Duration {
        let most = self.retry_first.saturating_mul(BACKOFF_GROWS).min(BACKOFF_MAX);
        let bound = self.retry_first.saturating_mul(1 << failed_attempts.min(16)).min(most);
        jitter(bound)
    }
}

async fn give_up(store: &mut impl Store, failure: UpdateFailure) -> DownloadOutcome {
    if let Err(error) = store.remove().await {
        tracing::error!(%error, "the artifact cannot be removed");
    }
    DownloadOutcome::Failed(failure)
}

fn storage(error: &io::Error) -> UpdateFailure {
    tracing::error!(%error, "the artifact cannot be stored");
    UpdateFailure::Storage
}

/// Whether the disk or the user's quota is full.
fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests;

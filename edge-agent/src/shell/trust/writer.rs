//! Changes the trust store on another thread, one job at a time, because each waits for the flash.

use super::record;
use super::store::TrustStore;
use protocol::trust_bundle::{BundleError, SignedBundle};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep_until};

/// Further jobs are dropped. Their causes repeat.
const JOBS_MAX: usize = 8;
const SAVE_AGAIN_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, Copy)]
pub enum Source {
    Nats,
    Url,
}

pub enum Job {
    /// `None` if the source has no newer bundle.
    Accept(Source, Option<Box<Result<SignedBundle, BundleError>>>),
    ConfirmEndpoints {
        version: u16,
    },
    Save,
}

pub struct Stored {
    pub store: TrustStore,
    /// For [`Job::Accept`]: whether the bundle is new, or why it was refused.
    pub accepted: Option<(Source, Result<bool, String>)>,
}

#[derive(Default)]
pub struct Writer {
    jobs: VecDeque<Job>,
    running: Option<JoinHandle<Box<Stored>>>,
    save_at: Option<Instant>,
}

impl Writer {
    pub fn push(&mut self, job: Job) {
        if self.jobs.len() < JOBS_MAX {
            self.jobs.push_back(job);
        }
    }

    pub fn is_busy(&self) -> bool {
        self.running.is_some() || !self.jobs.is_empty()
    }

    /// Runs the next job on a copy of `store`. Cancel safe.
    pub async fn next(&mut self, store: &TrustStore) -> Option<Box<Stored>> {
        if !self.is_busy() && !store.is_saved {
            sleep_until(*self.save_at.get_or_insert_with(|| Instant::now() + SAVE_AGAIN_AFTER)).await;
            self.save_at = None;
            self.push(Job::Save);
        }
        if self.running.is_none() {
            let (job, store) = (self.jobs.pop_front()?, store.clone());
            self.running = Some(spawn_blocking(move || Box::new(run(job, store))));
        }
        let stored = self.running.as_mut()?.await;
        self.running = None;
        stored.ok()
    }
}

fn run(job: Job, mut store: TrustStore) -> Stored {
    let (source, bundle) = match job {
        Job::Accept(source, bundle) => (source, bundle),
        Job::Save => {
            store.save();
            return Stored { store, accepted: None };
        }
        Job::ConfirmEndpoints { version } => {
            if version == store.version() && store.fallback().is_some() {
                store.confirm_endpoints();
            }
            return Stored { store, accepted: None };
        }
    };
    let origin = match source {
        Source::Nats => " (from NATS)",
        Source::Url => " (from `[trust] url`)",
    };
    let result = bundle
        .map_or(Ok(false), |bundle| store.accept((*bundle)?))
        .map_err(|error| format!("{error}{origin}"));
    let folder = record::folder(store.config());
    let refusal = match &result {
        Ok(true) => None,
        Ok(false) => record::read_refusal(&folder).filter(|why| !why.ends_with(origin)),
        Err(why) => Some(why.clone()),
    };
    if let Err(error) = record::write_refusal(&folder, refusal.as_deref()) {
        tracing::warn!(%error, "cannot record why a trust bundle was refused");
    }
    Stored { store, accepted: Some((source, result)) }
}

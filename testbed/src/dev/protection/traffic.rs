//! Players that keep requesting content in the background.

use crate::service::{Player, Reply};
use anyhow::Result;
use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

pub(super) const CONTENT: &str = "/live/segment.ts";
/// The time between two batches of one player.
const INTERVAL: Duration = Duration::from_secs(1);

/// The players stop when this is dropped.
pub(super) struct Traffic {
    players: JoinSet<Player>,
    tally: Arc<Mutex<Tally>>,
    is_stopping: Arc<AtomicBool>,
}

#[derive(Default)]
pub(super) struct Tally {
    pub served_at: Vec<Instant>,
    /// Requests that were refused or got no response.
    pub failed: u64,
    first_failure: Option<String>,
}

impl Traffic {
    /// Each player sends `batch` requests each second.
    pub fn start(players: Vec<Player>, batch: usize) -> Self {
        let mut traffic =
            Traffic { players: JoinSet::new(), tally: Arc::default(), is_stopping: Arc::default() };
        for player in players {
            traffic.players.spawn(play(player, batch, traffic.tally.clone(), traffic.is_stopping.clone()));
        }
        traffic
    }

    /// Waits for in-flight requests. Returns the players in no particular order.
    pub async fn stop(self) -> (Vec<Player>, Tally) {
        self.is_stopping.store(true, Ordering::Relaxed);
        let players = self.players.join_all().await;
        (players, std::mem::take(&mut *self.tally.lock()))
    }
}

async fn play(
    mut player: Player,
    batch: usize,
    tally: Arc<Mutex<Tally>>,
    is_stopping: Arc<AtomicBool>,
) -> Player {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let first = player.get(CONTENT).await;
        let others = join_all((1..batch).map(|_| player.get_without_renewal(CONTENT))).await;
        for reply in others.into_iter().chain([first]) {
            tally.lock().add(reply);
        }
        if is_stopping.load(Ordering::Relaxed) {
            return player;
        }
    }
}

impl Tally {
    fn add(&mut self, reply: Result<Reply>) {
        let failure = match reply {
            Ok(reply) if reply.is_ok() => return self.served_at.push(Instant::now()),
            Ok(reply) => reply.to_string(),
            Err(error) => format!("{error:#}"),
        };
        self.failed += 1;
        self.first_failure.get_or_insert(failure);
    }

    pub fn requests(&self) -> u64 {
        self.served_at.len() as u64 + self.failed
    }

    /// A suffix for a message about failed requests, or an empty string if none failed.
    pub fn cause(&self) -> String {
        self.first_failure.as_ref().map(|failure| format!(" (the first: {failure})")).unwrap_or_default()
    }
}

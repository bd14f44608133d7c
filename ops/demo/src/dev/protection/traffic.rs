//! Groups of players that keep requesting content in the background, and the responses that they get.

use super::eventually;
use crate::service::{Player, Reply};
use anyhow::Result;
use futures::future::join_all;
use ops_present::top::PlayerGroup;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

pub(super) const CONTENT: &str = "/live/segment.ts";
const INTERVAL: Duration = Duration::from_secs(1);
/// Borrowers are slow, so that confinement stops them before they use up their lender's request limit.
const BORROWER_INTERVAL: Duration = Duration::from_secs(5);
/// The shipped rules count a usage report with more than five refusals per second. A turn may span two reports.
const FLOOD_REFUSALS: usize = 11;
const FLOOD_BATCHES_MAX: usize = 10;
/// Zombies take turns, so that on a busy machine the refusals of one turn are not spread over many usage reports.
static FLOOD_TURNS: Semaphore = Semaphore::const_new(4);

#[derive(Clone)]
pub(super) enum Behavior {
    Play,
    /// Plays, and renews its session whenever the agent at this socket has a new license token.
    Follow(PathBuf),
    Flood,
    /// Uses the newest access token of another group, and cannot open a session.
    Borrow(SharedTally),
}

/// The players stop when this is dropped.
pub(super) struct Traffic {
    players: JoinSet<(usize, Player)>,
    pub tally: SharedTally,
    stopping: watch::Sender<()>,
}

pub(super) type SharedTally = Arc<Mutex<Tally>>;

#[derive(Clone, Default)]
pub(super) struct Tally {
    pub players: usize,
    pub served: u64,
    /// Requests that were refused or got no response.
    pub failed: u64,
    first_failure: Option<String>,
    /// The players whose latest request failed, with the response if there was one.
    failing: BTreeMap<usize, Option<Reply>>,
    access_token: Option<String>,
}

impl Traffic {
    pub fn start(players: Vec<Player>, behavior: &Behavior) -> Self {
        let count = players.len();
        let tally = Arc::new(Mutex::new(Tally { players: count, ..Tally::default() }));
        let mut traffic = Traffic { players: JoinSet::new(), tally, stopping: watch::Sender::new(()) };
        for (number, player) in players.into_iter().enumerate() {
            let playing =
                play(number, player, behavior.clone(), traffic.tally.clone(), traffic.stopping.subscribe());
            traffic.players.spawn(async move {
                // Spreading the players over the interval keeps the number of open sockets low.
                tokio::time::sleep(INTERVAL.mul_f64(number as f64 / count as f64)).await;
                (number, playing.await)
            });
        }
        traffic
    }

    /// Waits for in-flight requests. Returns the players with their numbers.
    pub async fn stop(&mut self) -> Vec<(usize, Player)> {
        self.stopping.send_replace(());
        std::mem::take(&mut self.players).join_all().await
    }

    pub fn tally(&self) -> Tally {
        self.tally.lock().clone()
    }

    /// Waits until the service has served as many further requests as there are players, and refuses no player.
    pub async fn until_served(&self) -> Result<bool> {
        let before = self.tally().served;
        eventually(async || {
            let tally = self.tally();
            Ok(tally.served >= before + tally.players as u64 && tally.failing.is_empty())
        })
        .await
    }

    /// Stops the traffic, and waits until every player is locked out: both its access token and a renewal are refused
    /// with `reason`. Returns the number of locked-out players.
    pub async fn until_locked_out(&mut self, reason: &str) -> Result<usize> {
        let mut remaining = self.stop().await;
        let players = remaining.len();
        eventually(async || {
            for (number, mut player) in std::mem::take(&mut remaining) {
                let mut reply = player.get_without_renewal(CONTENT).await?;
                if reply.status == 401 || reply.is_refused_as(reason) {
                    reply = player.renew().await?;
                }
                if !reply.is_refused_as(reason) {
                    remaining.push((number, player));
                }
                self.tally.lock().add(number, Ok(reply));
            }
            Ok(remaining.is_empty())
        })
        .await?;
        Ok(players - remaining.len())
    }
}

async fn play(
    number: usize,
    mut player: Player,
    behavior: Behavior,
    tally: SharedTally,
    mut stopping: watch::Receiver<()>,
) -> Player {
    let is_borrower = matches!(behavior, Behavior::Borrow(_));
    let mut ticks = tokio::time::interval(if is_borrower { BORROWER_INTERVAL } else { INTERVAL });
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = stopping.changed() => return player,
            _ = ticks.tick() => {}
        }
        let replies = match &behavior {
            Behavior::Play => vec![player.get(CONTENT).await],
            Behavior::Follow(socket) => {
                player.follow_agent(socket).await;
                vec![player.get(CONTENT).await]
            }
            Behavior::Flood => flood(&mut player).await,
            Behavior::Borrow(lender) => {
                player.access_token = lender.lock().access_token.clone();
                vec![player.get_without_renewal(CONTENT).await]
            }
        };
        let mut tally = tally.lock();
        tally.access_token.clone_from(&player.access_token);
        replies.into_iter().for_each(|reply| tally.add(number, reply));
    }
}

/// Sends requests until enough are refused. A fixed rate would stay below the limit on a slow machine.
async fn flood(player: &mut Player) -> Vec<Result<Reply>> {
    let _turn = FLOOD_TURNS.acquire().await;
    let is_failure = |reply: &Result<Reply>| !reply.as_ref().is_ok_and(Reply::is_ok);
    let mut replies = vec![player.get(CONTENT).await];
    for _ in 0..FLOOD_BATCHES_MAX {
        let missing = FLOOD_REFUSALS.saturating_sub(replies.iter().filter(|reply| is_failure(reply)).count());
        replies.extend(join_all((0..missing).map(|_| player.get_without_renewal(CONTENT))).await);
    }
    // Concurrent requests have no order, so a refusal counts as the latest response.
    replies.sort_by_key(is_failure);
    replies
}

impl Tally {
    fn add(&mut self, player: usize, reply: Result<Reply>) {
        if reply.as_ref().is_ok_and(Reply::is_ok) {
            self.served += 1;
            self.failing.remove(&player);
            return;
        }
        self.failed += 1;
        self.first_failure.get_or_insert_with(|| {
            reply.as_ref().map_or_else(|error| format!("{error:#}"), Reply::to_string)
        });
        self.failing.insert(player, reply.ok());
    }

    pub fn requests(&self) -> u64 {
        self.served + self.failed
    }

    /// The number of players whose latest request was refused with this reason.
    pub fn refused_as(&self, reason: &str) -> usize {
        self.failing.values().flatten().filter(|reply| reply.is_refused_as(reason)).count()
    }

    /// A suffix for a message about failed requests, or an empty string if none failed.
    pub fn cause(&self) -> String {
        self.first_failure.as_ref().map(|failure| format!(" (the first: {failure})")).unwrap_or_default()
    }

    pub fn group(&self, name: &'static str) -> PlayerGroup {
        let mut failing = BTreeMap::new();
        for reply in self.failing.values() {
            let response = reply.as_ref().map_or_else(|| "none".to_owned(), Reply::to_string);
            *failing.entry(response).or_default() += 1;
        }
        PlayerGroup { name, players: self.players, served: self.served, failed: self.failed, failing }
    }
}

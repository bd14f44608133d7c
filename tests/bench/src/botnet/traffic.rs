//! What runs on a terminal beside its agent: a player, or the three loops of a zombie.

use super::ZombieRates;
use super::crowd::Group;
use super::terminal::Terminal;
use crate::authorizer::http::{Connection, request};
use crate::authorizer::nginx::SERVICE_PATH;
use anyhow::{Result, ensure};
use authorizer::decision::SessionGrant;
use bytes::Bytes;
use ops_demo::service::Player;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval_at, timeout};

/// The pause after a failed renewal.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Bounds the load if the cluster closes no leaked connection.
pub const LEAKED_MAX: usize = 30;
const GREETING_WITHIN: Duration = Duration::from_secs(2);

/// Ticks at a random offset, and does not catch up on missed ticks.
fn every(period: Duration) -> Interval {
    let offset = period * (getrandom::u32().unwrap_or_default() % 10_000) / 10_000;
    let mut ticks = interval_at((Instant::now() + offset).into(), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// A session at the service, with a keep-alive connection to nginx.
struct Session {
    terminal: Arc<Terminal>,
    player: Player,
    connection: Connection,
    /// A segment request with the current access token.
    request: Bytes,
    renew_at: Instant,
}

impl Session {
    fn new(terminal: Arc<Terminal>, player: Player) -> Self {
        let connection = Connection::new(terminal.shared.nginx);
        let request = segment_request(&player);
        Session { terminal, player, connection, request, renew_at: Instant::now() }
    }

    async fn renew(&mut self) {
        let grant = async {
            let reply = self.player.renew().await?;
            ensure!(reply.is_ok(), "{reply}");
            Ok(serde_json::from_str::<SessionGrant>(&reply.body)?)
        };
        let grant: Result<_> = grant.await;
        self.request = segment_request(&self.player);
        self.renew_at = Instant::now()
            + grant.as_ref().map_or(RETRY_AFTER, |grant| Duration::from_secs(grant.renew_in.into()));
        if let Err(error) = grant
            && self.terminal.group != Group::Zombie
        {
            self.terminal.shared.tally.lock().count_failure(format!("session: {error}"));
        }
    }

    /// Returns the status and the latency. A scheduled renewal does not count, since real players renew in the background.
    async fn fetch(&mut self) -> (u16, Duration) {
        let is_due = Instant::now() >= self.renew_at;
        if is_due {
            self.renew().await;
        }
        let began = Instant::now();
        let mut status = self.connection.send(&self.request).await.0;
        if status == 401 && !is_due && self.terminal.group != Group::Zombie {
            self.renew().await;
            status = self.connection.send(&self.request).await.0;
        }
        (status, began.elapsed())
    }
}

fn segment_request(player: &Player) -> Bytes {
    request("GET", SERVICE_PATH, &player.address.to_string(), player.access_token.as_deref(), "")
}

/// Fetches one segment in each period, from the activation on.
pub async fn play(terminal: Arc<Terminal>, player: Player, period: Duration) -> Result<()> {
    terminal.is_licensed.subscribe().wait_for(|is_licensed| *is_licensed).await?;
    let mut session = Session::new(terminal.clone(), player);
    let mut ticks = every(period);
    loop {
        ticks.tick().await;
        if terminal.has_rebooted.swap(false, Ordering::Relaxed) {
            session.player.access_token = None;
            session = Session::new(terminal.clone(), session.player);
        }
        let (status, latency) = session.fetch().await;
        let mut tally = terminal.shared.tally.lock();
        tally.latencies.push(latency);
        if status != 200 {
            tally.count_failure(format!("segment: {status}"));
        }
    }
}

/// Floods the service, reconnects in a loop without logging in, and leaks logged-in connections.
pub async fn attack(terminal: Arc<Terminal>, player: Player, rates: ZombieRates) -> Result<()> {
    let tally = &terminal.shared.tally;
    let flood = async {
        let mut session = Session::new(terminal.clone(), player);
        let mut ticks = every(Duration::from_secs(1) / rates.requests_per_second);
        // A slow response must not bring a zombie below the request limit.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
        loop {
            ticks.tick().await;
            session.fetch().await;
            tally.lock().zombie_requests += 1;
        }
    };
    let reconnect = async {
        let mut ticks = every(Duration::from_secs(1) / rates.connections_per_second);
        loop {
            ticks.tick().await;
            drop(timeout(GREETING_WITHIN, terminal.shared.nats.greet(Some(terminal.address))).await);
            tally.lock().zombie_connections += 1;
        }
    };
    let leak = async {
        let mut ticks = every(Duration::from_mins(1) / rates.leaks_per_minute);
        let mut leaked = JoinSet::new();
        loop {
            ticks.tick().await;
            while leaked.try_join_next().is_some() {}
            if leaked.len() < LEAKED_MAX {
                let result = terminal.log_in().await;
                tally.lock().count_login(Group::Zombie, 1, result.is_ok());
                if let Ok(connection) = result {
                    leaked.spawn(connection.hold());
                }
            }
        }
    };
    // Zombies start at different moments, so that their sessions do not all open at once.
    every(rates.ramp).tick().await;
    tokio::select! {
        never = flood => never,
        never = reconnect => never,
        never = leak => never,
    }
}

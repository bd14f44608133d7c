//! Generates a reconnect storm, using the agent's own backoff code. The terminals share a few identities and only
//! answer pings after login, so that they take little CPU time from the servers on the same machine.

use super::{LoginsPlan, Pacing};
use crate::nats_client::NatsDialer;
use anyhow::{Context as _, Result};
use edge_agent::machine::login_delay;
use events::spread::spread_millis;
use ops_demo::cluster::nats::NatsServer;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tests_lab::auth_callout::Terminal;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep_until, timeout};

const NEXT_WITHIN: Duration = Duration::from_mins(5);

pub(super) struct Region {
    dialer: NatsDialer,
    terminals: Vec<Terminal>,
    count: usize,
    logins_per_second: u32,
}

/// A terminal that was admitted.
pub(super) struct Admission {
    pub at: Instant,
    pub attempts: usize,
}

impl Region {
    pub fn new(server: &NatsServer, terminals: Vec<Terminal>, plan: &LoginsPlan) -> Result<Arc<Self>> {
        let authority = server.authority.as_deref().context("a server without TLS")?;
        let (count, logins_per_second) = (plan.logins, plan.logins_per_second);
        Ok(Arc::new(Region {
            dialer: NatsDialer::new(server.address, authority)?,
            terminals,
            count,
            logins_per_second,
        }))
    }

    /// Returns the terminals in the order of their admission, and the tasks that hold their connections.
    pub async fn come_back(self: &Arc<Self>, pacing: Pacing) -> Result<(Vec<Admission>, JoinSet<()>)> {
        let (began, turns) = (Instant::now(), Arc::<AtomicU32>::default());
        let ((admit, mut admissions), mut tasks) = (mpsc::unbounded_channel(), JoinSet::new());
        for number in 0..self.count {
            let (region, turns, admit) = (self.clone(), turns.clone(), admit.clone());
            tasks.spawn(async move {
                for attempts in 1.. {
                    sleep_until(region.due(pacing, attempts, began, &turns).into()).await;
                    let terminal = &region.terminals[number % region.terminals.len()];
                    if let Ok(connection) = region.dialer.log_in(terminal, None).await {
                        let _ended = admit.send(Admission { at: Instant::now(), attempts });
                        connection.hold().await;
                        return;
                    }
                }
            });
        }
        let mut admitted = Vec::new();
        while admitted.len() < self.count {
            let next = timeout(NEXT_WITHIN, admissions.recv()).await.ok().flatten();
            admitted.push(next.context("no terminal was admitted for minutes")?);
        }
        Ok((admitted, tasks))
    }

    fn due(&self, pacing: Pacing, attempt: usize, began: Instant, turns: &AtomicU32) -> Instant {
        let spread = match pacing {
            Pacing::Perfect => {
                return began
                    + Duration::from_secs(1) * turns.fetch_add(1, Ordering::Relaxed)
                        / self.logins_per_second;
            }
            Pacing::NewAgents => spread_millis(self.count as u64, self.logins_per_second),
            Pacing::ReleasedAgents => 0,
        };
        let from = if attempt == 1 { began } else { Instant::now() };
        from + Duration::from_millis(login_delay(attempt, spread, 1, getrandom::u64().unwrap_or_default()))
    }
}

//! Waits until the terminals of a restarted NATS server are connected again, to it or to another server.

use crate::host::layout::NATS_DIR;
use crate::host::node_health::{HEALTH_WITHIN, reachable};
use crate::host::plan::variable_in;
use crate::nats::NODES;
use anyhow::{Context as _, Result, ensure};
use async_nats::ConnectOptions;
use events::spread::{LOGINS_PER_SECOND, spread_millis};
use futures::StreamExt as _;
use nodes::auth_callout::{ConnzResponse, WHO_IS_CONNECTED};
use nodes_client::files::read_text;
use nodes_client::stderr::say;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The number of servers is unknown, so a pause ends their responses.
const RESPONSES_END_AFTER: Duration = Duration::from_millis(1_500);
/// This many terminals may simply have been switched off.
const SWITCHED_OFF_MAX: u64 = 2;

pub(super) struct NatsServer(SocketAddr);

#[derive(Clone, Copy, Default)]
pub(super) struct TerminalCount {
    here: u64,
    total: u64,
    /// Without the auth callout, only this host's sockets can be counted.
    is_local: bool,
}

impl TerminalCount {
    /// How many may stay away. Terminals of all servers are switched off meanwhile, so the share is that of the total.
    fn missing_max(self, allow_outage: bool) -> u64 {
        let half = self.here / 2;
        SWITCHED_OFF_MAX.max(if allow_outage { half } else { half.min(self.total / 20) })
    }
}

impl NatsServer {
    pub fn installed() -> Result<Self> {
        let variables = read_text("/etc/default/muster-nats".as_ref())?;
        let config = read_text(
            &Path::new(NATS_DIR).join(variable_in(&variables, "NATS_CONFIG").unwrap_or("server.conf")),
        )?;
        let listen = config
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix("listen:")?.trim_matches([' ', '"']).parse().ok());
        Ok(NatsServer(reachable(listen.unwrap_or(([0; 4], 4222).into()))))
    }

    pub async fn probe(&self) -> Result<()> {
        timeout(HEALTH_WITHIN, tokio::net::TcpStream::connect(self.0))
            .await?
            .map(drop)
            .context("it accepts no connections")
    }

    pub async fn count(&self) -> TerminalCount {
        self.ask_servers().await.unwrap_or_else(|_| self.count_sockets())
    }

    async fn ask_servers(&self) -> Result<TerminalCount> {
        let dir = Path::new(NATS_DIR);
        let password = read_text(&dir.join(format!("{NODES}.password")))?.trim().to_owned();
        let options = ConnectOptions::with_user_and_password(NODES.to_owned(), password);
        let options =
            options.add_root_certificates(dir.join("ca.pem")).require_tls(true).ignore_discovered_servers();
        let client = options.connect(format!("localhost:{}", self.0.port())).await?;
        let inbox = format!("_INBOX_gate.{}", client.new_inbox());
        let mut responses = client.subscribe(inbox.clone()).await?;
        client.publish_with_reply(WHO_IS_CONNECTED, inbox, r#"{"auth":true}"#.into()).await?;
        let mut count = None::<TerminalCount>;
        while let Ok(Some(response)) = timeout(RESPONSES_END_AFTER, responses.next()).await {
            let ConnzResponse { server, data } = serde_json::from_slice(&response.payload)?;
            // Nodes also log in with an nkey. Those after the first page are too few to matter.
            let nodes = data
                .connections
                .iter()
                .filter(|it| it.authorized_user == NODES || it.authorized_user.starts_with('U'));
            let terminals = u64::from(data.total).saturating_sub(nodes.count() as u64);
            let count = count.get_or_insert_default();
            count.total += terminals;
            if server.id == client.server_info().server_id {
                count.here = terminals;
            }
        }
        count.context("no server lists its connections")
    }

    fn count_sockets(&self) -> TerminalCount {
        const ESTABLISHED: &str = "01";
        let port = format!(":{:04X}", self.0.port());
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"]
            .map(|file| std::fs::read_to_string(file).unwrap_or_default())
            .concat();
        let is_client = |line: &&str| matches!(Vec::from_iter(line.split_whitespace())[..], [_, local, _, ESTABLISHED, ..] if local.ends_with(&port));
        let here = tables.lines().filter(is_client).count() as u64;
        TerminalCount { here, total: here, is_local: true }
    }

    /// Waits for 95% of them. Fails if too many are still missing after their login spread and `patience`.
    pub async fn wait_for_terminals(
        &self,
        before: TerminalCount,
        patience: Duration,
        allow_outage: bool,
    ) -> Result<()> {
        let limit = patience + Duration::from_millis(spread_millis(before.total, LOGINS_PER_SECOND).into());
        let started = Instant::now();
        let mut missing = before.here;
        if missing > 0 {
            say(&format!("waiting up to {} s for {missing} connections of terminals", limit.as_secs()));
        }
        while missing > before.here / 20 && started.elapsed() < limit {
            sleep(Duration::from_secs(1)).await;
            let now = if before.is_local { Ok(self.count_sockets()) } else { self.ask_servers().await };
            missing = now.map_or(missing, |now| before.total.saturating_sub(now.total));
        }
        ensure!(
            before.is_local || missing <= before.missing_max(allow_outage),
            "{missing} terminals have not reconnected; check that they trust the server's certificate"
        );
        if missing > before.here / 20 {
            say(&format!(
                "muster: warning: {missing} connections have not returned; check `muster device list --silent`"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_accepted_outage_may_lose_more_than_a_twentieth_of_the_fleet() {
        let count = |here, total| TerminalCount { here, total, is_local: false };
        assert_eq!([false, true].map(|accepted| count(1_000, 1_000).missing_max(accepted)), [50, 500]);
        assert_eq!(count(100, 10_000).missing_max(false), 50);
        assert_eq!(count(10, 10).missing_max(false), 2);
    }
}

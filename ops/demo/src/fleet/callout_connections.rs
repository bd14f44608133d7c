//! Per-terminal NATS connections. Each terminal logs in via auth callout with its provisioned key, as in the field.

use async_nats::{Client, Message};
use edge_agent::machine::BootCheck;
use edge_agent::shell::callout_login::CalloutLogin;
use futures::StreamExt;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tokio::sync::mpsc;

/// The capacity of the queue of replies for the fleet's loop.
const ANSWERS_MAX: usize = 1_024;

pub(super) struct CalloutConnections {
    url: String,
    token: String,
    /// The local address from which terminals connect.
    from: Option<IpAddr>,
    /// Connections by terminal number, each opened for the terminal's first message.
    lines: BTreeMap<usize, Client>,
    hear: mpsc::Sender<Message>,
    heard: mpsc::Receiver<Message>,
}

impl CalloutConnections {
    pub fn new(url: String, token: String, from: Option<IpAddr>) -> Self {
        let (hear, heard) = mpsc::channel(ANSWERS_MAX);
        CalloutConnections { url, token, from, lines: BTreeMap::new(), hear, heard }
    }

    /// The terminal's connection, or `None` while its login is refused.
    pub async fn of(&mut self, terminal: usize, who: &str, check: &BootCheck) -> Option<&Client> {
        if !self.lines.contains_key(&terminal) {
            let client = self.connect(who, check).await?;
            self.lines.insert(terminal, client);
        }
        self.lines.get(&terminal)
    }

    async fn connect(&self, who: &str, check: &BootCheck) -> Option<Client> {
        let mut options = CalloutLogin::of(check).options().name("muster fleet").max_reconnects(None);
        if let Some(from) = self.from {
            options = options.local_address(SocketAddr::new(from, 0));
        }
        let client = options.connect(&self.url).await.ok()?;
        let mut answers = client.subscribe(format!("_INBOX_{who}.{}.>", self.token)).await.ok()?;
        client.flush().await.ok()?;
        let hear = self.hear.clone();
        // The task ends when the connection's last handle, which is in `lines`, is dropped.
        tokio::spawn(async move {
            while let Some(answer) = answers.next().await {
                if hear.send(answer).await.is_err() {
                    return;
                }
            }
        });
        Some(client)
    }

    /// This method is cancel safe.
    pub async fn next_answer(&mut self) -> Option<Message> {
        self.heard.recv().await
    }
}

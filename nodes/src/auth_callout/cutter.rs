//! Closes the NATS connections of banned sources, and of unreachable members.
//!
//! ```text
//!   ban applied here ─▶ reject new logins ─▶ ask every server for connections with this name ─▶ kick each one
//!                                                     └── repeat a second later
//! ```
//!
//! A kicked client reconnects within milliseconds, and a node that has not applied the ban yet may admit it again.
//! Every node therefore kicks the connections itself once it has applied the ban. The second request finds connections
//! that a server was in the middle of admitting. A source with a static user on the servers can reconnect; nodes then
//! reject its messages (`ingress/ban_list`). [`super::ban_check`] confirms the result with each server.

use super::connz::{self, ConnzResponse};
use super::counters::CalloutCounters;
use super::lost_nodes::{LostNodes, connection_prefix};
use crate::bus::nodes_key;
use crate::config::NatsLogin;
use crate::shared_projector::SharedProjector;
use async_nats::{Client, Message};
use events::ids::{LogIndex, SourceId};
use futures::StreamExt;
use platform::shared_keyring::SharedKeyring;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const LOOKS_AGAIN: Duration = Duration::from_secs(1);
/// Part of the reply subject for queries about static users on a region's servers.
const USERS_OF: &str = "users-of-";
/// Part of the reply subject for queries about a member.
const NODE: &str = "node-";
/// The end of the reply subject for kicks of banned sources.
const CUT: &str = ".cut";

pub struct Cutter {
    /// The login that all members share.
    pub login: NatsLogin,
    pub keyring: SharedKeyring,
    pub client: Client,
    pub projector: SharedProjector,
    /// The prefix of the subjects on which the servers respond.
    pub inbox: String,
    pub counters: Arc<CalloutCounters>,
}

impl Cutter {
    /// Runs until the NATS client is closed.
    pub async fn run(&self, mut lost_nodes: LostNodes) {
        let inbox = &self.inbox;
        let Ok(mut answers) = self.client.subscribe(format!("{inbox}.*")).await else { return };
        let mut applied = self.projector.applied();
        let mut seen = *applied.borrow_and_update();
        let mut again: VecDeque<(Instant, SourceId)> = VecDeque::new();
        loop {
            let due = again.front().map(|(due, _)| *due);
            tokio::select! {
                moved = applied.changed() => {
                    if moved.is_err() {
                        return;
                    }
                    let before = std::mem::replace(&mut seen, *applied.borrow_and_update());
                    for source in self.banned_since(before) {
                        self.ask(&source, inbox).await;
                        self.ask_for_user(&source, inbox).await;
                        again.push_back((Instant::now() + LOOKS_AGAIN, source));
                    }
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    if let Some((_, source)) = again.pop_front() {
                        self.ask(&source, inbox).await;
                    }
                }
                Some(node) = lost_nodes.next() => {
                    for user in self.nodes_users() {
                        self.ask_for(&user, format!("{inbox}.{NODE}{node}")).await;
                    }
                }
                answer = answers.next() => match answer {
                    Some(answer) => self.cut(&answer).await,
                    None => return,
                },
            }
        }
    }

    fn nodes_users(&self) -> Vec<String> {
        if let NatsLogin::Password { user, .. } = &self.login {
            return vec![user.clone()];
        }
        self.keyring.current().ticket_keys.iter().map(|ticket| nodes_key(&ticket.key).public_text()).collect()
    }

    pub fn banned_since(&self, index: LogIndex) -> Vec<SourceId> {
        self.projector.read(|fold| match fold.last_ban() > index {
            true => fold.bans().filter(|ban| ban.index > index).map(|ban| ban.source.clone()).collect(),
            false => Vec::new(),
        })
    }

    /// Asks all servers for the connections of a source that came through the auth callout.
    async fn ask(&self, source: &SourceId, inbox: &str) {
        self.ask_for(source.at_gate().unwrap_or(source.as_str()), format!("{inbox}.who")).await;
    }

    /// The same for a source with a static user. Its name on the servers lacks the region.
    async fn ask_for_user(&self, source: &SourceId, inbox: &str) {
        if let (None, Some((region, name))) = (source.at_gate(), source.as_str().split_once('.')) {
            self.ask_for(name, format!("{inbox}.{USERS_OF}{region}")).await;
        }
    }

    async fn ask_for(&self, user: &str, reply: String) {
        connz::ask(&self.client, user, 0, reply).await;
    }

    /// Closes one connection, and returns whether the request was sent.
    pub async fn kick(&self, server: &str, connection: u64) -> bool {
        connz::kick(&self.client, server, connection, format!("{}.kicked", self.inbox)).await
    }

    async fn cut(&self, answer: &Message) {
        if answer.subject.ends_with(CUT) {
            self.counters.cut.inc_by(u64::from(connz::was_kicked(&answer.payload)));
            return;
        }
        let Ok(ConnzResponse { server, data }) = serde_json::from_slice(&answer.payload) else { return };
        let region = answer.subject.rsplit('.').next().and_then(|last| last.strip_prefix(USERS_OF));
        // A user of this name in another region is another source.
        if region.is_some_and(|region| !server.is_of(region)) {
            return;
        }
        let node = answer.subject.rsplit('.').next().and_then(|last| last.strip_prefix(NODE)?.parse().ok());
        let prefix = node.map(connection_prefix).unwrap_or_default();
        for connection in data.connections.iter().filter(|connection| connection.name.starts_with(&prefix)) {
            if node.is_some() {
                self.kick(&server.id, connection.cid).await;
            } else {
                connz::kick(&self.client, &server.id, connection.cid, format!("{}{CUT}", self.inbox)).await;
            }
        }
    }
}

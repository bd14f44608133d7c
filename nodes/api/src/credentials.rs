//! The keys and certificates that a node and its NATS servers use, to follow their replacement.

use crate::Status;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The ticket keys that NATS depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TicketKeyUse {
    pub servers: Vec<ServerTicketKey>,
    /// During a rotation, the last login of each NATS user whose password this node has verified within a day. At most
    /// 200, oldest key first.
    pub passwords: Vec<PasswordTicketKey>,
}

/// The ticket key for which a NATS server is configured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerTicketKey {
    /// `host:port`.
    pub server: String,
    /// Absent if the server has not responded yet, or accepts none of the node's keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<u32>,
}

/// The ticket key from which a NATS user's password is derived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PasswordTicketKey {
    pub source: String,
    pub key: u32,
    pub last_login: Timestamp,
}

/// The SHA-256 fingerprints of the certificates in a node's files, in hexadecimal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InstalledCertificates {
    /// The node's own chain. Empty if it does not match the node's key or CAs.
    pub member: Vec<String>,
    /// The CAs in `peers.authority`.
    pub authorities: Vec<String>,
    /// The CAs in `nats.ca_file`.
    pub nats_authorities: Vec<String>,
    /// The last valid certificate that each NATS server of the region presented, by `host:port`.
    pub nats_servers: BTreeMap<String, String>,
}

/// Describes the NATS servers and users that may still need a ticket key, given the status of every node.
pub fn ticket_key_users<'a>(statuses: impl IntoIterator<Item = &'a Status>, key: u32) -> Vec<String> {
    let (mut servers, mut logins) = (BTreeMap::<_, Vec<u32>>::new(), BTreeMap::new());
    for used in statuses.into_iter().filter_map(|status| status.nats.ticket_keys.as_ref()) {
        for server in &used.servers {
            servers.entry(&server.server).or_default().extend(server.key);
        }
        for login in &used.passwords {
            let latest = logins.entry(&login.source).or_insert(login);
            if login.last_login > latest.last_login {
                *latest = login;
            }
        }
    }
    let servers = servers.iter().filter_map(|(server, keys)| match keys.is_empty() {
        true => Some(format!("the NATS server {server} (its key is unknown)")),
        false => keys.contains(&key).then(|| format!("the NATS server {server}")),
    });
    let users = logins.values().filter(|login| login.key == key);
    servers.chain(users.map(|login| format!("the NATS user {}", login.source))).collect()
}

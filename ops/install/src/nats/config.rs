//! Generates the nats-server configuration file.

use super::accounts::accounts_text;
use super::config_string::ConfigString;
use events::spread::LOGINS_PER_SECOND;
use nodes::auth_callout::CalloutPublicKeys;
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;
use std::path::PathBuf;

/// One connection per terminal. By default the server would refuse the 65,537th.
const CONNECTIONS_MAX: u32 = 1_000_000;

/// The subjects to which nodes may publish. An inbox subject has two to four tokens, and a subject that nodes receive
/// on has seven, so nobody can trick a node into publishing as a source. `allow_responses` would permit replies per
/// message, but it trusts the sender's reply subject, and the server would have to remember every message until it is
/// answered.
pub(super) const INBOXES: &str = r#""*.*", "*.*.*", "*.*.*.*""#;

/// By default the server caches the subscribers of the last thousand subjects. Here every device has its own
/// subjects, so the cache would be useless.
const NO_MEMORY_OF_SUBJECTS: &str = "disable_sublist_cache: true";

/// A TLS or WebSocket handshake takes two round trips, and a slow link has round trips of 4 seconds.
const HANDSHAKE_SECONDS: u32 = 15;
/// nats-server rejects a reload that changes a WebSocket setting, so a registry of a released version keeps this one.
const RELEASED_HANDSHAKE_SECONDS: u32 = 5;

/// Longer than the default heartbeat interval, because the server pings only idle connections.
pub(super) const PING_SECONDS: u32 = 70;
/// A load balancer in front of an existing server may depend on this interval. So does a server without auth callout,
/// where only pings remove the connections of a dead node.
const SHORT_PING_SECONDS: u32 = 20;

/// Per-connection limits. A muster message needs 2 KiB plus its headers, an agent needs one subscription, and a node
/// needs seven. The server disconnects clients that exceed the limits. The nodes limit the connections per user,
/// because it cannot.
const PAYLOAD_BYTES_MAX: u32 = 8_192;
const SUBSCRIPTIONS_MAX: u32 = 64;
const CONTROL_LINE_BYTES_MAX: u32 = 1_024;
/// Below this limit, a briefly slow node loses no messages.
const PENDING_BYTES_MAX: u32 = 64 * 1024 * 1024;
/// The login rate limit for a registry that a released version wrote. It must not change, because nats-server rejects a
/// reload that changes it.
pub(super) const RELEASED_LOGINS_PER_SECOND: u32 = 1_000;

/// A static user of the server.
#[derive(Clone)]
pub struct User {
    pub name: String,
    pub password: String,
    pub may: Permissions,
}

/// A user's permissions.
#[derive(Clone)]
pub enum Permissions {
    /// Every node: subscribes to all messages of terminals in any region, and publishes to inboxes.
    Nodes,
    /// One connection of one source: publishes as that source, and subscribes only below `inbox`.
    Source { source: String, inbox: String },
    /// An attacker who reads the network: subscribes to all messages of terminals, and may not publish.
    Tap,
}

/// The server's certificate and its key (PEM), with paths for the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerTls {
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The rate limit for TLS connections. The server refuses excess connections before their handshake, so that it can
    /// finish the other handshakes and keep serving existing clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logins_per_second: Option<u32>,
}

impl ServerTls {
    /// Uses a login rate limit suited to two cores.
    #[must_use]
    pub fn new(certificate: PathBuf, key: PathBuf) -> Self {
        ServerTls { certificate, key, logins_per_second: Some(LOGINS_PER_SECOND) }
    }
}

/// Generates the server's configuration, which allows only what is listed. `listen` is `host:port`. With `tls`, the
/// server accepts only encrypted connections. With `gate`, it uses auth callout for every login that is not in `users`.
#[must_use]
pub fn config_text(
    listen: &str,
    region: &str,
    users: &[User],
    tls: Option<&ServerTls>,
    gate: Option<&CalloutPublicKeys>,
    ping_seconds: Option<u32>,
) -> String {
    let ping_seconds = ping_seconds.unwrap_or(SHORT_PING_SECONDS);
    let mut text = format!(
        "listen: {}\nserver_name: \"muster-{region}\"\nmax_payload: {PAYLOAD_BYTES_MAX}\n\
         max_connections: {CONNECTIONS_MAX}\nmax_subscriptions: {SUBSCRIPTIONS_MAX}\nmax_control_line: {CONTROL_LINE_BYTES_MAX}\n\
         max_pending: {PENDING_BYTES_MAX}\nping_interval: \"{ping_seconds}s\"\nping_max: 2\n{NO_MEMORY_OF_SUBJECTS}\n",
        ConfigString(listen)
    );
    if let Some(ServerTls { certificate, key, logins_per_second }) = tls {
        let limit = logins_per_second.unwrap_or(RELEASED_LOGINS_PER_SECOND);
        let (certificate, key) = (ConfigString(certificate.display()), ConfigString(key.display()));
        let _ = writeln!(
            text,
            "tls {{\n  cert_file: {certificate}\n  key_file: {key}\n  timeout: {HANDSHAKE_SECONDS}\n  \
             connection_rate_limit: {limit}\n}}"
        );
    }
    text.push_str(&accounts_text(region, users, gate));
    text
}

/// The block that opens a second port for WebSockets, with the same users and permissions as the first.
pub(super) fn websocket_text(listen: &str, tls: &ServerTls, allows_slow_links: bool) -> String {
    // Unlike over TLS, the login follows a round trip after the handshake. This timeout does not apply to auth callout.
    let timeouts = match allows_slow_links {
        true => format!(
            "handshake_timeout: \"{HANDSHAKE_SECONDS}s\"\n  authorization {{ timeout: {HANDSHAKE_SECONDS} }}"
        ),
        false => format!("handshake_timeout: \"{RELEASED_HANDSHAKE_SECONDS}s\""),
    };
    let (certificate, key) = (ConfigString(tls.certificate.display()), ConfigString(tls.key.display()));
    format!(
        "websocket {{\n  listen: {}\n  {timeouts}\n  \
         tls {{\n    cert_file: {certificate}\n    key_file: {key}\n  }}\n}}\n",
        ConfigString(listen)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nats_user_may_publish_only_as_itself() {
        let users = [User {
            name: "shop-1".into(),
            password: "p".into(),
            may: Permissions::Source { source: "shop-1".into(), inbox: "_INBOX_dev_x.>".into() },
        }];
        let text = config_text("127.0.0.1:4222", "home", &users, None, None, None);
        assert!(text.contains(r#"publish: { allow: ["muster.v1.home.up.shop-1.>"] }"#), "{text}");
        assert!(text.contains(r#"subscribe: { allow: ["_INBOX_dev_x.>"] }"#), "{text}");
    }

    #[test]
    fn a_password_with_special_characters_is_written_as_a_string() {
        let users =
            [User { name: "nodes".into(), password: "pa\"ss\\w\tord".into(), may: Permissions::Nodes }];
        let text = config_text("127.0.0.1:4222", "home", &users, None, None, None);
        assert!(text.contains(r#"password: "pa\"ss\\w\tord", "#), "{text}");
    }

    #[test]
    fn nodes_may_publish_to_inboxes_but_never_as_a_nats_user() {
        let nodes = [User { name: "nodes".into(), password: "p".into(), may: Permissions::Nodes }];
        let text = config_text("127.0.0.1:4222", "home", &nodes, None, None, None);
        assert!(text.contains(r#"publish: { allow: ["*.*", "*.*.*", "*.*.*.*"] }"#), "{text}");
        assert!(!text.contains("allow_responses"), "{text}");
    }
}

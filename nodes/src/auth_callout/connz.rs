//! The wire format of the NATS servers' requests to list connections (`CONNZ`) and to close one (`KICK`).

use async_nats::Client;
use serde::Deserialize;
use serde_json::json;

/// Every server responds with the connections of the requesting account.
pub const WHO_IS_CONNECTED: &str = "$SYS.REQ.ACCOUNT.PING.CONNZ";
/// The subject under which the servers' configuration imports `$SYS.REQ.SERVER.<id>.KICK`.
const KICK: &str = "kick";
/// The maximum number of connections per response.
pub const PAGE: usize = 1_024;

#[derive(Deserialize)]
pub struct ConnzResponse {
    pub server: Server,
    pub data: Connections,
}

#[derive(Deserialize)]
pub struct Server {
    pub id: String,
    #[serde(default)]
    name: String,
}

impl Server {
    /// Muster names servers `REGION-N`, or `muster-REGION` in a cluster of one region.
    pub fn is_of(&self, region: &str) -> bool {
        let number = self.name.strip_prefix(region).and_then(|rest| rest.strip_prefix('-'));
        number.is_some_and(|number| number.parse::<u16>().is_ok())
            || self.name.strip_prefix("muster-") == Some(region)
    }
}

#[derive(Deserialize)]
pub struct Connections {
    /// The server's connections of all users, whichever was asked for.
    #[serde(default)]
    pub total: u32,
    pub connections: Vec<Connection>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Connection {
    pub cid: u64,
    /// Chosen by the client.
    pub name: String,
    /// The name in the auth callout's grant, or that of a static user.
    pub authorized_user: String,
    pub ip: String,
    pub in_msgs: u64,
    /// RFC 3339, in the server's time zone.
    start: String,
}

impl Connection {
    /// When it was opened, in Unix milliseconds by the server's clock.
    pub fn opened(&self) -> Option<i64> {
        self.start.parse().ok().map(jiff::Timestamp::as_millisecond)
    }
}

/// Asks every server for one page of its connections, newest first. An empty `user` means all users.
pub async fn ask(client: &Client, user: &str, offset: usize, reply: String) {
    send(client, "", user, offset, reply).await;
}

/// Asks only the server of this name for the first page.
pub async fn ask_server(client: &Client, server_name: &str, user: &str, reply: String) {
    send(client, server_name, user, 0, reply).await;
}

async fn send(client: &Client, server_name: &str, user: &str, offset: usize, reply: String) {
    let question = json!({
        "server_name": server_name, "exact_match": true,
        "auth": true, "user": user, "sort": "uptime", "offset": offset, "limit": PAGE,
    });
    let _lost = client.publish_with_reply(WHO_IS_CONNECTED, reply, question.to_string().into()).await;
}

/// Closes one connection, and returns whether the request was sent. Without a reply subject the server would ignore it.
pub async fn kick(client: &Client, server: &str, cid: u64, reply: String) -> bool {
    let kick = json!({ "cid": cid }).to_string();
    client.publish_with_reply(format!("{KICK}.{server}"), reply, kick.into()).await.is_ok()
}

/// Whether the response to a kick says that the connection was still open.
pub fn was_kicked(response: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(response).is_ok_and(|response| response["error"].is_null())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_times_of_different_time_zones_are_comparable() {
        let opened = |start: &str| Connection { start: start.to_owned(), ..Connection::default() }.opened();
        for start in
            ["2024-03-01T00:00:01.5Z", "2024-02-29T20:30:01.500000123-03:30", "2024-03-01T09:00:01.5+09:00"]
        {
            assert_eq!(opened(start), Some(1_709_251_201_500), "{start}");
        }
        assert_eq!(opened("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!([opened(""), opened("2024-03-01T00:00:01")], [None, None]);
    }
}

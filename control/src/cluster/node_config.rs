//! The text of a node's configuration file. `nodes::config` defines its fields.

use super::certificates::node_name;
use super::init::{ClusterPlan, NodePlan};
use events::ids::{ClusterId, RegionName};
use nodes::config::TokenDigest;
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The text of `node.toml`; paths are relative to its directory, `DIR/nodes/<n>`.
pub(super) fn node_config_text(
    cluster: ClusterId,
    plan: &ClusterPlan,
    node: &NodePlan,
    token: &TokenDigest,
) -> String {
    let (own, far) = plan.regions.nats_urls(&node.region);
    let list = |urls: &[String]| urls.iter().map(|url| quoted(url)).collect::<Vec<_>>().join(", ");
    let mut text = format!(
        "# Written by `muster cluster init`. Paths are relative to this file's folder.\n\
         cluster = \"{cluster}\"\n\
         node = {id}\n\
         name = \"node-{id}\"\n\
         region = \"{region}\"\n\
         data_directory = \"data\"\n\
         # Beside, never in, the data directory: who copies the data must not get the keys.\n\
         keyring = \"../../keyring.json\"\n\n\
         # {name}\n\
         [peers]\n\
         listen = \"{bind}:{peers_port}\"\n\
         authority = \"../../ca.pem\"\n\
         certificate = \"node.pem\"\n\
         key = \"node.key\"\n\n\
         [api]\n\
         listen = \"{bind}:{api_port}\"\n\
         certificate = \"node.pem\"\n\
         key = \"node.key\"\n\
\n\
         # Who may ask with a token: the digest of operator.token, which stays with the operator.\n\
         [[api.tokens]]\n\
         name = \"operator\"\n\
         role = \"admin\"\n\
         sha256 = \"{token}\"\n\n\
         [nats]\n\
         urls = [{urls}]\n{far}",
        id = node.id,
        region = node.region,
        name = node_name(cluster, node.id),
        bind = bind_address(&node.host),
        peers_port = node.peers_port,
        api_port = node.api_port,
        urls = list(if own.is_empty() { &plan.nats.urls } else { &own }),
        far = if far.is_empty() { String::new() } else { format!("far_urls = [{}]\n", list(&far)) },
    );
    if let Some((user, _)) = &plan.nats.login {
        let _ = writeln!(text, "user = {}\npassword_file = \"../../nats.password\"", quoted(user));
    }
    if plan.nats.authority.is_some() {
        text.push_str("ca_file = \"../../nats-ca.pem\"\n");
    }
    if plan.nats.gate {
        text.push_str("# The servers ask this node who may connect.\ngate = true\n");
    }
    let _ = writeln!(
        text,
        "\n[limits]\n# Read once, when the cluster is created; from then on the log says it.\nheartbeat_ms = {}\n\
         # A new cluster begins with the shipped policies (`muster policy show`).\nadopt_shipped = true",
        plan.heartbeat_millis
    );
    if let Some(archive) = &plan.archive {
        let _ = writeln!(text, "\n[retention]\narchive_directory = {}\nmake_room = true", quoted(archive));
    }
    let voters: BTreeSet<RegionName> = plan.nodes.iter().map(|node| node.region.clone()).collect();
    if voters.len() > 1 {
        let (round_trip, _) = plan.regions.longest(&voters);
        let home: Vec<String> = plan.regions.order.iter().map(ToString::to_string).collect();
        let _ = writeln!(
            text,
            "\n[raft]\n# Between the voters that are furthest apart; raft's timers follow from it.\nround_trip_ms = {round_trip}\n\
             # Where the leader should be, the best region first.\nleader_regions = [{}]",
            list(&home)
        );
    }
    for member in &plan.nodes {
        let _ = write!(
            text,
            "\n[[members]]\nid = {id}\nname = \"node-{id}\"\nregion = \"{}\"\naddress = {}\n",
            member.region,
            quoted(&format!("{}:{}", member.host, member.peers_port)),
            id = member.id,
        );
    }
    text
}

/// A node on loopback listens only on loopback. Any other listens on all of its addresses of the same kind.
fn bind_address(host: &str) -> &'static str {
    match host {
        "127.0.0.1" | "localhost" => "127.0.0.1",
        "[::1]" => "[::1]",
        _ if host.starts_with('[') => "[::]",
        _ => "0.0.0.0",
    }
}

/// A TOML string.
fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

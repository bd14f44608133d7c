//! Finds NATS servers that accept connections, but cannot pass a terminal's login or messages to any node.

use crate::auth_callout::NETWORKS;
use crate::bus::{HISTORY_SUBJECT, ServerLink};
use crate::health_board::HealthBoard;
use futures::future::join_all;
use nodes_api::health_issues::NATS_SERVER_ISOLATED;
use platform::ticks;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A restarted server needs a few seconds for its routes and gateways.
const REPORTED_AFTER: Duration = Duration::from_secs(10);
/// A subject of the connection on which a node receives messages, and one of that on which it receives logins. The two
/// may use different servers. Nodes may not publish on the subjects of the messages and logins themselves.
const SUBJECTS: [&str; 2] = [HISTORY_SUBJECT, NETWORKS];

pub(super) async fn run(servers: &[ServerLink], board: &HealthBoard) {
    if servers.is_empty() {
        return;
    }
    let mut isolated_since = BTreeMap::<&str, Instant>::new();
    loop {
        ticks::next(CHECK_EVERY).await;
        let isolated = find_isolated(servers).await;
        isolated_since.retain(|address, _| isolated.contains(address));
        let mut reported = Vec::new();
        for address in isolated {
            if isolated_since.entry(address).or_insert_with(Instant::now).elapsed() >= REPORTED_AFTER {
                reported.push(address);
            }
        }
        let what = format!("{} ({})", NATS_SERVER_ISOLATED.cause, reported.join(", "));
        board.set(&NATS_SERVER_ISOLATED, (!reported.is_empty()).then_some(what));
    }
}

async fn find_isolated(servers: &[ServerLink]) -> BTreeSet<&str> {
    let mut isolated = BTreeSet::new();
    for subject in SUBJECTS {
        let results = join_all(servers.iter().map(|server| server.has_recipient(subject))).await;
        // Otherwise the cluster does not use the subject, as without auth callout, or another health issue applies.
        if results.contains(&Some(true)) {
            for (server, result) in servers.iter().zip(results) {
                if result == Some(false) {
                    isolated.insert(server.address.as_str());
                }
            }
        }
    }
    isolated
}

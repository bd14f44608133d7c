//! Reports the mode and the request counts to the cluster, for `muster status` and the console.

use super::Shared;
use crate::cluster::{ProcessIdentity, send_status};
use crate::config::AuthorizerMode;
use nodes_api::authorizer_status::{AuthorizerRequests, AuthorizerStatus, STATUS_INTERVAL, plain_name};
use nodes_client::Api;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

const SEND_WITHIN: Duration = Duration::from_secs(4);
/// An unresponsive node delays a shutdown by at most this time.
const SEND_LAST_WITHIN: Duration = Duration::from_millis(500);

pub(super) async fn report(
    shared: Arc<Shared>,
    api: Api,
    identity: ProcessIdentity,
    stopping: CancellationToken,
) {
    let started = shared.clock.monotonic_millis();
    let mut ticks = tokio::time::interval(STATUS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let status = current(&shared, &identity, started);
        stopping.run_until_cancelled(send_status(&api, &status, SEND_WITHIN)).await;
    }
    let last = AuthorizerStatus { stopping: true, ..current(&shared, &identity, started) };
    send_status(&api, &last, SEND_LAST_WITHIN).await;
}

fn current(shared: &Shared, identity: &ProcessIdentity, started: u64) -> AuthorizerStatus {
    let totals = shared.metrics.totals();
    let rotation = shared.authorizer.keys().ok().map(|keys| keys.rotation);
    let mode = match shared.authorizer.config().mode {
        AuthorizerMode::Enforce => "enforce",
        AuthorizerMode::Shadow => "shadow",
    };
    AuthorizerStatus {
        instance: identity.instance.clone(),
        installation: identity.installation.clone(),
        host: identity.host.clone(),
        listen: shared.address,
        version: plain_name(env!("CARGO_PKG_VERSION")),
        mode: mode.to_owned(),
        uptime_ms: shared.clock.monotonic_millis().saturating_sub(started),
        requests: AuthorizerRequests {
            allowed: totals.allowed,
            refused: nonzero(totals.refused),
            would_refuse: nonzero(totals.would_refuse),
        },
        key_set: rotation.map(|it| it.key_sets.newest),
        ticket_key: rotation.map(|it| it.ticket_keys.newest),
        stream_keys: shared.authorizer.stream_keys(),
        stopping: false,
    }
}

fn nonzero(counts: BTreeMap<&str, u64>) -> BTreeMap<String, u64> {
    counts
        .into_iter()
        .filter(|(_, count)| *count > 0)
        .map(|(reason, count)| (reason.to_owned(), count))
        .collect()
}

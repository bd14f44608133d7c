//! The authorizer's side of its connection to the cluster: keys, the feed, usage reports and status.

mod cache;
mod identity;

pub use cache::Cache;
pub use identity::ProcessIdentity;

use crate::config::Config;
use crate::decision::{Authorizer, KeySet};
use anyhow::{Context as _, Result, bail, ensure};
use events::ids::{ClusterId, Generation, LogIndex};
use nodes_api::{
    AuthorizationPage, AuthorizerKeys, AuthorizerStatus, Done, FeedQuery, LimitViolation, RefusalCode,
    RotateAuthorizerKeys, UsageReceipt, UsageReport, VIOLATIONS_MAX, endpoints, trust_bundle_checksum,
};
use nodes_client::Api;
use nodes_client::exit::refusal_of;
use platform::clock::Clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Keeps an authorizer's state current.
pub struct Follower {
    api: Api,
    cluster: ClusterId,
    authorizer: Arc<Authorizer>,
    clock: Arc<dyn Clock>,
    cache: Option<Cache>,
    cursor: Option<String>,
    /// The histories that this authorizer must never follow again.
    replaced: BTreeSet<Generation>,
    /// None until the keys were fetched by this process.
    keys_version: Option<LogIndex>,
    trust_bundle_checksum: Option<u32>,
}

impl Follower {
    /// With a cache, it continues from the state that [`Cache::open`] restored.
    #[must_use]
    pub fn new(
        api: &Api,
        cluster: ClusterId,
        authorizer: Arc<Authorizer>,
        clock: Arc<dyn Clock>,
        cache: Option<Cache>,
    ) -> Self {
        let cursor = cache.as_ref().and_then(Cache::cursor);
        // Feed requests use short timeouts, so that a hung node delays a revocation less.
        Follower {
            api: api.clone().for_pages(),
            replaced: cache.as_ref().map(Cache::replaced_generations).unwrap_or_default(),
            cluster,
            authorizer,
            clock,
            cache,
            cursor,
            keys_version: None,
            trust_bundle_checksum: None,
        }
    }

    /// Fetches and applies one page. Waits up to a second if nothing changed. Returns true if the state is current now.
    pub async fn step(&mut self) -> Result<bool> {
        let query = FeedQuery { cursor: self.cursor.clone() };
        let mut page: AuthorizationPage =
            self.api.get(endpoints::FOLLOW_AUTHORIZATIONS.with(&query)).await.inspect_err(|error| {
                if refusal_of(error) == Some(RefusalCode::Malformed) {
                    // The cursor was issued by a different version.
                    self.cursor = None;
                }
            })?;
        ensure!(self.api.old_state().is_none(), "no node with a quorum is reachable");
        if let Some(generation) = page.generation().filter(|generation| self.replaced.contains(generation)) {
            self.api.avoid_last_node();
            bail!(
                "ignoring a node of generation {generation}, which a restore has replaced (docs/reference/restore.md)"
            );
        }
        let mut refreshed = Ok(());
        // A restore can change the keys without changing their version.
        if page.reset
            || self.keys_version != Some(page.keys_version)
            || self.trust_bundle_checksum != page.trust_bundle_checksum
        {
            match fetch_keys(&self.api, self.cluster).await {
                Ok(keys) => self.install(keys)?,
                // Revocations must still arrive while the nodes lack a key.
                Err(error) if !page.reset && self.authorizer.keys().is_ok() => refreshed = Err(error),
                Err(error) => return Err(error),
            }
        }
        self.replaced.append(&mut page.replaced_generations);
        page.replaced_generations.clone_from(&self.replaced);
        let (received, is_current) = (self.clock.now(), page.as_of.is_some());
        let was_ahead = self.authorizer.clock_ahead_millis() > 0;
        self.authorizer.apply(&page, received);
        if let (false, seconds @ 1..) = (was_ahead, self.authorizer.clock_ahead_millis() / 1_000) {
            tracing::warn!(seconds, "this host's clock is ahead of log time; check it, and `muster status`");
        }
        self.cursor = Some(page.cursor.clone());
        if let Some(cache) = &self.cache {
            cache.store_page(page, received);
        }
        refreshed.map(|()| is_current)
    }

    fn install(&mut self, mut keys: AuthorizerKeys) -> Result<()> {
        self.authorizer.rotation().check_successor(&mut keys).inspect_err(|_| self.api.avoid_last_node())?;
        self.authorizer.set_keys(KeySet::new(&keys)?);
        self.keys_version = Some(keys.version);
        self.trust_bundle_checksum = keys.trust_bundle.as_ref().and_then(|it| trust_bundle_checksum(&it.0));
        if let Some(cache) = &self.cache {
            cache.store_keys(keys);
        }
        Ok(())
    }
}

/// Fetches the keys, which also checks the login.
pub async fn fetch_keys(api: &Api, cluster: ClusterId) -> Result<AuthorizerKeys> {
    let keys: AuthorizerKeys = api.get(endpoints::AUTHORIZER_KEYS).await?;
    ensure!(
        keys.cluster == cluster,
        "the nodes belong to cluster {}, but the context names {cluster}",
        keys.cluster
    );
    Ok(keys)
}

/// The names in `limits.channels.plans` that no device has. Reads the feed until it has seen every name, and leaves the
/// cache alone, which a running authorizer may have locked.
pub async fn fetch_unknown_plans(
    api: &Api,
    cluster: ClusterId,
    config: Config,
    clock: Arc<dyn Clock>,
) -> Result<Vec<String>> {
    let authorizer = Arc::new(Authorizer::new(config, platform::crypto_engine::node_engine()));
    let mut follower = Follower::new(api, cluster, authorizer.clone(), clock, None);
    while !authorizer.unknown_plans().is_empty() && !follower.step().await? {}
    Ok(authorizer.unknown_plans())
}

/// Needs the role `admin`.
pub async fn rotate_keys(api: &Api, request: &RotateAuthorizerKeys) -> Result<Done> {
    api.post(endpoints::ROTATE_AUTHORIZER_KEYS, request).await
}

/// Sends a usage report, in parts if it is long. A failed report is not retried, because an ongoing attack appears in the
/// next one.
pub async fn send_report(api: &Api, report: &UsageReport) -> Result<UsageReceipt> {
    let send = async |violations: &[LimitViolation], sessions| -> Result<UsageReceipt> {
        let part = UsageReport {
            instance: report.instance.clone(),
            violations: violations.to_vec(),
            sessions,
            ..*report
        };
        api.post(endpoints::REPORT_USAGE, &part).await.context("sending a usage report")
    };
    let mut parts = report.violations.chunks(VIOLATIONS_MAX);
    let mut total = send(parts.next().unwrap_or_default(), report.sessions.clone()).await?;
    for violations in parts {
        let receipt = send(violations, Vec::new()).await?;
        total.logged += receipt.logged;
        total.dropped += receipt.dropped;
    }
    Ok(total)
}

/// Sends the status to every node. Failures are ignored, because the feed already reports connection problems.
pub async fn send_status(api: &Api, status: &AuthorizerStatus, within: Duration) {
    api.notify_each(endpoints::REPORT_AUTHORIZER_STATUS, status, within).await;
}

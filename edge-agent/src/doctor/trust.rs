//! Checks the stored trust bundle, and the one at `[trust] url`.

use super::finding::FindingCode::{
    TrustBundleRead, TrustBundleRefused, TrustEndpointsPending, TrustOff, TrustUrlUnreachable,
};
use super::finding::Report;
use crate::shell::config::Config;
use crate::shell::trust::TrustStore;
use crate::shell::trust::download::download;

pub async fn examine(config: &Config, store: &TrustStore, report: &mut Report) {
    if !config.trust.is_used() {
        return report.add(TrustOff, "[trust] has no keys");
    }
    let summary = store.summary();
    report.add(TrustBundleRead, &summary);
    if summary.endpoints_pending {
        report.add(
            TrustEndpointsPending,
            format!("the cluster has not answered the agent through {}", store.endpoints().url),
        );
    }
    if let Some(why) = summary.refused {
        report.add(TrustBundleRefused, why);
    }
    let Some(url) = &config.trust.url else { return };
    match download(url.clone(), config.proxy_setting()).await {
        Ok(Some(file)) => match store.check_file(&file) {
            Ok(()) => report.add(TrustBundleRead, format!("{url} has a valid bundle")),
            Err(error) => report.add(TrustBundleRefused, format!("{url}: {error}")),
        },
        Ok(None) if summary.bundle_version == 0 => {
            report.add(TrustBundleRead, format!("{url} has no bundle yet (HTTP 404)"))
        }
        Ok(None) => report.add(TrustUrlUnreachable, format!("{url} has no bundle (HTTP 404)")),
        Err(error) => report.add(TrustUrlUnreachable, format!("{url}: {error}")),
    }
}

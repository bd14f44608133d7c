//! Warns before a certificate expires, whether it is this node's own or one that NATS servers or operators present.

use crate::certificate_ends::{Nearness, SeenCertificates, Validity};
use crate::config::NodeConfig;
use crate::peers::tls::PeerTls;
use crate::telemetry::measures::Measures;
use crate::tls::certificates;
use events::time::Timestamp;
use nodes_api::InstalledCertificates;
use nodes_api::health_issues::{
    CERTIFICATE_ENDS, CERTIFICATE_ENDS_SOON, OPERATOR_CERTIFICATE_ENDS, OPERATOR_CERTIFICATE_ENDS_SOON,
};
use platform::clock::Clock;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The maximum number of certificates listed in one health issue.
const NAMED_MAX: usize = 5;

/// Certificates by their description.
type Named = BTreeMap<String, Validity>;

pub(super) async fn run(config: Arc<NodeConfig>, clock: Arc<dyn Clock>, measures: Arc<Measures>) {
    loop {
        let (config, now, measures) = (config.clone(), clock.now(), measures.clone());
        let _ = tokio::task::spawn_blocking(move || look(&config, now, &measures)).await;
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn look(config: &NodeConfig, now: Timestamp, measures: &Measures) {
    let installed = installed(config, &measures.certificates);
    *measures.certificates.installed.lock() = Some(installed);
    let of_cluster = of_cluster(config, &measures.certificates, now);
    let operators = measures.certificates.operators(now).into_iter();
    let of_operators = operators.map(|(name, it)| (format!("the certificate of {name}"), it)).collect();
    for (health_issue, named, nearness) in [
        (&CERTIFICATE_ENDS, &of_cluster, Nearness::WithinMonth),
        (&CERTIFICATE_ENDS_SOON, &of_cluster, Nearness::WithinWeek),
        (&OPERATOR_CERTIFICATE_ENDS, &of_operators, Nearness::WithinMonth),
        (&OPERATOR_CERTIFICATE_ENDS_SOON, &of_operators, Nearness::WithinWeek),
    ] {
        measures.health_issues.set(health_issue, in_words(named, nearness, now));
    }
}

/// Describes the node's own certificates and CAs that have expired, or expire within a week.
#[must_use]
pub fn expiring_certificates(config: &NodeConfig, now: Timestamp) -> Option<String> {
    in_words(&of_cluster(config, &SeenCertificates::default(), now), Nearness::WithinWeek, now)
}

fn installed(config: &NodeConfig, seen: &SeenCertificates) -> InstalledCertificates {
    let fingerprints = |file: &Path| Vec::from_iter(read(file).into_iter().map(|it| it.fingerprint));
    let is_usable = PeerTls::of_member(&config.peers, config.cluster, config.node).is_ok();
    let servers = seen.nats.lock().clone().into_iter();
    InstalledCertificates {
        member: if is_usable { fingerprints(&config.peers.certificate) } else { Vec::new() },
        authorities: fingerprints(&config.peers.authority),
        nats_authorities: config.nats.ca_file.as_deref().map(fingerprints).unwrap_or_default(),
        nats_servers: servers
            .filter_map(|(address, chain)| Some((address, chain.into_iter().next()?.fingerprint)))
            .collect(),
    }
}

/// The certificates that the cluster depends on. A CA bundle may contain many unused certificates, so only those that
/// signed a certificate in use are included.
fn of_cluster(config: &NodeConfig, seen: &SeenCertificates, now: Timestamp) -> Named {
    let mut named = Named::new();
    let mut add = |whose: Option<String>, chain: &[Validity], authorities: Option<&Path>| {
        named.extend(whose.zip(chain.iter().min_by_key(|it| it.end).cloned()));
        let Some(file) = authorities else { return };
        let all = read(file);
        if let Some(authority) = chain.iter().find_map(|it| it.authority_among(&all)) {
            let known =
                named.entry(format!("the CA certificate in {}", name_of(file))).or_insert(authority.clone());
            known.end = known.end.min(authority.end);
        }
    };
    for file in [&config.peers.certificate, &config.api.certificate] {
        add(Some(format!("its certificate {}", name_of(file))), &read(file), Some(&config.peers.authority));
    }
    let servers = seen.nats.lock().clone();
    for (address, chain) in servers {
        // An expired certificate is reported as a different health issue.
        let is_valid = chain.iter().all(|it| now < it.end);
        let whose = is_valid.then(|| format!("the certificate of the nats-server {address}"));
        add(whose, &chain, config.nats.ca_file.as_deref());
    }
    for (_, operator) in seen.operators(now) {
        add(None, &[operator], config.api.client_authority.as_deref());
    }
    named
}

/// A file that cannot be used is reported where it is loaded.
fn read(file: &Path) -> Vec<Validity> {
    certificates(file).unwrap_or_default().iter().filter_map(|it| Validity::of(it)).collect()
}

fn name_of(file: &Path) -> String {
    std::fs::canonicalize(file).as_deref().unwrap_or(file).display().to_string()
}

/// Lists the certificates that expire soonest first.
fn in_words(named: &Named, nearness: Nearness, now: Timestamp) -> Option<String> {
    let mut near: Vec<_> = named.iter().filter(|(_, it)| it.nearness(now) == nearness).collect();
    near.sort_by_key(|(_, it)| it.end);
    let mut words: Vec<_> =
        near.iter().take(NAMED_MAX).map(|(name, it)| format!("{name} {}", it.in_words(now))).collect();
    words.extend((near.len() > NAMED_MAX).then(|| format!("and {} more", near.len() - NAMED_MAX)));
    (!words.is_empty()).then(|| words.join("; "))
}

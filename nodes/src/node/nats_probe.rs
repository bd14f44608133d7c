//! Probes the NATS servers with fresh connections, as a terminal would connect. The node's own connection is
//! long-lived, so it reveals neither an expired certificate nor a server at its connection limit.

use super::login_pressure::LoginPressure;
use super::nats_isolation;
use crate::bus::{Bus, BusHealth, BusProbe, ServerProbe};
use crate::certificate_ends::Validity;
use crate::telemetry::measures::Measures;
use events::time::Timestamp;
use nodes_api::health_issues::{
    Finding, NATS_CERTIFICATE_EXPIRED, NATS_DROPS_ANSWERS, NATS_FULL, NATS_SERVER_FAILS, NATS_UNREACHABLE,
    NATS_UNTRUSTED,
};
use rustls::CertificateError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The server reports each dropped reply, but sends nothing when the permission is restored.
const DROPS_FOR: Duration = Duration::from_secs(10);
const FULL_FOR: Duration = Duration::from_mins(1);
const FLOODED_FOR: Duration = Duration::from_secs(30);

/// `logins_per_second` is one server's limit.
pub(super) async fn run(bus: Arc<dyn Bus>, measures: Arc<Measures>, logins_per_second: u32) {
    let links = bus.server_links();
    tokio::join!(
        probe_connections(&*bus, &measures, logins_per_second),
        nats_isolation::run(&links, &measures.health_issues)
    );
}

/// Probes at an interval, and whenever the node's own connection changes.
async fn probe_connections(bus: &dyn Bus, measures: &Measures, logins_per_second: u32) {
    let mut pressure = LoginPressure::new(logins_per_second);
    let (mut health, mut failed_before, board) = (bus.health(), false, &measures.health_issues);
    loop {
        let is_away = *health.borrow_and_update() == BusHealth::Disconnected;
        if !is_away {
            [&NATS_UNREACHABLE, &NATS_UNTRUSTED]
                .into_iter()
                .for_each(|health_issue| board.set(health_issue, None));
        }
        let probe = async {
            let BusProbe { servers, dropped_answer } = bus.probe().await;
            if dropped_answer {
                board.raise_for(NATS_DROPS_ANSWERS.found(), DROPS_FOR);
            }
            for server in &servers {
                if let Some(flood) = pressure.observe(server, tokio::time::Instant::now()) {
                    board.raise_for(flood, FLOODED_FOR);
                }
                let Ok(chain) = &server.outcome else { continue };
                let chain = chain.iter().filter_map(|certificate| Validity::of(certificate)).collect();
                measures.certificates.nats.lock().insert(server.address.clone(), chain);
            }
            if let Some(full) = servers.iter().find(|server| is_full(server)) {
                // Terminals connect and disconnect, so a server at its limit occasionally accepts a probe.
                board.raise_for(
                    NATS_FULL.because(format!("{} ({})", NATS_FULL.cause, full.address)),
                    FULL_FOR,
                );
            }
            let found = judge(&servers, is_away);
            // A busy server may miss one probe.
            let is_repeated = std::mem::replace(&mut failed_before, found.is_some());
            let found = found.filter(|found| is_repeated || *found.health_issue != NATS_SERVER_FAILS);
            for health_issue in
                [&NATS_CERTIFICATE_EXPIRED, &NATS_UNTRUSTED, &NATS_UNREACHABLE, &NATS_SERVER_FAILS]
            {
                let own = found.as_ref().filter(|found| found.health_issue == health_issue);
                board.set(health_issue, own.map(|found| found.what.clone()));
            }
            tokio::time::sleep(PROBE_EVERY).await;
        };
        tokio::select! {
            () = probe => {}
            Ok(()) = health.changed() => {}
        }
    }
}

/// `is_away` is true if the node itself is disconnected.
fn judge(servers: &[ServerProbe], is_away: bool) -> Option<Finding> {
    // Throttling has its own health issue, unless it keeps this node out.
    let relevant = servers.iter().filter(|server| is_away || !server.is_throttled());
    let failed: Vec<_> =
        relevant.filter_map(|server| Some((&server.address, server.outcome.as_ref().err()?))).collect();
    let certificates = || failed.iter().filter_map(|(_, error)| certificate_error(error));
    let health_issue = if failed.is_empty() {
        return None;
    } else if failed.len() == servers.len() && certificates().any(|error| ended_at(error).is_some()) {
        &NATS_CERTIFICATE_EXPIRED
    } else if !is_away {
        &NATS_SERVER_FAILS
    } else if certificates().next().is_some() {
        &NATS_UNTRUSTED
    } else {
        &NATS_UNREACHABLE
    };
    let each = failed.iter().map(|(address, error)| match certificate_error(error).and_then(ended_at) {
        Some(end) => format!("{address}: valid until {end}"),
        None => format!("{address}: {error}"),
    });
    Some(health_issue.because(format!("{} ({})", health_issue.cause, each.collect::<Vec<_>>().join("; "))))
}

fn is_full(server: &ServerProbe) -> bool {
    server.outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::QuotaExceeded)
}

fn certificate_error(error: &io::Error) -> Option<&CertificateError> {
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(error) => Some(error),
        _ => None,
    }
}

fn ended_at(error: &CertificateError) -> Option<Timestamp> {
    let CertificateError::ExpiredContext { not_after, .. } = error else { return None };
    Some(Timestamp::from_millis(not_after.as_secs().saturating_mul(1_000)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::UnixTime;

    fn server(error: Option<io::Error>) -> ServerProbe {
        ServerProbe {
            address: "nats:4222".to_owned(),
            outcome: error.map_or(Ok(Vec::new()), Err),
            accepted: None,
        }
    }

    fn with(error: CertificateError) -> ServerProbe {
        server(Some(io::Error::other(rustls::Error::InvalidCertificate(error))))
    }

    #[test]
    fn one_bad_server_among_good_ones_does_not_make_the_node_unready() {
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let expired = || with(CertificateError::ExpiredContext { time: at(9), not_after: at(7) });
        let (foreign, down) =
            (|| with(CertificateError::UnknownIssuer), || server(Some(io::ErrorKind::TimedOut.into())));
        let code =
            |servers: &[ServerProbe], is_away| judge(servers, is_away).map(|found| found.health_issue.code);
        assert_eq!(code(&[server(None)], false), None);
        assert_eq!(code(&[expired(), down()], false), Some("NATS_CERTIFICATE_EXPIRED"));
        assert_eq!(code(&[expired(), server(None)], false), Some("NATS_SERVER_FAILS"));
        assert_eq!(code(&[foreign()], false), Some("NATS_SERVER_FAILS"), "its own connection still serves");
        assert_eq!(code(&[foreign(), down()], true), Some("NATS_UNTRUSTED"));
        assert_eq!(code(&[down()], true), Some("NATS_UNREACHABLE"));
    }
}

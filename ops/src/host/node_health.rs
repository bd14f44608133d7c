//! Asks the node on this host for its health.

use anyhow::{Result, ensure};
use nodes::config::NodeConfig;
use reqwest::tls::TlsInfo;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

/// The time limit for a health check. Programs that run this command must wait longer.
pub const HEALTH_WITHIN: Duration = Duration::from_secs(5);

/// Skips the usual certificate verification: the certificate may be a wildcard, list only IP addresses, or come from a
/// CA that this machine does not trust, and restarting the node would fix none of that. The request contains no secret.
pub(crate) async fn ask(config: &NodeConfig, path: &str) -> Result<(bool, Vec<u8>)> {
    nodes_client::tls::install_provider();
    let http = reqwest::Client::builder()
        .tls_backend_rustls()
        .tls_danger_accept_invalid_certs(true)
        .tls_info(true)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .user_agent(nodes_common::USER_AGENT)
        .timeout(HEALTH_WITHIN)
        .build()?;
    let response = http.get(format!("https://{}/health/{path}", reachable(config.api.listen))).send().await?;
    let shown = response.extensions().get::<TlsInfo>().and_then(TlsInfo::peer_certificate);
    ensure!(
        nodes::api::is_same_host(shown.unwrap_or_default(), &config.api.certificate)?,
        "the server on its port has a certificate that is not valid for {}",
        config.api.certificate.display()
    );
    Ok((response.status().is_success(), response.bytes().await?.to_vec()))
}

/// A node that listens on all addresses is reachable on the loopback.
pub(super) fn reachable(listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => SocketAddr::new(Ipv4Addr::LOCALHOST.into(), listen.port()),
        IpAddr::V6(ip) if ip.is_unspecified() => SocketAddr::new(Ipv6Addr::LOCALHOST.into(), listen.port()),
        _ => listen,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::exit_code::code_of;
    use nodes_client::exit::FAILED;
    use nodes_storage::error::{Corruption, CorruptionKind};
    use std::io::{Error, ErrorKind};

    fn io(doing: &'static str, kind: ErrorKind) -> NodeError {
        let path = PathBuf::from("/var/lib/muster/nodes/1/data/log");
        NodeError::Storage(StorageError::Io { doing, path, source: Error::from(kind) })
    }

    fn code(error: NodeError) -> i32 {
        code_of(&with_code(error))
    }

    #[test]
    fn a_missing_mount_or_denied_permission_is_not_a_disk_failure() {
        for kind in [ErrorKind::NotFound, ErrorKind::PermissionDenied] {
            for doing in ["opening", "creating", "listing", "syncing"] {
                assert_eq!(code(io(doing, kind)), FAILED, "{doing}: {kind}");
            }
        }
    }

    #[test]
    fn failed_writes_and_unrepairable_corruption_wait_for_an_operator() {
        let path = PathBuf::from("segment-0000000000000001.log");
        let write =
            StorageError::Write { path: path.clone(), offset: 0, source: Error::from(ErrorKind::Other) };
        let corrupt = Corruption { path, offset: 8, what: CorruptionKind::Missing };
        for error in [
            NodeError::DiskFailed("a write failed".to_owned()),
            io("syncing", ErrorKind::Other),
            NodeError::Storage(write),
            NodeError::Storage(StorageError::Corrupt(corrupt)),
        ] {
            let said = error.to_string();
            assert_eq!(code(error), DISK_FAILED, "{said}");
        }
    }

    #[test]
    fn the_reason_that_a_node_is_not_ready_uses_the_documented_name() {
        let why = NotReadyReason {
            code: nodes_api::NotReadyCode::NoRoom,
            message: "the disk is nearly full".to_owned(),
            what_to_do: "make room".to_owned(),
        };
        let mut ready = Readiness {
            ready: false,
            why_not: vec![why],
            leader: None,
            applied: 0,
            lag_entries: 0,
            troubles: Vec::new(),
        };
        assert_eq!(reasons(&ready), ["  NO_ROOM: the disk is nearly full; make room"]);
        ready.troubles = vec![nodes_api::health_issues::NATS_UNREACHABLE.because("refused").into()];
        assert!(reasons(&ready)[0].starts_with("  NO_BUS: NATS_UNREACHABLE: refused; check that"));
    }

    #[test]
    fn a_node_is_restarted_if_the_next_start_repairs_its_log() {
        assert_eq!(code(NodeError::Condemned("a check found damage".to_owned())), LOG_DAMAGED);
    }
}

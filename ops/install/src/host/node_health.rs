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
pub async fn ask(config: &NodeConfig, path: &str) -> Result<(bool, Vec<u8>)> {
    nodes_client::tls::install_provider();
    let http = reqwest::Client::builder()
        .tls_backend_rustls()
        .tls_danger_accept_invalid_certs(true)
        .tls_info(true)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .user_agent(platform::USER_AGENT)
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

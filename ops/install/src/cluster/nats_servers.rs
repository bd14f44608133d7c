//! Writes the files of each region's nats-servers. Together they form a supercluster, with gateways between regions,
//! routes within a region, and TLS from a single CA on all connections.
//!
//! ```text
//!   DIR/nats/<region>/nats.conf, sources.json    the NATS users (`muster source` updates both)
//!                     server.conf                this server: includes nats.conf, adds routes and gateways
//!                     logins.nft                 the nftables rules against login floods
//!                     tls.pem, tls.key, ca.pem   one certificate for the region's servers, and its CA
//!                     terminals.toml             the NATS configuration for terminals of the region
//! ```
//!
//! Servers trust each other by certificate alone, so this CA signs only server certificates. It is separate from the
//! members' CA, so a server's key cannot be used to join the cluster.

use super::certificates::{Authority, CertificateWithKey};
use super::regions::{GATEWAY_PORT_ABOVE, NatsHost, ROUTE_PORT_ABOVE, Regions};
use crate::nats::{Registry, ServerTls};
use anyhow::Result;
use events::ids::{ClusterId, RegionName};
use events::keyring::Keyring;
use nodes_client::files::{write_public, write_secret};
use ops_present::dirs::create_dir;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The keys and logins that the servers of all regions share.
pub(super) struct ServerKeys {
    pub cluster: ClusterId,
    pub authority: Authority,
    /// The password of the user `nodes`.
    pub nodes_password: Zeroizing<String>,
    /// The keyring that provides the auth callout keys; `None` if auth callout is off.
    pub gate: Option<Keyring>,
}

pub(super) fn region_dir(dir: &Path, region: &RegionName) -> PathBuf {
    dir.join("nats").join(region.as_str())
}

/// Writes the directory of one region, and returns the paths of its servers' configurations.
pub(super) fn lay_out_region(
    dir: &Path,
    regions: &Regions,
    region: &RegionName,
    keys: &ServerKeys,
) -> Result<Vec<PathBuf>> {
    let ServerKeys { cluster, authority, nodes_password, gate } = keys;
    let own = region_dir(dir, region);
    create_dir(&own)?;
    let CertificateWithKey { certificate, key } = certify_region(authority, *cluster, regions, region)?;
    write_public(&own.join("tls.pem"), certificate.as_bytes())?;
    write_secret(&own.join("tls.key"), key.as_bytes())?;
    write_public(&own.join("ca.pem"), authority.own().certificate.as_bytes())?;
    // Relative to the server's working directory.
    let tls = ServerTls::new("tls.pem".into(), "tls.key".into());
    let mut registry =
        Registry::create_with(&own, region.clone(), "0.0.0.0:4222", Some(tls), nodes_password)?;
    if let Some(keyring) = gate {
        registry.open_gate(keyring)?;
    }
    if let Some(port) = regions.websocket_port {
        registry.set_websocket(Some(format!("{}:{port}", bind_address(regions))))?;
    }
    let configs = write_servers(dir, regions, region)?;
    registry.save_login_rules()?;
    Ok(configs)
}

/// Issues one certificate that covers all host names of the region's servers.
pub(super) fn certify_region(
    authority: &Authority,
    cluster: ClusterId,
    regions: &Regions,
    region: &RegionName,
) -> Result<CertificateWithKey> {
    authority.certify_host(format!("nats.{region}.{cluster}.muster"), region_hosts(regions, region))
}

pub(super) fn region_hosts(regions: &Regions, region: &RegionName) -> Vec<String> {
    let mut hosts = vec!["localhost".to_owned()];
    for server in regions.current_hosts().chain(&regions.nats_old_names) {
        if server.region == *region && !hosts.contains(&server.host) {
            hosts.push(server.host.clone());
        }
    }
    hosts
}

/// Writes each server's own configuration, and the file for terminals.
pub(super) fn write_servers(dir: &Path, regions: &Regions, region: &RegionName) -> Result<Vec<PathBuf>> {
    let own = region_dir(dir, region);
    let servers: Vec<&NatsHost> = regions.nats_servers.iter().filter(|host| host.region == *region).collect();
    let mut configs = Vec::new();
    for (number, server) in (1..).zip(&servers) {
        let config = own.join(file_name(number, servers.len()));
        write_public(&config, server_text(regions, server, number, &servers).as_bytes())?;
        configs.push(config);
    }
    write_public(&own.join("terminals.toml"), terminals_text(regions, region).as_bytes())?;
    Ok(configs)
}

pub(super) fn file_name(number: usize, of: usize) -> String {
    if of == 1 { "server.conf".to_owned() } else { format!("server-{number}.conf") }
}

/// If every server's address is 127.0.0.1, no other host can use the cluster, so bind only to loopback.
pub(super) fn bind_address(regions: &Regions) -> &'static str {
    let mut all = regions.current_hosts().chain(&regions.nats_old_names);
    if all.all(|it| it.host == "127.0.0.1") { "127.0.0.1" } else { "0.0.0.0" }
}

/// Settings after the `include` override those in the included file.
fn server_text(regions: &Regions, server: &NatsHost, number: usize, beside: &[&NatsHost]) -> String {
    let NatsHost { region, port, .. } = server;
    let tls = "tls { cert_file: \"tls.pem\", key_file: \"tls.key\", ca_file: \"ca.pem\", verify: true, timeout: 5 }";
    let bind = bind_address(regions);
    let mut text = format!(
        "# Generated by `muster cluster`. Start the server from this directory: nats-server --config {}\n\
         include \"nats.conf\"\n\
         server_name: \"{region}-{number}\"\n\
         listen: \"{bind}:{port}\"\n",
        file_name(number, beside.len()),
    );
    if beside.len() > 1 {
        let others = beside.iter().filter(|other| **other != server);
        let routes =
            others.map(|other| format!("\"nats://{}:{}\"", other.host, other.port + ROUTE_PORT_ABOVE));
        let _ = writeln!(
            text,
            "cluster {{\n  name: \"{region}\"\n  listen: \"{bind}:{}\"\n  no_advertise: true\n  ping_interval: \"2s\"\n  \
             routes: [{}]\n  {tls}\n}}",
            port + ROUTE_PORT_ABOVE,
            routes.collect::<Vec<_>>().join(", ")
        );
    }
    let _ = writeln!(
        text,
        "gateway {{\n  name: \"{region}\"\n  listen: \"{bind}:{}\"\n  advertise: \"{}:{0}\"\n  {tls}\n  gateways: [",
        port + GATEWAY_PORT_ABOVE,
        server.host
    );
    for other in regions.nats_regions() {
        let urls = regions.nats_servers.iter().filter(|host| host.region == *other);
        let urls = urls.map(|host| format!("\"nats://{}:{}\"", host.host, host.port + GATEWAY_PORT_ABOVE));
        let _ =
            writeln!(text, "    {{ name: \"{other}\", urls: [{}] }}", urls.collect::<Vec<_>>().join(", "));
    }
    text.push_str("  ]\n}\n");
    text
}

fn terminals_text(regions: &Regions, region: &RegionName) -> String {
    let regions = regions.for_terminals();
    let [own, far] = regions.nats_servers_by_distance(region);
    let mut urls = Vec::new();
    for servers in [&own, &far] {
        urls.extend(servers.iter().map(|server| format!("\"{}\"", server.url())));
        urls.extend(
            servers
                .iter()
                .filter_map(|server| Some(format!("\"wss://{}:{}\"", server.host, regions.websocket_port?))),
        );
    }
    let shared = match own.len() {
        0 | 1 => String::new(),
        own => format!(
            "# The agent picks one of this many leading `url` entries at random.\n\
             # Agents 0.1.0 and 0.1.1 do not support this setting.\nown_servers = {own}\n"
        ),
    };
    format!(
        "# Settings for `muster-agent`. This region's servers come first; those of other regions are fallbacks.\n\
         region = \"{region}\"\n\n[nats]\nurl = [{}]\n{shared}ca_file = \"ca.pem\"\n",
        urls.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::regions::tests::three_regions;

    #[test]
    fn servers_of_a_region_are_routed_to_each_other_and_regions_joined_by_gateways() {
        let regions = three_regions();
        let of = |region: &str| -> Vec<&NatsHost> {
            regions.nats_servers.iter().filter(|host| host.region.as_str() == region).collect()
        };
        let alone = server_text(&regions, of("eu")[0], 1, &of("eu"));
        assert!(!alone.contains("cluster {") && alone.contains("server_name: \"eu-1\""), "{alone}");
        assert!(
            alone.contains(r#"{ name: "ap", urls: ["nats://n-ap:7222", "nats://n-ap2:7222"] }"#),
            "{alone}"
        );
        let second = server_text(&regions, of("ap")[1], 2, &of("ap"));
        assert!(second.contains(r#"routes: ["nats://n-ap:6222"]"#), "{second}");
        assert!(second.contains(r#"advertise: "n-ap2:7222""#), "{second}");
    }

    #[test]
    fn servers_listen_on_loopback_only_if_that_is_the_address_of_all() {
        let mut regions = three_regions();
        let text = |regions: &Regions| server_text(regions, &regions.nats_servers[0], 1, &[]);
        assert_eq!(text(&regions).matches("listen: \"0.0.0.0:").count(), 2);
        regions.nats_servers.iter_mut().for_each(|server| server.host = "127.0.0.1".into());
        assert_eq!(text(&regions).matches("listen: \"127.0.0.1:").count(), 2);
    }

    #[test]
    fn terminals_get_the_load_balancer_name_and_nodes_get_the_server_names() {
        let (mut regions, ap) = (three_regions(), "ap".parse::<RegionName>().unwrap());
        regions.nats_names.push(NatsHost { region: ap.clone(), host: "ap.example".into(), port: 443 });
        let text = terminals_text(&regions, &ap);
        assert!(
            text.contains(r#"["nats://ap.example:443", "nats://n-eu:4222", "nats://n-us:4222"]"#),
            "{text}"
        );
        assert_eq!(regions.nats_urls(&ap).0, ["nats://n-ap:4222", "nats://n-ap2:4222"]);
    }

    #[test]
    fn a_terminal_gets_the_servers_of_its_own_region_first() {
        let text = terminals_text(&three_regions(), &"us".parse().unwrap());
        assert!(
            text.contains(r#"url = ["nats://n-us:4222", "nats://n-eu:4222", "nats://n-ap:4222""#),
            "{text}"
        );
        assert!(!text.contains("own_servers"), "{text}");
        assert!(terminals_text(&three_regions(), &"ap".parse().unwrap()).contains("\nown_servers = 2\n"));
    }
}

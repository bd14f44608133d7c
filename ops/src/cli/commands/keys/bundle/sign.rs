//! `muster keys bundle sign`: works offline, from public files and the signers' keys.

use crate::cli::shared::options::Global;
use anyhow::{Result, ensure};
use clap::Args;
use events::ids::RegionName;
use nodes::certificate_ends::Validity;
use nodes_client::exit::usage;
use nodes_client::files::load_toml;
use nodes_client::stderr::say;
use ops_present::times::now;
use protocol::trust_bundle::{BundleError, RegionEndpoints, TrustBundle};
use provisioning::ceremony::{load_cluster_public, load_update_key};
use reqwest::Url;
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// Sign a trust bundle; needs no cluster and no keyring
#[derive(Args)]
pub(crate) struct SignArguments {
    /// Private update key that terminals list in `[trust] keys`; can be repeated
    #[arg(long, value_name = "FILE", required = true)]
    key: Vec<PathBuf>,
    /// The cluster's public keys, from `muster keys public`
    #[arg(long, value_name = "FILE")]
    cluster: PathBuf,
    /// The last bundle. The new one gets the next version, and keeps its revocations, URLs and CAs [default: --out, if it exists]
    #[arg(long, value_name = "FILE")]
    previous: Option<PathBuf>,
    /// Version of the bundle, if not the next one
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    bundle_version: Option<u16>,
    /// Revoke all earlier key sets, because they are stolen. This cannot be undone
    #[arg(long)]
    revoke: bool,
    /// Replace the NATS URLs with those in the `terminals.toml` of each region
    #[arg(long, value_name = "FILE", num_args = 1..)]
    nats: Vec<PathBuf>,
    /// Replace the NATS URLs of all regions; can be repeated, in the order in which terminals try them
    #[arg(long, value_name = "URL", conflicts_with = "nats")]
    nats_url: Vec<String>,
    /// Leave out the NATS URLs of the last bundle, so that terminals use those of their firmware. The CAs stay
    #[arg(long, conflicts_with_all = ["nats", "nats_url"])]
    no_endpoints: bool,
    /// Replace the NATS CAs with the certificates in these PEM files
    #[arg(long, value_name = "FILE", num_args = 1..)]
    ca: Vec<PathBuf>,
    /// Output file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// The part of an agent's configuration that a bundle replaces.
#[derive(Deserialize)]
struct TerminalSettings {
    region: RegionName,
    nats: NatsSettings,
}

#[derive(Deserialize)]
struct NatsSettings {
    url: Urls,
    own_servers: Option<u8>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a URL or a list of URLs")]
enum Urls {
    One(String),
    Many(Vec<String>),
}

pub(super) fn run(global: &Global, arguments: &SignArguments) -> Result<()> {
    let mut bundle = successor(arguments)?;
    if arguments.revoke {
        let earlier = u16::try_from(bundle.key_set().saturating_sub(1)).ok().filter(|set| *set > 0);
        bundle.revoked_through = bundle.revoked_through.max(earlier.ok_or_else(|| {
            usage(
                "there is no earlier key set to revoke; run `muster keys public` after `muster keys promote`",
            )
        })?);
    }
    if arguments.no_endpoints && !std::mem::take(&mut bundle.endpoints).is_empty() {
        say(
            "muster: warning: the last bundle had NATS URLs; if any firmware still names an older address, sign again with --nats",
        );
    }
    if !arguments.nats_url.is_empty() {
        bundle.endpoints = vec![RegionEndpoints {
            region: String::new(),
            own_servers: 1,
            urls: checked(&arguments.nats_url)?,
        }];
    }
    if !arguments.nats.is_empty() {
        bundle.endpoints = arguments.nats.iter().map(|file| read_endpoints(file)).collect::<Result<_>>()?;
    }
    if !arguments.ca.is_empty() {
        bundle.authorities = read_authorities(&arguments.ca).map_err(|error| usage(error.to_string()))?;
    }
    let keys = arguments.key.iter().map(|path| load_update_key(path)).collect::<Result<Vec<_>, _>>()?;
    let signed = bundle.sign(&keys).map_err(|error| usage(error.to_string()))?;
    let signers = signed.signers();
    if signers.iter().enumerate().any(|(at, signer)| signers[..at].contains(signer)) {
        return Err(usage("two --key files contain the same key"));
    }
    if signed.contents().version == u16::MAX {
        say(
            "muster: warning: this is the highest version, so terminals will accept no later bundle from this signer",
        );
    }
    super::write(&arguments.out, &signed)?;
    super::print(global, &signed)
}

/// The previous bundle, with the new version and keys.
fn successor(arguments: &SignArguments) -> Result<TrustBundle> {
    let keys = load_cluster_public(&arguments.cluster)?;
    let existing =
        Some(&arguments.out).filter(|out| out.metadata().is_ok_and(|it| it.is_file() && it.len() > 0));
    let Some(path) = arguments.previous.as_ref().or(existing) else {
        let version = arguments.bundle_version.unwrap_or(1);
        return Ok(TrustBundle {
            version,
            revoked_through: 0,
            keys,
            endpoints: Vec::new(),
            authorities: Vec::new(),
        });
    };
    let previous = super::read(path)?.contents().clone();
    let version = arguments.bundle_version.unwrap_or(previous.version.saturating_add(1));
    let cause = if previous.keys.cluster != keys.cluster {
        BundleError::OtherCluster(previous.keys.cluster).to_string()
    } else if version <= previous.version {
        format!("it has version {}, so the new bundle needs a higher one", previous.version)
    } else if keys.cluster_key.id < previous.key_set() {
        format!("it has a newer key set than {}; run `muster keys public` again", arguments.cluster.display())
    } else {
        return Ok(TrustBundle { version, keys, ..previous });
    };
    Err(usage(format!("{}: {cause}", path.display())))
}

fn read_endpoints(path: &Path) -> Result<RegionEndpoints> {
    let TerminalSettings { region, nats } = load_toml(path)?;
    let urls = match nats.url {
        Urls::One(url) => vec![url],
        Urls::Many(urls) => urls,
    };
    Ok(RegionEndpoints {
        region: region.to_string(),
        own_servers: nats.own_servers.unwrap_or(1),
        urls: checked(&urls)?,
    })
}

/// The error does not repeat a URL, which may contain a password.
fn checked(urls: &[String]) -> Result<Vec<String>> {
    let check = |(at, text): (usize, &String)| match Url::parse(events::text::trim(text)) {
        Ok(url) if url.host_str().is_some_and(|host| !host.contains('%') && !host.contains("..")) => {
            Ok(url.to_string())
        }
        _ => Err(usage(format!(
            "NATS URL {}: expected tls://host:port, wss://host or nats://host:port",
            at + 1
        ))),
    };
    urls.iter().enumerate().map(check).collect()
}

fn read_authorities(files: &[PathBuf]) -> Result<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    for file in files {
        nodes::tls::roots(file)?;
        let certificates = nodes::tls::certificates(file)?;
        let valid = Vec::from_iter(
            certificates.iter().filter_map(|der| Validity::of(der)).filter(|it| it.end > now()),
        );
        ensure!(!valid.is_empty(), "{}: the certificate has expired", file.display());
        if valid.iter().any(|it| it.authority_among(&valid).is_none()) {
            say(&format!(
                "muster: warning: {} is not a root CA; check that it is not a server's certificate",
                file.display()
            ));
        }
        all.extend(certificates.iter().map(|der| der.to_vec()));
    }
    all.sort();
    all.dedup();
    Ok(all)
}

//! `muster cluster move-nats`: moves NATS servers to a new host name.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::Args;
use events::ids::RegionName;
use nodes_api::{TrustStatus, endpoints};
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::{CHECK_FAILED, coded};
use ops_install::cluster::{MovedNats, NatsMove, instructions};
use ops_present::output::{counted, joined, shell_word};
use ops_present::times::this_year;
use protocol::trust_bundle::{SignedBundle, TrustBundle};
use std::path::PathBuf;

/// Move NATS servers to a new host name, or drop their old name
///
/// The command updates cluster.toml, terminals.toml and the configurations that contain the name, and issues a
/// certificate for both names. It requires `nats-ca.key`. Keep both names in DNS until the terminals have moved, and
/// then run it again with --drop. See docs/operate/nats.md.
#[derive(Args)]
pub(crate) struct MoveNatsArguments {
    /// Directory from `muster cluster init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Current name, as given to --nats-host or --nats-name
    #[arg(long, value_name = "HOST", value_parser = parse_host, requires = "to", required_unless_present = "drop")]
    from: Option<String>,
    /// New name; the port does not change
    #[arg(long, value_name = "HOST", value_parser = parse_host, requires = "from")]
    to: Option<String>,
    /// Remove this old name from the certificate. The command refuses unless every online terminal has a published
    /// trust bundle without that name
    #[arg(long, value_name = "HOST", value_parser = parse_host, conflicts_with_all = ["from", "to"])]
    drop: Option<String>,
    /// With --drop: do not ask the cluster. Terminals that still use the old name can no longer connect
    #[arg(long, conflicts_with = "from")]
    force: bool,
    /// Change only this region [default: every region that uses the name]
    #[arg(long, value_name = "NAME")]
    region: Option<RegionName>,
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let host = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_valid = !host.contains(':') && rustls::pki_types::ServerName::try_from(host.as_str()).is_ok();
    is_valid
        .then_some(host)
        .ok_or("expected a host name or an IPv4 address, without a scheme, port or region")
}

pub(super) async fn run(global: &Global, arguments: MoveNatsArguments) -> Result<()> {
    let MoveNatsArguments { dir, from, to, drop, force, region } = arguments;
    let from = from.or(drop).unwrap_or_default();
    let change = NatsMove { dir: &dir, from: &from, region: region.as_ref(), this_year: this_year() };
    let Some(to) = to else {
        change.require_old_name()?;
        if !force {
            require_moved_terminals(&change).await?;
        }
        let install = change.drop_old_name()?;
        return global.answer(fields! { dropped: from, install }, &instructions(&dir, &install));
    };
    let MovedNats { install, terminals, absent } = change.rename(&to)?;
    let mut text =
        format!("Make {to} resolve to the servers, and keep {from} in DNS\n{}", instructions(&dir, &install));
    for node in &absent {
        text += &format!(
            "The node.toml of node {node} is not here. If it is still a member, change its NATS URLs there\n"
        );
    }
    let flags = joined(terminals.iter().map(|file| format!("--nats {}", shell_word(file))), " ");
    text += &format!(
        "Give the terminals the new name:\n  muster keys bundle sign {flags} --ca {} …\nOnce they have it:\n  \
         muster cluster move-nats --dir {} --drop {from}",
        shell_word(dir.join("nats-ca.pem")),
        shell_word(&dir)
    );
    global.answer(fields! { from, to, install, terminals, absent }, &text)
}

/// A terminal reports a bundle's version only once it has reached the cluster at that bundle's URLs.
async fn require_moved_terminals(change: &NatsMove<'_>) -> Result<()> {
    let api = Api::of(&Context::load(Some(&change.dir.join("context.json")))?)?;
    let trust = api.get(endpoints::TRUST_STATUS).await;
    let trust =
        trust.context("cannot ask the cluster whether its terminals have moved; --force skips this check")?;
    let published = trust.bundle.as_ref().map(|it| SignedBundle::parse(&it.signed.0)).transpose()?;
    let Some(why) = obstacle(change, &trust, published.as_ref().map(SignedBundle::contents)) else {
        return Ok(());
    };
    Err(coded(
        CHECK_FAILED,
        format!("nothing was changed: {why}. If no terminal needs {}, pass --force", change.from),
    ))
}

fn obstacle(change: &NatsMove<'_>, trust: &TrustStatus, published: Option<&TrustBundle>) -> Option<String> {
    const PUBLISH: &str = "publish one with the new name, as in docs/operate/new-address.md";
    let urls = published.map(|bundle| urls_of(bundle, change.region)).unwrap_or_default();
    let Some(bundle) = published.filter(|_| !urls.is_empty()) else {
        let has_terminals = trust.never_seen > 0 || trust.terminals.iter().any(|it| it.terminals > 0);
        return has_terminals
            .then(|| format!("no trust bundle tells the terminals where to connect; {PUBLISH}"));
    };
    let is_old = |url: &&String| {
        nodes::config::nats_server(url).is_ok_and(|server| server.host().eq_ignore_ascii_case(change.from))
    };
    if let Some(url) = urls.into_iter().find(is_old) {
        return Some(format!("the published trust bundle lists {url}; {PUBLISH}"));
    }
    let behind = trust.terminals.iter().filter(|it| it.bundle_version < Some(bundle.version));
    let online: u64 = behind.map(|it| it.online).sum();
    (online > 0).then(|| {
        let terminals = counted(online, "online terminal");
        format!(
            "trust bundle {} has not reached {terminals}; see `muster keys status --devices`",
            bundle.version
        )
    })
}

/// A region's list continues with the servers of other regions, which may keep the name.
fn urls_of<'a>(bundle: &'a TrustBundle, region: Option<&RegionName>) -> Vec<&'a String> {
    match region {
        None => bundle.endpoints.iter().flat_map(|it| &it.urls).collect(),
        Some(region) => {
            let endpoints = bundle.endpoints_of(region.as_str());
            endpoints.into_iter().flat_map(|it| it.urls.iter().take(it.own_servers.into())).collect()
        }
    }
}

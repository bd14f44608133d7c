//! `muster cluster move-nats`: moves NATS servers to a new host name.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::RegionName;
use ops_install::cluster::{MovedNats, NatsMove, instructions};
use ops_present::output::{joined, shell_word};
use ops_present::times::this_year;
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
    /// Remove this old name from the certificate. Terminals that still use it can no longer connect
    #[arg(long, value_name = "HOST", value_parser = parse_host, conflicts_with_all = ["from", "to"])]
    drop: Option<String>,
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

pub(super) fn run(global: &Global, arguments: MoveNatsArguments) -> Result<()> {
    let MoveNatsArguments { dir, from, to, drop, region } = arguments;
    let from = from.or(drop).unwrap_or_default();
    let change = NatsMove { dir: &dir, from: &from, region: region.as_ref(), this_year: this_year() };
    let Some(to) = to else {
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

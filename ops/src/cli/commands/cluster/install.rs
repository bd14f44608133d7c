//! `muster cluster install`: installs a bundle on this host.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::Args;
use fileio::local_address::is_local_host;
use nodes_client::exit::usage;
use ops_install::cluster::bundle::Bundle;
use ops_install::host::{
    HostState, Step, Update, UpdateOptions, install_package_files, lacks_package, plan_for, require_nftables,
};
use ops_present::output::joined;
use std::io::{IsTerminal as _, stdin};
use std::path::PathBuf;

/// Install this host's bundle: files, owners, systemd units and the backup timer
///
/// Run it as root. Without the package, it first installs this binary and the package's users and units. It downloads
/// nats-server if the host needs it. You can run it
/// again at any time: it adds what is missing, and never overwrites a file or restarts a service. A new node
/// then waits for `muster cluster bootstrap`. See docs/operate/installation.md.
///
/// With --update, it exits with status 4 if it needs your consent or would undo a key rotation, and with status 5
/// after it has put the previous files back.
#[derive(Args)]
pub(crate) struct InstallArguments {
    /// Bundle from `muster cluster init --bundles` or `muster cluster bundle`; `-` for standard input
    #[arg(required_unless_present = "recover")]
    bundle: Option<PathBuf>,
    /// Apply a newer bundle: replace files, reload or restart what needs it, and roll back if the host is not healthy
    #[arg(long)]
    update: bool,
    #[command(flatten)]
    options: UpdateOptions,
    /// Undo an interrupted update; the systemd units run this
    #[arg(long, hide = true, conflicts_with_all = ["bundle", "dry_run"])]
    recover: bool,
    /// Print the steps, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Install even if the bundle's host name is not an address of this host, as behind NAT
    #[arg(long)]
    skip_host_check: bool,
    /// Install into the system in this directory, such as a disk image. Units are enabled, but not started
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
}

pub(crate) async fn run(global: &Global, arguments: InstallArguments) -> Result<()> {
    let InstallArguments { bundle: file, dry_run, skip_host_check, root, update, options, recover: _ } =
        arguments;
    let Some(file) = file else { return HostState::recover(root.as_deref()) };
    let (name, text) = match file.to_str() {
        Some("-") if stdin().is_terminal() => return Err(usage("expected a bundle on standard input")),
        Some("-") => ("standard input".to_owned(), fileio::text_file::read_from(stdin())),
        _ => (file.display().to_string(), fileio::text_file::read_text(&file)),
    };
    let bundle = text.map_err(anyhow::Error::from).and_then(|text| Bundle::parse(&text));
    let bundle = bundle.map_err(|why| usage(format!("{name}: {why}")))?;
    let Bundle { cluster, host, .. } = &bundle;
    let serial = bundle.serial.number;
    if root.is_none() && !skip_host_check && !is_local_host(host) {
        return Err(usage(format!(
            "nothing was installed: the bundle is for {host}, which does not resolve to an address of this host. \
             If the host is behind NAT, pass --skip-host-check"
        )));
    }
    require_nftables(&bundle, root.as_deref())?;
    let mut state = HostState::open(root.as_deref(), dry_run)?;
    if root.is_none() && !dry_run && lacks_package() {
        install_package_files()?;
    }
    let plan = plan_for(&bundle, root.as_deref(), update).context("nothing was installed")?;
    let (steps, kept) = (plan.steps(), &plan.kept);
    let warnings = &plan.warnings;
    warnings.iter().for_each(|warning| ops_present::listing::pages::warn(Some(warning)));
    if update {
        let mut update = Update::new(&bundle, &plan, state, &options)?;
        if !update.is_empty() {
            nodes_client::stderr::say("Planned:");
        }
        update.describe().iter().for_each(|line| nodes_client::stderr::say(line));
        update.check().await?;
        if !dry_run {
            update.apply().await?;
        }
        let result = match (update.is_empty(), dry_run) {
            (true, _) => "changes nothing",
            (false, true) => "would make these changes",
            (false, false) => "is installed",
        };
        return global.answer(
            fields! { cluster, host, serial, dry_run, steps, update, warnings },
            &format!("Bundle {serial} {result} on {host}"),
        );
    }
    if !dry_run {
        state.record(&bundle, &plan)?;
        Step::apply_all(&steps)?;
    }
    let result = match (steps.is_empty(), dry_run) {
        (true, _) => "is already installed; nothing was changed",
        (false, true) => "needs these steps; nothing was changed",
        (false, false) => "is installed",
    };
    let differing = kept.iter().map(|file| format!("keep {}, which differs from the bundle", file.display()));
    let lines = steps
        .iter()
        .map(ToString::to_string)
        .chain(differing)
        .chain([format!("The bundle of {host} {result}")]);
    global.answer(fields! { cluster, host, serial, dry_run, steps, kept, warnings }, &joined(lines, "\n"))
}

//! `muster device add`: provisions Linux machines over SSH, and starts their agents.

mod list;

use crate::cli::shared::durations;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args};
use events::ids::RegionName;
use events::vocabulary::shared::ComponentKind;
use futures::StreamExt as _;
use nodes_client::context::DEFAULT_PATH;
use nodes_client::exit::{answered, in_words, usage};
use nodes_client::stderr::say;
use ops_install::enrollment::{Added, Enrollment, Link, Options, Request, is_kernel_file, is_name, is_plain};
use ops_present::exit_code::code_of;
use ops_present::output::{Column, counted, joined, or_dash, table};
use reqwest::Url;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// Turn Linux machines into running terminals, without a factory
///
/// The command logs in as root or with sudo, gives the machine a file-based identity, configures and starts its agent,
/// and checks it. The machine needs the muster-agent package. You can repeat the command: it creates no second device,
/// never overwrites a valid identity, and burns no fuses. See docs/reference/device-add.md.
#[derive(Args)]
#[command(group(ArgGroup::new("terminals").required(true).args(["hosts", "list", "board"])))]
pub(crate) struct AddArguments {
    /// SSH destinations of the terminals
    #[arg(value_name = "[USER@]HOST[:PORT]", value_parser = list::destination)]
    hosts: Vec<String>,
    /// File with one destination per line, or a CSV file with the column host, and optionally label, plan and customer
    #[arg(long, value_name = "FILE")]
    list: Option<PathBuf>,
    /// Command that opens a root shell on the terminal, such as 'ssh -i KEY root@192.168.7.2 sh'
    #[arg(long, value_name = "COMMAND")]
    board: Option<String>,
    /// Your protected site, such as https://tv.example; starts the local proxy for it
    #[arg(long, value_name = "URL", value_parser = url)]
    url: Option<Url>,
    /// CA certificates (PEM) of your site and your update server, if the terminal does not trust them already
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Give the device a license with this plan, unless it has one. A cluster's first plan is created
    #[arg(long, value_name = "NAME")]
    plan: Option<String>,
    /// End of the new license's paid time, such as 2027-12-31 or 90d [default: none]
    #[arg(long, visible_alias = "for", value_name = "TIME")]
    until: Option<String>,
    /// Customer of the new license [default: the label]
    #[arg(long, value_name = "NAME")]
    customer: Option<String>,
    /// Label of the device [default: HOST]
    #[arg(long, value_name = "TEXT", conflicts_with = "list")]
    label: Option<String>,
    /// The user on the terminal who runs the player [default: unchanged, or the user who logs in]
    #[arg(long, value_name = "USER", value_parser = name)]
    player: Option<String>,
    /// Bind the device to its TPM, so that copies get no session. This has not been tested with a physical chip
    #[arg(long)]
    bind: bool,
    /// Confirm that a terminal with known hardware values is the same one, after a reinstallation or at a new address
    #[arg(long)]
    same_terminal: bool,
    /// Identify a new terminal by this file in /sys; can be repeated [default: detected]
    #[arg(long = "component", value_name = "KIND=FILE", value_parser = component)]
    components: Vec<(ComponentKind, PathBuf)>,
    /// SKU of a new device, for rollouts [default: linux-ARCHITECTURE]
    #[arg(long, value_name = "NAME", value_parser = name)]
    sku: Option<String>,
    /// Install program on the terminal for one kind of update; can be repeated [default: deb, where apt is available]
    #[arg(long = "install", value_name = "KIND=PROGRAM", value_parser = installer)]
    installers: Vec<(String, String)>,
    /// Public URL at which the terminal looks for trust bundles if it cannot reach NATS [default: your site's authorizer]
    #[arg(long, value_name = "URL", value_parser = url)]
    trust_url: Option<Url>,
    /// Region of the terminal [default: the first]
    #[arg(long, value_name = "NAME")]
    region: Option<RegionName>,
    /// Number of terminals to work on at once
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=16))]
    parallel: u8,
    /// Name of the operator who makes the change, recorded in the log
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    by: String,
}

#[derive(Serialize)]
struct Outcome {
    terminal: String,
    #[serde(flatten)]
    added: Option<Added>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip)]
    exit_code: i32,
}

const COLUMNS: &[Column<Outcome>] = &[
    ("terminal", |it| it.terminal.clone()),
    ("device", |it| or_dash(it.added.as_ref().map(|added| added.device))),
    ("result", Outcome::result),
];

impl Outcome {
    fn result(&self) -> String {
        let Some(added) = &self.added else { return format!("failed: {}", or_dash(self.error.as_ref())) };
        let state = if added.may_play {
            "may play"
        } else if added.license.is_none() {
            "has no license"
        } else {
            "may not play"
        };
        format!("{}, and {state}", if added.is_new { "added" } else { "already added" })
    }
}

pub(super) async fn run(global: &Global, arguments: AddArguments) -> Result<()> {
    let (requests, parallel, binds) = (arguments.requests()?, arguments.parallel.into(), arguments.bind);
    let (total, is_list) = (requests.len(), arguments.list.is_some() || requests.len() > 1);
    let context_file = global.context.clone().unwrap_or_else(|| DEFAULT_PATH.into());
    let enrollment =
        Arc::new(Enrollment::open(&context_file, global.api()?, arguments.options(total == 1)?)?);
    let plans = BTreeSet::from_iter(requests.iter().filter_map(|request| request.plan.as_deref()));
    enrollment.require_plans(&Vec::from_iter(plans)).await?;

    let add = |(at, request): (usize, Request)| {
        let enrollment = enrollment.clone();
        tokio::task::spawn_blocking(move || {
            let (terminal, added) = (request.address().to_owned(), enrollment.add(&request));
            let (error, exit_code) =
                added.as_ref().err().map_or((None, 0), |it| (Some(in_words(it)), code_of(it)));
            (at, Outcome { terminal, added: added.ok(), error, exit_code })
        })
    };
    let mut running =
        futures::stream::iter(requests.into_iter().enumerate()).map(add).buffer_unordered(parallel);
    let mut outcomes = Vec::new();
    while let Some(finished) = running.next().await {
        let (at, outcome) = finished?;
        if is_list {
            say(&format!("[{}/{total}] {}: {}", outcomes.len() + 1, outcome.terminal, outcome.result()));
        }
        for warning in outcome.added.iter().flat_map(|added| &added.warnings) {
            say(&format!("muster: warning: {}: {warning}", outcome.terminal));
        }
        outcomes.push((at, outcome));
    }
    outcomes.sort_by_key(|(at, _)| *at);
    let outcomes = Vec::from_iter(outcomes.into_iter().map(|(_, outcome)| outcome));
    global.print(&outcomes, |outcomes| text(outcomes, is_list, binds))?;
    let failed = Vec::from_iter(outcomes.iter().filter(|outcome| outcome.error.is_some()));
    let again = format!(
        "{} of {} failed. Fix the cause, and repeat the command",
        failed.len(),
        counted(total, "terminal")
    );
    failed.first().map_or(Ok(()), |first| Err(answered(first.exit_code, again)))
}

fn text(outcomes: &[Outcome], is_list: bool, is_bound: bool) -> String {
    let mut lines = match outcomes {
        [one] if !is_list => vec![format!("{}: {}", one.terminal, one.result())],
        _ => vec![table(outcomes, COLUMNS).trim_end().to_owned()],
    };
    let added = Vec::from_iter(outcomes.iter().filter_map(|outcome| outcome.added.as_ref()));
    if let ([Added { device, sku, components, player, url_file, hardware_key, .. }], false) =
        (added.as_slice(), is_list)
    {
        lines.push(format!("It is {device} with the SKU {sku}, identified by {}.", joined(components, ", ")));
        lines.push(match url_file {
            Some(file) => format!("The user {player} plays with:\n  ffplay \"$(cat {file})/PATH\""),
            None => "To start its local proxy, repeat the command with --url.".to_owned(),
        });
        lines.extend(
            hardware_key
                .filter(|_| !is_bound)
                .map(|_| "Its TPM works. With --bind, copies get no session.".to_owned()),
        );
    }
    if added.iter().any(|added| added.license.is_none()) {
        lines.push(
            "To license a terminal, repeat the command with --plan, or enter an activation code there."
                .to_owned(),
        );
    }
    if added.iter().any(|added| added.is_new) {
        lines.extend((!is_bound).then(|| {
            "The identity is a file. Whoever has root or the disk can copy it to a machine that fakes the same hardware values. \
             The cluster detects that only once both run."
                .to_owned()
        }));
        lines.push(
            "Update your off-site copy of the cluster's directory, which has the new records.".to_owned(),
        );
    }
    lines.join("\n")
}

impl AddArguments {
    fn requests(&self) -> Result<Vec<Request>> {
        let links = self.hosts.iter().cloned().map(Link::Ssh).chain(self.board.clone().map(Link::Command));
        let mut requests = Vec::from_iter(links.map(|link| Request {
            link,
            label: self.label.clone(),
            plan: None,
            customer: None,
        }));
        requests.extend(self.list.as_deref().map(list::read).transpose()?.into_iter().flatten());
        for request in &mut requests {
            request.plan = request.plan.take().or_else(|| self.plan.clone());
            request.customer = request.customer.take().or_else(|| self.customer.clone());
        }
        list::check(&requests)?;
        if self.until.is_some() && requests.iter().all(|request| request.plan.is_none()) {
            return Err(usage("--until needs a plan"));
        }
        Ok(requests)
    }

    fn options(self, may_prompt: bool) -> Result<Options> {
        Ok(Options {
            site_ca: self.ca_file.as_deref().map(certificates_in).transpose()?,
            paid_until: self.until.map(|text| durations::until(&text, false)).transpose()?,
            region: self.region,
            site: self.url,
            trust_url: self.trust_url,
            player: self.player,
            sku: self.sku,
            components: self.components,
            installers: self.installers,
            binds: self.bind,
            is_same_terminal: self.same_terminal,
            may_prompt,
            by: self.by,
        })
    }
}

/// Every user of the terminal can read the result, so a private key in the file is refused.
fn certificates_in(file: &std::path::Path) -> Result<String> {
    nodes::tls::roots(file).map_err(|why| usage(format!("--ca-file: {why}")))?;
    let text = nodes_client::files::read_pem(file).context("--ca-file")?;
    anyhow::ensure!(
        !text.contains("PRIVATE KEY"),
        usage("--ca-file contains a private key; pass only the certificates")
    );
    Ok(text.to_string())
}

/// It becomes a word in a file of shell variables.
fn url(text: &str) -> Result<Url, &'static str> {
    let is_valid = |url: &Url| {
        ["http", "https"].contains(&url.scheme())
            && is_plain(&url.as_str().replace(['[', ']', '%', '~'], ""))
            && !url.as_str().contains(['@', '*'])
    };
    Url::parse(text)
        .ok()
        .filter(is_valid)
        .ok_or("expected a URL such as https://tv.example, without credentials or a query")
}

fn name(text: &str) -> Result<String, &'static str> {
    is_name(text).then(|| text.to_owned()).ok_or("expected up to 48 letters, digits, `-`, `_` and `.`")
}

fn component(text: &str) -> Result<(ComponentKind, PathBuf), String> {
    let pair = text.split_once('=').filter(|(_, file)| is_kernel_file(file));
    let (kind, file) = pair
        .ok_or("expected KIND=FILE with a file in /sys or /proc/device-tree; other files change, or come with a copied disk")?;
    Ok((kind.parse()?, file.into()))
}

fn installer(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(kind, program)| is_name(kind) && program.starts_with('/'));
    pair.map(|(kind, program)| (kind.to_owned(), program.to_owned()))
        .ok_or("expected KIND=PROGRAM with an absolute path")
}

//! `muster rollout`: signs offers, and starts, shows and stops their rollouts.

use crate::cli::shared::answer::fields;
use crate::cli::shared::lists;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::when;
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use events::ids::{LotId, RolloutId};
use events::time::Timestamp;
use events::vocabulary::rollout::UpdateWindow;
use events::vocabulary::update::RolloutPhase;
use nodes_api::endpoint::Endpoint;
use nodes_api::{IncludeLots, SwitchUpdate, UpdateDone, UpdateList, endpoints};
use nodes_client::exit::usage;
use ops_present::output::{Column, counted, joined, shell_word, table};
use ops_present::rollouts::phases::percent;
use ops_present::rollouts::windows::windows_text;
use ops_present::rollouts::{failures, held_back, obstacles, pending, progress, waiting_canaries, windows};
use ops_present::times::{self, Unit, in_words, now};
use platform::entropy::{Entropy as _, OsEntropy};
use projector::view::{RolloutStatus, RolloutView};
use protocol::update::{Offer, UpdateScope};
use provisioning::armor::{self, Kind};
use provisioning::ceremony::{UPDATE_PUBLIC_FILE, load_update_key};
use sha2::{Digest, Sha384};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

mod create;
mod devices;
mod plan;

/// The longest validity of an offer, in seconds.
const VALID_SECONDS_MAX: u64 = 3_650 * 86_400;

#[derive(Subcommand)]
pub(crate) enum RolloutCommand {
    Sign(SignArguments),
    Create(create::CreateArguments),
    /// List rollouts, or show the phases and results of one
    Status {
        /// Rollout ID (rol_…). If omitted, all rollouts are listed, newest first
        rollout: Option<RolloutId>,
        #[command(flatten)]
        list: devices::DevicesArguments,
    },
    /// Offer the update again to terminals on which it failed
    ///
    /// This also works after an abort and needs no new signature. Agents of version 0.1.0 accept a rollout only once,
    /// so sign the artifact again for them.
    Retry(SwitchArguments),
    /// Start the next phase now, regardless of the results of the current phase
    ///
    /// A scheduled rollout starts its first phase.
    Push {
        #[command(flatten)]
        arguments: SwitchArguments,
        #[command(flatten)]
        consent: lists::Consent,
    },
    Group(devices::GroupArguments),
    /// Pause a rollout
    ///
    /// The update is not offered until the rollout is resumed. Terminals finish any download in progress, check with
    /// the cluster before they install, and then wait until the update is offered again.
    Pause(SwitchArguments),
    /// Resume a paused rollout and restart its current phase, or offer it to lots that are held back
    Resume {
        #[command(flatten)]
        arguments: SwitchArguments,
        /// Offer the update to this lot too; can be repeated. Its terminals lose their identity unless the image has the
        /// lot's current lot.firmware.json, or they keep their own
        #[arg(long, value_name = "LOT")]
        include: Vec<LotId>,
    },
    /// Abort a rollout
    ///
    /// The update is not offered until the rollout is retried, and installed versions are not rolled back. Terminals
    /// that are downloading the update check with the cluster before they install, and then stop.
    ///
    /// An abort does not stop a terminal that gets no response (three attempts within 30 s), is already running its
    /// install hook, received the offer from a URL or manually, or runs an old agent that does not check.
    Abort(SwitchArguments),
}

/// Sign an update offer for one artifact
///
/// Run this command on the machine that has the update key; it needs no network. Then start the rollout with `muster
/// rollout create`. The artifact must be identical to the file at the URLs.
#[derive(Args)]
pub(crate) struct SignArguments {
    /// Private update key, created by `muster keys create --update-key`
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The file that the terminals install
    #[arg(long, value_name = "FILE")]
    artifact: PathBuf,
    /// Firmware version, as in the agent's configuration; must be higher than the running version
    #[arg(long, value_name = "N")]
    firmware: u32,
    /// Rollback floor: the lowest version that a terminal accepts after it has booted this one
    #[arg(long, value_name = "N", default_value_t = 0)]
    floor: u32,
    /// Lot that receives the update; can be repeated
    #[arg(long = "lot", value_name = "LOT", conflicts_with = "sku", required_unless_present = "sku")]
    lots: Vec<LotId>,
    /// Target all lots of this SKU instead of listing lots
    #[arg(long, value_name = "TEXT")]
    sku: Option<String>,
    /// Artifact type, which selects the hook of the same name in the agent's `[update.install]`
    #[arg(long, value_name = "NAME")]
    kind: String,
    /// URL of the artifact (http:// or https://). Specify up to four; they are tried in order
    #[arg(long = "url", value_name = "URL", required = true)]
    urls: Vec<String>,
    /// How long the offer is valid, at most 3650d. This limits how long an attacker can replay an old offer
    #[arg(long = "for", value_name = "DURATION", default_value = "90d", value_parser = valid_for)]
    days: u64,
    /// Where to write the signed offer
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Args)]
pub(crate) struct SwitchArguments {
    /// Rollout ID (rol_…)
    rollout: RolloutId,
    #[command(flatten)]
    signature: Signature,
}

pub(crate) async fn run(global: &Global, command: RolloutCommand) -> Result<()> {
    match command {
        RolloutCommand::Sign(arguments) => sign(global, arguments),
        RolloutCommand::Create(arguments) => create::run(global, arguments).await,
        RolloutCommand::Status { rollout: Some(rollout), list } if list.devices => {
            devices::devices(global, rollout, list).await
        }
        RolloutCommand::Status { rollout, .. } => status(global, rollout).await,
        RolloutCommand::Retry(arguments) => switch(global, arguments, endpoints::RETRY_UPDATE).await,
        RolloutCommand::Push { arguments, .. } => switch(global, arguments, endpoints::PUSH_UPDATE).await,
        RolloutCommand::Group(arguments) => devices::group(global, arguments).await,
        RolloutCommand::Pause(arguments) => switch(global, arguments, endpoints::PAUSE_UPDATE).await,
        RolloutCommand::Resume { arguments, include } => resume(global, arguments, include).await,
        RolloutCommand::Abort(arguments) => switch(global, arguments, endpoints::ABORT_UPDATE).await,
    }
}

/// Parses the validity period of an offer into seconds.
fn valid_for(text: &str) -> Result<u64, String> {
    let seconds = times::span(text, Unit::Days).map_err(|error| error.to_string())?;
    match seconds {
        1..=VALID_SECONDS_MAX => Ok(seconds),
        _ => Err("expected 1 to 3650 days".to_owned()),
    }
}

fn sign(global: &Global, arguments: SignArguments) -> Result<()> {
    let key = load_update_key(&arguments.key)
        .context("cannot read the update key, which `muster keys create --update-key --dir …` creates")?;
    let (size, digest) = measure(&arguments.artifact)?;
    let mut id = [0; 16];
    OsEntropy.fill(&mut id);
    let scope = match arguments.sku {
        Some(sku) => UpdateScope::Sku(sku),
        None => UpdateScope::of_lots(arguments.lots),
    };
    let offer = Offer {
        rollout: RolloutId::from_bytes(id),
        scope,
        firmware: arguments.firmware,
        floor: arguments.floor,
        not_after: now().plus_millis(arguments.days * 1_000),
        size,
        digest,
        kind: arguments.kind,
        urls: arguments.urls,
    };
    let note = format!("firmware {} for {}. Public.", offer.firmware, offer.scope);
    let (rollout, firmware, not_after) = (offer.rollout, offer.firmware, offer.not_after);
    let signed = offer.sign(&key).map_err(usage)?;
    let text = armor::encode_bytes(Kind::UpdateOffer, &note, &signed.encode());
    nodes_client::files::write_public(&arguments.out, text.as_bytes())?;
    let sha384 = data_encoding::HEXLOWER.encode(&digest);
    let text = format!(
        "{rollout} offers firmware {firmware} ({size} bytes, SHA-384 {sha384:.16}…) for {}, until {not_after}\n\
         Next: muster rollout create {} --public-key {} --reason …",
        in_words(arguments.days),
        shell_word(&arguments.out),
        shell_word(arguments.key.with_file_name(UPDATE_PUBLIC_FILE))
    );
    global.answer(fields! { rollout, firmware, size, sha384, file: arguments.out }, &text)
}

/// Computes the size and SHA-384 digest of the artifact without loading it into memory.
fn measure(artifact: &Path) -> Result<(u64, [u8; 48])> {
    let reading = || format!("reading {}", artifact.display());
    let unread = |error: std::io::Error| usage(format!("{}: {error}", reading()));
    let mut file = std::fs::File::open(artifact).map_err(unread)?;
    if file.metadata().map_err(unread)?.is_dir() {
        return Err(unread(ErrorKind::IsADirectory.into()));
    }
    let (mut hash, mut size, mut buffer) = (Sha384::new(), 0, vec![0; 64 * 1024]);
    loop {
        match file.read(&mut buffer).with_context(reading)? {
            0 => return Ok((size, hash.finalize().into())),
            read => {
                hash.update(&buffer[..read]);
                size += read as u64;
            }
        }
    }
}

async fn switch(
    global: &Global,
    arguments: SwitchArguments,
    endpoint: Endpoint<RolloutId, SwitchUpdate, UpdateDone>,
) -> Result<()> {
    let SwitchArguments { rollout, signature } = arguments;
    let body = SwitchUpdate { by: Some(signature.by), reason: signature.reason };
    print_done(global, &global.api()?.post(endpoint.at(rollout), &body).await?)
}

async fn resume(global: &Global, arguments: SwitchArguments, lots: Vec<LotId>) -> Result<()> {
    if !lots.is_empty() {
        let Signature { by, reason } = &arguments.signature;
        let body = IncludeLots { lots, by: Some(by.clone()), reason: reason.clone() };
        let done = global.api()?.post(endpoints::INCLUDE_LOTS.at(arguments.rollout), &body).await?;
        if done.update.as_ref().is_some_and(|view| view.standing == RolloutStatus::Running) {
            return print_done(global, &done);
        }
    }
    switch(global, arguments, endpoints::RESUME_UPDATE).await
}

fn print_done(global: &Global, done: &UpdateDone) -> Result<()> {
    global.print(done, |done| {
        let (rollout, standing) = (done.rollout, done.update.as_ref().map_or("unknown here", progress));
        let before = if done.duplicate { " (unchanged)" } else { "" };
        format!("{rollout} is {standing}{before}, log index {}", done.index)
    })
}

async fn status(global: &Global, rollout: Option<RolloutId>) -> Result<()> {
    let api = global.api()?;
    match rollout {
        Some(rollout) => global.show(&api.get_whole(endpoints::SHOW_UPDATE.at(rollout)).await?, human),
        None => global.show(&api.get_whole(endpoints::UPDATES).await?, human_list),
    }
}

fn human_list(list: &UpdateList) -> String {
    if list.updates.is_empty() {
        return "no updates; sign one: muster rollout sign --help".to_owned();
    }
    let columns: &[Column<RolloutView>] = &[
        ("rollout", |view| view.rollout.to_string()),
        ("firmware", |view| view.firmware.to_string()),
        ("for", |view| view.scope.to_string()),
        ("status", |view| progress(view).to_owned()),
        ("phase", |view| {
            let stalled = if view.stalled.is_some() { " stalled" } else { "" };
            format!("{}/{}{stalled}", view.phase, view.rules.phases.len())
        }),
        ("offered", |view| view.offered.to_string()),
        ("installed", |view| view.installed.to_string()),
        ("failed", |view| failures(view).to_string()),
    ];
    let table = table(&list.updates, columns);
    let left_out =
        if list.left_out > 0 { format!("{} older rollouts omitted\n", list.left_out) } else { String::new() };
    let faults = list.updates.iter().filter_map(|view| {
        let fault = view.cannot_download.first()?;
        Some(format!(
            "{}: {} cannot download {}\n",
            view.rollout,
            counted(fault.devices, "device"),
            fault.reason
        ))
    });
    let held = list
        .updates
        .iter()
        .flat_map(|view| held_back(view).map(|(_, why)| format!("{}: {why}\n", view.rollout)));
    let canaries = list
        .updates
        .iter()
        .filter_map(|view| Some(format!("{}: {}\n", view.rollout, waiting_canaries(view)?)));
    format!("{table}{left_out}{}", faults.chain(held).chain(canaries).collect::<String>())
}

fn human(view: &RolloutView) -> String {
    let mut lines = vec![
        format!("{}  firmware {} for {}", view.rollout, view.firmware, view.scope),
        format!("status     {}{}", progress(view), waiting(view)),
        format!(
            "offer      {} of {} bytes, version floor {}, expires {}",
            view.kind,
            view.size,
            view.floor,
            when(view.not_after)
        ),
        format!("started    {}", when(view.created_at)),
        // The last operator who started, paused, resumed, retried or pushed the rollout.
        format!("changed by {}: {}", view.by, view.reason),
    ];
    lines.extend(first_phase(view));
    lines.extend(waiting_canaries(view).map(|it| format!("           {it}")));
    lines.extend(phase_lines(&view.rules.phases, view.phase));
    lines.extend(planned(view));
    lines.push(format!("offered    {}", view.offered));
    lines.push(format!("installed  {}", view.installed));
    lines.push(format!("pending    {}", pending(view)));
    for fault in &view.cannot_download {
        lines.push(format!("           {} cannot download {}", fault.devices, fault.reason));
    }
    lines.extend(obstacles(view).into_iter().map(|it| format!("           {it}")));
    lines.extend(held_back(view).map(|(lot, why)| {
        format!(
            "held back  {why}. If the image has it: muster rollout resume {} --include {lot} --reason …",
            view.rollout
        )
    }));
    lines.extend(view.failed.iter().map(|(code, count)| format!("failed     {count} {code}")));
    if let Some(end) = &view.end {
        lines.push(format!("ended      {} by {}: {}", when(end.at), end.by, end.reason));
    }
    lines.extend(devices::advice(view));
    lines.join("\n")
}

/// `present` is the current phase, counted from 1.
fn phase_lines(phases: &[RolloutPhase], present: u8) -> impl Iterator<Item = String> {
    phases.iter().zip(1_usize..).map(move |(phase, number)| {
        let mark = if number == usize::from(present) { "->" } else { "  " };
        let (part, lasts) = (percent(phase.permille) + "%", in_words(phase.seconds.into()));
        format!("phase   {mark} {number}: {part} of the terminals for {lasts}")
    })
}

/// When a rollout begins, and when terminals install it.
fn time_lines(not_before: Timestamp, windows: &[UpdateWindow], utc_offset: Option<i16>) -> Vec<String> {
    let mut lines = Vec::new();
    if not_before > Timestamp::ZERO {
        lines.push(format!("begins     {not_before}"));
    }
    if !windows.is_empty() {
        lines.push(format!("installs   {}, {}", windows_text(windows), windows::OWN_TIME));
    }
    if let Some(minutes) = utc_offset {
        let (sign, offset) = (if minutes < 0 { '-' } else { '+' }, windows::clock(minutes.unsigned_abs()));
        lines.push(format!("offset     UTC{sign}{offset} for agents that do not support install windows"));
    }
    lines
}

fn requires_line(version: u32) -> String {
    format!("requires   firmware {version} or later")
}

fn first_phase(view: &RolloutView) -> Option<String> {
    let first = view.plan.as_ref()?.first.as_ref()?;
    let mark = if view.phase == 0 { "->" } else { "  " };
    let group = first.group.as_ref().map_or_else(String::new, |group| format!(" of group {group}"));
    let devices = counted(first.devices.len(), "chosen device");
    Some(format!("first   {mark} {devices}{group} for {}", in_words(first.seconds.into())))
}

fn planned(view: &RolloutView) -> Vec<String> {
    let Some(plan) = &view.plan else { return Vec::new() };
    let mut lines = time_lines(plan.not_before, &plan.windows, plan.utc_offset_minutes);
    lines.extend(view.requires.map(requires_line));
    if view.attempt > 1 {
        lines.push(format!("attempt    {}", view.attempt));
    }
    if !view.without.is_empty() {
        lines.push(format!("excludes   {}, which another rollout covers", joined(&view.without, ", ")));
    }
    lines
}

fn waiting(view: &RolloutView) -> &'static str {
    if view.awaits_results && view.standing == RolloutStatus::Running {
        ": the phase's time is over, but too few terminals run the new version yet"
    } else {
        ""
    }
}

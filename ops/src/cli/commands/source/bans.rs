//! `muster source ban`, `unban`, `bans`.

use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::end;
use anyhow::Result;
use clap::Args;
use events::ids::SourceId;
use nodes_api::{BanSource, UnbanSource, endpoints};
use nodes_client::exit::usage;
use ops_present::listing::{Listing, pages};
use ops_present::output::Column;
use ops_present::times;
use projector::view::BanView;

/// Ban a source on all nodes and close its connections
///
/// The cluster rejects messages from the source's terminals. They keep retrying and resume when the ban ends. To
/// restrict a single terminal, use `muster device restrict` instead, because a banned terminal cannot learn that it
/// was reinstated.
#[derive(Args)]
pub(crate) struct BanArguments {
    /// `<region>.<source>`, or the device ID of a terminal that logs in through NATS auth callout
    source: SourceId,
    /// Lift the ban after this duration, such as 30min, 12h or 7d [default: never]
    #[arg(long = "for", value_name = "TIME", value_parser = times::lasting)]
    lasts: Option<std::time::Duration>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
}

/// Lift the ban on a source
///
/// The source's flags are closed, and automation is suspended for it for one hour.
#[derive(Args)]
pub(crate) struct UnbanArguments {
    /// `<region>.<source>`, or the device ID of a terminal that logs in through NATS auth callout
    source: SourceId,
    #[command(flatten)]
    signature: Signature,
}

pub(super) async fn ban(global: &Global, arguments: BanArguments) -> Result<()> {
    let BanArguments { source, lasts, signature: Signature { reason, by }, consent: _ } = arguments;
    if lasts.is_some_and(|lasts| lasts.as_secs() == 0) {
        return Err(usage("--for: expected at least one second"));
    }
    let ban = BanSource { by, reason, for_seconds: lasts.map(|lasts| lasts.as_secs()) };
    let done = global.api()?.post(endpoints::BAN.at(&source), &ban).await?;
    pages::warn(done.warning.as_deref());
    let lasts = ban
        .for_seconds
        .map_or_else(|| "indefinitely".to_owned(), |seconds| format!("for {}", times::in_words(seconds)));
    global.print(&done, |done| match done.duplicate {
        true => format!("{source} is already banned"),
        false => format!(
            "{source} is banned at log index {}, {lasts}. `muster source unban {source} --reason …` lifts the ban",
            done.index
        ),
    })
}

pub(super) async fn unban(global: &Global, arguments: UnbanArguments) -> Result<()> {
    let UnbanArguments { source, signature: Signature { reason, by } } = arguments;
    let done = global.api()?.post(endpoints::UNBAN.at(&source), &UnbanSource { by, reason }).await?;
    pages::warn(done.warning.as_deref());
    global.print(&done, |done| match done.duplicate {
        true => format!("{source} is not banned; nothing changed"),
        false => format!("{source} may connect again as of log index {}", done.index),
    })
}

pub(super) async fn list(global: &Global) -> Result<()> {
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print(&global.api()?, endpoints::BANS, usize::MAX, "ban").await
}

const COLUMNS: &[Column<BanView>] = &[
    ("source", |ban| ban.source.to_string()),
    ("since", |ban| ban.at.to_string()),
    ("until", |ban| end(ban.until)),
    ("cause", |ban| ban.cause.to_string()),
];

//! `muster source ban`, `unban`, `bans`.

use crate::cli::lists::Consent;
use crate::cli::time_text::end;
use crate::cli::{Global, Signature};
use anyhow::Result;
use clap::Args;
use control::exit::usage;
use control::listing::{Listing, pages};
use control::output::Column;
use control::times;
use events::ids::SourceId;
use nodes::api::shapes::{BanPage, BanSource, Done, UnbanSource};
use projector::view::BanView;

/// Refuse a source everywhere, and cut its connections
///
/// From now on the messages of its terminals are refused; they keep trying, and can go on after the ban. To restrict a
/// single terminal, use `muster device restrict`: a ban would also prevent it from learning that it may go on.
#[derive(Args)]
pub(crate) struct BanArguments {
    /// `<region>.<source>`, or the device id of a terminal that logs in at the gate
    source: SourceId,
    /// End the ban after this time, such as 30min, 12h or 7d [default: no end]
    #[arg(long = "for", value_name = "TIME", value_parser = times::lasting)]
    lasts: Option<std::time::Duration>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    signature: Signature,
}

/// Let a banned source in again
///
/// The findings about it are closed, and automation leaves it alone for an hour.
#[derive(Args)]
pub(crate) struct UnbanArguments {
    /// `<region>.<source>`, or the device id of a terminal that logs in at the gate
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
    let done: Done = global.api()?.post(&format!("/v1/sources/{source}/ban"), &ban).await?;
    pages::warn(done.warning.as_deref());
    let lasts = ban
        .for_seconds
        .map_or_else(|| "without end".to_owned(), |seconds| format!("for {}", times::in_words(seconds)));
    global.print(&done, |done| match done.duplicate {
        true => format!("{source} was banned already"),
        false => format!(
            "{source} is banned at log index {}, {lasts}. `muster source unban {source} --reason …` lets it in again",
            done.index
        ),
    })
}

pub(super) async fn unban(global: &Global, arguments: UnbanArguments) -> Result<()> {
    let UnbanArguments { source, signature: Signature { reason, by } } = arguments;
    let done: Done =
        global.api()?.post(&format!("/v1/sources/{source}/unban"), &UnbanSource { by, reason }).await?;
    pages::warn(done.warning.as_deref());
    global.print(&done, |done| match done.duplicate {
        true => format!("{source} is not banned; nothing changed"),
        false => format!("{source} may connect again, since log index {}", done.index),
    })
}

pub(super) async fn list(global: &Global) -> Result<()> {
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print::<BanPage>(&global.api()?, "/v1/bans", &[], usize::MAX, "ban").await
}

const COLUMNS: &[Column<BanView>] = &[
    ("source", |ban| ban.source.to_string()),
    ("since", |ban| ban.at.to_string()),
    ("until", |ban| end(ban.until)),
    ("why", |ban| ban.cause.to_string()),
];

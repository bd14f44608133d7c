//! `muster source ban`, `unban`, `bans`.

use crate::cli::Global;
use anyhow::Result;
use clap::Args;
use control::exit::{USAGE, coded};
use control::listing::{Column, Listing, pages};
use control::times;
use events::ids::SourceId;
use events::time::Timestamp;
use nodes::api::shapes::{BanPage, BanSource, Done, UnbanSource};
use projector::view::BanView;

/// Refuse a source everywhere and end its connections. From now on the messages of its terminals are refused; they
/// keep trying, and can go on after the ban. To restrict a single terminal, use `muster device restrict`: a ban would
/// also prevent it from learning that it may go on.
#[derive(Args)]
pub(crate) struct BanArguments {
    /// `<region>.<source>`, or the device id of a terminal that logs in at the gate
    source: SourceId,
    /// End the ban after this time, such as 30min, 12h or 7d [default: no end]
    #[arg(long = "for", value_name = "TIME", value_parser = times::lasting)]
    lasts: Option<std::time::Duration>,
    #[command(flatten)]
    said: Said,
}

/// Let a banned source in again. The findings about it are closed, and automation leaves it alone for an hour.
#[derive(Args)]
pub(crate) struct UnbanArguments {
    /// `<region>.<source>`, or the device id of a terminal that logs in at the gate
    source: SourceId,
    #[command(flatten)]
    said: Said,
}

#[derive(Args)]
struct Said {
    /// Why; the log keeps it
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Who says so; the log keeps it
    #[arg(long, value_name = "NAME", env = "USER", default_value = "operator")]
    by: String,
}

pub(super) async fn ban(global: &Global, arguments: BanArguments) -> Result<()> {
    let BanArguments { source, lasts, said: Said { reason, by } } = arguments;
    if lasts.is_some_and(|lasts| lasts.as_secs() == 0) {
        return Err(coded(USAGE, "--for: expected at least one second"));
    }
    let ban = BanSource { by, reason, for_seconds: lasts.map(|lasts| lasts.as_secs()) };
    let done: Done = global.api()?.post(&format!("/v1/sources/{source}/ban"), &ban).await?;
    pages::warn(done.warning.as_deref());
    let lasts = ban
        .for_seconds
        .map_or_else(|| "without end".to_owned(), |seconds| format!("for {}", times::in_words(seconds)));
    global.format().print(&done, |done| match done.duplicate {
        true => format!("{source} was banned already"),
        false => format!(
            "{source} is banned at log index {}, {lasts}. `muster source unban {source} --reason …` lets it in again",
            done.index
        ),
    })
}

pub(super) async fn unban(global: &Global, arguments: UnbanArguments) -> Result<()> {
    let UnbanArguments { source, said: Said { reason, by } } = arguments;
    let done: Done =
        global.api()?.post(&format!("/v1/sources/{source}/unban"), &UnbanSource { by, reason }).await?;
    pages::warn(done.warning.as_deref());
    global.format().print(&done, |done| match done.duplicate {
        true => format!("{source} is not banned; nothing changed"),
        false => format!("{source} may connect again, since log index {}", done.index),
    })
}

pub(super) async fn list(global: &Global) -> Result<()> {
    let listing = Listing::new(global.format(), COLUMNS);
    listing.print::<BanPage>(&global.api()?, "/v1/bans", &[], usize::MAX, "ban").await
}

const COLUMNS: &[Column<BanView>] = &[
    Column { head: "source", cell: |ban| ban.source.to_string() },
    Column { head: "since", cell: |ban| ban.at.to_string() },
    Column {
        head: "until",
        cell: |ban| match ban.until {
            Timestamp::ZERO => "without end".to_owned(),
            until => until.to_string(),
        },
    },
    Column { head: "why", cell: |ban| ban.cause.to_string() },
];

//! `muster license renew`.

use super::{change, has_moved, report, show};
use crate::cli::shared::durations::{later_log_time, span, until};
use crate::cli::shared::options::{Global, Signature};
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::Args;
use events::ids::{LicenseId, LogIndex};
use events::time::Timestamp;
use nodes_api::endpoint::Address;
use nodes_api::{LicenseDone, MIN_INDEX, RefusalCode, RenewLicense, endpoints};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, coded, refusal_of, usage};
use ops_present::exit_code::code_of;
use ops_present::interrupt::Interrupt;
use ops_present::times::{self, Unit, now};
use projector::view::{LicenseMove, LicenseState, LicenseView};
use std::collections::BTreeSet;

#[derive(Args)]
pub(crate) struct RenewArguments {
    /// License ID (lic_…)
    license: LicenseId,
    #[command(flatten)]
    end: End,
    /// Do not warn about an end date that is 25 or more years away
    #[arg(long = "allow-distant-date")]
    far_off: bool,
    #[command(flatten)]
    signature: Signature,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct End {
    /// Number of days to add
    ///
    /// The days are added to the paid end date, even after a cancellation, or to the current time if that date has
    /// passed. Concurrent renewals add up. To retry a failed command, use --until with the time from its error
    /// message.
    #[arg(long, value_name = "DAYS", value_parser = span(Unit::Days))]
    days: Option<u64>,
    /// New end date or time, such as 2027-12-31 or 2027-12-31T12:00:00Z
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Make the license never expire
    #[arg(long)]
    endless: bool,
}

pub(super) async fn run(global: &Global, api: &Api, arguments: RenewArguments) -> Result<()> {
    let RenewArguments { license, end, far_off, signature: Signature { reason, by } } = arguments;
    let request = |expires| RenewLicense { expires, by: Some(by.clone()), reason: reason.clone() };
    let done = match (end.days, &end.until) {
        (Some(seconds), _) => {
            let now = now();
            let checked = |end: Timestamp| {
                times::plausible(end, now, far_off).map_err(|why| {
                    usage(format!("--days: {why}; for a date such as 2027-12-31, use --until"))
                })
            };
            let millis = seconds.saturating_mul(1_000);
            // Validate the number of days before contacting the cluster.
            checked(now.plus_millis(millis))?;
            extend(api, license, millis, |end| checked(end).map(request)).await?
        }
        (None, Some(text)) => {
            change(api, license, endpoints::RENEW_LICENSE, &request(until(text, far_off)?)).await?
        }
        (None, None) => change(api, license, endpoints::RENEW_LICENSE, &request(Timestamp::ZERO)).await?,
    };
    let ends = when(done.license.expires);
    report(global, &done, &format!("{license} ends {ends}"))
}

/// Extends a license. After a concurrent change, the time is added to the new end date.
async fn extend(
    api: &Api,
    license: LicenseId,
    mut millis: u64,
    request_for: impl Fn(Timestamp) -> Result<RenewLicense>,
) -> Result<LicenseDone> {
    let interrupt = Interrupt::watch_write()?;
    loop {
        let read = interrupt.or_result_of(show(api, license)).await?;
        let paid = read.paid_until().unwrap_or(read.expires);
        if paid == Timestamp::ZERO && read.cancellation.is_some() {
            let why = "had no end before its cancellation, so there is nothing to add days to; pass --endless or --until";
            return Err(coded(REFUSED, format!("{license} {why}")));
        }
        let log_time = if read.state == LicenseState::Expired { later_log_time(api).await } else { None };
        let (since, from) = (last_change(&read), paid.max(read.expires).max(log_time.unwrap_or_else(now)));
        let end = interrupt.or_result_of(after_unpaid_time(api, license, from, millis)).await?;
        let request = request_for(end)?;
        let write = async {
            let is_changed = || async { Ok(last_change(&show(api, license).await?) > since) };
            let done = api
                .post_unless_changed(endpoints::RENEW_LICENSE.at(license), &request, since, is_changed)
                .await?;
            let Some(mut done): Option<LicenseDone> = done else { return Ok(None) };
            if !has_moved(&done) {
                // The node may have answered before it applied the entry.
                done.license = api
                    .get(endpoints::SHOW_LICENSE.at(license).with_common(&[(MIN_INDEX, done.index)]))
                    .await?;
            }
            Ok(Some(done))
        };
        let done = interrupt.or_result_of(write).await.map_err(|error| match code_of(&error) {
            REFUSED => error,
            // Warn against a plain retry, which would add the days to the new end date.
            _ => error.context(format!(
                "the days may have been added; check with `muster license show`. To retry safely, pass `--until \
                 {}` instead of --days",
                request.expires
            )),
        })?;
        let Some(done) = done else { continue };
        millis = millis.saturating_sub(added_millis(&done, from));
        if millis == 0 {
            return Ok(LicenseDone { duplicate: !has_moved(&done), ..done });
        }
    }
}

/// The date that adds this much time after `from`. Later periods are paid already, and do not count.
async fn after_unpaid_time(api: &Api, license: LicenseId, from: Timestamp, millis: u64) -> Result<Timestamp> {
    let payments = match api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await {
        Ok(details) => details.payments,
        // Older nodes have no ledgers.
        Err(error) if code_of(&error) == REFUSED || refusal_of(&error) == Some(RefusalCode::NotFound) => {
            Vec::new()
        }
        Err(error) => return Err(error),
    };
    let periods =
        payments.iter().filter(|it| !it.refunded && !it.superseded).filter_map(|it| it.starts.zip(it.until));
    let mut end = from.plus_millis(millis);
    let mut covered = from;
    for (starts, until) in BTreeSet::from_iter(periods.filter(|(starts, _)| *starts > from)) {
        if starts < end {
            end = end.plus_millis(until.millis_since(starts.max(covered)));
            covered = covered.max(until);
        }
    }
    Ok(end)
}

fn last_change(license: &LicenseView) -> LogIndex {
    license.moves.last().map_or(license.created, |last| last.index)
}

/// The time that this renewal added, where `from` is the end date that was read before it. This can be less than
/// requested, because an older cluster allows another renewal in between.
fn added_millis(done: &LicenseDone, from: Timestamp) -> u64 {
    let mut before = from;
    for moved in &done.license.moves {
        match moved.what {
            LicenseMove::Renewed { expires } if moved.index == done.index => {
                return expires.millis_since(before);
            }
            // Ignore renewals from before a cancellation.
            LicenseMove::Renewed { .. } if moved.cancelled => before = from,
            // An undo, a refund or the end of a pause can move the end date back, so only the latest end date counts.
            LicenseMove::Renewed { expires } => before = from.max(expires),
            _ => {}
        }
    }
    0
}

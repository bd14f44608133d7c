//! The `muster license` commands for payments, holds and cancellations.

use super::statement::report;
use crate::cli::shared::code_input::code_or_id;
use crate::cli::shared::confirmation::{ask_despite, refuse_if_warned};
use crate::cli::shared::durations::{refuse_distant, span};
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use events::ids::LicenseId;
use events::span::SpanError;
use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::billing::{LiftHold, PlaceHold, RecordPayment, RefundPayment, SetCancellation};
use nodes_api::{SwitchLicense, endpoints};
use nodes_client::Api;
use nodes_client::confirmation::Confirmation;
use nodes_client::exit::usage;
use ops_present::listing::pages;
use ops_present::times::{self, TimeError, TimeRole, Unit, now};
use projector::view::PaymentView;

#[derive(Subcommand)]
pub(crate) enum LedgerCommand {
    /// Record a payment: a period, credit, or a code
    ///
    /// A payment never shortens a license, and keeps a cancellation. It lifts only the hold `unpaid` that has its reference.
    /// Credit is used only while no period covers the license.
    #[command(group(ArgGroup::new("time").required(true).args(["until", "duration", "endless", "credit", "code"])))]
    Pay {
        /// License ID (lic_…)
        license: LicenseId,
        /// Your ID of the payment, such as an invoice number. Repeating it changes nothing
        #[arg(long, value_name = "TEXT", required_unless_present = "code")]
        reference: Option<String>,
        /// Redeem an unused code: the one with this ID (lic_…), or else the one on standard input
        #[arg(long, value_name = "ID", num_args = 0..=1, action = clap::ArgAction::Set, conflicts_with_all = ["reference", "from", "plan", "goodwill"])]
        code: Option<Vec<LicenseId>>,
        /// Length of the period that starts at --from, such as 30d
        #[arg(long = "for", value_name = "DURATION", value_parser = paid_length)]
        duration: Option<u64>,
        /// First day of the period, or an exact time; required with --for [default: now]
        #[arg(long, value_name = "TIME", value_parser = |text: &str| times::time(text, now(), TimeRole::Start), conflicts_with = "credit")]
        from: Option<Timestamp>,
        /// Last day of the period, or an exact time
        #[arg(long, value_name = "TIME", value_parser = |text: &str| times::time(text, now(), TimeRole::End))]
        until: Option<Timestamp>,
        /// The period has no end
        #[arg(long)]
        endless: bool,
        /// Credit instead of a period, such as 14d; a plain number means days
        #[arg(long, value_name = "TIME", value_parser = span(Unit::Days))]
        credit: Option<u64>,
        /// The plan that the period pays for [default: the license keeps its plan]
        #[arg(long, value_name = "NAME", conflicts_with = "credit")]
        plan: Option<String>,
        /// The period is not paid for, as for a customer who will pay later
        #[arg(long, conflicts_with_all = ["credit", "plan"])]
        goodwill: bool,
        /// Accept a date 25 or more years away, or as much credit
        #[arg(long, conflicts_with = "code")]
        allow_distant_date: bool,
        #[command(flatten)]
        _consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
    /// Refund one payment, and keep all others
    Refund {
        /// License ID (lic_…)
        license: LicenseId,
        /// The payment's reference, as shown by `muster license statement`
        #[arg(long, value_name = "TEXT")]
        reference: String,
        #[command(flatten)]
        _consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
    /// Place a hold, which stops service until it ends or is lifted
    Hold {
        /// License ID (lic_…)
        license: LicenseId,
        /// Only a pause extends the license
        #[arg(value_parser = ["unpaid", "pause", "fraud"], ignore_case = true)]
        name: String,
        /// First day of the hold, or an exact time [default: now]
        #[arg(long, value_name = "TIME", value_parser = start)]
        from: Option<Timestamp>,
        /// When service resumes: a day, a time, or a duration from now
        #[arg(long, value_name = "TIME", value_parser = start)]
        until: Option<Timestamp>,
        /// Length of the hold, such as 14d
        #[arg(long = "for", value_name = "DURATION", value_parser = span(Unit::Days), conflicts_with = "until")]
        duration: Option<u64>,
        /// Your ID of the cause, such as an invoice number
        #[arg(long, value_name = "TEXT")]
        reference: Option<String>,
        #[command(flatten)]
        _consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
    /// Lift the holds of one name, and keep all others
    Lift {
        /// License ID (lic_…)
        license: LicenseId,
        /// The name of the hold
        #[arg(value_parser = ["unpaid", "pause", "fraud", "suspension"], ignore_case = true)]
        name: String,
        /// Lift only the hold with this reference
        #[arg(long, value_name = "TEXT")]
        reference: Option<String>,
        #[command(flatten)]
        _consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
    /// Cancel a license, or move or withdraw its cancellation
    #[command(group(ArgGroup::new("change").required(true).args(["now", "on", "at_period_end", "withdraw"])))]
    Cancellation {
        /// License ID (lic_…)
        license: LicenseId,
        /// Last day of the license, or an exact time
        #[arg(long, value_name = "TIME", value_parser = future_end)]
        on: Option<Timestamp>,
        /// End the license immediately
        #[arg(long)]
        now: bool,
        /// End the license with its paid time, including later pauses and credit, but without a grace period
        #[arg(long)]
        at_period_end: bool,
        /// Let the license run until the end of its paid time
        #[arg(long)]
        withdraw: bool,
        #[command(flatten)]
        _consent: Consent,
        #[command(flatten)]
        signature: Signature,
    },
}

pub(super) async fn run(global: &Global, api: &Api, command: LedgerCommand) -> Result<()> {
    let changed = match command {
        LedgerCommand::Pay { license, reference: None, code, signature, .. } => {
            let request = code_or_id(code.into_iter().flatten().next(), signature)?;
            let send = || api.post(endpoints::REDEEM_CODE.at(license), &request);
            refuse_if_warned(send()).await?;
            send().await?
        }
        LedgerCommand::Pay {
            license,
            reference: Some(reference),
            from,
            duration,
            until,
            endless,
            credit,
            plan,
            goodwill,
            allow_distant_date,
            signature: Signature { reason, by },
            ..
        } => {
            // A guessed start would overlap another period, or leave a gap after a refund or a lifted pause.
            if duration.is_some() && from.is_none() {
                return Err(usage(
                    "--for needs the period's first day in --from. To add time after all paid time, use --credit instead",
                ));
            }
            let request = RecordPayment {
                reference,
                starts: from,
                until: until.or(end_after(from, duration)),
                endless,
                credit_seconds: credit,
                plan,
                goodwill,
                trial: false,
                by: Some(by),
                reason,
            };
            for time in [from, request.until, end_after(None, credit)].into_iter().flatten() {
                refuse_distant(time, allow_distant_date)?;
            }
            // The payment reports an unknown license or a missing permission itself.
            if let Ok(before) = api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await
                && let Some(warning) = overlap_warning(&before.payments, &request)
            {
                match Confirmation::current() {
                    Confirmation::AtTerminal => ask_despite(&warning)?,
                    _ => pages::warn(Some(&warning)),
                }
            }
            api.post(endpoints::RECORD_PAYMENT.at(license), &request).await?
        }
        LedgerCommand::Refund { license, reference, signature: Signature { reason, by }, .. } => {
            api.post(
                endpoints::REFUND_PAYMENT.at(license),
                &RefundPayment { reference, by: Some(by), reason },
            )
            .await?
        }
        LedgerCommand::Hold {
            license,
            name,
            duration,
            from,
            until,
            reference,
            signature: Signature { reason, by },
            ..
        } => {
            let until = until.or(end_after(from, duration));
            if until.is_none() && name.eq_ignore_ascii_case("pause") {
                return Err(usage("a pause needs --until or --for"));
            }
            let request = PlaceHold { name, reference, starts: from, until, by: Some(by), reason };
            api.post(endpoints::PLACE_HOLD.at(license), &request).await?
        }
        LedgerCommand::Lift { license, name, reference, signature: Signature { reason, by }, .. } => {
            api.post(
                endpoints::LIFT_HOLD.at(license),
                &LiftHold { name, index: None, reference, by: Some(by), reason },
            )
            .await?
        }
        LedgerCommand::Cancellation {
            license, withdraw: true, signature: Signature { reason, by }, ..
        } => {
            api.post(endpoints::WITHDRAW_CANCELLATION.at(license), &SwitchLicense { by: Some(by), reason })
                .await?
        }
        LedgerCommand::Cancellation {
            license,
            on,
            at_period_end,
            signature: Signature { reason, by },
            ..
        } => {
            api.post(
                endpoints::SET_CANCELLATION.at(license),
                &SetCancellation { ends: on, at_period_end, by: Some(by), reason },
            )
            .await?
        }
    };
    report(global, &changed)
}

/// Periods do not add up, so an overlap is either a plan change or a wrong date.
fn overlap_warning(payments: &[PaymentView], new: &RecordPayment) -> Option<String> {
    if new.goodwill || payments.iter().any(|it| it.reference.as_ref() == Some(&new.reference)) {
        return None;
    }
    let paid = payments.iter().filter(|it| !it.refunded && !it.superseded && !it.goodwill);
    let overlaps = Vec::from_iter(paid.filter_map(|other| {
        let from = new.starts.unwrap_or_else(now).max(other.starts?);
        let to = other.until.into_iter().fold(new.until?, Ord::min);
        // Consecutive invoices often share a day.
        let tolerance = if new.plan.is_none() || new.plan == other.plan { DAY_MILLIS } else { 0 };
        let name = other.reference.as_ref().filter(|_| to > from.plus_millis(tolerance))?;
        let plan = other.plan.as_deref().unwrap_or("service");
        Some(format!("{name} already pays for {plan} from {from} to {to}; "))
    }));
    (!overlaps.is_empty())
        .then(|| overlaps.concat() + "periods do not add up, and the one that starts last decides the plan")
}

/// The length of paid time, in seconds. An average month or year could end before the calendar's does.
pub(super) fn paid_length(text: &str) -> Result<u64, String> {
    const ADVICE: &str = "give days, such as 30d, or the last day in --until";
    match times::span(text, Unit::Days) {
        Ok(0) => Err("the duration must be more than 0".to_owned()),
        Ok(seconds) if seconds > 28 * 86_400 && seconds % 86_400 != 0 => {
            Err(format!("months and years differ in length; {ADVICE}"))
        }
        Err(SpanError::Ambiguous { text, .. }) => Err(format!("`{text}` is ambiguous; {ADVICE}")),
        result => result.map_err(|why| why.to_string()),
    }
}

pub(super) fn end_after(start: Option<Timestamp>, seconds: Option<u64>) -> Option<Timestamp> {
    Some(start.unwrap_or_else(now).plus_millis(seconds?.saturating_mul(1_000)))
}

fn start(text: &str) -> Result<Timestamp, TimeError> {
    times::plausible(times::time(text, now(), TimeRole::Start)?, now(), false)
}

pub(super) fn future_end(text: &str) -> Result<Timestamp, TimeError> {
    times::end(text, now(), false)
}

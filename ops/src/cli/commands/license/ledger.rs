//! The `muster license` commands for payments, holds and cancellations.

use super::statement::report;
use crate::cli::shared::durations::span;
use crate::cli::shared::lists::Consent;
use crate::cli::shared::options::{Global, Signature};
use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use control::times::{self, TimeError, TimeRole, Unit, now};
use events::ids::LicenseId;
use events::time::Timestamp;
use nodes_api::billing::{LiftHold, PlaceHold, RecordPayment, RefundPayment, SetCancellation};
use nodes_api::{SwitchLicense, endpoints};
use nodes_client::Api;

#[derive(Subcommand)]
pub(crate) enum LedgerCommand {
    /// Record a payment: a period, or credit
    ///
    /// A payment never shortens a license, lifts no hold, and keeps a cancellation. Credit is used only while no period
    /// covers the license.
    #[command(group(ArgGroup::new("time").required(true).args(["until", "endless", "credit"])))]
    Pay {
        /// License ID (lic_…)
        license: LicenseId,
        /// Your ID of the payment, such as an invoice number. Repeating it changes nothing
        #[arg(long, value_name = "TEXT")]
        reference: String,
        /// First day of the period, or an exact time [default: now]
        #[arg(long, value_name = "TIME", value_parser = start, conflicts_with = "credit")]
        from: Option<Timestamp>,
        /// Last day of the period, or an exact time
        #[arg(long, value_name = "TIME", value_parser = end)]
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
        #[arg(long, value_name = "TIME", value_parser = start, required_if_eq("name", "pause"))]
        until: Option<Timestamp>,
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
    /// Move a cancellation to any date, or withdraw it
    #[command(group(ArgGroup::new("change").required(true).args(["on", "at_period_end", "withdraw"])))]
    Cancellation {
        /// License ID (lic_…)
        license: LicenseId,
        /// Last day of the license, or an exact time
        #[arg(long, value_name = "TIME", value_parser = future_end)]
        on: Option<Timestamp>,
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
        LedgerCommand::Pay {
            license,
            reference,
            from,
            until,
            endless,
            credit,
            plan,
            goodwill,
            signature: Signature { reason, by },
            ..
        } => {
            let request = RecordPayment {
                reference,
                starts: from,
                until,
                endless,
                credit_seconds: credit,
                plan,
                goodwill,
                by: Some(by),
                reason,
            };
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
            from,
            until,
            reference,
            signature: Signature { reason, by },
            ..
        } => {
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

fn start(text: &str) -> Result<Timestamp, TimeError> {
    times::plausible(times::time(text, now(), TimeRole::Start)?, now(), false)
}

pub(super) fn end(text: &str) -> Result<Timestamp, TimeError> {
    times::plausible(times::time(text, now(), TimeRole::End)?, now(), false)
}

fn future_end(text: &str) -> Result<Timestamp, TimeError> {
    times::end(text, now(), false)
}

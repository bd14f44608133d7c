//! A license with its payments and holds, as API version 2 shows it.

use super::api_types::Cancellation;
use super::license_timeline::SegmentView;
use crate::apply::changes::{LicenseMoveView, PlanChange};
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::projector::Projector;
use crate::state::ledger::{Entry, Fact, Hold, Ledger, PeriodTerms};
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::{CodeBatchId, DeviceId, LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::Event;
use events::vocabulary::billing::{End, HoldName, LedgerChange};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What follows from a license's payments, holds and cancellation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LicenseTerm {
    /// `active`, `paused`, `on_hold`, `not_started`, `expired`, `cancelled` or `converted`. Later versions may add more.
    pub status: String,
    /// When it ends, or ended, without the grace period. Null if it is `endless`, or if no paid time has started.
    pub ends: Option<Timestamp>,
    pub endless: bool,
    /// Like `ends`, but without the cancellation.
    pub paid_until: Option<Timestamp>,
    /// The start of a later period, which follows unpaid time.
    pub paid_again_at: Option<Timestamp>,
    /// Unused credit. `ends` includes it.
    pub credit_seconds: u64,
    /// The date of its cancellation, which may be after `ends`.
    pub cancels_at: Option<Timestamp>,
    /// `cancels_at` follows the end of the paid time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancels_at_period_end: bool,
    /// Service continues after `ends` until this time, because the plan has a grace period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_until: Option<Timestamp>,
}

impl LicenseTerm {
    /// Like `status`, but `starts_later` for a license that is paid only for a later period.
    #[must_use]
    pub fn stage(&self) -> &str {
        match self.status.as_str() {
            "expired" | "not_started" if self.paid_again_at.is_some() => "starts_later",
            status => status,
        }
    }
}

/// A license, with or without a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LicenseDetails {
    pub license: LicenseId,
    /// The value for `Muster-Unchanged-Since`.
    pub version: LogIndex,
    pub reference: Option<String>,
    pub customer: Option<String>,
    pub device: Option<DeviceId>,
    pub device_label: Option<String>,
    /// False if no code was ever issued for it.
    pub has_code: bool,
    pub plan: String,
    /// Those of the plan, and the add-ons.
    pub entitlements: Vec<String>,
    /// The add-ons that have no end.
    pub add_ons: Vec<String>,
    /// The end of each other add-on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub temporary_add_ons: BTreeMap<String, Timestamp>,
    /// The latest end that was requested for such an add-on while it already lasted longer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shorter_add_ons: BTreeMap<String, Timestamp>,
    /// The lifetime of its license tokens.
    pub lease_seconds: u32,
    pub next_plan: Option<PlanChange>,
    pub reseller: String,
    pub batch: CodeBatchId,
    pub created_at: Timestamp,
    pub term: LicenseTerm,
    pub cancellation: Option<Cancellation>,
    /// The license, or its unused code, that has the paid time of a `converted` license.
    pub successor: Option<LicenseId>,
    /// What it has from now on, up to the end of its service, in order and without gaps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<SegmentView>,
    /// In the order in which they were recorded. Entries are merged 400 days after they have ended.
    pub payments: Vec<PaymentView>,
    pub holds: Vec<HoldView>,
    /// Its history, without routine payments.
    pub changes: Vec<LicenseMoveView>,
    /// The `index` of the latest change that can be undone.
    pub undoable: Option<LogIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PaymentView {
    /// `period`; `credit`; `refund`, for a refund whose payment is unknown; or `end_set`, for an end date that API
    /// version 1 set. Later versions may add more.
    pub kind: String,
    pub reference: Option<String>,
    pub index: LogIndex,
    pub recorded_at: Timestamp,
    pub starts: Option<Timestamp>,
    /// Null for credit, and for a period without an end.
    pub until: Option<Timestamp>,
    pub credit_seconds: Option<u64>,
    pub refunded: bool,
    /// A later `end_set` has replaced its time.
    pub superseded: bool,
    /// The plan that the payment names. A code has the plan of its batch instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The period was granted without a payment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub goodwill: bool,
    /// The period is a trial of its `plan`. It is `goodwill` too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trial: bool,
    /// The `index` of the refund, with which it can be undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refund_index: Option<LogIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HoldView {
    /// `unpaid`, `pause`, `fraud` or `suspension`. Later versions may add more.
    pub name: String,
    /// `scheduled`, `active` or `ended`.
    pub status: String,
    /// Null if every caller may lift it.
    pub owner: Option<String>,
    pub reference: Option<String>,
    pub index: LogIndex,
    pub starts: Timestamp,
    /// When it ends, or when it was lifted.
    pub until: Option<Timestamp>,
    pub reason: Option<String>,
}

/// A plan in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PlanView {
    pub name: String,
    pub entitlements: Vec<String>,
    /// The lifetime of the license tokens of new licenses.
    pub lease_seconds: u32,
    /// How long service continues after a paid period has run out.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(required = false))]
    pub grace_seconds: u32,
}

impl HoldView {
    /// Whether it is active or scheduled.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.status != "ended"
    }
}

impl Projector {
    #[must_use]
    pub fn license_details(&self, license: &LicenseId) -> Option<LicenseDetails> {
        self.license_details_numbered(self.state.license_by_id(license)?)
    }

    #[must_use]
    pub fn license_details_numbered(&self, at: u32) -> Option<LicenseDetails> {
        let state = &self.state;
        let license = state.licenses.get(at)?;
        let plan = state.plan_of(license)?;
        let ledger = state.ledger(at);
        let handle = state.attached_handle(at);
        let payments = ledger.entries.iter().enumerate();
        let context = state.plan_context(license.subscription.plan);
        let temporary_add_ons = context.add_on_ends;
        let mut add_ons = state.add_ons_of(license);
        add_ons.retain(|name| !temporary_add_ons.contains_key(name));
        let term = self.term(at, &ledger);
        let references = References::of(&ledger);
        Some(LicenseDetails {
            timeline: self.segments(license, &ledger, term.grace_until),
            license: state.id_of_license(at)?,
            version: state.last_license_change(at).unwrap_or_default().max(license.created),
            reference: state.references.get(license.code).map(str::to_owned),
            customer: state.additions.billing.customers.get(at).map(str::to_owned),
            device: handle.map(|handle| state.device_at(handle)),
            device_label: handle.and_then(|handle| state.labels.get(handle.slot())).map(str::to_owned),
            has_code: state.has_code(at),
            plan: plan.name.clone(),
            entitlements: plan.entitlements.clone(),
            lease_seconds: plan.lease_seconds,
            add_ons,
            temporary_add_ons,
            shorter_add_ons: context.shorter_add_on_ends,
            next_plan: state
                .plan_in(license.subscription.next_plan)
                .map(|(plan, starts)| PlanChange::of(plan, starts)),
            reseller: state.batch_of(license)?.reseller.clone(),
            batch: state.batch_of(license)?.batch,
            created_at: license.created_at,
            term,
            cancellation: self.cancellation(at),
            successor: state.converted_to(at),
            payments: payments
                .filter_map(|(position, entry)| payment_view(&references, position, entry))
                .collect(),
            holds: self.hold_views(at, &ledger),
            changes: state.changes_of(at).map(Into::into).collect(),
            undoable: state.undoable_change(at),
        })
    }

    /// The numbers of a customer's licenses.
    pub fn licenses_of_customer<'a>(&'a self, customer: &'a str) -> impl Iterator<Item = u32> + 'a {
        self.state.index.customers.find(&self.state.additions.billing.customers, customer, 0)
    }

    /// Whether the license has a customer, who has no later license.
    #[must_use]
    pub fn is_latest_of_customer(&self, at: u32) -> bool {
        let customers = &self.state.additions.billing.customers;
        customers
            .get(at)
            .is_some_and(|name| self.state.index.customers.find(customers, name, at + 1).next().is_none())
    }

    /// Whether one of the license's payments has this reference, in any case. A suffix after `/` or `|` is ignored.
    #[must_use]
    pub fn has_payment(&self, at: u32, reference: &str) -> bool {
        let wanted = reference.as_bytes();
        // Searching the packed ledger first saves decoding nearly all of them.
        let packed = self.state.account(at).map_or(&[][..], |account| &account.ledger);
        let is_wanted = |known: &str| {
            known.split_at_checked(wanted.len()).is_some_and(|(head, rest)| {
                head.eq_ignore_ascii_case(reference) && (rest.is_empty() || rest.starts_with(['/', '|']))
            })
        };
        !wanted.is_empty()
            && packed.windows(wanted.len()).any(|part| part.eq_ignore_ascii_case(wanted))
            && self.state.ledger(at).facts().filter_map(Fact::payment_reference).any(is_wanted)
    }

    pub fn catalog(&self) -> impl Iterator<Item = PlanView> + '_ {
        self.state.additions.billing.catalog.values().map(|defined| PlanView {
            name: defined.plan.name.clone(),
            entitlements: defined.plan.entitlements.clone(),
            lease_seconds: defined.plan.lease_seconds,
            grace_seconds: defined.grace.seconds,
        })
    }

    /// The outcome that an event of API version 2 would have now. Other events count as accepted.
    #[must_use]
    pub fn expected_outcome(&self, event: &Event) -> Outcome {
        let state = &self.state;
        let number = |license| state.license_by_id(license).ok_or(Outcome::Declined(Decline::UnknownLicense));
        let result = match event {
            Event::LicenseCreated(event) => state.creation(event).map(drop),
            Event::LedgerChanged(event) => number(&event.license).and_then(|at| match event.change {
                LedgerChange::Undo { change } if state.is_v1_change(at, change) => {
                    state.reversal(at, change).map(drop)
                }
                _ => state.ledger_after(at, event).map(drop),
            }),
            Event::LicenseAssigned(event) => {
                number(&event.license).and_then(|at| state.assignment(at, event).map(drop))
            }
            Event::PlanDefined(event) => state.redefinition(event).map(drop),
            _ => Ok(()),
        };
        result.err().unwrap_or(Outcome::Accepted)
    }

    /// The term that a change of a ledger would leave.
    #[must_use]
    pub fn term_after(&self, event: &Event) -> Option<LicenseTerm> {
        let Event::LedgerChanged(event) = event else { return None };
        let at = self.state.license_by_id(&event.license)?;
        let term =
            self.term(at, &self.state.ledger_after(at, event).unwrap_or_else(|_| self.state.ledger(at)));
        let LedgerChange::Undo { change } = event.change else { return Some(term) };
        let Ok(reversal) = self.state.reversal(at, change) else { return Some(term) };
        if let Some(ledger) =
            self.state.ledger_after_undo(at, change).filter(|_| !reversal.from.subscription.is_repaid)
        {
            return Some(self.term(at, &ledger));
        }
        let to = reversal.to;
        let status = match to.state {
            state if state == reversal.from.state => &term.status,
            LicenseState::Active => "active",
            LicenseState::Suspended if to.subscription.paused_until == Timestamp::ZERO => "on_hold",
            LicenseState::Suspended => "paused",
            LicenseState::Expired if to.cancelled_from.is_some() => "cancelled",
            LicenseState::Expired => "expired",
        };
        let ends = End::from_expiry(to.expires).time();
        let paid_until = to.cancelled_from.map_or(ends, |paid| End::from_expiry(paid).time());
        Some(LicenseTerm {
            status: status.to_owned(),
            ends,
            endless: ends.is_none(),
            paid_until,
            cancels_at: to.cancelled_from.and(ends),
            ..term
        })
    }

    fn term(&self, at: u32, ledger: &Ledger) -> LicenseTerm {
        let status = self.state.status_with(at, ledger);
        let name = match status.active_holds.first().map(|hold| hold.id.name) {
            _ if self.state.converted_to(at).is_some() => "converted",
            _ if status.cancelled_at.is_some_and(|end| end <= self.state.stamp) => "cancelled",
            _ if status.ends.is_none() => "not_started",
            _ if !status.is_running => "expired",
            _ if self.state.is_suspended_by_policy(at) => "on_hold",
            Some(HoldName::Pause) => "paused",
            Some(_) => "on_hold",
            None => "active",
        };
        LicenseTerm {
            status: name.to_owned(),
            ends: status.ends.and_then(End::time),
            endless: status.ends == Some(End::Never),
            paid_until: status.paid_until.and_then(End::time),
            paid_again_at: status.paid_again_at,
            credit_seconds: status.credit_millis / 1_000,
            cancels_at: status.cancelled_at,
            cancels_at_period_end: ledger.cancels_at_period_end(),
            grace_until: status.grace_until,
        }
    }

    /// A pause that is older than its ledger has one entry for the time before, and one for the rest.
    fn hold_views(&self, at: u32, ledger: &Ledger) -> Vec<HoldView> {
        let mut views = Vec::<HoldView>::new();
        for view in ledger.holds().into_iter().filter_map(|hold| self.hold_view(at, ledger, hold)) {
            views.retain(|it| {
                (&it.name, &it.owner, it.index, it.starts)
                    != (&view.name, &view.owner, view.index, view.starts)
                    || it.reference.is_some()
            });
            views.push(view);
        }
        views
    }

    fn hold_view(&self, at: u32, ledger: &Ledger, hold: Hold) -> Option<HoldView> {
        let index = ledger.entries.get(hold.position)?.index;
        // A hold that is older than its ledger starts with the ledger.
        let is_older = index == self.state.licenses.get(at)?.created && hold.id.owner.is_none();
        let placed = self
            .state
            .changes_of(at)
            .rfind(|it| is_older && it.what == LicenseMove::Suspended && it.stamp < hold.starts);
        let (index, starts) = placed.map_or((index, hold.starts), |it| (it.index, it.stamp));
        let status = match hold.is_open(self.state.stamp) {
            true if hold.is_active(self.state.stamp) => "active",
            true => "scheduled",
            false => "ended",
        };
        Some(HoldView {
            name: hold.id.name.as_str().to_owned(),
            status: status.to_owned(),
            owner: hold.id.owner,
            reference: hold.id.reference,
            index,
            starts,
            until: hold.until.time(),
            reason: self
                .state
                .changes_of(at)
                .rfind(|change| change.index == index)
                .map(|it| it.reason.clone()),
        })
    }
}

/// What the view of each payment looks up in its ledger.
struct References<'a> {
    payments: BTreeSet<&'a str>,
    refunds: BTreeMap<&'a str, LogIndex>,
    first_effective: usize,
}

impl<'a> References<'a> {
    fn of(ledger: &'a Ledger) -> Self {
        References {
            payments: ledger.facts().filter_map(Fact::payment_reference).collect(),
            refunds: ledger
                .entries
                .iter()
                .rev()
                .filter_map(|it| Some((it.fact.refund_reference()?, it.index)))
                .collect(),
            first_effective: ledger.first_effective(),
        }
    }
}

fn payment_view(references: &References<'_>, position: usize, entry: &Entry) -> Option<PaymentView> {
    let (kind, starts, until, credit_seconds) = match &entry.fact {
        Fact::Period { starts, until, .. } => ("period", Some(*starts), until.time(), None),
        Fact::Credit { millis, .. } | Fact::Balance { credit_millis: millis @ 1.., .. } => {
            ("credit", None, None, Some(millis / 1_000))
        }
        Fact::EndSet { until } => ("end_set", None, until.time(), None),
        Fact::Repaid { ends } => ("end_set", None, Some(*ends), None),
        Fact::Refund { reference } if !references.payments.contains(reference.as_str()) => {
            ("refund", None, None, None)
        }
        _ => return None,
    };
    let reference = entry.fact.payment_reference().or(entry.fact.refund_reference());
    let refund = reference.and_then(|reference| references.refunds.get(reference).copied());
    let terms =
        if let Fact::Period { terms, .. } = &entry.fact { terms.clone() } else { PeriodTerms::default() };
    Some(PaymentView {
        kind: kind.to_owned(),
        reference: reference.map(str::to_owned),
        index: entry.index,
        recorded_at: entry.recorded,
        starts,
        until,
        credit_seconds,
        refunded: refund.is_some(),
        refund_index: refund,
        trial: terms.is_trial(),
        plan: entry.plan().map(str::to_owned),
        goodwill: terms.is_goodwill,
        superseded: position < references.first_effective,
    })
}

//! The codes of an order or a batch, for the command line and the console.

use crate::listing::pages;
use crate::output::joined;
use crate::times;
use anyhow::Result;
use events::ids::CodeBatchId;
use events::text::with_plain_signs;
use events::vocabulary::license::Plan;
use nodes_api::{CodeFate, LicenseAction, SaleQuery, SoldCode, endpoints};
use nodes_client::Api;
use nodes_client::exit::usage;
use projector::view::{CodeKind, LicenseState, LicenseView, QuotaView};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;
use tokio::time::timeout;

/// A set of codes.
#[derive(Clone, Debug)]
pub enum Sale {
    /// An order, identified by its full reference.
    Order(String),
    Batch(CodeBatchId),
}

impl Sale {
    pub async fn codes(&self, api: &Api) -> Result<Vec<SoldCode>> {
        match self {
            Sale::Order(reference) => {
                pages::all(
                    api,
                    endpoints::SALES
                        .with(&SaleQuery { reference: Some(reference.clone()), ..Default::default() }),
                )
                .await
            }
            Sale::Batch(batch) => pages::all(api, endpoints::SHOW_CODE_BATCH.at(batch)).await,
        }
    }
}

impl std::fmt::Display for Sale {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Sale::Order(reference) => write!(f, "the order {reference}"),
            Sale::Batch(batch) => write!(f, "the batch {batch}"),
        }
    }
}

/// The reseller of codes for which none is named.
pub const DEFAULT_RESELLER: &str = "direct";
/// Codes can be issued offline, so a check must not wait long for the cluster.
const STATUS_WITHIN: Duration = Duration::from_secs(2);

/// The cluster's heartbeat interval, or `None` if the caller may not read it, or no node responds in time.
pub async fn heartbeat_millis(api: &Api) -> Option<u32> {
    Some(timeout(STATUS_WITHIN, api.get(endpoints::STATUS)).await.ok()?.ok()?.heartbeat_ms)
}

/// The check that a node applies, for codes that are written to a file before any node sees them. An unknown heartbeat
/// interval counts as a short one.
pub fn check_lease(lease_seconds: u32, heartbeat_millis: Option<u32>) -> Result<()> {
    nodes_api::check_lease(lease_seconds, heartbeat_millis.unwrap_or(0)).map_err(usage)
}

/// Whether an action on a whole order or batch includes this code. A renewal skips canceled licenses, so that it does
/// not reactivate refunded ones.
#[must_use]
pub fn is_included(action: LicenseAction, code: &SoldCode) -> bool {
    let Some(license) = &code.redeemed else {
        return action == LicenseAction::Void && code.fate == CodeFate::Unused;
    };
    match action {
        LicenseAction::Void => false,
        LicenseAction::Renew => {
            license.cancellation.is_none() && (code.device.is_some() || license.unassigned)
        }
        LicenseAction::Resume => license.state == LicenseState::Suspended,
        LicenseAction::Cancel | LicenseAction::Suspend | LicenseAction::Pause | LicenseAction::ChangePlan => {
            license.state != LicenseState::Expired
        }
    }
}

/// What [`is_included`] leaves out, for display.
#[must_use]
pub const fn left_out(action: LicenseAction) -> &'static str {
    match action {
        LicenseAction::Void => "used or void",
        LicenseAction::Renew => "unused, void, cancelled or replaced",
        LicenseAction::Resume => "not suspended or paused",
        _ => "unused, void or ended",
    }
}

/// Serial numbers as people type them: `21-40`, or `7, 9-12`.
#[derive(Clone, Debug)]
pub struct Serials(Vec<RangeInclusive<u32>>);

impl FromStr for Serials {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            Some(first.trim().parse().ok()?..=last.trim().parse().ok()?)
                .filter(|it| !it.is_empty() && *it.start() > 0)
        };
        let ranges = with_plain_signs(text).split(',').map(range).collect::<Option<_>>();
        ranges.map(Serials).ok_or("expected serial numbers from 1 on, such as 21-40 or 7, 9-12")
    }
}

impl Serials {
    /// Keeps the codes that have these numbers. Fails unless each number names exactly one code.
    pub fn select(&self, codes: &mut Vec<SoldCode>) -> Result<(), String> {
        codes.retain(|code| {
            code.serial.is_some_and(|serial| self.0.iter().any(|range| range.contains(&serial)))
        });
        let mut found = BTreeSet::new();
        if let Some(twice) = codes.iter().filter_map(|code| code.serial).find(|serial| !found.insert(*serial))
        {
            return Err(format!("several batches have the serial number {twice}; choose one batch"));
        }
        match self.0.iter().cloned().flatten().find(|serial| !found.contains(serial)) {
            Some(missing) => Err(format!("no code has the serial number {missing}")),
            None => Ok(()),
        }
    }
}

/// Such as `basic 365, sports 30`.
#[must_use]
pub fn quotas_text(quotas: &[QuotaView]) -> String {
    match quotas {
        [] => "no limit".to_owned(),
        _ => joined(quotas.iter().map(|quota| format!("{} {}", quota.plan, quota.left_days)), ", "),
    }
}

/// `active`, `paused`, `suspended`, `starts later`, `cancelled` or `expired`.
#[must_use]
pub const fn license_status(license: &LicenseView) -> &'static str {
    match license.state {
        LicenseState::Active => "active",
        LicenseState::Suspended if license.paused_until.is_some() => "paused",
        LicenseState::Suspended => "suspended",
        LicenseState::Expired if license.starts_at.is_some() => "starts later",
        LicenseState::Expired if license.cancellation.is_some() => "cancelled",
        LicenseState::Expired => "expired",
    }
}

/// The status of its license, or else `unused`, `void` or `topped up`.
#[must_use]
pub const fn code_status(code: &SoldCode) -> &'static str {
    match (&code.redeemed, code.fate) {
        (Some(license), _) => license_status(license),
        (None, CodeFate::Unused) => "unused",
        (None, CodeFate::Used) => "topped up",
        (None, CodeFate::Void) => "void",
    }
}

#[must_use]
pub const fn kind_text(kind: CodeKind) -> &'static str {
    match kind {
        CodeKind::Activation => "activation",
        CodeKind::OwnPlanTopUp => "top-up",
        CodeKind::TopUp => "top-up, any plan",
        CodeKind::SamePlanTopUp => "top-up, same plan",
        CodeKind::Remainder => "remaining time",
        CodeKind::Direct => "licenses without codes",
        CodeKind::Other => "other",
    }
}

#[must_use]
pub fn term_text(plan: &Plan) -> String {
    Some(plan.term_seconds).filter(|term| *term > 0).map_or("no end".to_owned(), times::in_words)
}

/// `None` for licenses without codes, because each has its own paid time.
#[must_use]
pub fn sold_term(kind: CodeKind, plan: &Plan) -> Option<String> {
    (kind != CodeKind::Direct).then(|| term_text(plan))
}

#[must_use]
pub fn entitlements_text(entitlements: &[String]) -> String {
    if entitlements.is_empty() { "none".to_owned() } else { entitlements.join(", ") }
}

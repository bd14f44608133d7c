//! The codes of an order or a batch, for the command line and the console.

use crate::listing::pages;
use crate::times;
use anyhow::Result;
use events::ids::CodeBatchId;
use events::vocabulary::license::Plan;
use nodes_api::{CodeFate, LicenseAction, SaleQuery, SoldCode, endpoints};
use nodes_client::Api;
use projector::view::{CodeKind, LicenseState, LicenseView};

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

/// `active`, `paused`, `suspended`, `cancelled` or `expired`.
#[must_use]
pub const fn license_status(license: &LicenseView) -> &'static str {
    match license.state {
        LicenseState::Active => "active",
        LicenseState::Suspended if license.paused_until.is_some() => "paused",
        LicenseState::Suspended => "suspended",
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
        CodeKind::TopUp => "top-up",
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

#[must_use]
pub fn entitlements_text(entitlements: &[String]) -> String {
    if entitlements.is_empty() { "none".to_owned() } else { entitlements.join(", ") }
}

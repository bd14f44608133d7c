//! API error responses: an HTTP status, a code, a reason, a message, and advice on what to do.

use crate::proposer::ProposeError;
use axum::Json;
use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use nodes_api::{Refusal, RefusalCode};
use projector::Decline;

/// What a handler returns.
pub(in crate::api) type ApiResult<T> = Result<Json<T>, Refused>;

/// A `Refusal` that a handler can return as an HTTP response.
#[derive(Debug)]
pub struct Refused(pub Refusal);

impl Refused {
    pub(in crate::api) fn new(
        code: RefusalCode,
        message: impl Into<String>,
        what_to_do: impl Into<String>,
    ) -> Self {
        let (reason, rows) = (name_of(code).to_ascii_lowercase(), Vec::new());
        Refused(Refusal {
            code,
            reason,
            rows,
            message: message.into(),
            what_to_do: what_to_do.into(),
            impact: None,
            large_change: None,
            unknown_route: false,
        })
    }

    /// A conflict with the current state that the node detects without proposing the write.
    pub(in crate::api) fn conflict(
        reason: &str,
        message: impl Into<String>,
        what_to_do: impl Into<String>,
    ) -> Self {
        Refused::new(RefusalCode::Declined, message, what_to_do).because(reason)
    }

    /// Sets a reason that is more specific than the code. `docs/reference/api.md` lists those that a shop can encounter.
    pub(in crate::api) fn because(self, reason: &str) -> Self {
        Refused(Refusal { reason: reason.to_owned(), ..self.0 })
    }

    /// Sets the indices of the invalid items.
    pub(in crate::api) fn in_rows(self, rows: impl IntoIterator<Item = usize>) -> Self {
        Refused(Refusal { rows: rows.into_iter().collect(), ..self.0 })
    }

    pub(in crate::api) fn malformed(message: impl Into<String>) -> Self {
        Refused::new(RefusalCode::Malformed, message, "correct the request")
    }

    /// An error for a value that the projector would decline, naming the invalid field.
    pub(in crate::api) fn out_of_bounds(field: impl std::fmt::Display) -> Self {
        let Refused(refusal) = Refused::declined(Decline::Malformed);
        Refused(Refusal { message: format!("{}: {field}", refusal.message), ..refusal })
    }

    /// Checks that a list in a request has 1 to `most` items. `items` describes them in the error message.
    pub(in crate::api) fn unless_some(
        field: &str,
        items: &str,
        count: usize,
        most: usize,
    ) -> Result<(), Self> {
        match (1..=most).contains(&count) {
            true => Ok(()),
            false => {
                Err(Refused::malformed(format!("`{field}` lists {count} {items}, expected 1 to {most}")))
            }
        }
    }

    /// Checks a list's maximum length. The projector would also decline a longer list, but without stating the limit.
    pub(in crate::api) fn unless_at_most(field: &str, count: usize, most: usize) -> Result<(), Self> {
        match count <= most {
            true => Ok(()),
            false => {
                Err(Refused::out_of_bounds(format!("`{field}` has {count} items, expected at most {most}")))
            }
        }
    }

    /// Whether this error corresponds to `decline`.
    pub(in crate::api) fn is(&self, decline: Decline) -> bool {
        self.0.message == decline.to_string()
    }

    /// Replaces the advice if this error corresponds to `decline`.
    pub(in crate::api) fn with_advice(mut self, decline: Decline, what_to_do: &str) -> Self {
        if self.is(decline) {
            what_to_do.clone_into(&mut self.0.what_to_do);
        }
        self
    }

    pub(in crate::api) fn not_found(what: impl std::fmt::Display) -> Self {
        Refused::new(
            RefusalCode::NotFound,
            format!("{what} was not found"),
            "check the id against the corresponding list",
        )
    }

    pub(in crate::api) fn declined(decline: Decline) -> Self {
        let what_to_do = match decline {
            Decline::NoCluster => "try again in a moment: the cluster is being created",
            Decline::UnknownLot => {
                "register the lot first: run `muster lot register LOT_FOLDER` at the factory"
            }
            Decline::UnknownStation => {
                "register the station first: run `muster station register sta_….certificate` in the lot's \
                 directory at the factory"
            }
            Decline::BreakerOpen => "review the open flags; an operator can still issue the command",
            Decline::CodeUsed => {
                "`muster find CODE` shows its license: cancel that license, or undo the top-up"
            }
            Decline::MemberConflict => {
                "to move a member, set its new address in `[[members]]` of every node.toml \
                 (docs/operate/nodes.md); to add a node, use an id that no member has ever had: `muster cluster \
                 extend`"
            }
            Decline::MemberGone => {
                "set up the node with an id that no member has ever had: `muster cluster extend`"
            }
            Decline::ChangedMeanwhile => {
                "nothing was changed; reload it, and review its current state before you retry"
            }
            Decline::SamePerson => {
                "ask a colleague who has the same permission. Tokens from `muster token create` count as their \
                 creator, so an approver needs single sign-on or a token from `muster node token`"
            }
            Decline::ContradictsWaiting => {
                "reject the pending change (`muster approval list`, `muster approval reject`), then retry this one"
            }
            Decline::TooManyWaiting => {
                "approve or reject the pending changes (`muster bulk-change list --waiting`), or send fewer"
            }
            Decline::DoesNotWait | Decline::NothingToUndo => {
                "check its current state: `muster bulk-change show …`"
            }
            Decline::KeyReused => "use a new idempotency key for each new request",
            Decline::Malformed => "correct the request: check field lengths, and check for times in the past",
            Decline::UnknownLicense => {
                "check the id: `muster license statement --device …`; a license without a device needs the console or /v2/licenses"
            }
            Decline::LicenseElsewhere => "check which device has it: `muster license statement …`",
            Decline::LicenseEnded => {
                "renew it first: `muster license pay …`. To change only its plan, use `muster license set …`"
            }
            Decline::EndsLater => {
                "specify an end date that is not before the current one, or cancel the license"
            }
            Decline::EndsEarlier => {
                "specify an end date that is not after the current one, or renew the license; to move a \
                 cancellation to a later date, undo it first: `muster license undo …`"
            }
            Decline::CodeVoid => {
                "check the other codes sold under its reference: `muster code list --order …`"
            }
            Decline::DeviceStolen => {
                "if the terminal was recovered, an operator can remove the mark: `muster device mark-found …`"
            }
            Decline::LicenseSuspended => "lift its hold first: `muster license lift …`",
            Decline::LicenseCancelled => {
                "withdraw the cancellation first: `muster license cancellation … --withdraw`"
            }
            Decline::LicenseEndless => "keep the code for another terminal; it is still unused",
            Decline::NoPaidTime => {
                "nothing was changed; the license has ended, and its time was used or refunded"
            }
            Decline::ChangedSince => "undo the later changes first: `muster license statement …` lists them",
            Decline::DeviceLicensed => "choose a device without a license, or whose license has ended",
            Decline::UnknownDevice => "check the id: `muster device list`, `muster find …`",
            Decline::NoProvenKey => {
                "configure `[hardware_key]` in its agent, and restart the agent after the cluster has \
                 reached feature level 12, and after an unbinding; `muster-agent doctor` tests the chip"
            }
            Decline::OtherHardwareKey => {
                "`muster device explain …` shows the key that it last proved; to bind a new chip, add `--replace`"
            }
            Decline::MayBeCloned => {
                "ask the owner to enter the activation code, or wait until the device is no longer suspect; \
                 then bind it with `--key`. If you have the key of the owner's terminal, add `--replace` instead"
            }
            Decline::LeaseTooShort => {
                "choose a shorter interval, so that those terminals can renew their tokens in time"
            }
            Decline::UnknownPlan => {
                "check the name with `muster plan list`, or define the plan with `muster plan set`"
            }
            Decline::TooManyEntitlements => "use fewer or shorter entitlements",
            Decline::PaymentConflict => {
                "give each payment its own reference; to correct one, undo it and record it again"
            }
            Decline::UnknownPayment => {
                "copy the reference from `muster license statement …`; it is case-sensitive"
            }
            Decline::AddsNothing => {
                "compare it with `muster license statement …`; after the paid time, record credit, and after a refund, use a new reference"
            }
            Decline::OutsideCatalog => {
                "give it an end within 25 years, and at most the entitlements and the lease of its plan in `muster plan list`"
            }
            Decline::CustomerConflict => "give each subscription its own reference",
            Decline::QuotaExceeded => {
                "ask the operator to top it up; `muster access show` lists the days left"
            }
            Decline::OutsideQuota => {
                "give it an end, the license's own plan, and at most the entitlements and the lease of the catalog; issue \
                 top-up codes for the same plan only. Only staff can restore a code from before the quota"
            }
            Decline::PaidElsewhere => {
                "refund your own payments, cancel at the period end, or ask the operator"
            }
            Decline::HoldNotOwned => "ask its owner, or someone with the role support",
            Decline::UnknownTerminal => {
                "`muster-agent status` on the customer's terminal shows its epoch; if a copy has just taken over that session, read it again after the next heartbeat"
            }
            Decline::UnknownFlag => "check the id: `muster flag list`",
            Decline::UnknownOrder => "check the index: `muster operation list`",
            Decline::UnknownUpdate => "check the id: `muster rollout status`",
            Decline::UpdateEnded => {
                "`muster rollout retry …` continues an aborted rollout; otherwise, sign the artifact again"
            }
            Decline::UpdateConflict => "sign the artifact again to give it a new id",
            _ => "check the current state; nothing was changed",
        };
        let code = if decline == Decline::KeyReused { RefusalCode::KeyReused } else { RefusalCode::Declined };
        Refused::new(code, decline.to_string(), what_to_do).because(&name_of(decline))
    }

    fn status(&self) -> StatusCode {
        match self.0.code {
            RefusalCode::Unauthorized => StatusCode::UNAUTHORIZED,
            RefusalCode::Malformed => StatusCode::UNPROCESSABLE_ENTITY,
            RefusalCode::Oversized => StatusCode::PAYLOAD_TOO_LARGE,
            RefusalCode::NotFound => StatusCode::NOT_FOUND,
            RefusalCode::Declined | RefusalCode::KeyReused => StatusCode::CONFLICT,
            RefusalCode::Forbidden => StatusCode::FORBIDDEN,
            RefusalCode::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            RefusalCode::TimedOut => StatusCode::REQUEST_TIMEOUT,
            RefusalCode::Busy | RefusalCode::ShareTaken => StatusCode::TOO_MANY_REQUESTS,
            RefusalCode::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            RefusalCode::Unknown => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

/// The name of a variant in JSON.
fn name_of(variant: impl serde::Serialize) -> String {
    serde_json::to_value(variant).unwrap_or_default().as_str().unwrap_or_default().to_owned()
}

/// Converts each item of a request's list. An error identifies the item's row.
pub(in crate::api) fn each_row<T, U>(
    items: impl IntoIterator<Item = T>,
    mut read: impl FnMut(T) -> Result<U, Refused>,
) -> Result<Vec<U>, Refused> {
    let read = |(row, item)| read(item).map_err(|refused| refused.in_rows([row]));
    items.into_iter().enumerate().map(read).collect()
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let (status, code) = (self.status(), self.0.code);
        let mut response = (status, Json(self.0)).into_response();
        if let Some((head, value)) = required_header(code) {
            response.headers_mut().insert(head, HeaderValue::from_static(value));
        }
        response
    }
}

/// The headers that HTTP requires for some responses: how to authenticate (RFC 9110, 11.6.1), and when to retry.
fn required_header(code: RefusalCode) -> Option<(HeaderName, &'static str)> {
    match code {
        RefusalCode::Unauthorized => Some((WWW_AUTHENTICATE, "Bearer")),
        RefusalCode::Busy | RefusalCode::ShareTaken | RefusalCode::Unavailable => Some((RETRY_AFTER, "1")),
        _ => None,
    }
}

impl From<ProposeError> for Refused {
    fn from(error: ProposeError) -> Self {
        let message = error.to_string();
        match error {
            ProposeError::NotLeader | ProposeError::Unavailable { .. } => Refused::new(
                RefusalCode::Unavailable,
                message,
                "nothing was changed; try again, or try another node",
            ),
            ProposeError::Unknown { .. } => Refused::new(
                RefusalCode::Unknown,
                message,
                "retry the same request: a committed write is not applied twice",
            ),
            ProposeError::Malformed { .. } => Refused::malformed(message),
        }
    }
}

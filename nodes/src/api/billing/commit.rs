//! What the writes of API version 2 share: conditions, warnings, dry runs and responses.

use crate::api::ApiState;
use crate::api::auth::access::Caller;
use crate::api::http::extract::{Id, UnchangedSince};
use crate::api::http::freshness::require_current;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::licenses::joined;
use crate::api::writes::write::{author_and_reason, commit_unless_changed, done, propose};
use crate::api::writes::write_guard::amend_impact;
use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use events::ids::LicenseId;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::{Event, LedgerChanged, WriteKeyed, WriteSubject};
use nodes_api::billing::{LicenseChanged, LicenseResult, LicenseResults};
use projector::{Decline, Outcome};

/// The license that a request changes.
pub(in crate::api) struct Target {
    pub(super) state: ApiState,
    pub(super) license: LicenseId,
    pub(super) since: UnchangedSince,
}

impl FromRequestParts<ApiState> for Target {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, shared: &ApiState) -> Result<Self, Refused> {
        let Ok(state) = ApiState::from_request_parts(parts, shared).await;
        let Id(license) = Id::from_request_parts(parts, shared).await?;
        let since = UnchangedSince::from_request_parts(parts, shared).await?;
        // Warnings, labels and references are read from this node's state, so it must include all acknowledged writes.
        require_current(&state).await?;
        if !state.read(|projector| state.sees_license(projector, &license)) {
            return Err(Refused::declined(Decline::UnknownLicense));
        }
        Ok(Target { state, license, since })
    }
}

impl Target {
    pub(super) async fn change_ledger(
        self,
        key: Option<WriteKeyed>,
        caller: &Caller,
        (by, reason): (Option<String>, String),
        change: LedgerChange,
    ) -> ApiResult<LicenseChanged> {
        let (by, reason) = author_and_reason(caller, by, reason)?;
        let event =
            LedgerChanged { license: self.license, change, actor: caller.actor(&self.state), by, reason };
        self.commit(key, event.into()).await
    }

    pub(super) async fn commit(self, key: Option<WriteKeyed>, event: Event) -> ApiResult<LicenseChanged> {
        let Target { state, license, since } = self;
        let warning = state.read(|projector| projector.license_warning(&event));
        let shop_keeps_billing = state.read(|projector| match &event {
            Event::LedgerChanged(change) => projector.shop_warning(change).is_some(),
            _ => false,
        });
        let mut result = None;
        if state.write_request().is_some_and(|request| request.is_dry_run) {
            done(0, &state.read(|projector| projector.expected_outcome(&event)))
                .map_err(|it| advised(&state, license, it))?;
            result = state.read(|projector| projector.term_after(&event)).map(Box::new);
        }
        let committed =
            commit_unless_changed(&state, key, (WriteSubject::License(license), since), event).await;
        let Json(done) = committed.map_err(|refused| {
            amend_impact(&state, advised(&state, license, refused), |impact| {
                impact.warning.clone_from(&warning);
                impact.result.clone_from(&result);
                impact.shop_keeps_billing = Some(shop_keeps_billing);
            })
        })?;
        let license = state
            .read(|projector| projector.license_details(&license))
            .ok_or_else(|| Refused::not_found(license))?;
        Ok(Json(LicenseChanged {
            index: done.index,
            duplicate: done.duplicate,
            license,
            code: None,
            warning,
        }))
    }
}

fn advised(state: &ApiState, license: LicenseId, refused: Refused) -> Refused {
    let successor = || state.read(|projector| projector.license_details(&license)?.successor);
    match refused.is(Decline::LicenseConverted).then(successor).flatten() {
        Some(successor) => refused.with_advice(
            Decline::LicenseConverted,
            &format!("use its successor {successor}, which exists once the customer has entered the code"),
        ),
        None => {
            refused.with_advice(Decline::NothingToUndo, "see its changes with `muster license statement …`")
        }
    }
}

pub(super) struct ListRow {
    pub(super) license: LicenseId,
    pub(super) event: Event,
    /// They are committed in the same entry, unless `event` would be declined.
    pub(super) followers: Vec<Event>,
    /// Tells the caller what was done.
    pub(super) note: Option<String>,
}

/// Commits the rows that would change something in one entry, so that repeating a list does not grow the log.
pub(super) async fn commit_list(
    state: &ApiState,
    key: Option<WriteKeyed>,
    rows: Vec<Result<ListRow, Refused>>,
    validate_only: bool,
) -> ApiResult<LicenseResults> {
    let rejected = |row: usize, refused: Refused| LicenseResult {
        license: None,
        duplicate: false,
        refused: Some(refused.in_rows([row]).0),
        warning: None,
    };
    let result = |row, license, outcome: &Outcome, warning| match done(0, outcome) {
        Ok(done) => {
            LicenseResult { license: Some(license), duplicate: done.duplicate, refused: None, warning }
        }
        Err(refused) => rejected(row, advised(state, license, refused)),
    };
    let mut results = Vec::new();
    let mut proposed = Vec::new();
    let mut events = Vec::new();
    for (row, item) in rows.into_iter().enumerate() {
        results.push(match item {
            Err(refused) => rejected(row, refused),
            Ok(ListRow { license, event, followers, note }) => {
                let (mut outcome, warning) = state.read(|projector| {
                    (projector.expected_outcome(&event), projector.license_warning(&event))
                });
                if outcome == Outcome::Duplicate && !followers.is_empty() {
                    outcome = Outcome::Accepted;
                }
                if outcome == Outcome::Accepted && !validate_only {
                    proposed.push((row, license, 1 + followers.len()));
                    events.extend([event].into_iter().chain(followers));
                }
                result(row, license, &outcome, joined([note, warning]))
            }
        });
    }
    let (index, outcomes) = match events.is_empty() {
        true => (state.read(|projector| projector.applied()), Vec::new()),
        false => propose(state, key, events).await?,
    };
    let mut outcomes = outcomes.iter();
    for (row, license, count) in proposed {
        // A refusal outweighs a change, and a change outweighs a duplicate.
        let weight = |outcome: &&Outcome| done(0, outcome).map_or(2, |done| u8::from(!done.duplicate));
        if let Some(outcome) = outcomes.by_ref().take(count).max_by_key(weight) {
            results[row] = result(row, license, outcome, results[row].warning.take());
        }
    }
    Ok(Json(LicenseResults { index, rows: results }))
}

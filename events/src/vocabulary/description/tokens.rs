//! Descriptions of the events about API tokens and their quotas.

use super::GuardClass::Unguarded;
use super::{Description, describe};
use crate::vocabulary::{ApiTokenCreated, ApiTokenRevoked, QuotaChanged};

pub(super) fn creation<'a>(event: &'a ApiTokenCreated, reseller: Option<&str>) -> Description<'a> {
    let ApiTokenCreated { token_id, name, roles, expires, by, reason, .. } = event;
    let (what, scope) = match reseller {
        None => ("create or renew an API token", String::new()),
        Some(reseller) => ("create or renew a reseller's token", format!(" of the reseller {reseller}")),
    };
    let about = format!("{token_id} for {name} ({}){scope} until {expires}", roles.join(", "));
    describe(what, [], Unguarded).by(by, reason).about(about)
}

pub(super) fn revocation(event: &ApiTokenRevoked) -> Description<'_> {
    describe("revoke an API token", [], Unguarded)
        .by(&event.by, &event.reason)
        .about(format!("{} of {}", event.token_id, event.name))
}

pub(super) fn quota(event: &QuotaChanged) -> Description<'_> {
    let change = event.add_days.map_or("removed".to_owned(), |days| format!("{days:+} days"));
    describe("change a reseller's quota", [], Unguarded)
        .by(&event.by, &event.reason)
        .about(format!("{}, plan {}: {change}", event.reseller, event.plan))
}

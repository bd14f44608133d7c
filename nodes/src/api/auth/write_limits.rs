//! Limits on what a role may change, beyond the permission of a route.

use super::access::{Caller, forbidden};
use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use events::time::{HOUR_MILLIS, Timestamp};
use events::vocabulary::{Event, LicenseAssigned};
use nodes_api::roles::{AccessRole, CallerRole, Right};
use std::collections::BTreeSet;

/// Limits for callers without the permission `many`: devices per request, and devices per hour.
pub const FEW_DEVICES_AT_ONCE: usize = 25;
pub const FEW_DEVICES_AN_HOUR: usize = 200;

/// Prevents the `shop` role from transferring licenses, and from overriding a suspension by a policy or an operator.
pub(in crate::api) fn limit_shop(state: &ApiState, caller: &Caller, events: &[Event]) -> Result<(), Refused> {
    if caller.role != CallerRole::Role(AccessRole::Shop) {
        return Ok(());
    }
    let has_fraud_hold = |license: &events::ids::LicenseId| {
        let details = state.read(|projector| projector.license_details(license));
        details.is_some_and(|it| it.holds.iter().any(|hold| hold.name == "fraud" && hold.is_open()))
    };
    let obstacle = |event: &Event| match event {
        Event::LicenseAssigned(LicenseAssigned { license, device: to @ Some(_), .. }) => {
            let from = state.read(|projector| projector.license_details(license)?.device);
            (from.is_some() && from != *to).then(|| "transfer a license".to_owned())
        }
        Event::LicenseAssigned(LicenseAssigned { license, .. }) if has_fraud_hold(license) => {
            Some(format!("detach {license}, which has a fraud hold"))
        }
        Event::LicenseAssigned(LicenseAssigned { license, .. }) => {
            state.read(|projector| projector.is_suspended_by_order(license)).then(|| {
                format!("change the suspension of {license}, which was imposed by a policy or an operator")
            })
        }
        _ => None,
    };
    match events.iter().find_map(obstacle) {
        Some(what) => {
            Err(forbidden(state, format!("{caller} may not {what}"), "ask someone with the role support"))
        }
        None => Ok(()),
    }
}

/// Enforces the per-request and hourly limits on affected devices and licenses, unless the caller has the permission `many`.
pub(in crate::api) fn limit_reach(
    state: &ApiState,
    caller: &Caller,
    events: &[Event],
) -> Result<(), Refused> {
    // An authorizer only reports what it has observed, and has a log budget instead.
    if caller.may(Right::Many) || caller.may(Right::Authorize) {
        return Ok(());
    }
    let names = caller.names(state);
    let (now, before) = state.read(|projector| {
        let devices: BTreeSet<_> = events.iter().flat_map(|event| projector.devices_of(event)).collect();
        let hour_ago = Timestamp::from_millis(projector.stamp().as_millis().saturating_sub(HOUR_MILLIS));
        let let_in = events.iter().map(|event| match event {
            Event::SourceUnbanned(event) => projector.cut_off_by_ban(&event.source),
            _ => 0,
        });
        let before: usize = names.iter().map(|name| projector.devices_changed_by(name, hour_ago)).sum();
        (devices.len().max(projector.licenses_changed_in(events)).max(let_in.sum()).max(1), before)
    });
    let why = if now > FEW_DEVICES_AT_ONCE {
        format!(
            "this request changes {now} devices or licenses, but {caller} may change only {FEW_DEVICES_AT_ONCE} at once"
        )
    } else if before + now > FEW_DEVICES_AN_HOUR {
        format!("{caller} made {before} changes in the last hour, and the limit is {FEW_DEVICES_AN_HOUR}")
    } else {
        return Ok(());
    };
    Err(forbidden(state, why, "ask an operator or, for licenses, someone with the role billing"))
}

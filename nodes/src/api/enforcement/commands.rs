//! Endpoints with which operators issue commands to one device or to many, such as a stolen shipment. They log the same
//! events as automation, with the operator's name and a reason.

use crate::api::ApiState;
use crate::api::auth::access::Caller;
use crate::api::http::extract::{Id, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::unknown_items;
use crate::api::writes::write::{author_and_reason, done, propose, propose_with};
use axum::Json;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Factor, Legitimacy, OperationKind};
use events::vocabulary::{ChallengeOrdered, Event, OperationOrdered, WriteKeyed};
use nodes_api::roles::Right;
use nodes_api::{OrderAnswer, OrderMany, OrderOperation, OrderedDevice, OrderedMany};
use projector::{Decline, Outcome, Projector};
use std::collections::BTreeSet;

/// The most devices that one request may name.
pub const DEVICES_MAX: usize = 1000;
/// The default time that a terminal has to answer a challenge.
const CHALLENGE_SECONDS: u64 = 15 * 60;

pub(in crate::api) async fn order(
    state: ApiState,
    Id(device): Id<DeviceId>,
    Write { body: order, caller, key, .. }: Write<OrderOperation>,
) -> ApiResult<OrderAnswer> {
    let event = event(&order, device, &given(&state, &caller, &order)?);
    let (index, outcome) = propose_with(&state, key, event, None).await?;
    answer(index, &outcome).map(Json)
}

pub(in crate::api) async fn order_many(
    state: ApiState,
    Write { body, caller, key, .. }: Write<OrderMany>,
) -> ApiResult<OrderedMany> {
    let OrderMany { devices, order } = body;
    Refused::unless_some("devices", "devices", devices.len(), DEVICES_MAX)?;
    let given = given(&state, &caller, &order)?;
    for_each_device(&state, key, devices, |device| event(&order, device, &given), Some(&order)).await
}

/// Commits one event for each device, all in one entry. `order` is set if the events represent an operator's command.
pub(in crate::api) async fn for_each_device(
    state: &ApiState,
    key: Option<WriteKeyed>,
    mut devices: Vec<DeviceId>,
    event: impl Fn(DeviceId) -> Event,
    order: Option<&OrderOperation>,
) -> ApiResult<OrderedMany> {
    let mut named = BTreeSet::new();
    devices.retain(|device| named.insert(*device));
    let (index, outcomes) = match unknown_items::devices(state, &devices).await.len() == devices.len() {
        true => (0, vec![Outcome::Declined(Decline::UnknownDevice); devices.len()]),
        false => propose(state, key, devices.iter().copied().map(event).collect()).await?,
    };
    let results = devices.into_iter().zip(&outcomes);
    let answers = state.read(|projector| {
        let answers = results.map(|(device, outcome)| match answer(index, outcome) {
            Ok(done) => OrderedDevice { device, done: Some(done), refused: None, reason: None },
            Err(Refused(refusal)) => {
                let known = projector.slot_of(&device).and_then(|slot| projector.device(slot));
                let stands = known.map(|known| known.legitimacy());
                if *outcome == Outcome::Declined(Decline::NotApplicable)
                    && order.is_some_and(|order| stands_so(projector, order, stands))
                {
                    let done = OrderAnswer { index, directive: None, duplicate: true };
                    return OrderedDevice { device, done: Some(done), refused: None, reason: None };
                }
                let stands = stands
                    .filter(|_| order.is_some())
                    .map_or_else(String::new, |stands| format!("; it is {stands}"));
                OrderedDevice {
                    device,
                    done: None,
                    refused: Some(refusal.message + &stands),
                    reason: Some(refusal.reason),
                }
            }
        });
        answers.collect()
    });
    Ok(Json(OrderedMany { devices: answers }))
}

/// Whether a device that rejected the command is already permanently in the requested state.
fn stands_so(projector: &Projector, order: &OrderOperation, stands: Option<Legitimacy>) -> bool {
    let wanted: &[Legitimacy] = match order.kind {
        // Before policies are first adopted, the command is also rejected for a device with a temporary restriction.
        OperationKind::Restrict if order.for_seconds.is_none() && projector.policies().is_some() => {
            &[Legitimacy::Restricted]
        }
        OperationKind::Revoke => &[Legitimacy::Revoked],
        OperationKind::Reinstate => &[Legitimacy::Provisioned, Legitimacy::Legitimate],
        _ => &[],
    };
    stands.is_some_and(|stands| wanted.contains(&stands))
}

/// Who issues a command, why, and when.
struct OrderAuthor {
    by: String,
    reason: String,
    now: Timestamp,
}

fn given(state: &ApiState, caller: &Caller, order: &OrderOperation) -> Result<OrderAuthor, Refused> {
    if Right::for_command(order.kind) == Right::Operate {
        caller.require(state, Right::Operate)?;
    }
    if order.for_seconds == Some(0) {
        return Err(Refused::out_of_bounds("`for_seconds` is 0, expected at least 1; omit it for no expiry"));
    }
    let (by, reason) = author_and_reason(caller, Some(order.by.clone()), order.reason.clone())?;
    Ok(OrderAuthor { by, reason, now: freshness::now(state) })
}

/// Builds the command event for one device.
fn event(order: &OrderOperation, device: DeviceId, given: &OrderAuthor) -> Event {
    let (by, reason) = (given.by.clone(), given.reason.clone());
    let in_seconds = |seconds: u64| given.now.plus_millis(seconds.saturating_mul(1000));
    if order.kind == OperationKind::Challenge {
        let factors = match &order.factors[..] {
            [] => vec![Factor::Otp, Factor::Signature],
            some => some.to_vec(),
        };
        let expires = in_seconds(order.for_seconds.unwrap_or(CHALLENGE_SECONDS));
        return ChallengeOrdered { device, factors, expires, by, reason }.into();
    }
    let expires = order.for_seconds.map_or(Timestamp::ZERO, in_seconds);
    OperationOrdered { kind: order.kind, device, cause: Cause::Operator { name: by, reason }, expires }.into()
}

fn answer(index: LogIndex, outcome: &Outcome) -> Result<OrderAnswer, Refused> {
    let directive = match outcome {
        Outcome::Ordered { directive } => *directive,
        _ => None,
    };
    done(index, outcome).map(|done| OrderAnswer { index: done.index, directive, duplicate: done.duplicate })
}

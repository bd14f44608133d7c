//! The API's write path: proposes events, and converts their outcomes to responses.

use super::levels::require_known;
use super::write_guard;
use crate::api::ApiState;
use crate::api::admin::takeover;
use crate::api::auth::access::{Caller, authorize_write};
use crate::api::auth::write_limits::{limit_reach, limit_shop};
use crate::api::http::extract::UnchangedSince;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::proposer::Authorization;
use crate::raft::leadership::Leadership;
use axum::Json;
use events::identity::key::PublicKey;
use events::ids::LogIndex;
use events::vocabulary::{Event, WriteConditioned, WriteKeyed, WriteListed, WriteScoped, WriteSubject};
use nodes_api::{Base64, Done};
use projector::{Outcome, Outcomes};

/// The maximum length of a name or a reason, in characters.
const WORDS_MAX: usize = 200;

/// Commits one event.
pub(in crate::api) async fn commit(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
) -> ApiResult<Done> {
    commit_with(state, key, event, None).await.map(Json)
}

/// Commits one event, unless `subject` changed after the client read it.
pub(in crate::api) async fn commit_unless_changed(
    state: &ApiState,
    key: Option<WriteKeyed>,
    (subject, UnchangedSince(since)): (WriteSubject, UnchangedSince),
    event: Event,
) -> ApiResult<Done> {
    let condition = since.map(|unchanged_since| Event::from(WriteConditioned { subject, unchanged_since }));
    let (index, outcomes) = propose(state, key, condition.into_iter().chain([event]).collect()).await?;
    done(index, outcomes.last().ok_or_else(no_outcome)?).map(Json)
}

/// Commits an event followed by another in the same entry. The response describes the first.
pub(in crate::api) async fn commit_with(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
    following: Option<Event>,
) -> Result<Done, Refused> {
    let (index, outcome) = propose_with(state, key, event, following).await?;
    done(index, &outcome)
}

/// As [`commit_with`], with the log index and the outcome of the first event.
pub(in crate::api) async fn propose_with(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
    following: Option<Event>,
) -> Result<(LogIndex, Outcome), Refused> {
    let (index, outcomes) = propose(state, key, [event].into_iter().chain(following).collect()).await?;
    Ok((index, outcomes.into_iter().next().ok_or_else(no_outcome)?))
}

fn no_outcome() -> Refused {
    Refused::malformed("the log returned no outcome for the event")
}

/// Commits events in one entry, at most once per idempotency key across all nodes. Returns the entry's index (for a
/// retry, the original index) and an outcome for each event.
pub(in crate::api) async fn propose(
    state: &ApiState,
    key: Option<WriteKeyed>,
    mut events: Vec<Event>,
) -> Result<(LogIndex, Vec<Outcome>), Refused> {
    let is_keyed = key.is_some();
    events.splice(..0, key.map(Event::from));
    let Outcomes { mut index, events: mut outcomes, .. } = append(state, &events).await?;
    // So that the next read on this node shows this write.
    state.caught_up(index).await;
    if is_keyed && !outcomes.is_empty() {
        index = done(index, &outcomes.remove(0))?.index;
    }
    Ok((index, outcomes))
}

/// The only path from the API into the log. It adds the caller's name for the audit log, and does not wait for this
/// node to apply the entry.
pub(in crate::api) async fn append(state: &ApiState, events: &[Event]) -> Result<Outcomes, Refused> {
    takeover::require_writable(state, events)?;
    let leadership = authorize(state, events).await?;
    // The takeover of a restored log comes before its feature level rises.
    let is_known = |event: &Event| state.read(|projector| projector.has_level(event.level()));
    let attribution = state.caller().map(Caller::attribution).filter(is_known);
    let keys = events.iter().take_while(|event| matches!(event, Event::WriteKeyed(_)));
    let (key, write) = events.split_at(keys.count());
    if state.write_request().is_some_and(|request| request.is_dry_run) {
        write.iter().try_for_each(|event| state.require_in_scope(event))?;
    }
    let scope = state.reseller().map(|name| Event::from(WriteScoped { reseller: name.to_owned() }));
    let guarded = write_guard::check(state, write)?;
    let head = guarded.clone().map(Event::from);
    let list = write_guard::list(state).filter(|_| head.is_some());
    let list = list.map(|list| Event::from(WriteListed { list: list.to_owned() }));
    let mut batch =
        [key, scope.as_slice(), head.as_slice(), write, list.as_slice(), attribution.as_slice()].concat();
    state.read(|projector| batch.iter_mut().for_each(|event| projector.conceal_erased(event)));
    let authorization = Authorization { leadership, renew: Box::new(|| Box::pin(authorize(state, events))) };
    let mut outcomes = state.deps.proposer.propose_authorized(&batch, Some(authorization)).await?;
    if scope.is_some() && outcomes.events.len() > key.len() {
        outcomes.events.remove(key.len());
    }
    if let Some(guarded) = guarded.filter(|_| outcomes.events.len() > key.len()) {
        let outcome = outcomes.events.remove(key.len());
        write_guard::require_passed(state, (&guarded, write), outcomes.index, &outcome).await?;
    }
    outcomes.events.truncate(events.len());
    Ok(outcomes)
}

/// Checks against current state that the caller may write these events.
async fn authorize(state: &ApiState, events: &[Event]) -> Result<Leadership, Refused> {
    let leadership = authorize_write(state).await?;
    require_known(state, events)?;
    if let Some(caller) = state.caller() {
        limit_shop(state, caller, events)?;
        limit_reach(state, caller, events)?;
    }
    Ok(leadership)
}

/// Converts an outcome to the write's response.
pub(in crate::api) fn done(index: u64, outcome: &Outcome) -> Result<Done, Refused> {
    match outcome {
        Outcome::Duplicate => Ok(Done { index, duplicate: true, warning: None }),
        Outcome::Repeated { first } => Ok(Done { index: *first, duplicate: true, warning: None }),
        Outcome::Declined(decline) => Err(Refused::declined(*decline)),
        Outcome::Refused(reason) => {
            Err(Refused::malformed(format!("the log rejected the request: {reason}")))
        }
        Outcome::Accepted
        | Outcome::Activated(_)
        | Outcome::Resumed(_)
        | Outcome::Observed(_)
        | Outcome::Imported { .. }
        | Outcome::Ordered { .. }
        | Outcome::Raced { .. } => Ok(Done { index, duplicate: false, warning: None }),
    }
}

/// Returns the author and reason to log. The authenticated caller's name comes first, so that the name in the request
/// cannot hide it. A user can act only in their own name.
pub(in crate::api) fn author_and_reason(
    caller: &Caller,
    by: Option<String>,
    reason: String,
) -> Result<(String, String), Refused> {
    Ok((author(caller, by)?, words("reason", reason)?))
}

/// As [`author_and_reason`], for writes that need no reason.
pub(in crate::api) fn author(caller: &Caller, by: Option<String>) -> Result<String, Refused> {
    let by = by.filter(|_| !caller.is_person());
    Ok(match by.map(|by| words("by", by)).transpose()? {
        Some(by) if by != caller.name => format!("{caller}, for {by}"),
        Some(_) | None => caller.to_string(),
    })
}

/// Validates free text: it must be non-empty and of bounded length.
pub(in crate::api) fn words(field: &'static str, text: String) -> Result<String, Refused> {
    let length = text.chars().count();
    if text.chars().any(char::is_control) {
        return Err(Refused::malformed(format!(
            "`{field}` has control characters, expected one line of text"
        )));
    }
    if text.trim().is_empty() || length > WORDS_MAX {
        return Err(Refused::malformed(format!(
            "`{field}` has {length} characters, expected 1 to {WORDS_MAX}"
        )));
    }
    Ok(text)
}

/// Parses the key in the request's `field`, and checks that the configuration lists it. If the list is empty, any key
/// is accepted. `why` and `what_to_do` form the error for an unlisted key.
pub(in crate::api) fn trusted_key(
    field: &'static str,
    given: &Base64,
    listed: &[PublicKey],
    why: &str,
    what_to_do: &str,
) -> Result<PublicKey, Refused> {
    let key = PublicKey::from_bytes(&given.0).map_err(|e| Refused::malformed(format!("`{field}`: {e}")))?;
    if listed.is_empty() || listed.contains(&key) {
        return Ok(key);
    }
    Err(Refused::conflict("untrusted_key", why, what_to_do))
}

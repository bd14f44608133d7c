//! Writes: proposes events, and turns their outcomes into answers.

use super::ApiState;
use super::access::Caller;
use super::extract::UnchangedSince;
use super::refusal::Refused;
use super::shapes::{Base64, Done, RefusalCode};
use axum::Json;
use events::identity::key::PublicKey;
use events::vocabulary::{Event, RequestKeyed, WriteConditioned, WriteKeyed, WriteSubject};
use projector::{Outcome, Outcomes};

/// The level of state with which members know [`WriteKeyed`].
const LEVEL_THAT_KEEPS_KEYS_FOR_A_DAY: u16 = 10;
/// The level of state with which members know [`WriteConditioned`].
const LEVEL_THAT_KNOWS_CONDITIONS: u16 = 11;
/// A name or a reason, in characters.
const WORDS_MAX: usize = 200;

/// Commits one event.
pub(super) async fn commit(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
) -> Result<Json<Done>, Refused> {
    let (outcomes, outcome) = propose_one(state, key, event).await?;
    done(outcomes.index, &outcome).map(Json)
}

/// Commits one event, unless `subject` was changed after its sender read it.
///
/// While older members run, the condition is ignored, as they do. This node cannot judge it alone: it would take the change
/// of a repeated request for that of somebody else.
pub(super) async fn commit_unless_changed(
    state: &ApiState,
    key: Option<WriteKeyed>,
    (subject, UnchangedSince(since)): (WriteSubject, UnchangedSince),
    event: Event,
) -> Result<Json<Done>, Refused> {
    let is_known = state.deps.projector.read(|fold| fold.has_level(LEVEL_THAT_KNOWS_CONDITIONS));
    let Some(unchanged_since) = since.filter(|_| is_known) else { return commit(state, key, event).await };
    let condition = WriteConditioned { subject, unchanged_since }.into();
    let (outcomes, of_condition) = propose_with(state, key, condition, Some(event)).await?;
    done(outcomes.index, outcomes.events.last().unwrap_or(&of_condition)).map(Json)
}

/// Gets one event committed; with a key, once per key, whatever node it comes to.
pub(super) async fn propose_one(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
) -> Result<(Outcomes, Outcome), Refused> {
    propose_with(state, key, event, None).await
}

/// As [`propose_one`], with further events in the same batch. The outcome is that of the first event.
pub(super) async fn propose_with(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
    following: Option<Event>,
) -> Result<(Outcomes, Outcome), Refused> {
    let place = usize::from(key.is_some());
    let mut events: Vec<Event> = key.into_iter().map(|key| head(state, key)).collect();
    events.push(event);
    events.extend(following);
    let outcomes = state.deps.proposer.propose_events(&events).await?;
    // So that the next read on this node shows this write.
    state.caught_up(outcomes.index).await;
    let outcome = outcomes.events.get(place).cloned();
    let outcome = outcome.ok_or_else(|| Refused::malformed("the log gave no outcome for the event"))?;
    Ok((outcomes, outcome))
}

/// Gets several events committed in one entry. Returns its index, or that of the first time if the request came before, and an
/// outcome for each event.
pub(super) async fn propose_each(
    state: &ApiState,
    key: Option<WriteKeyed>,
    events: impl Iterator<Item = Event>,
) -> Result<(u64, Vec<Outcome>), Refused> {
    let is_keyed = key.is_some();
    let events: Vec<Event> = key.into_iter().map(|key| head(state, key)).chain(events).collect();
    let outcomes = state.deps.proposer.propose_events(&events).await?;
    state.caught_up(outcomes.index).await;
    let (mut index, mut each) = (outcomes.index, outcomes.events.into_iter());
    if let Some(head) = is_keyed.then(|| each.next()).flatten() {
        index = done(index, &head)?.index;
    }
    Ok((index, each.collect()))
}

/// The event that precedes a write with an idempotency key. Older members know only the variant that is remembered
/// for a short time.
pub(super) fn head(state: &ApiState, key: WriteKeyed) -> Event {
    match all_know(state, LEVEL_THAT_KEEPS_KEYS_FOR_A_DAY) {
        true => key.into(),
        false => RequestKeyed { key: key.key, content: key.bytes }.into(),
    }
}

/// Whether every member is known to run a version that knows the events of `level`: another one would halt at them.
pub(super) fn all_know(state: &ApiState, level: u16) -> bool {
    state.deps.checkpoint_signer.levels.below(level).is_none()
}

/// Turns an outcome into the answer to the write.
pub(super) fn done(index: u64, outcome: &Outcome) -> Result<Done, Refused> {
    match outcome {
        Outcome::Duplicate => Ok(Done { index, duplicate: true, warning: None }),
        Outcome::Repeated { first } => Ok(Done { index: *first, duplicate: true, warning: None }),
        Outcome::Declined(decline) => Err(Refused::declined(*decline)),
        Outcome::Refused(reason) => Err(Refused::malformed(format!("the log refused it: {reason}"))),
        Outcome::Accepted
        | Outcome::Activated(_)
        | Outcome::Resumed(_)
        | Outcome::Observed(_)
        | Outcome::Imported { .. }
        | Outcome::Ordered { .. }
        | Outcome::Raced { .. } => Ok(Done { index, duplicate: false, warning: None }),
    }
}

/// Who did it and why, as the log keeps it. The authenticated caller's name comes first, so that the name in the
/// request cannot hide it.
pub(super) fn author_and_reason(
    caller: &Caller,
    by: Option<String>,
    reason: String,
) -> Result<(String, String), Refused> {
    Ok((author(caller, by)?, words("reason", reason)?))
}

/// As [`author_and_reason`], for writes that need no reason.
pub(super) fn author(caller: &Caller, by: Option<String>) -> Result<String, Refused> {
    Ok(match by.map(|by| words("by", by)).transpose()? {
        Some(by) if by != caller.name => format!("{caller}, for {by}"),
        Some(_) | None => caller.to_string(),
    })
}

/// A text by a person: not empty, and of bounded length.
pub(super) fn words(field: &'static str, text: String) -> Result<String, Refused> {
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

/// The key that a request names in `field`, if it is one of those that the configuration lists; without a list any is.
/// `declined` says what is wrong with another, and what to do.
pub(super) fn trusted_key(
    field: &'static str,
    given: &Base64,
    listed: &[PublicKey],
    declined: impl FnOnce() -> (&'static str, &'static str),
) -> Result<PublicKey, Refused> {
    let key = PublicKey::from_bytes(&given.0).map_err(|e| Refused::malformed(format!("`{field}`: {e}")))?;
    if listed.is_empty() || listed.contains(&key) {
        return Ok(key);
    }
    let (why, what_to_do) = declined();
    Err(Refused::new(RefusalCode::Declined, why, what_to_do))
}

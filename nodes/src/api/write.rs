//! Writes: proposes events, and turns their outcomes into answers.

use super::ApiState;
use super::access::{Caller, limit_reach, limit_shop};
use super::extract::UnchangedSince;
use super::levels::{all_know, require_known};
use super::refusal::{Answer, Refused};
use super::shapes::{Base64, Done};
use super::write_guard;
use axum::Json;
use events::identity::key::PublicKey;
use events::ids::LogIndex;
use events::vocabulary::{Event, RequestKeyed, WriteConditioned, WriteKeyed, WriteListed, WriteSubject};
use projector::{Outcome, Outcomes};

/// A name or a reason, in characters.
const WORDS_MAX: usize = 200;

/// Commits one event.
pub(super) async fn commit(state: &ApiState, key: Option<WriteKeyed>, event: Event) -> Answer<Done> {
    commit_with(state, key, event, None).await.map(Json)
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
) -> Answer<Done> {
    let condition = since.map(|unchanged_since| Event::from(WriteConditioned { subject, unchanged_since }));
    let condition = condition.filter(|condition| all_know(state, condition.level()));
    let (index, outcomes) = propose(state, key, condition.into_iter().chain([event]).collect()).await?;
    done(index, outcomes.last().ok_or_else(no_outcome)?).map(Json)
}

/// Commits an event, and another one after it in the same entry. The answer is that to the first.
pub(super) async fn commit_with(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Event,
    following: Option<Event>,
) -> Result<Done, Refused> {
    let (index, outcome) = propose_with(state, key, event, following).await?;
    done(index, &outcome)
}

/// As [`commit_with`], with the log index and the outcome of the first event.
pub(super) async fn propose_with(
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

/// Gets events committed in one entry; with a key, once per key, whatever node it comes to. Returns the entry's index, or
/// that of the first time if the request came before, and an outcome for each event.
pub(super) async fn propose(
    state: &ApiState,
    key: Option<WriteKeyed>,
    mut events: Vec<Event>,
) -> Result<(LogIndex, Vec<Outcome>), Refused> {
    let is_keyed = key.is_some();
    events.splice(..0, key.map(|key| head(state, key)));
    let Outcomes { mut index, events: mut outcomes, .. } = append(state, &events).await?;
    // So that the next read on this node shows this write.
    state.caught_up(index).await;
    if is_keyed && !outcomes.is_empty() {
        index = done(index, &outcomes.remove(0))?.index;
    }
    Ok((index, outcomes))
}

/// The one way from the API into the log, which gets the caller's name too. It does not wait until this node has applied the entry.
pub(super) async fn append(state: &ApiState, events: &[Event]) -> Result<Outcomes, Refused> {
    require_known(state, events)?;
    if let Some(caller) = state.caller() {
        limit_shop(state, caller, events)?;
        limit_reach(state, caller, events)?;
    }
    let attribution = state.caller().map(Caller::attribution).filter(|event| all_know(state, event.level()));
    let keys =
        events.iter().take_while(|event| matches!(event, Event::WriteKeyed(_) | Event::RequestKeyed(_)));
    let (key, write) = events.split_at(keys.count());
    let guarded = write_guard::check(state, write)?;
    let head = guarded.clone().map(Event::from);
    let list = write_guard::list(state).filter(|_| head.is_some());
    let list = list.map(|list| Event::from(WriteListed { list: list.to_owned() }));
    let batch = [key, head.as_slice(), write, list.as_slice(), attribution.as_slice()].concat();
    if let Some((place, caller)) = state.place.as_ref().zip(state.caller()) {
        place.wait_for_the_log(&state.places, caller);
    }
    let mut outcomes = state.deps.proposer.propose_alongside(&batch).await?;
    if let Some(guarded) = guarded.filter(|_| outcomes.events.len() > key.len()) {
        let outcome = outcomes.events.remove(key.len());
        write_guard::require_passed(state, (&guarded, write), outcomes.index, &outcome).await?;
    }
    outcomes.events.truncate(events.len());
    Ok(outcomes)
}

/// The event that precedes a write with an idempotency key. Older members know only the variant that is remembered
/// for a short time.
fn head(state: &ApiState, key: WriteKeyed) -> Event {
    let (older, event) = (RequestKeyed { key: key.key, content: key.bytes }, Event::from(key));
    if all_know(state, event.level()) { event } else { older.into() }
}

/// Turns an outcome into the answer to the write.
pub(super) fn done(index: u64, outcome: &Outcome) -> Result<Done, Refused> {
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

/// Who did it and why, as the log keeps it. The authenticated caller's name comes first, so that the name in the
/// request cannot hide it. A person acts only in the own name.
pub(super) fn author_and_reason(
    caller: &Caller,
    by: Option<String>,
    reason: String,
) -> Result<(String, String), Refused> {
    Ok((author(caller, by)?, words("reason", reason)?))
}

/// As [`author_and_reason`], for writes that need no reason.
pub(super) fn author(caller: &Caller, by: Option<String>) -> Result<String, Refused> {
    let by = by.filter(|_| !caller.is_person());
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
/// `why` and `what_to_do` are for another one.
pub(super) fn trusted_key(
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

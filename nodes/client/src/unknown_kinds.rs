//! Parses responses from newer nodes, which may contain kinds of flags, operations or states that this version does not
//! know.
//!
//! The smallest enclosing list item or map entry is removed, and shown as the node sent it. Struct fields are never
//! removed, because a response without `settled` or `cleared` has a different meaning.

use crate::exit::{REFUSED, coded};
use nodes_api::RefusalCode;
use parking_lot::Mutex;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
use serde_path_to_error::{Path, Segment};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// A response or list item. Its JSON is kept intact, even if it contains unknown kinds.
pub struct MaybeKnown<T> {
    /// The value without its unknown parts, or `None` if one of its own fields has an unknown kind.
    pub known: Option<T>,
    unknown: Vec<UnknownPart>,
    sent: Value,
}

struct UnknownPart {
    kind: String,
    /// The part, for display.
    text: String,
}

impl UnknownPart {
    fn line(&self) -> String {
        format!("`{}` is unknown to this version of muster: {}", self.kind, self.text)
    }
}

impl<T> MaybeKnown<T> {
    /// The text that `human` produces for the known value, plus one line for each unknown part.
    pub fn text(&self, human: impl FnOnce(&T) -> String) -> String {
        let known = self.known.as_ref().map(|known| format!("{}\n", human(known).trim_end()));
        known.unwrap_or_default() + &self.unknown_lines()
    }

    /// A line for each part with an unknown kind.
    #[must_use]
    pub fn unknown_lines(&self) -> String {
        self.unknown.iter().map(|part| part.line() + "\n").collect()
    }
}

impl<T: Serialize> Serialize for MaybeKnown<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.known {
            Some(known) if self.unknown.is_empty() => known.serialize(serializer),
            _ => self.sent.serialize(serializer),
        }
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for MaybeKnown<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let sent = Value::deserialize(deserializer)?;
        let mut known = None;
        let mut parse = |value: &Value| serde_path_to_error::deserialize(value).map(|it| known = Some(it));
        let unknown = unknown_parts(&sent, &mut parse).map_err(D::Error::custom)?;
        let sent = if unknown.is_empty() { Value::Null } else { sent };
        Ok(MaybeKnown { known, unknown, sent })
    }
}

type ParseError = serde_path_to_error::Error<serde_json::Error>;
/// Keeps the code below from being compiled for each response type.
type Parse<'a> = dyn FnMut(&Value) -> Result<(), ParseError> + 'a;

/// Removes parts until `parse` accepts the rest. If that is impossible, the whole value is the only part.
fn unknown_parts(sent: &Value, parse: &mut Parse<'_>) -> Result<Vec<UnknownPart>, ParseError> {
    let mut rest = Cow::Borrowed(sent);
    let mut unknown = Vec::new();
    while let Err(error) = parse(&rest) {
        let Some(kind) = unknown_kind(error.inner()) else { return Err(error) };
        match take_out(rest.to_mut(), error.path(), &kind, parse) {
            Some(text) => unknown.push(UnknownPart { kind, text }),
            None => return Ok(vec![UnknownPart { kind, text: in_words(sent) }]),
        }
    }
    Ok(unknown)
}

/// serde reports this cause only in its error text.
fn unknown_kind(error: &serde_json::Error) -> Option<String> {
    let text = error.to_string();
    Some(text.strip_prefix("unknown variant `")?.split_once("`, ")?.0.to_owned())
}

/// Removes the smallest part that contains `kind` at or below `path`, and returns its text.
fn take_out(answer: &mut Value, path: &Path, kind: &str, parse: &mut Parse<'_>) -> Option<String> {
    let step = |segment: &Segment| match segment {
        Segment::Seq { index } => Some(index.to_string()),
        Segment::Map { key } | Segment::Enum { variant: key } => Some(key.clone()),
        Segment::Unknown => None,
    };
    let mut steps: Vec<String> = path.iter().map_while(step).collect();
    // serde does not report paths inside a tagged enum.
    let below = loop {
        match answer.pointer(&pointer(&steps)).and_then(|value| steps_to(value, kind)) {
            Some(below) => break below,
            None => steps.pop()?,
        };
    };
    steps.extend(below);
    let place = steps.iter().rfind(|step| step.parse::<usize>().is_err()).cloned().unwrap_or_default();
    if let Some(table) = answer.pointer_mut(&pointer(&steps)).and_then(Value::as_object_mut)
        && let Some(entry) = table.remove(kind)
    {
        // The key may also be an enum variant's tag, which cannot be removed on its own.
        if parse(answer).err().is_none_or(|error| unknown_kind(error.inner()).is_some()) {
            return Some(format!("{place}: {}", in_words(&json!({ kind: entry }))));
        }
        answer.pointer_mut(&pointer(&steps))?[kind] = entry;
    }
    loop {
        let last = steps.pop()?;
        if let Some(list) = answer.pointer_mut(&pointer(&steps))?.as_array_mut() {
            let item = list.remove(last.parse().ok()?);
            return Some(format!("{}: {}", steps.last().map_or("item", String::as_str), in_words(&item)));
        }
    }
}

fn pointer(steps: &[String]) -> String {
    steps.iter().map(|step| format!("/{}", step.replace('~', "~0").replace('/', "~1"))).collect()
}

/// The path to the first string equal to `kind`, or to the first object with this key.
fn steps_to(value: &Value, kind: &str) -> Option<Vec<String>> {
    let through = |step: String, inner| Some([vec![step], steps_to(inner, kind)?].concat());
    match value {
        Value::String(text) => (text == kind).then(Vec::new),
        Value::Object(fields) if fields.contains_key(kind) => Some(Vec::new()),
        Value::Object(fields) => fields.iter().find_map(|(name, inner)| through(name.clone(), inner)),
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(at, inner)| through(at.to_string(), inner))
        }
        _ => None,
    }
}

/// Formats JSON for display, without quotes, empty fields or repeated times.
fn in_words(value: &Value) -> String {
    let inner = |value: &Value| match value {
        Value::Object(_) | Value::Array(_) => format!("({})", in_words(value)),
        plain => in_words(plain),
    };
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(inner).collect::<Vec<_>>().join(", "),
        Value::Object(fields) => {
            let is_shown = |(name, value): &(&String, &Value)| {
                !value.is_null() && **value != json!([]) && !fields.contains_key(&format!("{name}_time"))
            };
            let shown =
                fields.iter().filter(is_shown).map(|(name, value)| format!("{name} {}", inner(value)));
            shown.collect::<Vec<_>>().join(", ")
        }
        other => other.to_string(),
    }
}

/// What [`read_known`] left out in this process: one line for each kind.
static LEFT_OUT: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Parses the known parts of a response, for callers that handle only known kinds. [`left_out`] lists the rest.
pub fn read_known<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(bytes).or_else(|error| {
        let MaybeKnown { known, unknown, .. } = serde_json::from_slice::<MaybeKnown<T>>(bytes)?;
        let known = known.ok_or(error)?;
        LEFT_OUT.lock().extend(unknown.iter().map(|part| (part.kind.clone(), part.line())));
        Ok(known)
    })
}

/// Each unknown kind that [`read_known`] has omitted so far, with the last part that contained it.
#[must_use]
pub fn left_out() -> BTreeMap<String, String> {
    LEFT_OUT.lock().clone()
}

/// A node's refusal, with a known or unknown error code.
#[derive(Debug, Deserialize, thiserror::Error)]
#[error("{code}: {message}; {what_to_do}")]
pub struct AnyRefusal {
    pub code: String,
    message: String,
    what_to_do: String,
}

impl AnyRefusal {
    #[must_use]
    pub fn known_code(&self) -> Option<RefusalCode> {
        serde_json::from_value(self.code.as_str().into()).ok()
    }

    /// An error with the exit code of refusals, which can be downcast to this type.
    #[must_use]
    pub fn into_error(self) -> anyhow::Error {
        coded(REFUSED, "the cluster refused with a code that this version does not know").context(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::FlagKind;
    use projector::Change;
    use projector::view::FlagSubject;

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(default)]
    struct Answer {
        reason: String,
        worst: Option<FlagKind>,
        kinds: Vec<FlagKind>,
        counts: BTreeMap<FlagKind, u32>,
        subjects: Vec<FlagSubject>,
        changes: Vec<Change>,
    }

    fn read(sent: &Value) -> MaybeKnown<Answer> {
        let read: MaybeKnown<Answer> = serde_json::from_value(sent.clone()).unwrap();
        assert_eq!(serde_json::to_value(&read).unwrap(), *sent, "programs get all of it");
        read
    }

    #[test]
    fn items_and_entries_of_unknown_kinds_are_named_and_the_rest_is_read() {
        let stopped = json!({ "change": "part_resumed", "part": { "planet": "mars" } });
        let read = read(&json!({
            "changes": [{ "change": "automation_resumed" }, { "change": "comet", "size": 3 }, stopped],
            "counts": { "clone": 1, "ghost": 2 },
            "kinds": ["ghost", "replay"],
            "reason": "ghost",
            "subjects": [{ "id": "m-1", "type": "modem" }, { "id": "north", "type": "reseller" }],
        }));
        let known = Answer {
            reason: "ghost".to_owned(),
            worst: None,
            kinds: vec![FlagKind::Replay],
            counts: BTreeMap::from([(FlagKind::Clone, 1)]),
            subjects: vec![FlagSubject::Reseller("north".to_owned())],
            changes: vec![Change::AutomationResumed { rule: None }],
        };
        assert_eq!(read.known, Some(known));
        assert_eq!(
            read.unknown_lines().replace(" is unknown to this version of muster", ""),
            "`comet`: changes: change comet, size 3\n`planet`: changes: change part_resumed, part (planet mars)\n\
             `ghost`: counts: ghost 2\n`ghost`: kinds: ghost\n`modem`: subjects: id m-1, type modem\n"
        );
    }

    #[test]
    fn a_field_of_an_unknown_kind_is_never_treated_as_empty() {
        let read = read(&json!({ "reason": "look", "worst": "ghost" }));
        assert_eq!(read.known, None);
        let text = read.text(|_| unreachable!());
        assert_eq!(text, "`ghost` is unknown to this version of muster: reason look, worst ghost\n");
    }

    #[test]
    fn a_response_with_a_different_shape_is_still_an_error() {
        assert!(read_known::<Answer>(br#"{"kinds": ["ghost"], "reason": 7}"#).is_err());
        let error = read_known::<Answer>(br#"{"worst": "ghost"}"#).unwrap_err();
        assert!(error.to_string().contains("`ghost`"), "{error}");
    }
}

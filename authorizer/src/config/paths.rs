//! How limits and routes match a request's path, and the limits that depend on it.

use super::Mode;
use percent_encoding::percent_decode;
use serde::Deserialize;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

const CHANNEL: &str = "{channel}";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathLimit {
    pub per_minute: u32,
    /// `per_minute` if it is not set.
    pub burst: Option<u32>,
    #[serde(default)]
    pub mode: Mode,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ChannelLimit {
    /// [Patterns](#channels) that find the channel in a path, such as `"/live/{channel}/"`; without one, the limit is off.
    pub paths: Vec<ChannelPattern>,
    /// The channels that a device may follow at once.
    pub per_device: u32,
    /// Other numbers by plan name, such as `{ family = 8 }`.
    pub plans: BTreeMap<String, u32>,
    /// The further channels that a device may zap through.
    pub burst: u32,
    /// `"report"` counts and reports a violation but allows the request.
    pub mode: Mode,
}

impl Default for ChannelLimit {
    fn default() -> Self {
        ChannelLimit {
            paths: Vec::new(),
            per_device: 4,
            plans: BTreeMap::new(),
            burst: 100,
            mode: Mode::Enforce,
        }
    }
}

/// A request's path as the most lenient service reads it, so that no other spelling evades a limit or a queue. Compare it
/// without regard to case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NormalizedPath<'a>(Cow<'a, [u8]>);

impl<'a> NormalizedPath<'a> {
    #[must_use]
    pub fn of(uri: &'a [u8]) -> Self {
        NormalizedPath::of_path(uri.split(|byte| matches!(byte, b'?' | b'#')).next().unwrap_or_default())
    }

    pub(crate) fn ends_with(&self, suffix: &str) -> bool {
        self.0[self.0.len().saturating_sub(suffix.len())..].eq_ignore_ascii_case(suffix.as_bytes())
    }

    fn of_path(path: &'a [u8]) -> Self {
        let is_plain = |pair: &[u8]| !matches!(pair, [_, b'%' | b';' | b'\\'] | [b'/', b'/' | b'.']);
        if let [b'/', rest @ ..] = path
            && path.windows(2).all(is_plain)
        {
            return NormalizedPath(rest.into());
        }
        let decoded = Vec::from_iter(percent_decode(path));
        let segments = decoded.split(|byte| matches!(byte, b'/' | b'\\'));
        let without_parameters = segments.flat_map(|segment| segment.split(|byte| *byte == b';').take(1));
        NormalizedPath(resolved(without_parameters).into())
    }
}

/// Without regard to case.
impl Hash for NormalizedPath<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write(&self.0.to_ascii_lowercase());
    }
}

/// The result has no leading slash.
fn resolved<'a>(segments: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut kept = Vec::new();
    let mut is_directory = false;
    for segment in segments {
        is_directory = matches!(segment, b"" | b"." | b"..");
        if segment == b".." {
            kept.pop();
        } else if !is_directory {
            kept.push(segment);
        }
    }
    kept.extend(is_directory.then_some(&b""[..]));
    kept.join(&b'/')
}

fn strip_prefix<'a>(text: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    text.split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix)).map(|it| it.1)
}

fn segment_length(path: &[u8]) -> usize {
    path.iter().position(|byte| *byte == b'/').unwrap_or(path.len())
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "String")]
pub struct PathPrefix {
    /// Two spellings of one prefix are two limits or routes, so that neither is dropped.
    written: String,
    path: Vec<u8>,
}

impl PathPrefix {
    /// A prefix also matches without its final slash.
    #[must_use]
    pub fn matches(&self, path: &NormalizedPath<'_>) -> bool {
        strip_prefix(&path.0, &self.path).is_some()
            || self.path.strip_suffix(b"/").is_some_and(|directory| path.0.eq_ignore_ascii_case(directory))
    }

    /// Orders the prefixes that match a path. The one that covers most of it is the greatest, and then the one that
    /// spells it exactly.
    pub(super) fn specificity(&self, path: &NormalizedPath<'_>) -> (usize, bool) {
        (self.path.len().min(path.0.len()), path.0.starts_with(&self.path))
    }

    /// Whether it is the start of a path, without a host, wildcard or query.
    pub(super) fn is_plain(&self) -> bool {
        self.written.trim().starts_with('/') && !self.written.contains(['?', '#', '*', '{'])
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.written
    }
}

impl From<String> for PathPrefix {
    fn from(written: String) -> Self {
        PathPrefix { path: NormalizedPath::of_path(written.trim().as_bytes()).0.into_owned(), written }
    }
}

/// The start of a path that contains `{channel}`. Before that, `*` stands for any one segment.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct ChannelPattern {
    /// The text before the channel, split at each `*`.
    before: Vec<Vec<u8>>,
    after: Vec<u8>,
}

impl ChannelPattern {
    /// The channel is the longest part of one segment that fits.
    #[must_use]
    pub fn channel_of<'a>(&self, path: &'a NormalizedPath<'_>) -> Option<&'a [u8]> {
        let (first, after_wildcards) = self.before.split_first()?;
        let mut rest = strip_prefix(&path.0, first)?;
        for text in after_wildcards {
            rest = strip_prefix(&rest[segment_length(rest)..], text)?;
        }
        let fits = |length: &usize| strip_prefix(&rest[*length..], &self.after).is_some();
        (1..=segment_length(rest)).rev().find(fits).map(|length| &rest[..length])
    }
}

impl TryFrom<String> for ChannelPattern {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        const EXPECTED: &str = "expected the start of a path with one {channel}, such as \"/live/{channel}/\", without a \
                                query; before {channel}, * stands for one whole segment";
        let text = Some(text.trim()).filter(|text| text.starts_with('/') && !text.contains(['?', '#']));
        let path = NormalizedPath::of(text.ok_or(EXPECTED)?.as_bytes());
        let (before, after) =
            str::from_utf8(&path.0).ok().and_then(|it| it.split_once(CHANNEL)).ok_or(EXPECTED)?;
        let is_valid = |segment: &str| segment == "*/" || !segment.contains(['*', '{', '}']);
        if !before.split_inclusive('/').all(is_valid) || after.contains(['*', '{', '}']) {
            return Err(EXPECTED);
        }
        Ok(ChannelPattern { before: before.split('*').map(Vec::from).collect(), after: after.into() })
    }
}

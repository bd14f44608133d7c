//! Strict parser for rule files: TOML with a table `[<noun>.NAME]` for each rule. Each error names the line, the value
//! found there, and the allowed values.

use super::field_names::standard_name;
use crate::text::{excerpt, near};
use events::span;
use events::span::SpanError;
use events::text::toml_mistake;
use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The maximum number of errors reported for one text.
const MISTAKES_MAX: usize = 10;

/// Why a rule text is invalid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleError {
    /// Counted from 1; 0 if the error concerns the whole text.
    pub line: usize,
    pub what: String,
    /// Further errors in the same text, by line.
    pub more: Vec<(usize, String)>,
}

pub(crate) type Read<T> = Result<T, RuleError>;

pub(crate) type Item<'a> = Spanned<DeValue<'a>>;

pub(crate) type Name<'a> = Spanned<Cow<'a, str>>;

impl std::fmt::Display for RuleError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let said = self.lines().map(|(line, what)| match line {
            0 => what.to_owned(),
            _ => format!("line {line}: {what}"),
        });
        f.write_str(&said.collect::<Vec<_>>().join("; "))
    }
}

impl std::error::Error for RuleError {}

impl RuleError {
    /// An error about this part of a text, or about the whole.
    pub(crate) fn at(text: &str, part: Option<Range<usize>>, what: impl Into<String>) -> Self {
        RuleError { line: part.map_or(0, |part| line_of(text, &part)), what: what.into(), more: Vec::new() }
    }

    /// All errors with their lines, in order.
    pub fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let first = std::iter::once((self.line, self.what.as_str()));
        first.chain(self.more.iter().map(|(line, what)| (*line, what.as_str())))
    }

    /// A TOML syntax error. `begins` describes how a rule begins, as a hint for users who wrote another program's
    /// format.
    pub(crate) fn of_syntax(text: &str, error: &toml::de::Error, begins: &str) -> Self {
        let Some(part) = error.span() else { return RuleError::at(text, None, error.message().trim()) };
        let got = text.get(part.clone()).map(str::trim).unwrap_or_default();
        let begin = text.get(..part.start).and_then(|before| before.rfind('\n')).map_or(0, |at| at + 1);
        let line = text[begin..].lines().next().unwrap_or_default();
        if let Some(mistake) = toml_mistake(line) {
            return RuleError::at(text, Some(part), format!("invalid TOML: {mistake}"));
        }
        let what = match error.message().trim() {
            "duplicate key" => format!("`{got}` is defined twice; remove one"),
            message if message.starts_with("string values must be quoted") => {
                format!("invalid TOML: a string needs quotes, such as \"{}\"", excerpt(got))
            }
            message => {
                let line = line.trim();
                let hint = match message {
                    message if message.starts_with("unclosed table") && line.ends_with(']') => {
                        "; a name may contain only a-z, 0-9 and `-`"
                    }
                    _ if begin == 0 => begins,
                    _ => "",
                };
                format!("invalid TOML: {message}; got `{}`{hint}", excerpt(line))
            }
        };
        RuleError::at(text, Some(part), what)
    }

    /// Merges errors into one, sorted by line; `None` if there are none.
    pub(crate) fn of_all(mistakes: Vec<RuleError>) -> Option<Self> {
        let all = mistakes
            .into_iter()
            .flat_map(|error| std::iter::once((error.line, error.what)).chain(error.more));
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|(line, _)| *line);
        let mut all = all.into_iter().take(MISTAKES_MAX);
        let (line, what) = all.next()?;
        Some(RuleError { line, what, more: all.collect() })
    }
}

/// Collects the errors of one rule, so that all are reported at once.
#[derive(Default)]
pub(crate) struct Mistakes(Vec<RuleError>);

impl Mistakes {
    /// Returns the parsed value, or records the error and returns `None`.
    pub(crate) fn keep<T>(&mut self, read: Read<T>) -> Option<T> {
        read.map_err(|mistake| self.0.push(mistake)).ok()
    }

    /// The rule, if no error was recorded.
    pub(crate) fn none_in<T>(self, rule: Option<T>) -> Read<T> {
        let mistakes = RuleError::of_all(self.0);
        rule.filter(|_| mistakes.is_none()).ok_or_else(|| mistakes.unwrap_or_default())
    }
}

/// The line number, as an editor shows it.
fn line_of(text: &str, part: &Range<usize>) -> usize {
    text.bytes().take(part.start).filter(|byte| *byte == b'\n').count() + 1
}

/// A hint that lists the units for which the number is in range: `; add a unit, as in "15m" or "15h"`.
fn with_units(number: &str, allowed: &RangeInclusive<u64>) -> String {
    let is_allowed = |time: &String| {
        span::read_exactly(time).is_some_and(|time| allowed.contains(&(time.as_millis() as u64)))
    };
    let times: Vec<_> =
        ["s", "m", "h", "d"].map(|unit| format!("{number}{unit}")).into_iter().filter(is_allowed).collect();
    let times: Vec<_> = times.iter().map(|time| format!("\"{time}\"")).collect();
    match times.split_last() {
        None => String::new(),
        Some((last, [])) => format!("; add a unit, as in {last}"),
        Some((last, others)) => format!("; add a unit, as in {} or {last}", others.join(", ")),
    }
}

/// A table's fields in the order in which they were written.
fn in_order<'b, 'i>(table: &'b DeTable<'i>) -> Vec<(&'b Name<'i>, &'b Item<'i>)> {
    let mut fields: Vec<_> = table.iter().collect();
    fields.sort_by_key(|(key, _)| key.span().start);
    fields
}

/// Parses parts of a text, and reports errors with their lines.
pub(crate) struct Reader<'a> {
    text: &'a str,
    /// The text is already in a log, so it must keep its original meaning.
    is_adopted: bool,
}

impl<'a> Reader<'a> {
    /// The same reader, but it accepts ambiguous durations if the text is already in a log.
    pub(crate) fn adopted(&self, is_adopted: bool) -> Self {
        Reader { is_adopted, ..*self }
    }

    /// Reads every rule of a text, in the order in which they were written.
    pub(crate) fn rules<T>(
        text: &'a str,
        noun: &str,
        read: impl Fn(&Reader<'a>, &Name<'a>, &Item<'a>) -> Read<T>,
    ) -> Read<Vec<T>> {
        let document = DeTable::parse(text).map_err(|error| {
            RuleError::of_syntax(text, &error, &format!("; a {noun} begins with [{noun}.NAME]"))
        })?;
        let (reader, mut rules, mut mistakes) = (Reader { text, is_adopted: false }, Vec::new(), Vec::new());
        for (key, value) in in_order(document.get_ref()) {
            if mistakes.len() >= MISTAKES_MAX {
                break;
            }
            let named = match reader.named(noun, key, value) {
                Ok(named) => in_order(named),
                Err(mistake) => {
                    mistakes.push(mistake);
                    continue;
                }
            };
            for (name, value) in named {
                match read(&reader, name, value) {
                    Ok(rule) => rules.push(rule),
                    Err(mistake) => mistakes.push(mistake),
                }
                if mistakes.len() >= MISTAKES_MAX {
                    break;
                }
            }
        }
        RuleError::of_all(mistakes).map_or(Ok(rules), Err)
    }

    /// Reads every `[[<noun>]]` of a text.
    pub(crate) fn repeated<T>(
        text: &'a str,
        noun: &str,
        read: impl Fn(&Reader<'a>, &Item<'a>) -> Read<T>,
    ) -> Read<Vec<T>> {
        let document = DeTable::parse(text).map_err(|error| {
            RuleError::of_syntax(text, &error, &format!("; each {noun} begins with [[{noun}]]"))
        })?;
        let (reader, mut all, mut mistakes) =
            (Reader { text, is_adopted: false }, Vec::new(), Mistakes::default());
        for (key, value) in in_order(document.get_ref()) {
            let Some(items) = value.get_ref().as_array().filter(|_| key.get_ref() == noun) else {
                let what = format!(
                    "`{}` is unknown here; each {noun} begins with [[{noun}]]",
                    excerpt(key.get_ref())
                );
                mistakes.keep(reader.refuse::<()>(&key.span(), what));
                continue;
            };
            all.extend(items.iter().filter_map(|item| mistakes.keep(read(&reader, item))));
        }
        mistakes.none_in(Some(all))
    }

    /// The rules below `[<noun>]`, by name.
    fn named<'b, 'i>(&self, noun: &str, key: &Name<'_>, value: &'b Item<'i>) -> Read<&'b DeTable<'i>> {
        let name = key.get_ref();
        let begins = format!("a {noun} begins with [{noun}.NAME]");
        let is_noun = standard_name(name) == noun;
        match value.get_ref() {
            DeValue::Table(table) if is_noun => Ok(table),
            DeValue::Array(_) if is_noun => {
                self.refuse(&key.span(), format!("{begins}, with a name and single brackets"))
            }
            DeValue::Table(_) | DeValue::Array(_) => {
                self.refuse(&key.span(), format!("`{}` is unknown here; {begins}", excerpt(name)))
            }
            _ => {
                let what = format!("`{}` is outside of a {noun}; {begins}", excerpt(name));
                self.refuse(&key.span(), what)
            }
        }
    }

    /// The name and the fields of one rule.
    pub(crate) fn named_table<'b, 'i>(
        &self,
        (noun, name, chars_max): (&str, &'b Name<'_>, usize),
        value: &'b Item<'i>,
    ) -> Read<(&'b str, &'b DeTable<'i>)> {
        let (at, name) = (name.span(), name.get_ref().as_ref());
        let Some(fields) = value.get_ref().as_table() else {
            let what =
                format!("`{}` is in a {noun} without a name; write [{noun}.NAME] above it", excerpt(name));
            return self.refuse(&at, what);
        };
        let is_good = |name: &str| {
            let is_allowed = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
            !name.is_empty() && name.len() <= chars_max && name.chars().all(is_allowed)
        };
        if !is_good(name) {
            let plain = |char: char| if char.is_alphanumeric() { char.to_ascii_lowercase() } else { '-' };
            let better: String = name.trim().chars().map(plain).collect();
            let hint = if is_good(&better) { format!("; write [{noun}.{better}]") } else { String::new() };
            let what = format!(
                "a {noun}'s name is 1 to {chars_max} characters of a-z, 0-9 and `-`; got `{}`{hint}",
                excerpt(name)
            );
            return self.refuse(&at, what);
        }
        Ok((name, fields))
    }

    pub(crate) fn refuse<T>(&self, at: &Range<usize>, what: impl Into<String>) -> Read<T> {
        Err(RuleError::at(self.text, Some(at.clone()), what))
    }

    /// Rejects a value, stating what was expected and what was found.
    pub(crate) fn wrong<T>(&self, item: &Item<'_>, key: &str, wanted: &str) -> Read<T> {
        self.refuse(&item.span(), format!("`{key}` must be {wanted}; got {}", self.got(item)))
    }

    /// A value as it was written.
    pub(crate) fn got(&self, item: &Item<'_>) -> String {
        excerpt(self.text.get(item.span()).unwrap_or_default().trim())
    }

    pub(crate) fn table<'b, 'i>(&self, item: &'b Item<'i>, key: &str, such: &str) -> Read<&'b DeTable<'i>> {
        let wanted = || self.wrong(item, key, &format!("a table, such as {such}"));
        item.get_ref().as_table().map_or_else(wanted, Ok)
    }

    /// A string; `wanted` describes the allowed values.
    pub(crate) fn text<'b>(&self, item: &'b Item<'_>, key: &str, wanted: &str) -> Read<&'b str> {
        item.get_ref().as_str().map_or_else(|| self.wrong(item, key, wanted), Ok)
    }

    /// One of a fixed list of words.
    pub(crate) fn word<T>(
        &self,
        item: &Item<'_>,
        key: &str,
        find: impl Fn(&str) -> Option<T>,
        all: &[&str],
    ) -> Read<T> {
        let wanted = format!("one of {}", all.join(", "));
        let text = self.text(item, key, &format!("{wanted}, in quotes"))?;
        let refused = || {
            let hint = near::hint(text, all.iter().copied());
            self.refuse(&item.span(), format!("`{key}` must be {wanted}; got {}{hint}", self.got(item)))
        };
        find(text).map_or_else(refused, Ok)
    }

    /// A duration in milliseconds, written as `15m`, `24h` or `1h 30m`. Every version must parse a logged text
    /// identically, so this accepts no new spellings, such as those of [`span`].
    pub(crate) fn time(
        &self,
        item: &Item<'_>,
        key: &str,
        allowed: RangeInclusive<u64>,
        wanted: &str,
    ) -> Read<u64> {
        let value = item.get_ref();
        let text = value.as_str().map_or_else(|| self.got(item), |text| text.trim().to_owned());
        let is_number = !text.is_empty() && text.chars().all(|char| char.is_ascii_digit());
        // The parser reads `M` as months, but most people mean minutes.
        let is_month = text.ends_with('M');
        if let (false, Err(ambiguous @ SpanError::Ambiguous { .. })) =
            (self.is_adopted || is_month, span::read(&text))
        {
            return self.refuse(&item.span(), format!("`{key}`: {ambiguous}"));
        }
        let millis = span::read_exactly(&text).map(|time| u64::try_from(time.as_millis()));
        match millis {
            Some(Ok(millis)) if value.is_str() && !is_month && allowed.contains(&millis) => Ok(millis),
            _ => {
                let hint = match text.trim_end_matches('M') {
                    _ if is_number => with_units(&text, &allowed),
                    number if is_month => format!("; minutes are \"{number}m\", a month is \"30d\""),
                    _ => String::new(),
                };
                self.refuse(&item.span(), format!("`{key}` must be {wanted}; got {}{hint}", self.got(item)))
            }
        }
    }

    /// Refuses fields that are not among `allowed`.
    pub(crate) fn known(&self, table: &DeTable<'_>, whose: &str, allowed: &[&str]) -> Read<()> {
        let is_unknown = |(key, _): &(&Name<'_>, &Item<'_>)| !allowed.contains(&key.get_ref().as_ref());
        let refused = |(key, _): (&Name<'_>, &Item<'_>)| {
            let mut allowed = Vec::from_iter(allowed.iter().copied().map(standard_name));
            allowed.dedup();
            let name = excerpt(standard_name(key.get_ref()));
            let hint = near::hint(&name, allowed.iter().copied());
            let what =
                format!("`{name}` is not a field of {whose}; allowed fields: {}{hint}", allowed.join(", "));
            RuleError::at(self.text, Some(key.span()), what)
        };
        let unknown = in_order(table).into_iter().filter(is_unknown).map(refused).collect();
        RuleError::of_all(unknown).map_or(Ok(()), Err)
    }
}

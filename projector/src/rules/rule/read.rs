//! Parses rules from TOML, strictly. Each error names the line, what was written there, and what is allowed.

use super::limits::{
    CAPACITY_MAX, CONDITIONS_MAX, DISTINCT_MAX, HONEST_MAX, LEAK_MILLIS_MAX, LEAK_MILLIS_MIN, NAME_CHARS_MAX,
    TITLE_CHARS_MAX, VALUES_MAX, WORDS_CHARS_MAX,
};
use super::{Conditions, DEFAULT_KIND, Rule, Status};
use crate::rules::file::{Item, Mistakes, Name, Read, Reader};
use crate::rules::signal::{Field, SignalKind, Value};
use crate::text::{excerpt, near};
use events::case_notice::{WORDS_BYTES_MAX, is_plain_line};
use events::vocabulary::shared::FlagKind;
use std::ops::Range;
use toml::de::{DeTable, DeValue};

/// The fields of a rule, in the order in which they are written, with an example of each.
const FIELDS: [(&str, &str); 20] = [
    ("version", "2"),
    ("status", "\"stable\""),
    ("title", "\"Guessed activation codes\""),
    ("summary", "\"One NATS user tries many codes that do not exist.\""),
    ("says", "\"{source} had {count} codes refused\""),
    ("tell_customer", "\"This terminal was reported as stolen.\""),
    ("on", "\"code_refused\""),
    ("where", "{ lot = \"lot_g40r40g\" }"),
    ("except", "{ source = [\"eu.test-bench\"] }"),
    ("after", "{ signal = \"license_suspended\", same = \"address\", within = \"7d\" }"),
    ("without", "{ signal = \"heard_again\", same = \"device\", within = \"14d\" }"),
    ("utc_offset", "\"+01:00\""),
    ("group_by", "\"source\""),
    ("distinct", "\"device\""),
    ("capacity", "5"),
    ("share", "\"25%\""),
    ("per_device", "2"),
    ("leak_every", "\"2h\""),
    ("raises", "\"code_bruteforce\""),
    ("honest", "[\"a batch of misprinted cards\"]"),
];

/// Signals that every legitimate terminal causes, so a single one must not raise a flag.
const EVERYDAY: [SignalKind; 9] = [
    SignalKind::LicenseChanged,
    SignalKind::NetworkChanged,
    SignalKind::Activated,
    SignalKind::Resumed,
    SignalKind::Rekeyed,
    SignalKind::LicenseMoved,
    SignalKind::Silent,
    SignalKind::HeardAgain,
    SignalKind::ChallengePassed,
];

/// One rule being read.
struct Fields<'a> {
    reader: &'a Reader<'a>,
    name: &'a str,
    at: Range<usize>,
    table: &'a DeTable<'a>,
}

impl<'a> Fields<'a> {
    fn get(&self, key: &str) -> Option<&'a Item<'a>> {
        self.table.get(key)
    }

    fn need(&self, key: &str) -> Read<&'a Item<'a>> {
        let example = FIELDS.iter().find(|(field, _)| *field == key).map_or("", |(_, example)| example);
        let lacks = || format!("[rule.{}] lacks `{key}`, such as {key} = {example}", self.name);
        self.get(key).map_or_else(|| self.reader.refuse(&self.at, lacks()), Ok)
    }
}

impl Reader<'_> {
    pub(crate) fn rule(&self, key: &Name<'_>, value: &Item<'_>) -> Read<(usize, Rule)> {
        let (name, table) = self.named_table(("rule", key, NAME_CHARS_MAX), value)?;
        let fields = Fields { reader: self, name, at: key.span(), table };
        Ok((key.span().start, self.rule_of(&fields)?))
    }

    fn rule_of(&self, fields: &Fields<'_>) -> Read<Rule> {
        let mut wrong = Mistakes::default();
        let known = wrong.keep(self.known(fields.table, "a rule", &FIELDS.map(|(field, _)| field)));
        // Do not also report a misspelled field as missing.
        let mut need = |key: &str| match known {
            Some(()) => wrong.keep(fields.need(key)),
            None => fields.get(key),
        };
        let [on, group_by, capacity, leak_every] =
            ["on", "group_by", "capacity", "leak_every"].map(&mut need);
        let signals = names(SignalKind::ALL, SignalKind::as_str);
        let on = on.and_then(|item| wrong.keep(self.word(item, "on", SignalKind::named, &signals)));
        let leak_every_millis = leak_every.and_then(|item| wrong.keep(self.leak_every(item)));
        let raises = wrong.keep(fields.get("raises").map_or(Ok(DEFAULT_KIND), |item| self.raises(item)));
        let number = |item| self.number(item, "version", u32::MAX, "");
        let version = wrong.keep(fields.get("version").map_or(Ok(1), number));
        let status =
            wrong.keep(fields.get("status").map_or(Ok(Status::Experimental), |item| self.status(item)));
        let honest = wrong.keep(fields.get("honest").map_or(Ok(Vec::new()), |item| self.honest(item)));
        let tell_customer = wrong
            .keep(fields.get("tell_customer").map_or(Ok(String::new()), |item| self.tell_customer(item)));
        let mut plain_line = |key: &str, chars_max| {
            wrong.keep(fields.get(key).map(|item| self.plain_line(item, key, chars_max)).transpose())
        };
        let title = plain_line("title", TITLE_CHARS_MAX);
        let summary = plain_line("summary", WORDS_CHARS_MAX);

        // The other allowed fields depend on the signal.
        let mut conditions = |key: &str, on| {
            wrong.keep(fields.get(key).map_or(Ok(Vec::new()), |item| self.conditions(item, key, on)))
        };
        let wanted = on.and_then(|on| conditions("where", on));
        let except = on.and_then(|on| conditions("except", on));
        let mut other = |key: &str, on| {
            wrong.keep(fields.get(key).map(|item| self.other_signal(item, key, on)).transpose())
        };
        let after = on.and_then(|on| other("after", on));
        let without = on.and_then(|on| other("without", on));
        let utc_offset = wrong.keep(fields.get("utc_offset").map(|item| self.utc_offset(item)).transpose());
        let group_by = on.zip(group_by);
        let group_by = group_by
            .and_then(|(on, item)| wrong.keep(self.field(item, "group_by", on, Field::names_somebody)));
        let by = on.zip(group_by);
        let distinct = by.and_then(|by| {
            wrong.keep(fields.get("distinct").map(|item| self.distinct(item, by)).transpose())
        });
        let says = group_by.and_then(|by| {
            wrong.keep(fields.get("says").map_or(Ok(String::new()), |item| self.says(item, by)))
        });
        let (most, why) = match distinct {
            Some(Some(_)) => (DISTINCT_MAX, " (with `distinct`)"),
            Some(None) | None => (CAPACITY_MAX, ""),
        };
        let holds = capacity.and_then(|item| wrong.keep(self.number(item, "capacity", most, why)));
        let mut share = |key: &str| {
            let (item, by, distinct) = (fields.get(key)?, group_by?, distinct?);
            wrong.keep(self.share(item, key, by, distinct.is_some()))
        };
        let share = [share("share"), share("per_device")].into_iter().flatten().next();
        // A rule with `after`, or with `without` on an everyday signal, does not match every legitimate terminal.
        let selects_by_order = fields.get("after").is_some()
            || without.iter().flatten().any(|without| EVERYDAY.contains(&without.signal));
        if let (Some(on), Some(0), Some([]), Some(item)) = (on, holds, wanted.as_deref(), capacity)
            && !selects_by_order
            && !except.iter().flatten().any(|(field, _)| field.is_network_fact())
        {
            wrong.keep(self.counts_less_than_all(fields.name, on, item));
        }
        let rule = || {
            Some(Rule {
                name: fields.name.to_owned(),
                version: version?,
                status: status?,
                title: title?,
                summary: summary?,
                says: says?,
                tell_customer: tell_customer?,
                on: on?,
                conditions: wanted?,
                except: except?,
                after: after?,
                without: without?,
                utc_offset_minutes: utc_offset?,
                group_by: group_by?,
                distinct: distinct?,
                capacity: holds?,
                share,
                leak_every_millis: leak_every_millis?,
                raises: raises?,
                has_own_flags: fields.get("raises").is_none(),
                honest: honest?,
            })
        };
        wrong.none_in(rule())
    }

    fn counts_less_than_all(&self, name: &str, on: SignalKind, capacity: &Item<'_>) -> Read<()> {
        if !EVERYDAY.contains(&on) {
            return Ok(());
        }
        let what = format!(
            "[rule.{name}] matches everything: every legitimate device causes `{on}` signals. Give a `capacity` above 0, \
             or add `where`"
        );
        self.refuse(&capacity.span(), what)
    }

    fn distinct(&self, item: &Item<'_>, (on, group_by): (SignalKind, Field)) -> Read<Field> {
        let distinct = self.field(item, "distinct", on, |_| true)?;
        if never_differs(group_by, distinct) {
            let what = format!(
                "`distinct` counts different values within each {group_by}, which has only one {distinct}; name another \
                 field, or leave `distinct` out"
            );
            return self.refuse(&item.span(), what);
        }
        Ok(distinct)
    }

    pub(crate) fn number(&self, item: &Item<'_>, key: &str, most: u32, why: &str) -> Read<u32> {
        let integer = item.get_ref().as_integer();
        let number = integer.and_then(|integer| u32::from_str_radix(integer.as_str(), integer.radix()).ok());
        match number {
            Some(number) if number <= most => Ok(number),
            Some(_) | None => {
                self.wrong(item, key, &format!("a whole number from 0 to {most}{why}, without quotes"))
            }
        }
    }

    fn words(&self, item: &Item<'_>, key: &str, wanted: &str) -> Read<String> {
        let wanted = format!("{wanted}, of one line and at most {WORDS_CHARS_MAX} characters");
        let text = self.text(item, key, &wanted)?;
        if text.chars().count() > WORDS_CHARS_MAX || text.chars().any(char::is_control) {
            return self.wrong(item, key, &wanted);
        }
        Ok(text.to_owned())
    }

    /// A text that pages show as it is.
    fn plain_line(&self, item: &Item<'_>, key: &str, chars_max: usize) -> Read<String> {
        let wanted = format!("one line in quotes, of 1 to {chars_max} characters and without placeholders");
        let text = self.text(item, key, &wanted)?.trim();
        let is_special = |char: char| is_unprintable(char) || matches!(char, '{' | '}');
        if !(1..=chars_max).contains(&text.chars().count()) || text.chars().any(is_special) {
            return self.wrong(item, key, &wanted);
        }
        Ok(text.to_owned())
    }

    fn tell_customer(&self, item: &Item<'_>) -> Read<String> {
        let wanted = format!(
            "a sentence in quotes, of one line and at most {WORDS_BYTES_MAX} bytes, without control characters"
        );
        let words = self.text(item, "tell_customer", &wanted)?;
        if !is_plain_line(words) {
            return self.wrong(item, "tell_customer", &wanted);
        }
        Ok(words.to_owned())
    }

    /// Checks that the placeholders can be filled in.
    fn says(&self, item: &Item<'_>, group_by: Field) -> Read<String> {
        let says = self.words(item, "description", "a description of the flag, in quotes")?;
        let allowed = [group_by.as_str(), "count"];
        for part in says.split('{').skip(1) {
            let place = part.split('}').next().unwrap_or_default();
            if !part.contains('}') || !allowed.contains(&place) {
                let what = format!(
                    "`description` may contain {{{group_by}}} and {{count}} in braces, since `group_by` is {group_by}; got `{{{}`",
                    excerpt(part)
                );
                return self.refuse(&item.span(), what);
            }
        }
        Ok(says)
    }

    fn status(&self, item: &Item<'_>) -> Read<Status> {
        let all = [Status::Experimental, Status::Stable];
        let find = |text: &str| all.into_iter().find(|status| status.as_str() == text);
        self.word(item, "status", find, &all.map(Status::as_str))
    }

    fn raises(&self, item: &Item<'_>) -> Read<FlagKind> {
        let counted = |kind: &FlagKind| *kind != FlagKind::Clone;
        let kinds: Vec<_> = FlagKind::ALL.iter().copied().filter(counted).map(FlagKind::as_str).collect();
        if item.get_ref().as_str() == Some(FlagKind::Clone.as_str()) {
            let what =
                format!("only protocol checks can raise `clone`; `raises` is one of {}", kinds.join(", "));
            return self.refuse(&item.span(), what);
        }
        self.word(item, "raises", |text| text.parse::<FlagKind>().ok().filter(counted), &kinds)
    }

    /// A field of the signal.
    pub(super) fn field(
        &self,
        item: &Item<'_>,
        key: &str,
        on: SignalKind,
        is_good: fn(Field) -> bool,
    ) -> Read<Field> {
        let fields: Vec<_> = on.fields().into_iter().filter(|field| is_good(*field)).collect();
        let fields = names(&fields, Field::as_str);
        let wanted = format!("one of {}, in quotes", fields.join(", "));
        let text = self.text(item, key, &wanted)?;
        let Some(field) = Field::named(text).filter(|field| on.has(*field)) else {
            return self.refuse(&item.span(), unknown_field_error(on, text, &fields));
        };
        if !is_good(field) {
            let what = format!(
                "a flag needs a subject: `{key}` for `{on}` is one of {}; got `{field}`",
                fields.join(", ")
            );
            return self.refuse(&item.span(), what);
        }
        Ok(field)
    }

    fn leak_every(&self, item: &Item<'_>) -> Read<u64> {
        let wanted = "a time in quotes from 1s to 366d, such as \"90s\", \"15m\", \"2h\" or \"10d\"";
        self.time(item, "leak_every", LEAK_MILLIS_MIN..=LEAK_MILLIS_MAX, wanted)
    }

    pub(super) fn conditions(&self, item: &Item<'_>, key: &str, on: SignalKind) -> Read<Conditions> {
        let table = self.table(
            item,
            key,
            "{ source = \"eu.shop-7\" } or { source = [\"eu.shop-7\", \"eu.shop-8\"] }",
        )?;
        if table.is_empty() {
            let what =
                format!("an empty `{key}` selects nothing; name a field of the signal, or leave it out");
            return self.refuse(&item.span(), what);
        }
        if table.len() > CONDITIONS_MAX {
            let what = format!("`{key}` names at most {CONDITIONS_MAX} fields; got {}", table.len());
            return self.refuse(&item.span(), what);
        }
        let mut conditions = Vec::new();
        for (name, value) in table {
            let text = name.get_ref();
            let Some(field) = Field::named(text).filter(|field| on.has(*field)) else {
                return self.refuse(
                    &name.span(),
                    unknown_field_error(on, text, &names(&on.fields(), Field::as_str)),
                );
            };
            let one = std::slice::from_ref(value);
            let items = value.get_ref().as_array().map_or(one, |array| array);
            if items.is_empty() {
                let what = format!(
                    "an empty list for `{field}` selects nothing; name values, or leave the field out"
                );
                return self.refuse(&value.span(), what);
            }
            if items.len() > VALUES_MAX {
                let what = format!("`{field}` has at most {VALUES_MAX} values; got {}", items.len());
                return self.refuse(&value.span(), what);
            }
            let mut values: Vec<_> =
                items.iter().map(|item| self.value(item, field, on)).collect::<Result<_, _>>()?;
            values.sort();
            values.dedup();
            conditions.push((field, values));
        }
        conditions.sort();
        Ok(conditions)
    }

    fn value(&self, item: &Item<'_>, field: Field, on: SignalKind) -> Read<Value> {
        let text = match item.get_ref() {
            DeValue::String(text) if !text.trim().is_empty() => text.trim().to_owned(),
            DeValue::Integer(number) if number.radix() == 10 => number.as_str().to_owned(),
            DeValue::Boolean(yes) => yes.to_string(),
            _ => return self.wrong(item, field.as_str(), "a value or a list of values"),
        };
        let refused = |why: String| {
            let hint = match text.contains('*') {
                true => "; wildcards are not supported, so list each value".to_owned(),
                false => near::hint(&text, on.words(field)),
            };
            self.refuse(&item.span(), format!("`{field}`: {why}; got {}{hint}", self.got(item)))
        };
        on.read(field, &text).or_else(refused)
    }

    fn honest(&self, item: &Item<'_>) -> Read<Vec<String>> {
        let wanted = "a list of texts, such as [\"a batch of misprinted cards\"]";
        let Some(items) = item.get_ref().as_array() else {
            return self.wrong(item, "false_positives", wanted);
        };
        if items.len() > HONEST_MAX {
            let what = format!("`false_positives` has at most {HONEST_MAX} texts; got {}", items.len());
            return self.refuse(&item.span(), what);
        }
        items.iter().map(|item| self.words(item, "false_positives", wanted)).collect()
    }
}

/// Control characters, line separators, and marks that change the direction of text.
fn is_unprintable(char: char) -> bool {
    char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The error message for a field that the signal does not have.
pub(crate) fn unknown_field_error(on: SignalKind, text: &str, fields: &[&'static str]) -> String {
    let hint = near::hint(text, fields.iter().copied());
    format!("a `{on}` signal has no field `{}`; it has {}{hint}", excerpt(text), fields.join(", "))
}

/// Whether a subject always has the same value in the field, so that there are no distinct values to count.
fn never_differs(group_by: Field, distinct: Field) -> bool {
    let of_device = matches!(distinct, Field::Lot | Field::Station);
    let of_code = matches!(distinct, Field::Batch | Field::Reseller);
    group_by == distinct
        || group_by == Field::Device && of_device
        || group_by == Field::Record && distinct == Field::Lot
        || group_by == Field::Code && of_code
        || group_by == Field::Batch && distinct == Field::Reseller
        || group_by == Field::Source && distinct == Field::Region
}

fn names<T: Copy>(all: &[T], name: fn(T) -> &'static str) -> Vec<&'static str> {
    all.iter().copied().map(name).collect()
}

//! The canonical text of a rule set, which the log stores. Equal sets have equal texts.

use super::compare::WHOLE;
use super::{Conditions, OtherSignal, Rule, RuleSet};
use crate::rules::signal::{Field, Value};
use std::fmt::Write as _;

impl RuleSet {
    /// The text parses back to the same set.
    #[must_use]
    pub fn text(&self) -> String {
        self.iter().map(Rule::text).collect::<Vec<_>>().join("\n")
    }
}

impl Rule {
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = format!("[scenario.{}]\n", self.name);
        let mut line = |key: &str, value: String| {
            let _ = writeln!(text, "{key} = {value}");
        };
        line("version", self.version.to_string());
        line("status", quoted(self.status.as_str()));
        for (key, text) in [("title", &self.title), ("summary", &self.summary)] {
            if let Some(text) = text {
                line(key, quoted(text));
            }
        }
        if !self.says.is_empty() {
            line("says", quoted(&self.says));
        }
        if !self.tell_customer.is_empty() {
            line("tell_customer", quoted(&self.tell_customer));
        }
        line("on", quoted(self.on.as_str()));
        for (key, conditions) in [("where", &self.conditions), ("except", &self.except)] {
            if !conditions.is_empty() {
                line(key, table(conditions));
            }
        }
        for (key, other) in [("after", &self.after), ("without", &self.without)] {
            if let Some(other) = other {
                line(key, other.text());
            }
        }
        if let Some(minutes) = self.utc_offset_minutes {
            let (sign, minutes) = (if minutes < 0 { '-' } else { '+' }, minutes.unsigned_abs());
            line("utc_offset", format!("\"{sign}{:02}:{:02}\"", minutes / 60, minutes % 60));
        }
        line("group_by", quoted(self.group_by.as_str()));
        if let Some(distinct) = self.distinct {
            line("distinct", quoted(distinct.as_str()));
        }
        line("capacity", self.capacity.to_string());
        match (self.share, self.distinct) {
            (Some(share), Some(_)) => line("share", quoted(&percent(share))),
            (Some(share), None) => line("per_device", (share / WHOLE).to_string()),
            (None, _) => {}
        }
        line("leak_every", quoted(&duration(self.leak_every_millis)));
        if !self.has_own_flags {
            line("raises", quoted(self.raises.as_str()));
        }
        if !self.honest.is_empty() {
            let honest: Vec<_> = self.honest.iter().map(|honest| quoted(honest)).collect();
            line("honest", format!("[{}]", honest.join(", ")));
        }
        text
    }
}

impl OtherSignal {
    fn text(&self) -> String {
        let OtherSignal { signal, conditions, same, within_millis } = self;
        let conditions =
            if conditions.is_empty() { String::new() } else { format!(" where = {},", table(conditions)) };
        let within = duration(*within_millis);
        format!("{{ signal = \"{signal}\",{conditions} same = \"{same}\", within = \"{within}\" }}")
    }
}

fn table(conditions: &Conditions) -> String {
    let condition = |(field, wanted): &(Field, Vec<Value>)| {
        let values: Vec<_> = wanted.iter().map(|value| literal(*field, value)).collect();
        format!("{field} = [{}]", values.join(", "))
    };
    format!("{{ {} }}", conditions.iter().map(condition).collect::<Vec<_>>().join(", "))
}

fn percent(hundredths: u32) -> String {
    match hundredths % 100 {
        0 => format!("{}%", hundredths / 100),
        part => format!("{}.{part:02}%", hundredths / 100),
    }
}

fn literal(field: Field, value: &Value) -> String {
    match value {
        // The subject may be of any kind, so its name alone is not enough.
        Value::Subject(subject) if field == Field::Subject => quoted(&subject.to_string()),
        Value::Subject(_) | Value::Word(_) | Value::Below(_) | Value::Above(_) => quoted(&value.to_string()),
        Value::Number(_) | Value::YesNo(_) => value.to_string(),
    }
}

/// A basic string of TOML.
fn quoted(text: &str) -> String {
    let mut quoted = String::from("\"");
    for char in text.chars() {
        match char {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            char if char.is_control() => {
                let _ = write!(quoted, "\\u{:04X}", u32::from(char));
            }
            char => quoted.push(char),
        }
    }
    quoted.push('"');
    quoted
}

/// Formats a duration in the largest unit that represents it exactly.
pub(crate) fn duration(millis: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];
    let exact = units.iter().find(|(_, unit)| millis >= *unit && millis.is_multiple_of(*unit));
    exact.map_or_else(|| format!("{millis}ms"), |(name, unit)| format!("{}{name}", millis / unit))
}

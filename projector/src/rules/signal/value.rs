//! Values of a signal's fields, and their text form.

use super::{
    CodeHealthIssue, Field, LicenseChangeKind, NetworkChangeKind, SharingReason, Signal, SignalKind,
};
use crate::vocabulary::subject::FlagSubject;
use events::ids::{IdError, RegionName, SourceId};
use events::vocabulary::billing::HoldName;
use events::vocabulary::network::NetworkKind;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::{ComponentKind, Factor, FlagKind, OperationKind};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

pub(crate) const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const DAY_MINUTES: u32 = 24 * 60;

/// A field's value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Value {
    /// A subject that a flag can name.
    Subject(FlagSubject),
    Word(String),
    Number(u32),
    YesNo(bool),
    /// In conditions only: any smaller number, written `<60`.
    Below(u32),
    /// In conditions only: any larger number, written `>60`.
    Above(u32),
}

impl Value {
    /// Whether a signal's value satisfies this condition value.
    pub(crate) fn takes(&self, value: &Value) -> bool {
        match (self, value) {
            (Value::Below(limit), Value::Number(number)) => number < limit,
            (Value::Above(limit), Value::Number(number)) => number > limit,
            _ => self == value,
        }
    }
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Value::Subject(subject) => f.write_str(&subject.name()),
            Value::Word(word) => f.write_str(word),
            Value::Number(number) => write!(f, "{number}"),
            Value::YesNo(yes) => write!(f, "{yes}"),
            Value::Below(limit) => write!(f, "<{limit}"),
            Value::Above(limit) => write!(f, ">{limit}"),
        }
    }
}

impl Signal {
    /// The subject that a field identifies.
    pub(crate) fn subject(&self, field: Field) -> Option<FlagSubject> {
        match self.value(field)? {
            Value::Subject(subject) => Some(subject),
            Value::Word(name) if field == Field::Plan => Some(FlagSubject::Plan(name)),
            Value::Number(version) if field == Field::Firmware => Some(FlagSubject::Firmware(version)),
            _ => None,
        }
    }

    /// Like [`Signal::value`], in a time zone that is `offset_minutes` ahead of UTC.
    pub(crate) fn local_value(&self, field: Field, offset_minutes: i32) -> Option<Value> {
        if offset_minutes == 0 || !matches!(field, Field::Hour | Field::Weekday) || !self.kind.has(field) {
            return self.value(field);
        }
        // Add a week, so that a negative offset cannot make the result negative.
        let utc = (7 + self.weekday?) * DAY_MINUTES + self.hour? % 24 * 60 + self.minute;
        let local = utc.saturating_add_signed(offset_minutes);
        Some(if field == Field::Hour { Value::Number(local / 60 % 24) } else { weekday(local / DAY_MINUTES) })
    }

    /// The value of a field; none if it is unknown or the signal's kind lacks it.
    #[must_use]
    pub fn value(&self, field: Field) -> Option<Value> {
        if !self.kind.has(field) {
            return None;
        }
        let number = |number: Option<u32>| number.map(Value::Number);
        let subject = match field {
            Field::Device => self.device.map(FlagSubject::Device),
            Field::Source => self.source.clone().map(FlagSubject::Source),
            Field::Region => self.source.as_ref().and_then(region).map(FlagSubject::Region),
            Field::Address => self.address.map(FlagSubject::Address),
            Field::Lot => self.lot.map(FlagSubject::Lot),
            Field::Station => self.station.map(FlagSubject::Station),
            Field::Reseller => self.reseller.clone().map(FlagSubject::Reseller),
            Field::Batch => self.batch.map(FlagSubject::Batch),
            Field::Code => self.code.map(FlagSubject::Code),
            Field::Record => self.record.map(FlagSubject::Record),
            Field::Subject => self.subject.clone(),
            Field::License => self.facts.license.map(FlagSubject::License),
            Field::Customer => self.facts.customer.map(FlagSubject::Customer),
            Field::Caller => self.caller.clone().map(FlagSubject::Caller),
            Field::Country => self.facts.network.country.map(FlagSubject::Country),
            Field::Asn => self.facts.network.asn.map(FlagSubject::Asn),
            Field::Network => return self.facts.network.kind.map(|kind| Value::Word(kind.to_string())),
            Field::Role => return self.role.clone().map(Value::Word),
            Field::Hold => return self.hold.map(|hold| Value::Word(hold.as_str().to_owned())),
            Field::LicenseDays => return number(self.facts.license_days),
            Field::OnlineHours => return number(self.facts.online_hours),
            Field::Days => return number(self.days),
            Field::From => return self.from.as_ref().map(|from| Value::Word(from.to_string())),
            Field::Minutes => return number(self.minutes),
            Field::Hour => return number(self.hour),
            Field::Firmware => return number(self.firmware),
            Field::BootCount => return number(self.boot_count),
            Field::Amount => return number(self.amount),
            Field::Mismatched => return Some(Value::YesNo(self.mismatched)),
            Field::Directed => return Some(Value::YesNo(self.directed)),
            Field::First => return Some(Value::YesNo(self.first)),
            Field::NewAddress => return Some(Value::YesNo(self.new_address)),
            Field::Known => return Some(Value::YesNo(self.known)),
            Field::Elsewhere => return Some(Value::YesNo(self.elsewhere)),
            Field::Plan => return self.plan.clone().map(Value::Word),
            Field::Weekday => return self.weekday.map(weekday),
            Field::Reason | Field::Operation | Field::Factor | Field::Kind | Field::Part | Field::Change => {
                return self.detail.map(|detail| Value::Word(detail.as_str().to_owned()));
            }
        };
        subject.map(Value::Subject)
    }
}

impl SignalKind {
    /// The possible values of a field, if there are few.
    #[must_use]
    pub fn words(self, field: Field) -> Vec<&'static str> {
        match field {
            Field::Reason if self == SignalKind::Tampered => {
                TamperReason::ALL.iter().map(|reason| reason.as_str()).collect()
            }
            Field::Reason if self == SignalKind::ServiceShared => {
                SharingReason::ALL.iter().map(|reason| reason.as_str()).collect()
            }
            Field::Reason => CodeHealthIssue::ALL.iter().map(|health_issue| health_issue.as_str()).collect(),
            Field::Operation => OperationKind::ALL.iter().map(|kind| kind.as_str()).collect(),
            Field::Factor => Factor::ALL.iter().map(|factor| factor.as_str()).collect(),
            Field::Kind => FlagKind::ALL.iter().map(|kind| kind.as_str()).collect(),
            Field::Part => ComponentKind::ALL.iter().map(|part| part.as_str()).collect(),
            Field::Weekday => WEEKDAYS.to_vec(),
            Field::Change if self == SignalKind::NetworkChanged => {
                NetworkChangeKind::ALL.iter().map(|change| change.as_str()).collect()
            }
            Field::Change => LicenseChangeKind::ALL.iter().map(|change| change.as_str()).collect(),
            Field::Network => NetworkKind::ALL.iter().map(|kind| kind.as_str()).collect(),
            Field::Hold => HoldName::ALL.map(HoldName::as_str).to_vec(),
            _ => Vec::new(),
        }
    }

    /// Parses a field's value in a condition. The error lists the allowed values.
    pub fn read(self, field: Field, text: &str) -> Result<Value, String> {
        fn id<T: FromStr<Err = IdError>>(text: &str) -> Result<T, String> {
            text.parse().map_err(|error: IdError| error.to_string())
        }
        let subject = match field {
            Field::Device => FlagSubject::Device(id(text)?),
            Field::Source => FlagSubject::Source(id(text)?),
            Field::Region => FlagSubject::Region(id(text)?),
            Field::Address => FlagSubject::Address(id(text)?),
            Field::Lot => FlagSubject::Lot(id(text)?),
            Field::Station => FlagSubject::Station(id(text)?),
            Field::Reseller => FlagSubject::Reseller(text.to_owned()),
            Field::Batch => FlagSubject::Batch(id(text)?),
            Field::Code => FlagSubject::Code(id(text)?),
            Field::Record => FlagSubject::Record(id(text)?),
            Field::Subject => text.parse()?,
            Field::License | Field::Customer | Field::Caller | Field::Country | Field::Asn => {
                format!("{field} {text}").parse()?
            }
            Field::From => return id::<RegionName>(text).map(|region| Value::Word(region.to_string())),
            Field::Minutes
            | Field::Hour
            | Field::Firmware
            | Field::BootCount
            | Field::Amount
            | Field::LicenseDays
            | Field::OnlineHours
            | Field::Days => {
                return number(text);
            }
            Field::Plan => return Ok(Value::Word(text.to_owned())),
            Field::Role => return Ok(Value::Word(text.to_ascii_lowercase())),
            Field::Mismatched
            | Field::Directed
            | Field::First
            | Field::NewAddress
            | Field::Known
            | Field::Elsewhere => {
                return text.parse().map(Value::YesNo).map_err(|_| "expected true or false".to_owned());
            }
            Field::Reason
            | Field::Operation
            | Field::Factor
            | Field::Kind
            | Field::Part
            | Field::Weekday
            | Field::Change
            | Field::Network
            | Field::Hold => {
                let words = self.words(field);
                let found = words.contains(&text).then(|| Value::Word(text.to_owned()));
                return found.ok_or_else(|| format!("expected one of {}", words.join(", ")));
            }
        };
        Ok(Value::Subject(subject))
    }
}

/// `60`, `<60` or `>60`.
fn number(text: &str) -> Result<Value, String> {
    let (value, number): (fn(u32) -> Value, _) = match text.split_at_checked(1) {
        Some(("<", number)) => (Value::Below, number),
        Some((">", number)) => (Value::Above, number),
        _ => (Value::Number, text),
    };
    let wanted = "expected a whole number, or one with `<` or `>` before it in quotes, such as \"<60\"";
    number.trim().parse().map(value).map_err(|_| wanted.to_owned())
}

fn weekday(days_since_monday: u32) -> Value {
    Value::Word(WEEKDAYS[days_since_monday as usize % WEEKDAYS.len()].to_owned())
}

fn region(source: &SourceId) -> Option<RegionName> {
    source.region()?.parse().ok()
}

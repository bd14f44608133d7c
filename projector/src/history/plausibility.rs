//! Sanity checks for rules. A rule is rejected if it can never match, or if it flags every legitimate terminal.
//! To test the latter, this module runs a legitimate terminal's signals through the detection code that nodes use. Only
//! user input is checked, so nodes can always read a set that was already adopted.

use crate::apply::detect::notes::Note;
use crate::apply::projector::Projector;
use crate::rules::file::{Read, RuleError};
use crate::rules::rule::set::Doubt;
use crate::rules::rule::{Conditions, Rule, RuleSet};
use crate::rules::signal::{Facts, Field, GroupSizes, Signal, SignalKind, Value};
use crate::vocabulary::subject::FlagSubject;
use events::ids::{
    AddressDigest, CodeBatchId, CustomerDigest, DeviceId, LicenseId, LotId, SourceId, StationId,
};
use events::time::Timestamp;
use std::collections::BTreeMap;

impl RuleSet {
    /// Parses one user-written text, and checks it as a whole.
    pub fn read(text: &str) -> Read<RuleSet> {
        RuleSet::read_all(&[("", text)]).map_err(|(_, error)| error)
    }

    /// Like [`RuleSet::read`], but accepts rules that are already in force and unchanged.
    pub fn read_beside(text: &str, in_force: &RuleSet) -> Read<RuleSet> {
        let of_new = |rule: &Rule| match in_force.get(&rule.name) {
            Some(known) if known == rule => None,
            Some(_) | None => doubt(rule),
        };
        RuleSet::read_checked(&[("", text)], false, of_new).map_err(|(_, error)| error)
    }

    /// Parses several named, user-written files as one set. An error comes with the index of its file.
    pub fn read_all(files: &[(&str, &str)]) -> Result<RuleSet, (usize, RuleError)> {
        RuleSet::read_checked(files, false, doubt)
    }
}

/// The signals that a legitimate terminal causes, by hours since it was switched on.
const EVERYDAY: [(u64, SignalKind); 3] =
    [(0, SignalKind::Resumed), (0, SignalKind::HeardAgain), (4, SignalKind::Silent)];

/// It is switched on again twelve hours after the last time.
const HALF_DAY_MILLIS: u64 = 12 * 3_600_000;

/// How long it is off each time, in minutes.
const OFF_MINUTES: u32 = 8 * 60;

const BEGINNING: Timestamp = Timestamp::from_millis(1_800_000_000_000);

/// The test fleets, as (terminals, days). The terminals are legitimate, and share a region, lot, station, reseller and
/// batch.
const HONEST: [(u8, u64); 2] = [(1, 366), (10, 7)];

/// Firmware versions and boot counts of new and of old terminals. A condition that matches both is not selective.
const NUMBERS: [u32; 2] = [1, 1_000_000_000];

/// Returns the problem with a rule if it is implausible.
pub(crate) fn doubt(rule: &Rule) -> Option<Doubt> {
    let doubts = [
        names_a_pattern,
        shifts_no_time,
        names_no_hour,
        counts_nothing,
        leaves_out_no_number,
        never_flows_over,
        finds_everybody,
    ];
    doubts.into_iter().find_map(|doubt| doubt(rule))
}

/// Only free-text names can contain `*`; all others are rejected earlier.
fn names_a_pattern(rule: &Rule) -> Option<Doubt> {
    let is_pattern = |value: &&Value| matches!(value, Value::Subject(FlagSubject::Reseller(name) | FlagSubject::Caller(name)) | Value::Word(name) if name.contains('*'));
    let mut values = rule.all_conditions().flat_map(|(place, conditions)| {
        conditions
            .iter()
            .flat_map(move |(field, values)| values.iter().map(move |value| (place, field, value)))
    });
    let (place, field, value) = values.find(|(_, _, value)| is_pattern(value))?;
    Some((place, format!("`{field}`: wildcards are not supported, so list each value; got \"{value}\"")))
}

fn shifts_no_time(rule: &Rule) -> Option<Doubt> {
    let names_time = rule.fields_named().any(|field| matches!(field, Field::Hour | Field::Weekday));
    let what =
        "`utc_offset` shifts `hour` and `weekday`, and this rule names neither; name one, or leave it out";
    (rule.utc_offset_minutes.is_some() && !names_time).then(|| ("utc_offset", what.to_owned()))
}

fn names_no_hour(rule: &Rule) -> Option<Doubt> {
    rule.all_conditions().find_map(|(place, conditions)| {
        let hour =
            named(conditions, Field::Hour)?.iter().find(|value| matches!(value, Value::Number(24..)))?;
        Some((place, format!("`hour` must be 0 to 23, and the hour after midnight is 0; got {hour}")))
    })
}

fn counts_nothing(rule: &Rule) -> Option<Doubt> {
    let none_counts = |field: &&Field| {
        let values = samples(rule, **field);
        values.is_some_and(|values| !values.iter().any(|value| is_counted(rule, **field, value)))
    };
    let fields = rule.on.fields();
    let field = fields.iter().find(none_counts)?;
    let what = format!(
        "[rule.{}] counts nothing: `where` and `except` together leave out each `{field}` that a `{}` signal can have",
        rule.name, rule.on
    );
    let place = if named(&rule.except, *field).is_some() { "except" } else { "where" };
    Some((place, what))
}

/// Catches a range that was written as a list, whose values are alternatives.
fn leaves_out_no_number(rule: &Rule) -> Option<Doubt> {
    let takes_all = |(field, values): &&(Field, Vec<Value>)| {
        let numbers = samples(rule, *field).filter(|_| is_number(*field));
        numbers.is_some_and(|numbers| {
            numbers.iter().all(|number| values.iter().any(|value| value.takes(number)))
        })
    };
    let (field, _) = rule.conditions.iter().find(takes_all)?;
    let what = format!(
        "[rule.{}] matches every value of `{field}`, because a list matches if any of its items does. For a range from 61 to 119, write \
         where = {{ {field} = \">60\" }} and except = {{ {field} = \">119\" }}",
        rule.name
    );
    Some(("where", what))
}

fn never_flows_over(rule: &Rule) -> Option<Doubt> {
    let (distinct, capacity) = (rule.distinct?, rule.capacity);
    let is_range = |value: &Value| matches!(value, Value::Below(_) | Value::Above(_));
    let values = match named(&rule.conditions, distinct) {
        Some(values) if values.iter().any(is_range) => return None,
        Some(values) => values.to_vec(),
        None if is_number(distinct) => return None,
        None => samples(rule, distinct)?,
    };
    let count = values.iter().filter(|value| is_counted(rule, distinct, value)).count();
    let what = format!(
        "[rule.{}] can never raise a flag: its capacity is {capacity}, but there are only {count} different \
         values of `{distinct}` to count",
        rule.name
    );
    (count <= capacity as usize).then_some(("capacity", what))
}

fn finds_everybody(rule: &Rule) -> Option<Doubt> {
    if !rule.on.comes_with_each_start() {
        return None;
    }
    let set = RuleSet { rules: BTreeMap::from([(rule.name.clone(), rule.clone())]) };
    let found = |honest: (u8, u64)| {
        let days = NUMBERS.iter().map(|number| day_of_flag(&set, honest, *number));
        let days: Option<Vec<u64>> = days.collect();
        days?.into_iter().max().map(|day| (honest.0, day))
    };
    let (terminals, day) = HONEST.into_iter().find_map(found)?;
    let whom = match terminals {
        1 => "every legitimate terminal: one that is switched on twice a day is".to_owned(),
        _ => format!(
            "every {}: one with {terminals} legitimate terminals that are switched on twice a day is",
            rule.group_by
        ),
    };
    let what = format!(
        "[rule.{}] flags {whom} flagged on day {day}. Shorten `leak_every`, raise `capacity`, or narrow the \
         rule with `where`",
        rule.name
    );
    let is_slow = rule.leak_every_millis > HALF_DAY_MILLIS;
    Some((if is_slow { "leak_every" } else { "capacity" }, what))
}

/// The day on which legitimate terminals are first flagged, or `None` if they never are.
fn day_of_flag(set: &RuleSet, (terminals, days): (u8, u64), number: u32) -> Option<u64> {
    let mut fold = Projector::judging_by(set);
    let sizes = GroupSizes::from_fn(|field| {
        if matches!(field, Field::Address | Field::Source) { 1 } else { terminals.into() }
    });
    let everyday = EVERYDAY.into_iter().filter(|(_, on)| set.listens_to(*on));
    for (time, (hours, on)) in (0..2 * days).flat_map(|time| everyday.clone().map(move |what| (time, what))) {
        for terminal in 0..terminals {
            let now =
                BEGINNING.plus_millis(time * HALF_DAY_MILLIS + (hours * 60 + u64::from(terminal)) * 60_000);
            let boot_count = Some(number + time as u32);
            let signal = Signal { firmware: Some(number), boot_count, sizes, ..honest(on, terminal) };
            // Both new and long-standing customers can go silent.
            let used = (on == SignalKind::Silent).then_some(number);
            let signal = Signal { minutes: signal.minutes.or(used), ..signal };
            let _ = fold.take_noted(fold.applied() + 1, now, vec![Note::Signal(Box::new(signal))]);
            if fold.flags().next().is_some() {
                return Some(time / 2 + 1);
            }
        }
    }
    None
}

/// A signal from a legitimate terminal that no rule names.
fn honest(on: SignalKind, terminal: u8) -> Signal {
    let device = DeviceId::from_bytes([terminal; DeviceId::BYTES]);
    Signal {
        source: Some(SourceId::of_terminal(device)),
        address: Some(AddressDigest::from_bytes([terminal; AddressDigest::BYTES])),
        lot: Some(LotId::from_bytes([0; LotId::BYTES])),
        station: Some(StationId::from_bytes([0; StationId::BYTES])),
        reseller: Some(String::new()),
        facts: Facts {
            license: Some(LicenseId::from_bytes([terminal; LicenseId::BYTES])),
            customer: Some(CustomerDigest::from_bytes([terminal; CustomerDigest::BYTES])),
            ..Facts::default()
        },
        batch: Some(CodeBatchId::from_bytes([0; CodeBatchId::BYTES])),
        minutes: (on == SignalKind::HeardAgain).then_some(OFF_MINUTES),
        ..Signal::of_device(on, device)
    }
}

/// Representative values that cover the field's whole range, or `None` if the range is unbounded.
fn samples(rule: &Rule, field: Field) -> Option<Vec<Value>> {
    let words = rule.on.words(field);
    if is_number(field) {
        // All numbers between two adjacent limits behave the same.
        let limits = [&rule.conditions, &rule.except].into_iter().filter_map(|all| named(all, field));
        let limits = limits.flatten().filter_map(|value| match value {
            Value::Number(limit) | Value::Below(limit) | Value::Above(limit) => Some(*limit),
            Value::Subject(_) | Value::Word(_) | Value::YesNo(_) => None,
        });
        let near = limits.flat_map(|limit| [limit.saturating_sub(1), limit, limit.saturating_add(1)]);
        let most = if field == Field::Hour { 23 } else { u32::MAX };
        return Some(near.chain([0, most]).filter(|number| *number <= most).map(Value::Number).collect());
    }
    match field {
        _ if field.is_yes_or_no() => Some(vec![Value::YesNo(false), Value::YesNo(true)]),
        _ if words.is_empty() => named(&rule.conditions, field).map(<[Value]>::to_vec),
        _ => Some(words.into_iter().map(|word| Value::Word(word.to_owned())).collect()),
    }
}

const fn is_number(field: Field) -> bool {
    matches!(field, Field::Minutes | Field::Hour | Field::Firmware | Field::BootCount)
        || matches!(field, Field::LicenseDays | Field::OnlineHours | Field::Days)
}

fn named(conditions: &Conditions, field: Field) -> Option<&[Value]> {
    conditions.iter().find(|(of, _)| *of == field).map(|(_, values)| values.as_slice())
}

/// Whether the conditions let a signal with this value pass. A NATS user belongs to one region.
fn is_counted(rule: &Rule, field: Field, value: &Value) -> bool {
    let takes = |conditions: &Conditions, field: Field, value: &Value| {
        named(conditions, field).map(|named| named.iter().any(|named| named.takes(value)))
    };
    let passes = |field: Field, value: &Value| {
        takes(&rule.conditions, field, value) != Some(false)
            && takes(&rule.except, field, value) != Some(true)
    };
    let region = match value {
        Value::Subject(FlagSubject::Source(source)) if field == Field::Source => source.region(),
        _ => None,
    };
    let region = region
        .and_then(|region| region.parse().ok())
        .map(|region| Value::Subject(FlagSubject::Region(region)));
    passes(field, value) && region.is_none_or(|region| passes(Field::Region, &region))
}

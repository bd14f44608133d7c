//! What a rule compares a signal with: the size of its group, another signal before or after it, and local time.
//! All of it needs feature level 11.

use super::limits::{LEAK_MILLIS_MAX, LEAK_MILLIS_MIN, PER_DEVICE_MAX};
use super::{Conditions, Rule};
use crate::rules::file::{Item, Read, Reader};
use crate::rules::signal::{Field, SIZED, SignalKind};
use serde::Serialize;

/// 100 % in the unit of [`Rule::share`].
pub(super) const WHOLE: u32 = 10_000;

/// Time zones lie between these offsets, in minutes.
const OFFSETS: std::ops::RangeInclusive<i32> = -12 * 60..=14 * 60;

/// Another signal that must have come before the counted one, or must not come after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OtherSignal {
    pub signal: SignalKind,
    #[serde(rename = "where")]
    pub conditions: Conditions,
    /// Both signals have the same value in this field.
    pub same: Field,
    pub within_millis: u64,
}

/// The bucket of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BucketSize {
    pub capacity: u64,
    pub leak_every_millis: u64,
}

impl Rule {
    /// The bucket for a group with `active` devices. A larger bucket leaks faster, so that a full bucket always drains
    /// in the same time.
    pub(crate) fn bucket_for(&self, active: u32) -> BucketSize {
        let least = u64::from(self.capacity);
        let grown = u64::from(active) * u64::from(self.share.unwrap_or(0)) / u64::from(WHOLE);
        let capacity = grown.max(least);
        let leak_every_millis = (self.leak_every_millis * least.max(1) / capacity.max(1)).max(1);
        BucketSize { capacity, leak_every_millis }
    }
}

impl Reader<'_> {
    /// `share` or `per_device`, whichever `key` is.
    pub(super) fn share(&self, item: &Item<'_>, key: &str, by: Field, is_distinct: bool) -> Read<u32> {
        if !SIZED.contains(&by) {
            let sized = SIZED.map(Field::as_str).join(", ");
            let what = format!(
                "`{key}` compares with the active devices of a group, so `group_by` is one of {sized}; got `{by}`"
            );
            return self.refuse(&item.span(), what);
        }
        match (key, is_distinct) {
            ("share", true) => {
                let wanted = "a percentage in quotes from \"0.01%\" to \"99.99%\", such as \"25%\"";
                let share = percent(self.text(item, key, wanted)?).filter(|share| (1..WHOLE).contains(share));
                share.map_or_else(|| self.wrong(item, key, wanted), Ok)
            }
            ("share", false) => self.refuse(
                &item.span(),
                "`share` needs `distinct`, such as distinct = \"device\". If every signal counts, say how many each \
                 device may cause: per_device = 2",
            ),
            (_, true) => self.refuse(
                &item.span(),
                "`per_device` counts every signal. With `distinct`, give a percentage of the devices: share = \"25%\"",
            ),
            (_, false) => match self.number(item, key, PER_DEVICE_MAX, "") {
                Ok(signals @ 1..) => Ok(signals * WHOLE),
                _ => self.wrong(item, key, &format!("a whole number from 1 to {PER_DEVICE_MAX}, without quotes")),
            },
        }
    }

    /// `after` or `without`, whichever `key` is.
    pub(super) fn other_signal(&self, item: &Item<'_>, key: &str, on: SignalKind) -> Read<OtherSignal> {
        let example = "{ signal = \"heard_again\", same = \"device\", within = \"14d\" }";
        let table = self.table(item, key, example)?;
        self.known(table, &format!("`{key}`"), &["signal", "where", "same", "within"])?;
        let need = |field: &str| {
            let lacks = format!("`{key}` lacks `{field}`, as in {key} = {example}");
            table.get(field).map_or_else(|| self.refuse(&item.span(), lacks), Ok)
        };
        let signals: Vec<_> = SignalKind::ALL.iter().map(|kind| kind.as_str()).collect();
        let signal = self.word(need("signal")?, "signal", SignalKind::named, &signals)?;
        if key == "without" && signal == on {
            let what = format!("each `{on}` would cancel itself; name another signal in `without`");
            return self.refuse(&item.span(), what);
        }
        let same = self.field(need("same")?, "same", on, |_| true)?;
        if !same.names_somebody() || !signal.has(same) {
            let shared = on.fields().into_iter().filter(|field| field.names_somebody() && signal.has(*field));
            let shared = shared.map(|field| field.as_str()).collect::<Vec<_>>().join(", ");
            let what = format!(
                "`same` must be a subject field of both `{on}` and `{signal}`: {shared}; got `{same}`"
            );
            return self.refuse(&item.span(), what);
        }
        let wanted = "a time in quotes from 1s to 366d, such as \"15m\", \"2h\" or \"14d\"";
        let within_millis =
            self.time(need("within")?, "within", LEAK_MILLIS_MIN..=LEAK_MILLIS_MAX, wanted)?;
        let conditions =
            table.get("where").map_or(Ok(Vec::new()), |item| self.conditions(item, "where", signal))?;
        Ok(OtherSignal { signal, conditions, same, within_millis })
    }

    pub(super) fn utc_offset(&self, item: &Item<'_>) -> Read<i32> {
        let wanted = "hours and minutes in quotes from \"-12:00\" to \"+14:00\", such as \"+01:00\" (names of time zones are \
             not supported)";
        let minutes =
            offset(self.text(item, "utc_offset", wanted)?).filter(|minutes| OFFSETS.contains(minutes));
        minutes.map_or_else(|| self.wrong(item, "utc_offset", wanted), Ok)
    }
}

/// `25%`, `0.5%` or `0,5 %`, in hundredths of a percent.
fn percent(text: &str) -> Option<u32> {
    let number = text.trim().strip_suffix('%')?.trim_end();
    let (whole, part) = number.split_once(['.', ',']).unwrap_or((number, "0"));
    let hundredths = match part.len() {
        1 => digits(part)? * 10,
        2 => digits(part)?,
        _ => return None,
    };
    Some(digits(whole)? * 100 + hundredths)
}

/// `+01:00`, `-5` or `UTC+5:30`, in minutes. A pasted dash is a minus.
fn offset(text: &str) -> Option<i32> {
    let text = text.trim().trim_start_matches("UTC").trim_start();
    let (sign, time) = match text.strip_prefix(['-', '\u{2212}', '\u{2013}']) {
        Some(time) => (-1, time),
        None => (1, text.strip_prefix('+')?),
    };
    let (hours, minutes) = time.split_once(':').unwrap_or((time, "00"));
    let minutes = digits(minutes).filter(|number| minutes.len() == 2 && *number < 60)?;
    i32::try_from(digits(hours)? * 60 + minutes).ok().map(|minutes| sign * minutes)
}

fn digits(text: &str) -> Option<u32> {
    text.parse::<u16>().ok().filter(|_| !text.starts_with('+')).map(u32::from)
}

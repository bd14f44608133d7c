//! Test cases of scenarios: described signals, and the expected result. They run on the same fold as nodes.
//!
//! ```toml
//! [[case]]
//! name    = "a shop tries a dozen codes"
//! raises  = "code_bruteforce"               # or "nothing": an honest case
//! on      = "source eu.shop-7"              # optional
//! scenario = "code-guessing-source"         # optional: by which rule
//! signals = [{ signal = "code_refused", times = 12, every = "1m", source = "eu.shop-7", device = "*" }]
//! ```
//!
//! An id may be any word; the same word is the same id, and `*` is a new one each time.

use super::limits::LEAK_MILLIS_MAX;
use super::noted::Note;
use super::read::has_no;
use super::{Scenario, ScenarioSet};
use crate::projector::Projector;
use crate::rule_file::{Item, Mistakes, Read, Reader, RuleError};
use crate::signal::{CodeTrouble, Detail, Field, Signal, SignalKind, Value};
use crate::view::{FlagSubject, FlagView};
use events::ids::{AddressDigest, CodeBatchId, CodeDigest, DeviceId, LotId, RecordDigest, StationId};
use events::time::Timestamp;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::{Factor, FlagKind, OperationKind};
use serde::Serialize;
use sha2::{Digest, Sha256};
use toml::de::DeValue;

/// When the first signal of a case comes.
const BEGINNING: Timestamp = Timestamp::from_millis(1_800_000_000_000);
/// Signals of one case.
const SIGNALS_MAX: u32 = 1_000_000;
/// What an honest case raises.
const NOTHING: &str = "nothing";

/// The fields of a case, and of its signals beside those that each signal has.
const CASE_FIELDS: [&str; 5] = ["name", "raises", "on", "scenario", "signals"];
const SIGNALS_EXAMPLE: &str =
    "[{ signal = \"code_refused\", times = 12, every = \"1m\", source = \"eu.shop-7\", device = \"*\" }]";

/// One test case.
#[derive(Clone, Debug)]
pub struct Case {
    pub name: String,
    /// The kind of flag, or [`NOTHING`].
    raises: String,
    on: Option<Subject>,
    /// Which scenario must have raised it.
    scenario: Option<String>,
    signals: Vec<SignalSeries>,
}

/// Whom the flag must be on, and how the case names him.
#[derive(Clone, Debug)]
struct Subject {
    is: FlagSubject,
    written: String,
}

/// A number of equal signals.
#[derive(Clone, Debug)]
struct SignalSeries {
    kind: SignalKind,
    times: u32,
    /// Between two of them.
    every_millis: u64,
    /// Before the first of them.
    after_millis: u64,
    facts: Vec<(Field, String)>,
}

/// The result of a test case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CaseResult {
    pub name: String,
    pub passed: bool,
    /// The expected and the actual result.
    pub why: String,
    pub flags: Vec<FlagView>,
}

/// Reads the cases of one file.
pub fn read(text: &str) -> Result<Vec<Case>, RuleError> {
    Reader::repeated(text, "case", |reader, item| reader.case(item))
}

impl Reader<'_> {
    fn case(&self, item: &Item<'_>) -> Read<Case> {
        let table = self.table(item, "a case", "[[case]] with its fields below")?;
        let mut wrong = Mistakes::default();
        let known = wrong.keep(self.known(table, "a case", &CASE_FIELDS));
        // A misspelled field is not told as a missing one, too.
        let mut need = |key: &str, such: &str| match table.get(key) {
            None if known.is_some() => wrong
                .keep(self.refuse(&item.span(), format!("this case lacks `{key}`, such as {key} = {such}"))),
            field => field,
        };
        let name = need("name", "\"a shop tries a dozen codes\"");
        let raises = need("raises", "\"code_bruteforce\", or \"nothing\"");
        let signals = need("signals", SIGNALS_EXAMPLE);
        let text = |key: &str, item| self.text(item, key, "a text in quotes").map(str::to_owned);
        let name = name.and_then(|item| wrong.keep(text("name", item)));
        let scenario = wrong.keep(table.get("scenario").map(|item| text("scenario", item)).transpose());
        let on = wrong.keep(table.get("on").map(|item| self.subject(item)).transpose());
        let kinds: Vec<_> = FlagKind::ALL.iter().map(|kind| kind.as_str()).chain([NOTHING]).collect();
        let kind = |text: &str| kinds.contains(&text).then(|| text.to_owned());
        let raises = raises.and_then(|item| wrong.keep(self.word(item, "raises", kind, &kinds)));
        let signals = signals.and_then(|item| wrong.keep(self.signals(item)));
        let case =
            || Some(Case { name: name?, raises: raises?, on: on?, scenario: scenario?, signals: signals? });
        wrong.none_in(case())
    }

    fn subject(&self, item: &Item<'_>) -> Read<Subject> {
        let written = self.text(item, "on", "somebody, such as \"source eu.shop-7\"")?.trim().to_owned();
        match subject(&written) {
            Ok(is) => Ok(Subject { is, written }),
            Err(why) => self.refuse(&item.span(), format!("`on`: {why}")),
        }
    }

    fn signals(&self, item: &Item<'_>) -> Read<Vec<SignalSeries>> {
        let Some(items) = item.get_ref().as_array().filter(|items| !items.is_empty()) else {
            return self.wrong(item, "signals", &format!("a list of signals, such as {SIGNALS_EXAMPLE}"));
        };
        let mut wrong = Mistakes::default();
        let series = items.iter().filter_map(|item| wrong.keep(self.series(item))).collect();
        wrong.none_in(Some(series))
    }

    fn series(&self, item: &Item<'_>) -> Read<SignalSeries> {
        let table = self.table(item, "a signal", "{ signal = \"code_refused\", device = \"*\" }")?;
        let signals: Vec<_> = SignalKind::ALL.iter().map(|kind| kind.as_str()).collect();
        let kind = match table.get("signal") {
            Some(item) => self.word(item, "signal", SignalKind::named, &signals)?,
            None => {
                return self.refuse(&item.span(), "it lacks `signal`, such as signal = \"code_refused\"");
            }
        };
        let time = |key: &str| {
            let wanted = "a time in quotes, such as \"90s\", \"15m\", \"2h\" or \"10d\"";
            table.get(key).map_or(Ok(0), |item| self.time(item, key, 0..=LEAK_MILLIS_MAX, wanted))
        };
        let times = |item| self.number(item, "times", SIGNALS_MAX, "");
        let mut series = SignalSeries {
            kind,
            times: table.get("times").map_or(Ok(1), times)?,
            every_millis: time("every")?,
            after_millis: time("after")?,
            facts: Vec::new(),
        };
        for (key, value) in table {
            let name = key.get_ref().as_ref();
            if ["signal", "times", "every", "after"].contains(&name) {
                continue;
            }
            let Some(field) = Field::named(name).filter(|field| kind.has(*field)) else {
                let fields: Vec<_> = kind.fields().iter().map(|field| field.as_str()).collect();
                return self.refuse(&key.span(), has_no(kind, name, &fields));
            };
            let text = match value.get_ref() {
                DeValue::String(text) => text.trim().to_owned(),
                DeValue::Integer(number) => {
                    let number = i64::from_str_radix(number.as_str(), number.radix());
                    number.map_or_else(|_| self.got(value), |number| number.to_string())
                }
                DeValue::Array(_) | DeValue::Table(_) => {
                    return self.wrong(value, name, "one value; \"*\" is another one each time");
                }
                _ => self.got(value),
            };
            let set = Signal::new(kind).set(field, &text, 1);
            set.or_else(|why| self.refuse(&value.span(), format!("`{name}`: {why}")))?;
            series.facts.push((field, text));
        }
        Ok(series)
    }
}

impl Case {
    /// Runs the case with these scenarios.
    pub fn run(&self, set: &ScenarioSet) -> Result<CaseResult, String> {
        let mut fold = Projector::judging_by(set);
        let (mut now, mut index) = (BEGINNING, 0);
        for series in &self.signals {
            now = now.plus_millis(series.after_millis);
            for time in 0..series.times {
                index += 1;
                now = if time == 0 { now } else { now.plus_millis(series.every_millis) };
                let _ = fold.take_noted(index, now, vec![Note::Signal(Box::new(series.signal(index)?))]);
            }
        }
        Ok(self.judged(set, &fold))
    }

    fn judged(&self, set: &ScenarioSet, fold: &Projector) -> CaseResult {
        let flags: Vec<FlagView> = fold.flags().cloned().collect();
        let by = |flag: &FlagView| flag.found.as_ref().map_or("", |found| found.scenario.as_str()).to_owned();
        let came = |flag: &FlagView| format!("{} on {} by {}", flag.kind, flag.subject, by(flag));
        let came: Vec<_> = flags.iter().map(came).collect();
        let came = if came.is_empty() { NOTHING.to_owned() } else { came.join(", ") };
        let (raises, on) = (self.raises.as_str(), self.on.as_ref());
        let is_meant = |scenario: &Scenario| {
            scenario.raises.as_str() == raises
                && self.scenario.as_ref().is_none_or(|name| *name == scenario.name)
        };
        let wanted = |flag: &FlagView| {
            flag.kind.as_str() == raises
                && on.is_none_or(|on| on.is == flag.subject)
                && self.scenario.as_ref().is_none_or(|scenario| *scenario == by(flag))
        };
        let passed = if raises == NOTHING { flags.is_empty() } else { flags.iter().any(wanted) };
        let on = on.map_or_else(String::new, |on| format!(" on {}", on.written));
        let scenario = self.scenario.as_ref().map_or_else(String::new, |name| format!(" by {name}"));
        let mut why = format!("wanted {raises}{on}{scenario}, raised {came}");
        if !passed && flags.is_empty() {
            let signals = self.signals.iter().map(|series| u64::from(series.times)).sum();
            set.iter().filter(|one| is_meant(one)).for_each(|one| why.push_str(&nearly(one, fold, signals)));
        }
        CaseResult { name: self.name.clone(), passed, why, flags }
    }
}

/// How near a scenario came to a finding.
fn nearly(scenario: &Scenario, fold: &Projector, signals: u64) -> String {
    let (name, capacity, tally) = (&scenario.name, scenario.capacity, fold.tally(&scenario.name));
    if tally.signals > 0 {
        return format!(
            "; {name} counted {} of {signals} signals, and a bucket held {} at most: more than {capacity} raise the flag",
            tally.signals, tally.most
        );
    }
    let fields = [Some(scenario.group_by), scenario.distinct].into_iter().flatten();
    let fields: Vec<_> = fields.map(|field| format!("`{field}`")).collect();
    let text = scenario.text();
    let conditions = text.lines().filter(|line| line.starts_with("where") || line.starts_with("except"));
    let conditions: String = conditions.map(|line| format!(", {line}")).collect();
    format!(
        "; {name} counted none of {signals} signals: it counts `{}` with {}{conditions}",
        scenario.on,
        fields.join(" and ")
    )
}

/// `source eu.shop-7`, or `address flat`: any word is an id, the same as in signals.
fn subject(text: &str) -> Result<FlagSubject, String> {
    let id = text.parse::<FlagSubject>();
    let (what, name) = text.trim().split_once(' ').unwrap_or((text, ""));
    let Some(field) = Field::named(what).filter(|_| id.is_err() && !name.trim().is_empty()) else {
        return id;
    };
    let mut signal = Signal::new(SignalKind::Flag);
    signal.set(field, name.trim(), 0)?;
    match signal.value(field) {
        Some(Value::Subject(subject)) => Ok(subject),
        Some(_) | None => id,
    }
}

impl SignalSeries {
    fn signal(&self, number: u64) -> Result<Signal, String> {
        let mut signal = Signal::new(self.kind);
        for (field, text) in &self.facts {
            signal.set(*field, text, number)?;
        }
        Ok(signal)
    }
}

impl Signal {
    fn set(&mut self, field: Field, text: &str, number: u64) -> Result<(), String> {
        let word = if text == "*" { format!("* {number}") } else { text.to_owned() };
        let digest: [u8; 32] = Sha256::digest(format!("{field} {word}")).into();
        fn id<const N: usize>(digest: &[u8; 32]) -> [u8; N] {
            std::array::from_fn(|at| digest[at])
        }
        let number = || text.parse::<u32>().map_err(|_| format!("it is a whole number; got `{text}`"));
        let yes = || text.parse::<bool>().map_err(|_| format!("it is true or false; got `{text}`"));
        match field {
            Field::Device => self.device = Some(text.parse().unwrap_or(DeviceId::from_bytes(id(&digest)))),
            Field::Address => {
                self.address = Some(text.parse().unwrap_or(AddressDigest::from_bytes(id(&digest))))
            }
            Field::Lot => self.lot = Some(text.parse().unwrap_or(LotId::from_bytes(id(&digest)))),
            Field::Station => self.station = Some(text.parse().unwrap_or(StationId::from_bytes(id(&digest)))),
            Field::Batch => self.batch = Some(text.parse().unwrap_or(CodeBatchId::from_bytes(id(&digest)))),
            Field::Code => self.code = Some(text.parse().unwrap_or(CodeDigest::from_bytes(id(&digest)))),
            Field::Record => {
                self.record = Some(text.parse().unwrap_or(RecordDigest::from_bytes(id(&digest))))
            }
            Field::Source => {
                let name = if text == "*" { format!("eu.source-{}", &word[2..]) } else { word };
                self.source = Some(name.parse().map_err(|error: events::ids::IdError| error.to_string())?);
            }
            Field::Region => {
                let source = format!("{text}.somebody");
                self.source = Some(source.parse().map_err(|error: events::ids::IdError| error.to_string())?);
            }
            Field::Reseller => self.reseller = Some(word),
            Field::Subject => {
                let subject = match text {
                    "*" => FlagSubject::Device(DeviceId::from_bytes(id(&digest))),
                    text => text.parse()?,
                };
                self.subject = Some(subject);
            }
            Field::From => {
                self.from = Some(text.parse().map_err(|error: events::ids::IdError| error.to_string())?)
            }
            Field::Minutes => self.minutes = Some(number()?),
            Field::Hour => self.hour = Some(number()?),
            Field::Firmware => self.firmware = Some(number()?),
            Field::BootCount => self.boot_count = Some(number()?),
            Field::Mismatched => self.mismatched = yes()?,
            Field::Directed => self.directed = yes()?,
            Field::First => self.first = yes()?,
            Field::NewAddress => self.new_address = yes()?,
            Field::Known => self.known = yes()?,
            Field::Reason | Field::Operation | Field::Factor | Field::Kind => {
                self.kind.read(field, text)?;
                self.detail = detail(field, text);
            }
        }
        Ok(())
    }
}

fn detail(field: Field, text: &str) -> Option<Detail> {
    fn named<T: Copy>(all: &[T], name: fn(T) -> &'static str, text: &str) -> Option<T> {
        all.iter().copied().find(|one| name(*one) == text)
    }
    match field {
        Field::Operation => named(OperationKind::ALL, OperationKind::as_str, text).map(Detail::Operation),
        Field::Factor => named(Factor::ALL, Factor::as_str, text).map(Detail::Factor),
        Field::Kind => named(FlagKind::ALL, FlagKind::as_str, text).map(Detail::Flag),
        _ => {
            let code = named(&CodeTrouble::ALL, CodeTrouble::as_str, text).map(Detail::Code);
            code.or_else(|| named(TamperReason::ALL, TamperReason::as_str, text).map(Detail::Tamper))
        }
    }
}

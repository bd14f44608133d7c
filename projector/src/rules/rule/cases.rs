//! Test cases for rules: a list of signals, and the expected result. They run on the same projector that nodes use.
//!
//! ```toml
//! [[case]]
//! name    = "a shop tries a dozen codes"
//! rule    = "code-guessing-source"          # the rule that must raise a flag
//! raises  = "code_bruteforce"               # optional with `rule`; "nothing" for legitimate behavior
//! on      = "source eu.shop-7"              # optional
//! active  = 8                               # optional: the devices of each group, or { address = 8, lot = 5000 }
//! signals = [{ signal = "code_refused", times = 12, every = "1m", source = "eu.shop-7", device = "*" }]
//! ```
//!
//! An id may be any word; the same word is the same id, and `*` is a new one each time.

use super::limits::LEAK_MILLIS_MAX;
use super::read::unknown_field_error;
use crate::rules::file::{Item, Mistakes, Read, Reader, RuleError};
use crate::rules::signal::{
    CodeHealthIssue, Detail, Field, LicenseChangeKind, NetworkChangeKind, SIZED, SharingReason, Signal,
    SignalKind, WEEKDAYS,
};
use crate::vocabulary::subject::FlagSubject;
use events::ids::{
    AddressDigest, CodeBatchId, CodeDigest, CustomerDigest, DeviceId, LicenseId, LotId, RecordDigest,
    StationId,
};
use events::vocabulary::billing::HoldName;
use events::vocabulary::network::parse_asn;
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::shared::{ComponentKind, Factor, FlagKind, OperationKind};
use sha2::{Digest, Sha256};
use toml::de::DeValue;

/// The maximum number of signals in one case.
const SIGNALS_MAX: u32 = 1_000_000;

/// The value of `raises` for a case that must raise no flag.
pub(crate) const NOTHING: &str = "nothing";

/// The fields of a case, and the fields of a signal series other than the signal's own.
const CASE_FIELDS: [&str; 7] = ["name", "raises", "on", "rule", "scenario", "active", "signals"];

const SIGNALS_EXAMPLE: &str =
    "[{ signal = \"code_refused\", times = 12, every = \"1m\", source = \"eu.shop-7\", device = \"*\" }]";

/// One test case.
#[derive(Clone, Debug)]
pub struct Case {
    pub name: String,
    /// The kind of flag, or [`NOTHING`]. `None` accepts any flag of the named rule.
    pub(crate) raises: Option<String>,
    pub(crate) on: Option<Subject>,
    /// Which rule must have raised it.
    pub(crate) rule: Option<String>,
    /// The number of active devices in its groups, where the case sets it.
    pub(crate) active: Vec<(Field, u32)>,
    pub(crate) signals: Vec<SignalSeries>,
}

/// The expected subject of the flag, and its spelling in the case.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub is: FlagSubject,
    pub written: String,
}

/// A series of identical signals.
#[derive(Clone, Debug)]
pub(crate) struct SignalSeries {
    pub kind: SignalKind,
    pub times: u32,
    /// The time between two signals.
    pub every_millis: u64,
    /// The delay before the first signal.
    pub after_millis: u64,
    pub facts: Vec<(Field, String)>,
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
        // Do not also report a misspelled field as missing.
        let mut need = |key: &str, such: &str| match table.get(key) {
            None if known.is_some() => wrong
                .keep(self.refuse(&item.span(), format!("this case lacks `{key}`, such as {key} = {such}"))),
            field => field,
        };
        let name = need("name", "\"a shop tries a dozen codes\"");
        let named = table.get("rule").or(table.get("scenario"));
        let raises = match named {
            Some(_) => table.get("raises"),
            None => need("raises", "\"nothing\", or else rule = \"NAME\""),
        };
        let signals = need("signals", SIGNALS_EXAMPLE);
        let text = |key: &str, item| self.text(item, key, "a text in quotes").map(str::to_owned);
        let name = name.and_then(|item| wrong.keep(text("name", item)));
        let rule = wrong.keep(named.map(|item| text("rule", item)).transpose());
        let on = wrong.keep(table.get("on").map(|item| self.subject(item)).transpose());
        let kinds: Vec<_> = FlagKind::ALL.iter().map(|kind| kind.as_str()).chain([NOTHING]).collect();
        let kind = |text: &str| kinds.contains(&text).then(|| text.to_owned());
        let raises = raises.and_then(|item| wrong.keep(self.word(item, "raises", kind, &kinds)));
        let signals = signals.and_then(|item| wrong.keep(self.signals(item)));
        let active = wrong.keep(table.get("active").map_or(Ok(Vec::new()), |item| self.active(item)));
        let case =
            || Some(Case { name: name?, raises, on: on?, rule: rule?, active: active?, signals: signals? });
        wrong.none_in(case())
    }

    fn active(&self, item: &Item<'_>) -> Read<Vec<(Field, u32)>> {
        let size =
            |item| self.number(item, "active", u32::MAX, " or a table such as { address = 8, lot = 5000 }");
        let Some(table) = item.get_ref().as_table() else {
            return size(item).map(|size| SIZED.map(|field| (field, size)).to_vec());
        };
        self.known(table, "`active`", &SIZED.map(Field::as_str))?;
        let given = SIZED.into_iter().filter_map(|field| Some((field, table.get(field.as_str())?)));
        given.map(|(field, item)| Ok((field, size(item)?))).collect()
    }

    fn subject(&self, item: &Item<'_>) -> Read<Subject> {
        let written = self.text(item, "on", "a subject, such as \"source eu.shop-7\"")?.trim().to_owned();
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
                return self.refuse(&key.span(), unknown_field_error(kind, name, &fields));
            };
            let text = match value.get_ref() {
                DeValue::String(text) => text.trim().to_owned(),
                DeValue::Integer(number) => {
                    let number = i64::from_str_radix(number.as_str(), number.radix());
                    number.map_or_else(|_| self.got(value), |number| number.to_string())
                }
                DeValue::Array(_) | DeValue::Table(_) => {
                    return self.wrong(
                        value,
                        name,
                        "a single value, or \"*\" for a different value each time",
                    );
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

/// `source eu.shop-7`, or `address flat`: any word is an id, the same as in signals.
fn subject(text: &str) -> Result<FlagSubject, String> {
    let id = text.parse::<FlagSubject>();
    let (what, name) = text.trim().split_once(' ').unwrap_or((text, ""));
    let Some(field) = Field::named(what).filter(|_| id.is_err() && !name.trim().is_empty()) else {
        return id;
    };
    let mut signal = Signal::new(SignalKind::Flag);
    signal.set(field, name.trim(), 0)?;
    signal.subject(field).map_or(id, Ok)
}

impl SignalSeries {
    pub(crate) fn signal(&self, number: u64) -> Result<Signal, String> {
        let mut signal = Signal::new(self.kind);
        for (field, text) in &self.facts {
            signal.set(*field, text, number)?;
        }
        Ok(signal)
    }
}

impl Signal {
    fn set(&mut self, field: Field, text: &str, serial: u64) -> Result<(), String> {
        let word = if text == "*" { format!("* {serial}") } else { text.to_owned() };
        let digest: [u8; 32] = Sha256::digest(format!("{field} {word}")).into();
        fn id<const N: usize>(digest: &[u8; 32]) -> [u8; N] {
            std::array::from_fn(|at| digest[at])
        }
        let number = || text.parse::<u32>().map_err(|_| format!("expected a whole number; got `{text}`"));
        let yes = || text.parse::<bool>().map_err(|_| format!("expected true or false; got `{text}`"));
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
            Field::License => {
                self.facts.license = Some(text.parse().unwrap_or(LicenseId::from_bytes(id(&digest))))
            }
            Field::Customer => {
                self.facts.customer = Some(text.parse().unwrap_or(CustomerDigest::from_bytes(id(&digest))))
            }
            Field::Caller => self.caller = Some(word.to_ascii_lowercase()),
            Field::Role => self.role = Some(word.to_ascii_lowercase()),
            Field::Country if text == "*" => {
                let letters = [serial / 26, serial].map(|part| char::from(b'A' + (part % 26) as u8));
                self.facts.network.country = Some(String::from_iter(letters).parse()?);
            }
            Field::Country => self.facts.network.country = Some(text.parse()?),
            Field::Asn => {
                self.facts.network.asn = Some(parse_asn(text).unwrap_or(u32::from_le_bytes(id(&digest))))
            }
            Field::Network => self.facts.network.kind = Some(text.parse()?),
            Field::Hold => {
                self.kind.read(field, text)?;
                self.hold = HoldName::ALL.into_iter().find(|hold| hold.as_str() == text);
            }
            Field::LicenseDays => self.facts.license_days = Some(number()?),
            Field::OnlineHours => self.facts.online_hours = Some(number()?),
            Field::Days => self.days = Some(number()?),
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
            Field::Amount => self.amount = Some(number()?),
            Field::Mismatched => self.mismatched = yes()?,
            Field::Directed => self.directed = yes()?,
            Field::First => self.first = yes()?,
            Field::NewAddress => self.new_address = yes()?,
            Field::Known => self.known = yes()?,
            Field::Elsewhere => self.elsewhere = yes()?,
            Field::Plan => self.plan = Some(word),
            Field::Weekday => {
                self.kind.read(field, text)?;
                self.weekday = (0..).zip(WEEKDAYS).find(|(_, day)| *day == text).map(|(number, _)| number);
            }
            Field::Reason | Field::Operation | Field::Factor | Field::Kind | Field::Part | Field::Change => {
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
        Field::Change => LicenseChangeKind::named(text)
            .map(Detail::License)
            .or(NetworkChangeKind::named(text).map(Detail::Network)),
        Field::Factor => named(Factor::ALL, Factor::as_str, text).map(Detail::Factor),
        Field::Kind => named(FlagKind::ALL, FlagKind::as_str, text).map(Detail::Flag),
        Field::Part => named(ComponentKind::ALL, ComponentKind::as_str, text).map(Detail::Part),
        _ => {
            let code = CodeHealthIssue::named(text).map(Detail::Code);
            let code = code.or_else(|| SharingReason::named(text).map(Detail::Sharing));
            code.or_else(|| named(TamperReason::ALL, TamperReason::as_str, text).map(Detail::Tamper))
        }
    }
}

//! Parses policies from TOML, strictly. Each error names the line and what is allowed.

use super::{CONFINE, EscalationStep, POLICIES_MAX, Policy, STEPS_MAX, TEXT_BYTES_MAX, check};
use crate::rules::field_names::standard_name;
use crate::rules::file::{Item, Mistakes, Name, Read, Reader, RuleError};
use crate::rules::rule::limits::NAME_CHARS_MAX as RULE_CHARS_MAX;
use crate::text::{excerpt, near};
use events::ids::LotId;
use events::time::{DAY_MILLIS, MINUTE_MILLIS};
use events::vocabulary::shared::{FlagKind, OperationKind};
use toml::Spanned;
use toml::de::DeTable;

const POLICY_FIELDS: [&str; 4] = ["when", "ladder", "quiet", "simulate"];
const WHEN_FIELDS: [&str; 3] = ["flag", "scenario", "lot"];
const WHEN_EXAMPLE: &str = "{ flag = \"clone\" }";
const LADDER_EXAMPLE: &str = "[{ notify = true, wait = \"1d\" }, { restrict = \"24h\" }]";
/// The steps by name, with their operation and further fields.
const STEPS: [(&str, OperationKind, &[&str]); 8] = [
    ("notify", OperationKind::Notify, &["wait"]),
    ("challenge", OperationKind::Challenge, &["within"]),
    ("throttle", OperationKind::Throttle, &["interval", "again", "most", "approvals"]),
    ("restrict", OperationKind::Restrict, &["again", "most", "approvals"]),
    ("suspend_license", OperationKind::SuspendLicense, &["again", "most", "approvals"]),
    ("ban_source", OperationKind::BanSource, &["again", "most", "approvals"]),
    ("revoke", OperationKind::Revoke, &["approvals", "within"]),
    // Released clients accept no new `OperationKind`.
    (CONFINE, OperationKind::Notify, &[]),
];
/// The factors that a challenge can ask a terminal to prove.
const FACTORS: [&str; 4] = ["otp", "hardware", "signature", "code"];

/// The shortest restriction, since a terminal learns of it only with a heartbeat.
const LASTS_MS_MIN: u64 = MINUTE_MILLIS;
/// The longest automated restriction; a longer one needs an operator's decision.
const LASTS_MS_MAX: u64 = 366 * DAY_MILLIS;
const QUIET_MS: u64 = 30 * DAY_MILLIS;
const MOST_MS: u64 = 30 * DAY_MILLIS;
const WAIT_MS: u64 = DAY_MILLIS;
/// How long an approval request stays open.
const ASK_MS: u64 = 7 * DAY_MILLIS;
const NAME_CHARS_MAX: usize = 48;
const APPROVALS_MAX: i64 = 2;

/// Parses an operator's file, and validates it as a whole.
pub fn read(text: &str) -> Read<Vec<Policy>> {
    read_checked(text, false)
}

/// Parses a text that was already adopted. Limits that were added later are not checked here; the projector enforces
/// them.
pub fn read_adopted(text: &str) -> Read<Vec<Policy>> {
    read_checked(text, true)
}

fn read_checked(text: &str, is_adopted: bool) -> Read<Vec<Policy>> {
    let limits: fn(&Policy) -> check::CheckResult = if is_adopted { |_| Ok(()) } else { check::limits };
    let refuse = |offset: usize, what: String| Err(RuleError::at(text, Some(offset..offset), what));
    if text.len() > TEXT_BYTES_MAX {
        let what = format!(
            "the file has {} bytes, more than the {TEXT_BYTES_MAX} that are allowed; the limit is reached at this line",
            text.len()
        );
        return refuse(TEXT_BYTES_MAX, what);
    }
    let mut policies = Reader::rules(text, "policy", |reader, name, value| {
        Ok((name.span().start, reader.adopted(is_adopted).policy(name, value, limits)?))
    })?;
    if let Some((offset, policy)) = policies.get(POLICIES_MAX) {
        let what = format!(
            "a file has at most {POLICIES_MAX} policies, and [policy.{}] exceeds that limit; there are {}",
            policy.name,
            policies.len()
        );
        return refuse(*offset, what);
    }
    policies.sort_by(|(_, one), (_, other)| one.name.cmp(&other.name));
    if let Some((offset, what)) = check::together(&policies) {
        return refuse(offset, what);
    }
    Ok(policies.into_iter().map(|(_, policy)| policy).collect())
}

/// Selects the flags that a policy responds to.
struct Selector {
    flags: Vec<FlagKind>,
    rules: Option<Vec<String>>,
    lots: Option<Vec<LotId>>,
}

impl Reader<'_> {
    fn policy(
        &self,
        key: &Name<'_>,
        value: &Item<'_>,
        limits: fn(&Policy) -> check::CheckResult,
    ) -> Read<Policy> {
        let (name, table) = self.named_table(("policy", key, NAME_CHARS_MAX), value)?;
        let mut wrong = Mistakes::default();
        let known = wrong.keep(self.known(table, "a policy", &POLICY_FIELDS));
        // Do not also report a misspelled field as missing.
        let mut need = |field: &str, such: &str| match table.get(field) {
            None if known.is_some() => {
                let field = standard_name(field);
                let what = format!("[policy.{name}] lacks `{field}`, such as {field} = {such}");
                wrong.keep(self.refuse(&key.span(), what))
            }
            item => item,
        };
        let (when, ladder) = (need("when", WHEN_EXAMPLE), need("ladder", LADDER_EXAMPLE));
        let when = when.and_then(|item| wrong.keep(self.when(item)));
        let steps = ladder.and_then(|item| wrong.keep(self.ladder(item)));
        let quiet_ms = table.get("quiet").map_or(Ok(QUIET_MS), |item| self.lasts(item, "quiet"));
        let simulate = table.get("simulate").map_or(Ok(false), |item| self.yes_or_no(item, "simulate"));
        let (quiet_ms, simulate) = (wrong.keep(quiet_ms), wrong.keep(simulate));
        let policy = || {
            let Selector { flags, rules, lots } = when?;
            let (name, ladder) = (name.to_owned(), steps?);
            Some(Policy { name, flags, rules, lots, ladder, quiet_ms: quiet_ms?, simulate: simulate? })
        };
        let policy = wrong.none_in(policy())?;
        let steps = ladder.and_then(|ladder| ladder.get_ref().as_array());
        let place =
            |at: usize| steps.and_then(|steps| steps.get(at)).or(ladder).map_or(key.span(), Spanned::span);
        let checked = check::alone(&policy).and_then(|()| limits(&policy));
        checked.or_else(|(at, what)| self.refuse(&place(at), what))?;
        Ok(policy)
    }

    fn when(&self, item: &Item<'_>) -> Read<Selector> {
        let table = self.table(item, "when", WHEN_EXAMPLE)?;
        self.known(table, "`when`", &WHEN_FIELDS)?;
        let rules = table.get("scenario").map(|names| self.list(names, "rule", rule_named));
        let rules = rules.transpose()?;
        let Some(flags) = table.get("flag") else {
            if rules.is_some() {
                return Ok(Selector { flags: FlagKind::ALL.to_vec(), rules, lots: self.lots(table)? });
            }
            let what = format!(
                "`when` names no flag, and an empty selection selects nothing; name some of {}, or write flag = \"all\"",
                flag_names()
            );
            return self.refuse(&item.span(), what);
        };
        let all = flags.get_ref().as_str() == Some("all");
        let flags = if all { FlagKind::ALL.to_vec() } else { self.list(flags, "flag", flag_named)? };
        Ok(Selector { flags, rules, lots: self.lots(table)? })
    }

    fn lots(&self, when: &DeTable<'_>) -> Read<Option<Vec<LotId>>> {
        let lot = |text: &str| text.parse::<LotId>().map_err(|why| format!("{why}; got {:?}", excerpt(text)));
        when.get("lot").map(|lots| self.list(lots, "lot", lot)).transpose()
    }

    /// One value or a list of them, each once.
    fn list<T: Ord>(
        &self,
        item: &Item<'_>,
        key: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Read<Vec<T>> {
        let one = std::slice::from_ref(item);
        let items = item.get_ref().as_array().map_or(one, |array| array);
        if items.is_empty() {
            let what = format!("an empty list for `{key}` selects nothing; list at least one value");
            return self.refuse(&item.span(), what);
        }
        let read = |item: &Item<'_>| {
            let text = self.text(item, key, "a string in quotes, or a list of strings")?;
            read(text).or_else(|why| self.refuse(&item.span(), format!("`{key}`: {why}")))
        };
        let mut values = items.iter().map(read).collect::<Read<Vec<_>>>()?;
        values.sort();
        values.dedup();
        Ok(values)
    }

    fn ladder(&self, item: &Item<'_>) -> Read<Vec<EscalationStep>> {
        let Some(steps) = item.get_ref().as_array() else {
            return self.wrong(item, "steps", &format!("a list of steps, such as {LADDER_EXAMPLE}"));
        };
        if steps.is_empty() || steps.len() > STEPS_MAX {
            let what = format!(
                "`steps` must have 1 to {STEPS_MAX} steps, such as {LADDER_EXAMPLE}; got {}",
                steps.len()
            );
            return self.refuse(&item.span(), what);
        }
        let mut wrong = Mistakes::default();
        let rungs = steps.iter().filter_map(|step| wrong.keep(self.step(step))).collect();
        wrong.none_in(Some(rungs))
    }

    fn step(&self, item: &Item<'_>) -> Read<EscalationStep> {
        let table = self.table(item, "a step", "{ restrict = \"24h\" }")?;
        let named = |(name, _, _): &&(&str, OperationKind, &[&str])| table.get(*name).is_some();
        let kinds: Vec<_> = STEPS.iter().filter(named).collect();
        let [(name, kind, more)] = kinds[..] else {
            let all = STEPS.map(|(name, _, _)| name);
            let what = match &kinds[..] {
                [] => {
                    let hints = table.keys().map(|key| near::hint(key.get_ref(), all)).collect::<String>();
                    format!(
                        "each step does one thing: one of {}; got {}{hints}",
                        all.join(", "),
                        self.got(item)
                    )
                }
                [(one, ..), (other, ..), ..] => {
                    format!("each step does one thing; got `{one}` and `{other}`: make two steps of them")
                }
                [_] => String::new(),
            };
            return self.refuse(&item.span(), what);
        };
        let allowed: Vec<_> = std::iter::once(*name).chain(more.iter().copied()).collect();
        self.known(table, &format!("a step `{name}`"), &allowed)?;
        let value = table.get(*name).unwrap_or(item);
        let time = |key: &str, default| table.get(key).map_or(Ok(default), |item| self.lasts(item, key));
        let mut rung = EscalationStep {
            kind: *kind,
            lasts_ms: 0,
            doubles: self.doubles(table)?,
            most_ms: 0,
            approvals: table.get("approvals").map_or(Ok(0), |item| self.approvals(item))?,
            factors: Vec::new(),
            interval_ms: 0,
            confine: *name == CONFINE,
        };
        match kind {
            OperationKind::Notify if !rung.confine => {
                if !self.yes_or_no(value, name)? {
                    let what = "`notify` must be true; got false. To skip the step, remove it";
                    return self.refuse(&value.span(), what);
                }
                rung.lasts_ms = time("wait", WAIT_MS)?;
            }
            OperationKind::Challenge => {
                let factor = |text: &str| one_of(text, &FACTORS).map(str::to_owned);
                rung.factors = self.list(value, name, factor)?;
                rung.lasts_ms = time("within", 15 * MINUTE_MILLIS)?;
            }
            OperationKind::Revoke => {
                if value.get_ref().as_str() != Some("ask") {
                    let what = format!(
                        "revocation always needs approval: write revoke = \"ask\"; got {}",
                        self.got(value)
                    );
                    return self.refuse(&value.span(), what);
                }
                rung.approvals = rung.approvals.max(1);
                rung.lasts_ms = time("within", ASK_MS)?;
            }
            _ => rung.lasts_ms = self.lasts(value, name)?,
        }
        if let Some(interval) = table.get("interval") {
            rung.interval_ms = u32::try_from(self.lasts(interval, "interval")?).unwrap_or(u32::MAX);
        }
        rung.most_ms = match table.get("most") {
            Some(item) if !rung.doubles => {
                let what = "`max_duration` limits the duration of a repeated step: add on_repeat = \"double\", or remove `max_duration`";
                return self.refuse(&item.span(), what);
            }
            Some(item) => self.lasts(item, "max_duration")?,
            None => MOST_MS.max(rung.lasts_ms),
        };
        if let Some(most) = table.get("most").filter(|_| rung.most_ms < rung.lasts_ms) {
            let (most_got, lasts) = (self.got(most), self.got(value));
            let what = format!(
                "`max_duration` is shorter than the step itself: {most_got} is less than {name} = {lasts}"
            );
            return self.refuse(&most.span(), what);
        }
        Ok(rung)
    }

    fn doubles(&self, table: &DeTable<'_>) -> Read<bool> {
        match table.get("again") {
            None => Ok(false),
            Some(item) if item.get_ref().as_str() == Some("double") => Ok(true),
            Some(item) => {
                let wanted = "\"double\", or omitted so that a repeat offense escalates to the next step";
                self.wrong(item, "on_repeat", wanted)
            }
        }
    }

    fn approvals(&self, item: &Item<'_>) -> Read<u8> {
        let number = item.get_ref().as_integer().and_then(|number| number.as_str().parse::<i64>().ok());
        match number {
            Some(number) if (1..=APPROVALS_MAX).contains(&number) => Ok(number as u8),
            Some(_) | None => self.wrong(
                item,
                "approvals",
                "1 or 2: the number of different operators who must approve the step",
            ),
        }
    }

    fn yes_or_no(&self, item: &Item<'_>, key: &str) -> Read<bool> {
        item.get_ref().as_bool().map_or_else(|| self.wrong(item, key, "true or false, without quotes"), Ok)
    }

    fn lasts(&self, item: &Item<'_>, key: &str) -> Read<u64> {
        let wanted = "a time from 1 minute to a year in quotes, such as \"15m\", \"24h\" or \"30d\"";
        self.time(item, key, LASTS_MS_MIN..=LASTS_MS_MAX, wanted)
    }
}

fn flag_names() -> String {
    FlagKind::ALL.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(", ")
}

fn flag_named(text: &str) -> Result<FlagKind, String> {
    let wanted = |_| {
        let hint = near::hint(text, FlagKind::ALL.iter().map(|kind| kind.as_str()));
        format!(
            "{:?} is not one of {}; \"all\" cannot be combined with other values{hint}",
            excerpt(text),
            flag_names()
        )
    };
    text.parse().map_err(wanted)
}

fn rule_named(text: &str) -> Result<String, String> {
    let is_good = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
    let is_name = !text.is_empty() && text.len() <= RULE_CHARS_MAX && text.chars().all(is_good);
    let wanted = || format!("a rule's name, such as \"code-guessing-source\"; got {:?}", excerpt(text));
    is_name.then(|| text.to_owned()).ok_or_else(wanted)
}

fn one_of<'a>(text: &str, all: &[&'a str]) -> Result<&'a str, String> {
    let wanted = || {
        let hint = near::hint(text, all.iter().copied());
        format!("{:?} is not one of {}{hint}", excerpt(text), all.join(", "))
    };
    all.iter().copied().find(|one| *one == text).ok_or_else(wanted)
}

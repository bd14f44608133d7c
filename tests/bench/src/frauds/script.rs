//! Reads and plays stories. `tests/stories/README.md` describes their actions.

use super::crowd::NETWORKS;
use super::world::{CUSTOMER_KEY, LEASE_SECONDS, Request, World, network};
use anyhow::{Context as _, Result, anyhow, bail};
use events::ids::{CodeBatchId, CodeDigest, LicenseId};
use events::time::DAY_MILLIS;
use events::vocabulary::authorizer::{UsageEntry, UsageKind};
use events::vocabulary::billing::{HoldName, LedgerChange, derived_license_id};
use events::vocabulary::license::Plan;
use events::vocabulary::network::{DescribedNetwork, NetworkFacts};
use events::vocabulary::rejection::{RejectionCount, RejectionReason};
use events::vocabulary::signal::RefusedCode;
use events::vocabulary::*;
use projector::Outcome;
use projector::view::FlagSubject;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::str::FromStr;

/// The authorizer's default.
const NETWORKS_ALLOWED: u32 = 4;

#[derive(Default)]
pub(super) struct Story {
    pub name: String,
    pub fraud: bool,
    /// Everything that only this story uses.
    pub subjects: BTreeSet<FlagSubject>,
    pub declined: Vec<String>,
    number: usize,
    actions: VecDeque<(u64, String)>,
    units: BTreeMap<String, usize>,
    networks: BTreeMap<String, DescribedNetwork>,
    /// The payments that have not been refunded.
    payments: BTreeMap<LicenseId, Vec<u32>>,
}

/// `DAY VERB NAME key=value…`
struct Line<'a>(&'a str);

impl<'a> Line<'a> {
    fn word(&self, at: usize) -> Result<&'a str> {
        self.0.split_whitespace().nth(at).context("expected a day, an action and a name")
    }

    fn text(&self, key: &str) -> Option<&'a str> {
        self.0.split_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
    }

    fn need(&self, key: &str) -> Result<&'a str> {
        self.text(key).with_context(|| format!("`{key}` is missing"))
    }

    fn value<T: FromStr>(&self, key: &str, default: &str) -> Result<T> {
        self.text(key).unwrap_or(default).parse().map_err(|_| anyhow!("`{key}` is missing or invalid"))
    }

    /// Its repetitions, with their times.
    fn expand(&self) -> Result<Vec<(u64, String)>> {
        let day: f64 = self.word(0)?.parse()?;
        let (gap, every): (f64, f64) = (self.value("gap", "0")?, self.value("every", "1")?);
        let (count, times): (u32, u32) = (self.value("count", "1")?, self.value("times", "1")?);
        let repetition = |(i, n): (u32, u32)| {
            let day = day + gap * f64::from(i - 1) + every * f64::from(n - 1);
            (
                (day * DAY_MILLIS as f64).round() as u64,
                self.0.replace("{i}", &i.to_string()).replace("{n}", &n.to_string()),
            )
        };
        Ok((1..=count).flat_map(|i| (1..=times).map(move |n| (i, n))).map(repetition).collect())
    }
}

pub(super) fn read(text: &str) -> Result<Vec<Story>> {
    #[derive(Deserialize)]
    struct File {
        story: Vec<Written>,
    }
    #[derive(Deserialize)]
    struct Written {
        name: String,
        fraud: bool,
        script: String,
    }
    let story = |(number, Written { name, fraud, script })| {
        let mut actions = Vec::new();
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            actions.extend(Line(line).expand().with_context(|| format!("{name}: {line}"))?);
        }
        actions.sort_by_key(|(millis, _)| *millis);
        Ok(Story { name, fraud, number, actions: actions.into(), ..Story::default() })
    };
    toml::from_str::<File>(text)?.story.into_iter().enumerate().map(story).collect()
}

impl Story {
    pub fn play_until(&mut self, world: &mut World, millis: u64) -> Result<()> {
        while let Some((_, line)) = self.actions.pop_front_if(|(due, _)| *due <= millis) {
            let outcomes = self.act(world, &Line(&line)).with_context(|| line.clone())?;
            let declined = outcomes.iter().find(|outcome| matches!(outcome, Outcome::Declined(_)));
            self.declined.extend(declined.map(|outcome| format!("{line}: {outcome:?}")));
        }
        Ok(())
    }

    /// Prefixes a name, and records its subject.
    fn own(&mut self, name: &str, subject: impl Fn(String) -> FlagSubject) -> String {
        let name = format!("{}-{}", self.number, name.to_ascii_lowercase());
        self.subjects.insert(subject(name.clone()));
        name
    }

    fn customer(&mut self, name: &str) -> String {
        self.own(name, |name| FlagSubject::Customer(CUSTOMER_KEY.digest(&name)))
    }

    fn reseller(&mut self, line: &Line<'_>) -> String {
        line.text("reseller")
            .filter(|name| *name != "web")
            .map_or("web".to_owned(), |name| self.own(name, FlagSubject::Reseller))
    }

    /// A card has the name of the license that it creates.
    fn license(&mut self, name: &str) -> (LicenseId, CodeDigest) {
        let license = derived_license_id(&format!("{}-{name}", self.number));
        let code = CodeDigest::from_bytes(*license.as_bytes());
        self.subjects.extend([FlagSubject::License(license), FlagSubject::Code(code)]);
        (license, code)
    }

    fn network(&mut self, world: &mut World, name: &str, line: &Line<'_>) -> Result<DescribedNetwork> {
        let facts = NetworkFacts {
            country: Some(line.value("country", "DE")?),
            asn: Some(line.value("asn", "64610")?),
            kind: Some(line.value("kind", "fixed")?),
        };
        let found = *self
            .networks
            .entry(name.to_owned())
            .or_insert_with(|| network(NETWORKS + u64::from(world.next_number()), facts));
        self.subjects.insert(FlagSubject::Address(found.address));
        Ok(found)
    }

    fn unit(&mut self, world: &mut World, name: &str) -> Result<usize> {
        if !self.units.contains_key(name) {
            let home = self.network(world, &format!("home-of-{name}"), &Line(""))?;
            let unit = world.provision(&[home]);
            self.subjects.insert(FlagSubject::Device(world.units[unit].terminal.id));
            self.units.insert(name.to_owned(), unit);
        }
        Ok(self.units[name])
    }

    fn act(&mut self, world: &mut World, line: &Line<'_>) -> Result<Vec<Outcome>> {
        if !["place", "watch", "enter", "guess", "share", "copy", "rebuild"].contains(&line.word(1)?) {
            return self.call_api(world, line);
        }
        let unit = self.unit(world, line.word(2)?)?;
        let device = world.units[unit].terminal.id;
        let source = world.units[unit].terminal.source.clone();
        match line.word(1)? {
            "place" => world.units[unit].network = self.network(world, line.need("net")?, line)?,
            "rebuild" => world.units[unit].is_mismatched = true,
            "watch" => {
                if world.start(&[unit], None).is_empty() || world.start(&[unit], None).is_empty() {
                    (1..line.value("hours", "3")?).for_each(|_: u32| world.beat(&[unit]));
                }
            }
            "enter" => {
                let (_, code) = self.license(line.need("card")?);
                if !world.start(&[unit], Some(code)).is_empty() {
                    let entries = vec![RefusedCode { code, device, source, count: 1 }];
                    return Ok(world
                        .log
                        .append(&[CodesRefused { node: 1, entries, overflow: 0 }.into()], &[]));
                }
            }
            "guess" => {
                let source = format!("{source}.{device}").parse()?;
                let entries = vec![RejectionCount {
                    source,
                    reason: RejectionReason::CodeRefused,
                    device: Some(device),
                    count: line.value("codes", "1")?,
                }];
                self.subjects.insert(FlagSubject::Source(entries[0].source.clone()));
                let now = world.log.now;
                return Ok(world.log.append(
                    &[RejectionSummary { node: 1, from: now, until: now, entries, overflow: 0 }.into()],
                    &[],
                ));
            }
            "copy" => {
                let mut copy = world.units[unit].clone();
                copy.terminal.entropy = world.next_number().reverse_bits();
                self.units.insert(line.need("as")?.to_owned(), world.units.len());
                world.units.push(copy);
            }
            _ => {
                let lease = world
                    .log
                    .state
                    .device(world.units[unit].terminal.slot)
                    .map_or(0, |device| device.lease());
                let entry = UsageEntry {
                    device,
                    kind: UsageKind::ManyNetworks,
                    amount: line.value("networks", "")?,
                    lease,
                    address: world.units[unit].network.address,
                    elsewhere: false,
                };
                let windows = if entry.amount > NETWORKS_ALLOWED {
                    2 * line.value::<u32>("minutes", "")?.min(10)
                } else {
                    0
                };
                for _ in 0..windows {
                    world.log.now = world.log.now.plus_millis(30_000);
                    world.log.append(
                        &[UsageReported { window_seconds: 30, entries: vec![entry], overflow: 0 }.into()],
                        &[],
                    );
                }
            }
        }
        Ok(Vec::new())
    }

    fn call_api(&mut self, world: &mut World, line: &Line<'_>) -> Result<Vec<Outcome>> {
        let (license, code) = self.license(line.word(2)?);
        let (by, reason) = Default::default();
        let days = line.value("days", "31")?;
        let plan = line.text("plan").unwrap_or("basic");
        let unit = line.text("box").map(|name| self.unit(world, name)).transpose()?;
        let device = unit.map(|unit| world.units[unit].terminal.id);
        let hold = || {
            HoldName::ALL
                .into_iter()
                .find(|it| Some(it.as_str()) == line.text("name"))
                .context("`name` is not a hold")
        };
        let number = world.next_number();
        let mut request = |request| world.event(license, request);
        let customer = line.text("customer").map(|name| self.customer(name));
        let reseller = self.reseller(line);
        let verb = line.word(1)?;
        let payments = self.payments.entry(license).or_default();
        payments.extend(matches!(verb, "sell" | "pay").then_some(number));
        let payment = Request::Pay { number, days, goodwill: verb == "goodwill" };
        let events = match verb {
            "sell" => {
                let customer = customer.as_deref().context("`customer` is missing")?;
                let sale = request(Request::Sell { customer, plan, reseller: &reseller, device });
                [sale].into_iter().chain((days > 0).then(|| request(payment))).collect()
            }
            "pay" | "goodwill" => vec![request(payment)],
            "refund" => {
                vec![request(Request::Refund { number: payments.pop().context("no payment is left")? })]
            }
            "credit" => vec![request(Request::Credit { days })],
            "hold" => vec![request(Request::Hold {
                name: hold()?,
                days: (line.text("days").is_some() || hold()? == HoldName::Pause).then_some(days),
            })],
            "lift" => vec![request(Request::Ledger(LedgerChange::LiftHold {
                name: Some(hold()?),
                reference: None,
            }))],
            "cancel" => vec![request(Request::Ledger(LedgerChange::Cancel { ends: None }))],
            "uncancel" => vec![request(Request::Ledger(LedgerChange::WithdrawCancellation))],
            "attach" => vec![request(Request::Assign(Some(device.context("`box` is missing")?)))],
            "detach" => vec![request(Request::Assign(None))],
            "switch" => vec![request(Request::Plan(line.need("plan")?))],
            "rename" => vec![
                CustomerSet { license, customer: customer.clone().context("`customer` is missing")?, by }
                    .into(),
            ],
            "reissue" => vec![
                LicenseCodeIssued { license, code: self.license(line.need("card")?).1, by, reason }.into(),
            ],
            "void" => vec![SaleVoided { codes: vec![code], by, reason }.into()],
            "card" => {
                let plan = Plan {
                    name: plan.into(),
                    entitlements: vec![plan.into()],
                    term_seconds: days * 86_400,
                    lease_seconds: LEASE_SECONDS,
                };
                vec![
                    CodesIssued {
                        batch: CodeBatchId::from_bytes(u64::from(number).to_be_bytes()),
                        plan,
                        reseller: reseller.clone(),
                        codes: vec![code],
                    }
                    .into(),
                ]
            }
            other => bail!("`{other}` is not an action"),
        };
        let (role, name) = match line.text("by").and_then(|by| by.split_once(':')) {
            Some((role, name)) => (role, self.own(name, FlagSubject::Caller)),
            None => ("shop", "shop".to_owned()),
        };
        Ok(world.write((role, &name), events))
    }
}

//! Runs one attack, and records what it did, what the cluster detected, and the effects on legitimate terminals.

use super::environment::{Environment, Victim};
use super::report::{BelowThreshold, Finding, Outcome, Reaction};
use super::{Attack, gains};
use anyhow::{Context as _, Result, ensure};
use events::ids::{DeviceId, FlagId, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use ops_demo::attacker::Connection;
use projector::rule::Rule;
use projector::view::{FlagSubject, HolderView};
use projector::{Flag, Projector};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long to wait for rejections to be logged, which happens at the end of their time window.
const COUNTED_WITHIN: Duration = Duration::from_secs(15);
/// The time after which every node has closed its current time window.
const WINDOWS_CLOSE_WITHIN: Duration = Duration::from_millis(2_500);
const POLL: Duration = Duration::from_millis(50);
/// The time limit for the first step of a policy.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(3);
/// How long to wait for a flag after the last step of an attack.
const FOUND_WITHIN: Duration = Duration::from_secs(15);
/// A legitimate terminal that is silent for longer than this after the attack counts as harmed.
const HEARD_WITHIN: Duration = Duration::from_secs(15);

pub struct Trial<'a> {
    pub environment: &'a mut Environment,
    attack: &'static Attack,
    begun: Timestamp,
    flags_before: u32,
    /// Legitimate terminals that this attack targets.
    victims: Vec<Victim>,
    /// The devices in this attack that belong to legitimate owners.
    honest: BTreeSet<DeviceId>,
    /// Identities that the attacker uses for service.
    used: BTreeSet<DeviceId>,
    /// The nodes or the boot check refused what the attacker sent.
    was_refused: bool,
    below: Vec<BelowThreshold>,
    gained: String,
    error: Option<String>,
    /// How long the legitimate owners of copied identities were restricted.
    restricted: Duration,
}

impl<'a> Trial<'a> {
    /// Runs an attack to its end.
    pub async fn play(environment: &'a mut Environment, attack: &'static Attack) -> Result<Outcome> {
        let mut trial = Trial {
            begun: environment.now(),
            flags_before: environment.read(Projector::flag_count)?,
            environment,
            attack,
            victims: Vec::new(),
            honest: BTreeSet::new(),
            used: BTreeSet::new(),
            was_refused: false,
            below: Vec::new(),
            gained: String::new(),
            error: None,
            restricted: Duration::ZERO,
        };
        if let Err(error) = (attack.run)(&mut trial).await {
            trial.error = Some(format!("{error:#}"));
        }
        trial.conclude().await
    }

    /// The attack begins now, after the preparation.
    pub fn begin(&mut self) -> Result<()> {
        self.begun = self.environment.now();
        self.flags_before = self.environment.read(Projector::flag_count)?;
        Ok(())
    }

    pub fn size(&self) -> u32 {
        self.attack.size
    }

    /// Splits the attack's size into the amount that the rule tolerates, and the rest.
    pub fn split(&self, rule: &Rule) -> (u32, u32) {
        let below = rule.capacity.min(self.size());
        (below, self.size() - below)
    }

    /// The attack counts as stopped only if authorizers refuse the attacker's use of this identity in the end.
    pub fn uses(&mut self, device: DeviceId) {
        self.used.insert(device);
    }

    /// Records whether an attack that uses no identity was refused.
    pub fn set_refused(&mut self, was_refused: bool) {
        self.was_refused = was_refused;
    }

    /// Describes what the attacker gains.
    pub fn gains(&mut self, what: impl Into<String>) {
        self.gained = what.into();
    }

    /// Checks that this legitimate terminal is not harmed by messages in its name.
    pub fn watch(&mut self, device: DeviceId) {
        self.honest.insert(device);
    }

    /// Like [`Trial::watch`], for a terminal whose identity is copied. Harm is judged by the replies that the terminal
    /// itself receives.
    pub fn keep(&mut self, victim: Victim) {
        self.victims.push(victim);
    }

    /// A rule in force.
    pub fn rule(&self, name: &str) -> Result<Rule> {
        let found = self.environment.read(|fold| fold.rules().and_then(|set| set.get(name).cloned()))?;
        found.with_context(|| format!("no rule `{name}` is in force"))
    }

    /// Like [`Trial::is_below`], after waiting until the log contains as many rejections as the rule tolerates.
    pub async fn stays_below(
        &mut self,
        rule: &Rule,
        gains: impl Into<String>,
        lines: &[Connection],
        reason: RejectionReason,
    ) -> Result<()> {
        self.until_counted(&rule.name, self.split(rule).0, |fold| refused(fold, lines, reason)).await?;
        self.was_refused = self.environment.read(|fold| refused(fold, lines, reason))? > 0;
        self.is_below(rule, gains)
    }

    /// Waits until the log contains the nodes' rejections: `expected` messages, or fewer if the nodes treat some as
    /// late arrivals.
    pub async fn until_counted(
        &self,
        rule: &str,
        expected: u32,
        counted: impl Fn(&Projector) -> u64,
    ) -> Result<()> {
        let deadline = Instant::now() + COUNTED_WITHIN;
        let (mut last, mut changed) = (0, Instant::now());
        while last < u64::from(expected) && (last == 0 || changed.elapsed() < WINDOWS_CLOSE_WITHIN) {
            ensure!(Instant::now() < deadline, "the log contains no trace of the attack below `{rule}`");
            tokio::time::sleep(POLL).await;
            let now = self.environment.read(&counted)?;
            if now != last {
                (last, changed) = (now, Instant::now());
            }
        }
        Ok(())
    }

    /// Checks that the attack so far raised no flag by this rule.
    pub fn is_below(&mut self, rule: &Rule, gains: impl Into<String>) -> Result<()> {
        let raised = self.is_found_by(rule)?;
        self.below.push(BelowThreshold { rule: rule.name.clone(), unseen: !raised, gains: gains.into() });
        Ok(())
    }

    /// Like [`Trial::is_below`], if `done` is exactly the number of steps that the rule tolerates.
    pub fn check_at_threshold(&mut self, rule: &Rule, done: usize) -> Result<()> {
        if done == rule.capacity as usize { self.is_below(rule, gains::in_words(rule)) } else { Ok(()) }
    }

    /// Whether the cluster detected this attack.
    pub fn is_found(&self) -> Result<bool> {
        Ok(self.new_flags()?.iter().any(|flag| self.is_meant(flag)))
    }

    pub fn is_found_by(&self, rule: &Rule) -> Result<bool> {
        Ok(self.new_flags()?.iter().any(|flag| is_by(flag, &rule.name)))
    }

    /// Waits until the cluster detected this attack.
    pub async fn wait_until_found(&self) -> Result<bool> {
        self.wait_for(|flag| self.is_meant(flag)).await
    }

    /// Waits until this rule has raised a flag, and describes what the attacker gained until then.
    pub async fn end_at(&mut self, rule: &Rule, gains: impl Into<String>) -> Result<()> {
        let is_found = self.wait_for(|flag| is_by(flag, &rule.name)).await?;
        ensure!(is_found, "`{}` did not detect an attack of size {}", rule.name, self.size());
        self.gains(gains);
        Ok(())
    }

    async fn wait_for(&self, wanted: impl Fn(&Flag) -> bool) -> Result<bool> {
        let found = |fold: &Projector| new_flags(fold, self.flags_before).iter().any(&wanted).then_some(());
        Ok(self.environment.ask_until(FOUND_WITHIN, found).await?.is_some())
    }

    fn is_meant(&self, flag: &Flag) -> bool {
        self.attack.raises.contains(&flag.kind)
    }

    fn new_flags(&self) -> Result<Vec<Flag>> {
        self.environment.read(|fold| new_flags(fold, self.flags_before))
    }

    async fn conclude(mut self) -> Result<Outcome> {
        let found = self.wait_until_found().await?;
        let flags = self.new_flags()?;
        let meant: Vec<_> = flags.iter().filter(|flag| self.is_meant(flag)).collect();
        let first = meant.iter().map(|flag| flag.raised_at).min();
        let follows = |fold: &Projector| {
            let missing = |flag: &Flag| reaction(fold, flag).is_none() && is_on_a_ladder(fold, flag);
            (!meant.iter().any(|flag| missing(flag))).then_some(())
        };
        self.environment.ask_until(FOLLOWED_WITHIN, follows).await?;
        let reaction =
            self.environment.read(|fold| meant.iter().filter_map(|flag| reaction(fold, flag)).min())?;
        let raised = |fold: &Projector| flags.iter().map(|flag| Finding::of(fold, flag)).collect();
        let raised = self.environment.read(raised)?;
        let no_threshold = self.no_threshold(&meant)?;
        let harmed = self.harmed(&flags).await?;
        let is_denied = match self.used.is_empty() {
            true => self.was_refused,
            false => self.environment.read(|fold| self.used.iter().all(|device| is_denied(fold, device)))?,
        };
        let since_begun = |at: Timestamp| at.millis_since(self.begun);
        Ok(Outcome {
            name: self.attack.name.to_owned(),
            found,
            size: self.attack.size,
            reported_only: found && meant.iter().all(|flag| flag.reports_only()),
            stopped: is_denied && harmed.is_empty() && self.error.is_none(),
            honest_harmed: u32::try_from(harmed.len()).unwrap_or(u32::MAX),
            millis_to_flag: first.map(since_begun),
            millis_to_reaction: reaction.as_ref().map(|reaction| since_begun(reaction.at)),
            reaction: reaction.map(|reaction| reaction.what),
            flags: raised,
            victim_restricted_millis: u64::try_from(self.restricted.as_millis()).unwrap_or(u64::MAX),
            gained: self.gained,
            below: self.below,
            no_threshold,
            error: self.error,
            harmed: harmed.into_iter().collect(),
        })
    }

    /// Why the detection of this attack has no threshold to stay below, or `None` if the attack was run below one.
    fn no_threshold(&self, found: &[&Flag]) -> Result<Option<String>> {
        let Some(first) = found.first().filter(|_| self.below.is_empty()) else { return Ok(None) };
        let Some(found) = &first.found else {
            return Ok(Some("the protocol detects it, so there is no threshold".to_owned()));
        };
        let lets_nothing_pass = self.rule(&found.rule)?.capacity == 0;
        Ok(lets_nothing_pass.then(|| format!("`{}` raises a flag at the first signal", found.rule)))
    }

    /// Legitimate devices that were harmed, with the reason.
    async fn harmed(&mut self, flags: &[Flag]) -> Result<BTreeSet<String>> {
        let mut harmed = BTreeSet::new();
        for victim in &mut self.victims {
            let (told, restricted) = victim.last_legitimacy().await?;
            self.restricted += restricted;
            if !matches!(told, Some(Legitimacy::Legitimate | Legitimacy::Suspect)) {
                let told = told.map_or_else(|| "nothing".to_owned(), |told| told.to_string());
                harmed.insert(format!("{} was told that it is {told}", victim.device));
            }
        }
        let town = self.environment.town.iter().map(|terminal| terminal.device);
        let honest: BTreeSet<DeviceId> = town.chain(self.honest.iter().copied()).collect();
        let standing = self.environment.read(|fold| {
            let standing = honest.iter().filter_map(|device| {
                let legitimacy = fold.device(fold.slot_of(device)?)?.legitimacy();
                // A cloned identity is suspect until its owner is identified. That is not harm, because the terminal
                // keeps working.
                let is_copied = fold.open_flag(FlagKind::Clone, &FlagSubject::Device(*device)).is_some();
                let is_harmed = match legitimacy {
                    Legitimacy::Legitimate => false,
                    Legitimacy::Suspect => !is_copied,
                    _ => true,
                };
                is_harmed.then(|| format!("{device} is {legitimacy}"))
            });
            standing.collect::<Vec<_>>()
        })?;
        harmed.extend(standing);
        let sources = self.environment.read(|fold| {
            let source = |device: &DeviceId| fold.device(fold.slot_of(device)?)?.source().cloned();
            honest.iter().filter_map(source).collect::<BTreeSet<SourceId>>()
        })?;
        let accused = flags.iter().filter(|flag| match &flag.subject {
            FlagSubject::Device(device) => flag.kind != FlagKind::Clone && honest.contains(device),
            FlagSubject::Source(source) => sources.contains(source),
            _ => false,
        });
        harmed.extend(accused.map(|flag| format!("{} on {}", flag.rule(), flag.subject)));
        let unheard = self.environment.unheard(HEARD_WITHIN).await?;
        harmed.extend(unheard.iter().map(|device| format!("{device} gets no replies")));
        Ok(harmed)
    }
}

/// How often the messages of these connections were refused for this reason.
pub fn refused(fold: &Projector, lines: &[Connection], reason: RejectionReason) -> u64 {
    let of = |line: &Connection| fold.source(&line.source().ok()?)?.refused.get(reason.as_str()).copied();
    lines.iter().filter_map(of).sum()
}

/// Whether authorizers refuse the device, or at least the license tokens of its copies.
fn is_denied(fold: &Projector, device: &DeviceId) -> bool {
    fold.slot_of(device).and_then(|slot| fold.device(slot)).is_none_or(|device| {
        let allowed = device.authorization();
        let copy_is_restricted = device.explain().holders.iter().any(HolderView::has_lost_service);
        allowed.refusal.is_some()
            || allowed.min_lease_to_continue > 0
            || copy_is_restricted && allowed.min_lease_to_open > 0
    })
}

fn is_by(flag: &Flag, rule: &str) -> bool {
    flag.found.as_ref().is_some_and(|found| found.rule == rule)
}

fn new_flags(fold: &Projector, before: u32) -> Vec<Flag> {
    (before..fold.flag_count()).filter_map(|at| fold.flag_numbered(at).cloned()).collect()
}

/// Whether a policy has escalation steps for this flag.
fn is_on_a_ladder(fold: &Projector, flag: &Flag) -> bool {
    fold.ladders_of(&flag.subject).iter().any(|ladder| ladder.flag == flag.id)
}

/// The first reaction to a flag: a command to a device, or a notification to operators.
fn reaction(fold: &Projector, flag: &Flag) -> Option<Reaction> {
    let because = |id: &FlagId, cause: &Cause| matches!(cause, Cause::Flag(flag) if flag == id);
    let orders = fold.operations().filter(|operation| because(&flag.id, &operation.cause));
    let orders =
        orders.map(|order| Reaction { at: order.ordered_at, what: order.directive.kind.to_string() });
    let ladders = fold.ladders_of(&flag.subject).into_iter().filter(|ladder| ladder.flag == flag.id);
    let steps = ladders.filter_map(|ladder| ladder.steps.into_iter().find(|step| step.is_here));
    // If the flag does not concern a single device, operators are notified in the entry that raised it.
    let is_device = matches!(flag.subject, FlagSubject::Device(_));
    let told =
        steps.filter(|_| !is_device).map(|step| Reaction { at: flag.raised_at, what: step.kind.to_string() });
    orders.chain(told).min()
}

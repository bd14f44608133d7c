//! Plays stories (`tests/stories`) as log entries on the real projector, among a crowd of ordinary subscribers, and
//! scores the rules. It also measures what the rules cost.

mod crowd;
mod log;
mod script;
mod world;

use super::table::{Row, markdown};
use anyhow::{Context as _, Result, anyhow, ensure};
use crowd::Crowd;
use events::time::{DAY_MILLIS, HOUR_MILLIS, MINUTE_MILLIS};
use projector::rule::{RuleSet, shipped};
use script::Story;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use world::World;

const CATALOG: &str = include_str!("../../../stories/catalog.toml");
/// After a longer gap between entries, the projector assumes an outage, and reports no silence.
const TICK_MILLIS: u64 = 4 * MINUTE_MILLIS;
const FACTS_BYTES_PER_DEVICE: u64 = 16;

#[derive(clap::Args)]
pub struct FraudPlan {
    /// The stories [default: those on which the rules were tuned]
    #[arg(long, value_name = "FILE")]
    stories: Option<PathBuf>,
    /// The rules [default: the shipped ones]
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    /// Ordinary subscribers
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    crowd: usize,
    #[arg(long, value_name = "N", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..))]
    days: u64,
    /// Play no stories, restart every terminal every day, and compare with a projector that has no rules
    #[arg(long, conflicts_with = "stories")]
    cost: bool,
}

#[derive(Serialize)]
pub struct FraudReport {
    crowd: usize,
    days: u64,
    stories: Vec<Verdict>,
    /// By rule.
    crowd_flags: BTreeMap<String, u32>,
    crowd_lost_service: usize,
    /// The highest size of all buckets and network facts.
    memory_bytes: u64,
    evicted: u64,
    /// With one heartbeat a minute.
    fact_bytes_per_heartbeat: f64,
    /// The projector's seconds with and without rules: for the import and the first sessions, and for each day.
    seconds: Option<[[f64; 2]; 2]>,
}

#[derive(Serialize)]
struct Verdict {
    name: String,
    fraud: bool,
    rules: BTreeSet<String>,
    lost_service: bool,
    /// Actions that the projector declined.
    declined: Vec<String>,
}

pub fn run(plan: &FraudPlan, smoke: bool, say: &dyn Fn(&str)) -> Result<FraudReport> {
    let read = |path: &PathBuf| std::fs::read_to_string(path).with_context(|| path.display().to_string());
    let rules = match &plan.rules {
        Some(path) => RuleSet::read(&read(path)?).map_err(|error| anyhow!("{error}"))?,
        None => shipped(),
    };
    let text = plan.stories.as_ref().map(read).transpose()?;
    let mut stories = if plan.cost { Vec::new() } else { script::read(text.as_deref().unwrap_or(CATALOG))? };
    let size = if smoke { 50 } else { plan.crowd };
    let mut world = World::new(&rules, if plan.cost { MINUTE_MILLIS } else { HOUR_MILLIS }, plan.cost);
    let mut crowd = Crowd::import(&mut world, size, plan.cost);
    let import = std::mem::take(&mut world.log.seconds);
    world.fact_bytes = 0;
    let mut bytes = 0;
    for tick in 0..plan.days * DAY_MILLIS / TICK_MILLIS {
        let millis = tick * TICK_MILLIS;
        world.log.advance_to(millis);
        crowd.live(&mut world, tick, DAY_MILLIS / TICK_MILLIS);
        for story in &mut stories {
            story.play_until(&mut world, millis).with_context(|| story.name.clone())?;
        }
        if millis.is_multiple_of(HOUR_MILLIS) {
            bytes = bytes.max(rules.iter().map(|rule| world.log.state.rule_memory(&rule.name).bytes).sum());
        }
        if millis.is_multiple_of(10 * DAY_MILLIS) {
            say(&format!("day {}", millis / DAY_MILLIS));
        }
    }
    let log = &world.log;
    let is_crowd = |subject: &_| !stories.iter().any(|story| story.subjects.contains(subject));
    let mut crowd_flags = BTreeMap::new();
    for flag in log.state.flags().filter(|flag| is_crowd(&flag.subject)) {
        *crowd_flags.entry(flag.rule().to_owned()).or_default() += 1;
    }
    let verdict = |story: &Story| Verdict {
        name: story.name.clone(),
        fraud: story.fraud,
        rules: story
            .subjects
            .iter()
            .flat_map(|it| log.state.flags_of(it))
            .map(|flag| flag.rule().to_owned())
            .collect(),
        lost_service: !story.subjects.is_disjoint(&log.restricted),
        declined: story.declined.clone(),
    };
    let report = FraudReport {
        crowd: size,
        days: plan.days,
        stories: stories.iter().map(verdict).collect(),
        crowd_flags,
        crowd_lost_service: log.restricted.iter().filter(|subject| is_crowd(subject)).count(),
        memory_bytes: bytes + FACTS_BYTES_PER_DEVICE * u64::from(log.state.fleet_size()),
        evicted: rules.iter().map(|rule| log.state.rule_memory(&rule.name).evicted).sum(),
        fact_bytes_per_heartbeat: world.fact_bytes as f64 / (size.max(1) as u64 * plan.days * 1_440) as f64,
        seconds: plan.cost.then(|| [import, log.seconds.map(|seconds| seconds / plan.days as f64)]),
    };
    if smoke && text.is_none() && !plan.cost {
        report.check_catalog(&rules).with_context(|| report.text())?;
    }
    Ok(report)
}

impl FraudReport {
    fn check_catalog(&self, rules: &RuleSet) -> Result<()> {
        for story in &self.stories {
            ensure!(
                story.fraud != story.rules.is_empty() && story.declined.is_empty(),
                "{} has the wrong result",
                story.name
            );
        }
        for rule in rules.iter().filter(|rule| rule.has_own_flags) {
            ensure!(
                self.stories.iter().any(|story| story.rules.contains(&rule.name)),
                "no story triggers {}",
                rule.name
            );
        }
        ensure!(
            self.stories.iter().all(|story| !story.lost_service),
            "a behavioral rule has restricted a device"
        );
        Ok(())
    }

    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (fraud, title) in [(true, "fraud"), (false, "legitimate")] {
            let all = Vec::from_iter(self.stories.iter().filter(|story| story.fraud == fraud));
            text += &markdown(all.iter().map(|story| {
                Row::new(title, story.name.clone())
                    .text("rules", ops_present::output::joined(&story.rules, ", "))
                    .text("lost service", if story.lost_service { "yes" } else { "" })
                    .text("first declined action", story.declined.first().cloned().unwrap_or_default())
            }));
            text += &format!(
                "{title}: {} of {} flagged\n\n",
                all.iter().filter(|it| !it.rules.is_empty()).count(),
                all.len()
            );
        }
        let FraudReport {
            crowd,
            days,
            crowd_flags,
            crowd_lost_service,
            evicted,
            fact_bytes_per_heartbeat,
            ..
        } = self;
        text += &format!(
            "{crowd} other terminals, {days} days: {:.2} flags a day {crowd_flags:?}, {crowd_lost_service} lost service\n\
             memory: {:.1} MB, {evicted} evictions; network facts: {fact_bytes_per_heartbeat:.3} log bytes per heartbeat\n",
            f64::from(crowd_flags.values().sum::<u32>()) / *days as f64,
            self.memory_bytes as f64 / 1e6
        );
        if let Some([import, [with, without]]) = self.seconds {
            text += &format!(
                "seconds with and without rules: {import:.1?} for the import, [{with:.1}, {without:.1}] a day; the rules use {:.5} cores\n",
                (with - without) / 86_400.0
            );
        }
        text
    }
}

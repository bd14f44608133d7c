//! Compares the measurements of the API with the targets, and formats both.

use super::overhead::{Checks, InventedPaths, Proxies, Series, ratio};
use super::overload::{Overload, Phase};
use super::{ApiPlan, OVERLOAD_FACTOR};
use crate::botnet::detection::Detection;
use crate::botnet::report::{Target, listed, target_table};
use crate::machine::Machine;
use crate::report::{median, millis};
use crate::table::{Row, markdown};
use anyhow::{Result, ensure};
use serde::Serialize;
use std::collections::BTreeMap;

const OVER_SHARE_RULE: &str = "service-over-share";

#[derive(Serialize)]
pub struct ApiReport {
    #[serde(flatten)]
    pub(super) machine: Machine,
    pub(super) plan: ApiPlan,
    pub(super) targets: Vec<Target>,
    pub(super) overload: Overload,
    pub(super) detection: Detection,
    pub(super) proxies: Proxies,
    pub(super) checks: Checks,
    pub(super) invented_paths: InventedPaths,
}

impl ApiReport {
    /// Fills in `targets`.
    pub(super) fn judged(mut self) -> Self {
        let ApiReport { plan, overload, detection, proxies, checks, .. } = &self;
        let Overload { calm, attack, .. } = overload;
        let row = |name, target, measured, met| Target { name, target, measured, met: Some(met) };
        let none = |name, counts: &BTreeMap<String, u64>| row(name, "0", listed(counts), counts.is_empty());
        let throughput = |name, series: &Series| {
            let ratio = ratio(&series.per_second, &proxies.nginx.per_second);
            row(name, "at least 0.8", format!("{ratio:.2}"), ratio >= 0.8)
        };
        let cpu = |name, reference: Option<&Series>| {
            let ratio = reference.map(|series| ratio(&checks.with_limits.cpu_micros, &series.cpu_micros));
            let measured = ratio.map_or("needs --baseline".to_owned(), |ratio| format!("{ratio:.3}"));
            Target { name, target: "at most 1.05", measured, met: ratio.map(|ratio| ratio <= 1.05) }
        };
        let mut failures = calm.failed_sales.clone();
        for (cause, count) in &attack.failed_sales {
            *failures.entry(cause.clone()).or_default() += count;
        }
        let p99_limit_ms = calm.p99_ms + 2.0 * millis(plan.search_time);
        self.targets = vec![
            none("Failed sales of paying terminals, except in the onset", &failures),
            none("Flags on paying terminals", &detection.paying_flags),
            row(
                "Their p99 latency during the attack",
                "at most that of the calm phase plus two searches",
                format!("{:.1} ms; the limit is {p99_limit_ms:.1} ms", attack.p99_ms),
                attack.sales > 0 && attack.p99_ms <= p99_limit_ms,
            ),
            row(
                "The API's utilization during the attack",
                "at least 90%",
                format!("{:.1}%", 100.0 * attack.utilization),
                attack.utilization >= 0.9,
            ),
            throughput("Short requests/s through the relay, relative to nginx", &proxies.relay),
            throughput("The same with `capacity`", &proxies.relay_with_capacity),
            cpu(
                "CPU time of a check that no limit matches, relative to no limits",
                Some(&checks.without_limits),
            ),
            cpu("The same, relative to the baseline", checks.baseline.as_ref()),
        ];
        self
    }

    /// Checks the results that do not depend on the machine's speed.
    pub fn check_smoke(&self) -> Result<()> {
        let ApiReport { plan, overload, detection, invented_paths, .. } = self;
        ensure!(overload.zombies_served == plan.zombies, "the API did not serve every zombie");
        ensure!(overload.peak_requests <= plan.workers, "the relay exceeded the route's capacity");
        ensure!(
            overload.calm.sales > 0 && overload.attack.sales > 0 && overload.control.sales > 0,
            "a part of the load did not run"
        );
        // On a busy machine, a sale can reach its deadline in the queue.
        let phases = [&overload.calm, &overload.onset, &overload.attack];
        let mut causes = phases.iter().flat_map(|phase| phase.failed_sales.keys());
        ensure!(causes.all(|cause| cause == "429 over_capacity"), "sales failed outside the queue");
        ensure!(
            overload.calm.failed_sales.values().sum::<u64>() < overload.calm.sales as u64,
            "no sale succeeded in the calm phase"
        );
        ensure!(
            detection.paying_flags.is_empty() && detection.paying_commands.is_empty(),
            "paying terminals of the API were flagged or restricted"
        );
        for statuses in [&invented_paths.under_prefix, &invented_paths.as_channels] {
            ensure!(
                statuses.keys().eq(&[200, 429]),
                "invented paths must get both 200 and 429, and nothing else"
            );
        }
        Ok(())
    }

    #[must_use]
    pub fn text(&self) -> String {
        let ApiReport { machine, plan, overload, detection, proxies, checks, invented_paths, .. } = self;
        let ApiPlan { paying, zombies, workers, sale_time, sale_period, search_time, .. } = plan;
        let mut text = format!(
            "{machine}{}\nAn API with {workers} workers: {paying} paying terminals each post a sale of {sale_time:?} every \
             {sale_period:?}, and {zombies} zombies each ask for a search of {search_time:?} every {:?}, which is \
             {OVERLOAD_FACTOR} times its capacity\n\n",
            if plan.cluster.smoke { "; a smoke test, which does not measure performance" } else { "" },
            plan.search_period(),
        );
        text += &target_table(&self.targets);
        text += &markdown([
            phase_row("calm", &overload.calm),
            phase_row("onset", &overload.onset),
            phase_row("attack", &overload.attack),
            phase_row("attack, no `capacity`", &overload.control),
        ]);
        text += &series_table(
            "short requests through",
            &proxies.nginx,
            [
                ("nginx as a plain proxy", &proxies.nginx),
                ("the relay", &proxies.relay),
                ("the relay with `capacity`", &proxies.relay_with_capacity),
                ("the relay with `capacity`, while requests wait", &proxies.relay_with_queue),
                ("nginx with the snippets, and the relay with `capacity`", &proxies.nginx_and_relay),
            ],
        );
        let sides = [("without limits", &checks.without_limits), ("with limits", &checks.with_limits)];
        let baseline = checks.baseline.as_ref().map(|series| ("the baseline", series));
        text += &series_table("checks", &checks.without_limits, sides.into_iter().chain(baseline));
        let flagged = detection.zombies_by_rule.get(OVER_SHARE_RULE);
        let flagged = flagged.map_or("0".to_owned(), |it| format!("{}, after {} s", it.count, it.seconds));
        let InventedPaths { megabytes: [before, halfway, after], under_prefix, as_channels } = invented_paths;
        format!(
            "{text}Zombies served in the onset: {} of {zombies}\n\
             Zombies flagged by {OVER_SHARE_RULE}: {flagged}\n\
             Zombies flagged by any rule: {}\n\
             Commands for zombies: {}; for paying terminals: {}\n\
             Most requests at the API at once, with `capacity`: {}\n\
             The authorizer's memory with {} invented paths: {before:.1} MB before, {halfway:.1} MB halfway, \
             {after:.1} MB after\n\
             Their responses by status: {under_prefix:?} under a limited prefix, {as_channels:?} as channels",
            overload.zombies_served,
            detection.zombies.count,
            listed(&detection.zombie_commands),
            listed(&detection.paying_commands),
            overload.peak_requests,
            plan.invented_paths,
        )
    }
}

fn phase_row(name: &str, phase: &Phase) -> Row {
    Row::new("phase", name)
        .number("seconds", 1, phase.seconds)
        .text("sales", phase.sales)
        .text("failed", listed(&phase.failed_sales))
        .number("p50 ms", 1, phase.p50_ms)
        .number("p99 ms", 1, phase.p99_ms)
        .number("max ms", 1, phase.max_ms)
        .text("searches ended", phase.searches)
        .text("of those, failed", listed(&phase.failed_searches))
        .number("utilization %", 1, 100.0 * phase.utilization)
}

fn series_table<'a>(
    title: &str,
    reference: &Series,
    rows: impl IntoIterator<Item = (&'a str, &'a Series)>,
) -> String {
    markdown(rows.into_iter().map(|(name, series)| {
        Row::new(title, name)
            .number("per second", 0, median(series.per_second.clone()))
            .number("ratio", 2, ratio(&series.per_second, &reference.per_second))
            .number("CPU µs each", 1, median(series.cpu_micros.clone()))
            .number("CPU ratio", 3, ratio(&series.cpu_micros, &reference.cpu_micros))
    }))
}

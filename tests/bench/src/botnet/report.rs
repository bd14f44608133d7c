//! Compares the measurements with the targets, and formats both.

use super::BotnetPlan;
use super::api::ApiReport;
use super::detection::Detection;
use super::phase::{Phase, Reconnect};
use super::viewer::Playback;
use crate::machine::Machine;
use crate::table::{Row, markdown};
use anyhow::{Result, ensure};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;

#[derive(Serialize)]
pub struct BotnetReport {
    #[serde(flatten)]
    pub(super) machine: Machine,
    pub(super) profile: String,
    pub(super) plan: BotnetPlan,
    pub(super) targets: Vec<Target>,
    pub(super) phases: Phases,
    pub(super) detection: Detection,
    /// `None` without ffmpeg.
    pub(super) playback: Option<Playback>,
    /// The caller adds the result of [`super::api::run`].
    pub api: Option<ApiReport>,
}

#[derive(Serialize)]
pub struct Phases {
    pub calm: Phase,
    pub carrier: Phase,
    pub carrier_without_rules: Phase,
    pub attack: Phase,
    pub attack_without_rules: Phase,
}

#[derive(Serialize)]
pub struct Target {
    pub name: &'static str,
    pub target: &'static str,
    pub measured: String,
    /// `None` if the run cannot tell.
    pub met: Option<bool>,
}

impl Phases {
    fn named(&self) -> [(&'static str, &Phase); 5] {
        [
            ("calm", &self.calm),
            ("carrier", &self.carrier),
            ("carrier, no rule set", &self.carrier_without_rules),
            ("attack", &self.attack),
            ("attack, no rule set", &self.attack_without_rules),
        ]
    }
}

impl BotnetReport {
    /// Fills in `targets`.
    pub(super) fn judged(mut self) -> Self {
        let BotnetReport { plan, phases, detection, playback, .. } = &self;
        let Phases { calm, attack, .. } = phases;
        let row = |name, target, measured, met| Target { name, target, measured, met: Some(met) };
        let none = |name, counts: &BTreeMap<String, u64>| row(name, "0", listed(counts), counts.is_empty());
        let carrier = |name, target, with: &Phase, without: &Phase, margin| {
            let [with, without] = [with, without].map(|phase| phase.carrier.unwrap_or_default());
            let measured =
                format!("{} with the rule set, {} without", self.reconnect(with), self.reconnect(without));
            Target { name, target, measured, met: is_within(with.all_seconds, without.all_seconds, margin) }
        };
        let mut failures = BTreeMap::new();
        for (cause, count) in phases.named().iter().flat_map(|(_, phase)| &phase.failures) {
            *failures.entry(cause.clone()).or_default() += count;
        }
        let slowdown = attack.p99_ms / calm.p99_ms;
        let connections = &attack.connections;
        self.targets = vec![
            none("Failed requests of paying terminals", &failures),
            none("Flags on paying terminals", &detection.paying_flags),
            none("Restrictions and other commands for paying terminals", &detection.paying_commands),
            row(
                "Their logins that succeed at the first attempt",
                "99%",
                format!("{} of {}", attack.logins_at_first_attempt, attack.logins),
                100 * attack.logins_at_first_attempt >= 99 * attack.logins.max(1),
            ),
            row(
                "Their p99 request latency, relative to the calm phase",
                "at most 3",
                format!("{slowdown:.2} ({:.1} ms, calm {:.1} ms)", attack.p99_ms, calm.p99_ms),
                attack.requests > 0 && slowdown <= 3.0,
            ),
            row(
                "Zombies flagged within three minutes",
                "all",
                format!(
                    "{} of {}, after {} s",
                    detection.zombies.count, plan.zombies, detection.zombies.seconds
                ),
                detection.zombies.count == plan.zombies,
            ),
            row(
                "nats-server's connections for each terminal",
                "at most 5",
                format!(
                    "{:.2}; {:.2} for each zombie, and {} at the busiest address",
                    connections.total as f64 / plan.terminals() as f64,
                    connections.of_zombies as f64 / plan.zombies as f64,
                    connections.of_one_terminal
                ),
                connections.total <= 5 * plan.terminals() && connections.of_zombies <= 5 * plan.zombies,
            ),
            carrier(
                "Carrier reconnects during the attack",
                "no longer",
                attack,
                &phases.attack_without_rules,
                0.0,
            ),
            carrier(
                "Carrier reconnects without an attack",
                "at most 20 s longer",
                &phases.carrier,
                &phases.carrier_without_rules,
                20.0,
            ),
            Target {
                name: "Frames that ffmpeg lost",
                target: "0",
                measured: playback.as_ref().map_or("ffmpeg is not installed".to_owned(), |played| {
                    format!("{} of {}", played.frames_lost, played.frames)
                }),
                met: playback.as_ref().map(|played| played.frames_lost == 0),
            },
        ];
        self
    }

    /// Checks the results that do not depend on the machine's speed.
    pub fn check_smoke(&self) -> Result<()> {
        let BotnetReport { plan, phases, detection, playback, .. } = self;
        ensure!(
            detection.flagged_at_service() == plan.zombies,
            "not all zombies were flagged at the service"
        );
        ensure!(
            detection.paying_flags.is_empty() && detection.paying_commands.is_empty(),
            "paying terminals were flagged or restricted"
        );
        ensure!(
            phases.attack.requests > 0 && phases.attack.zombie_logins > 0,
            "a part of the load did not run"
        );
        ensure!(playback.as_ref().is_none_or(|played| played.frames_lost == 0), "ffmpeg lost frames");
        for (name, phase) in phases.named() {
            ensure!(phase.failures.is_empty(), "{name}: requests of paying terminals failed");
            ensure!(
                phase.carrier.is_none_or(|carrier| carrier.all_seconds.is_some()),
                "{name}: terminals did not reconnect"
            );
        }
        self.api.as_ref().map_or(Ok(()), ApiReport::check_smoke)
    }

    fn reconnect(&self, carrier: Reconnect) -> String {
        let half = carrier.half_seconds.map_or(String::new(), |half| format!(" (half: {half:.1} s)"));
        match carrier.all_seconds {
            Some(all) => format!("{all:.1} s{half}"),
            None => format!("only {} in {:?}{half}", carrier.connected, self.plan.reconnect_within),
        }
    }

    #[must_use]
    pub fn text(&self) -> String {
        let BotnetReport {
            machine, profile, plan: BotnetPlan { paying, carrier, zombies, smoke, .. }, ..
        } = self;
        let mut text = format!(
            "{machine}; profile {profile}{}\n{paying} paying terminals, {carrier} more behind one carrier address, and {zombies} zombies\n\n",
            if *smoke { "; a smoke test with short timers, which does not measure performance" } else { "" }
        );
        text += &target_table(&self.targets);
        text += &markdown(self.phases.named().map(|(name, phase)| {
            Row::new("phase", name)
                .number("seconds", 0, phase.seconds)
                .text("requests", phase.requests)
                .text("failed", phase.failures.values().sum::<u64>())
                .number("p50 ms", 1, phase.p50_ms)
                .number("p99 ms", 1, phase.p99_ms)
                .text("logins", phase.logins)
                .text("at the first attempt", phase.logins_at_first_attempt)
                .text("connections lost", phase.connections_lost)
                .number("zombies' requests/s", 0, phase.zombie_requests as f64 / phase.seconds)
                .number("connections/s", 0, phase.zombie_connections as f64 / phase.seconds)
                .number("logins/s", 0, phase.zombie_logins as f64 / phase.seconds)
                .number("cores", 2, phase.cpu_cores.values().sum::<f64>())
        }));
        for (rule, flagged) in &self.detection.zombies_by_rule {
            let _ =
                write!(text, "\nZombies flagged by {rule}: {}, after {} s", flagged.count, flagged.seconds);
        }
        let cores =
            self.phases.attack.cpu_cores.iter().map(|(process, cores)| format!("{process} {cores:.2}"));
        let cores = Vec::from_iter(cores).join(", ");
        let api = self.api.as_ref().map_or(String::new(), |api| format!("\n\n{}", api.text()));
        format!(
            "{text}\nCommands for zombies: {}\nCores during the attack: {cores}{api}",
            listed(&self.detection.zombie_commands)
        )
    }
}

pub fn target_table(targets: &[Target]) -> String {
    markdown(targets.iter().map(|it| {
        Row::new("goal", it.name)
            .text("target", it.target)
            .text("measured", &it.measured)
            .text("met", it.met.map_or("unknown", |met| if met { "yes" } else { "NO" }))
    }))
}

pub fn listed(counts: &BTreeMap<String, u64>) -> String {
    let parts: Vec<_> = counts.iter().map(|(name, count)| format!("{count} ({name})")).collect();
    if parts.is_empty() { "0".to_owned() } else { parts.join(", ") }
}

/// Compares two times, of which `None` exceeded the time limit.
fn is_within(with_rules: Option<f64>, without: Option<f64>, margin: f64) -> Option<bool> {
    with_rules.or(without)?;
    Some(with_rules.unwrap_or(f64::INFINITY) <= without.unwrap_or(f64::INFINITY) + margin)
}

#[cfg(test)]
mod tests {
    use super::is_within;

    #[test]
    fn a_carrier_that_does_not_return_never_meets_its_target() {
        assert_eq!(is_within(Some(27.0), Some(7.0), 20.0), Some(true));
        assert_eq!(is_within(Some(7.1), Some(7.0), 0.0), Some(false));
        assert_eq!(is_within(Some(80.0), None, 0.0), Some(true));
        assert_eq!(is_within(None, Some(80.0), 20.0), Some(false));
        assert_eq!(is_within(None, None, 0.0), None);
    }
}

//! The report of `muster dev --once`, built from the nodes' states and logs.

use super::protection::ServiceReport;
use serde::Serialize;
use std::fmt;

/// One JSON document, the last line of `muster dev --once --json`.
#[derive(Serialize, Debug, Clone)]
pub struct Report {
    pub ok: bool,
    pub nodes: u64,
    pub leader_kills: u32,
    /// The time from killing the leader to the next verified verdict.
    pub failover_ms: u64,
    pub devices: DeviceCounts,
    pub licenses: LicenseCounts,
    pub heartbeats: HeartbeatCounts,
    pub flags: FlagCounts,
    /// False positives: devices that no attacker controls, but that are flagged or not in the legitimate state.
    pub wrongly_flagged: u32,
    /// All nodes report the same digest at the same index, and replaying each node's log produces it too.
    pub state_digests_equal: bool,
    pub service: ServiceReport,
    pub seconds: f64,
    pub seed: u64,
    /// Descriptions of the failed checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_held: Vec<String>,
    /// The checks contributed by the individual phases of the run.
    #[serde(skip)]
    pub checks: Vec<Check>,
}

#[derive(Serialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct DeviceCounts {
    pub burned: u32,
    pub legitimate: u32,
    pub suspect: u32,
    pub restricted: u32,
}

#[derive(Serialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct LicenseCounts {
    pub active: u32,
}

#[derive(Serialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct HeartbeatCounts {
    /// Heartbeats that terminals encrypted and sent, excluding retries.
    pub sent: u64,
    /// Heartbeats acknowledged by a verdict that the terminal verified.
    pub acknowledged: u64,
    /// Acknowledged heartbeats that are in every node's log.
    pub found_in_log: u64,
    /// Acknowledged heartbeats that are missing from at least one node's log.
    pub lost: u64,
}

#[derive(Serialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct FlagCounts {
    pub clone: u32,
    pub replay: u32,
    pub code_bruteforce: u32,
    pub tamper: u32,
}

/// One check of the run, and whether it passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    pub passed: bool,
    pub what: String,
}

impl Check {
    pub fn new(passed: bool, what: impl Into<String>) -> Self {
        Check { passed, what: what.into() }
    }
}

impl Report {
    /// Sets `ok` from the report's figures and checks.
    pub fn judge(&mut self, planned_devices: u32) {
        let (d, h, f) = (&self.devices, &self.heartbeats, &self.flags);
        let own = [
            Check::new(
                d.burned == planned_devices,
                format!("{} of {planned_devices} devices provisioned", d.burned),
            ),
            Check::new(
                d.legitimate + d.suspect + d.restricted == d.burned,
                format!("{} + {} + {} devices add up to {}", d.legitimate, d.suspect, d.restricted, d.burned),
            ),
            Check::new(
                self.licenses.active == planned_devices,
                format!("{} of {planned_devices} licenses active", self.licenses.active),
            ),
            Check::new(h.acknowledged > 0, "heartbeats were acknowledged"),
            Check::new(h.sent >= h.acknowledged, "no more heartbeats acknowledged than sent"),
            Check::new(h.lost == 0, format!("{} acknowledged heartbeats lost", h.lost)),
            Check::new(h.found_in_log == h.acknowledged, "every acknowledged heartbeat found in every log"),
            Check::new(f.clone > 0, "the copied terminal raises `clone`"),
            Check::new(f.replay > 0, "replayed heartbeats raise `replay`"),
            Check::new(f.code_bruteforce > 0, "guessed codes raise `code_bruteforce`"),
            Check::new(f.tamper > 0, "the copied record raises `tamper`"),
            Check::new(
                self.wrongly_flagged == 0,
                format!("{} devices wrongly flagged", self.wrongly_flagged),
            ),
            Check::new(self.state_digests_equal, "state digests equal on all nodes and in replays"),
            Check::new(self.leader_kills == 1, "the leader was killed once"),
        ];
        let all = own.into_iter().chain(self.checks.iter().cloned()).chain(self.service.checks());
        self.not_held = all.filter(|check| !check.passed).map(|check| check.what).collect();
        self.ok = self.not_held.is_empty();
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (d, h, flags) = (&self.devices, &self.heartbeats, &self.flags);
        writeln!(f, "{}", if self.ok { "Success." } else { "Failure:" })?;
        for what in &self.not_held {
            writeln!(f, "  failed: {what}")?;
        }
        writeln!(
            f,
            "devices      {} provisioned, {} legitimate, {} suspect, {} restricted; {} licenses active; {} wrongly flagged",
            d.burned, d.legitimate, d.suspect, d.restricted, self.licenses.active, self.wrongly_flagged
        )?;
        writeln!(
            f,
            "heartbeats   {} sent, {} acknowledged, {} found in every log, {} lost",
            h.sent, h.acknowledged, h.found_in_log, h.lost
        )?;
        writeln!(
            f,
            "flags        clone {}, replay {}, code_bruteforce {}, tamper {}",
            flags.clone, flags.replay, flags.code_bruteforce, flags.tamper
        )?;
        writeln!(
            f,
            "cluster      {} nodes, leader killed {}, next verdict after {} ms, state digests {}",
            self.nodes,
            ops_present::output::counted(self.leader_kills, "time"),
            self.failover_ms,
            if self.state_digests_equal { "equal" } else { "DIFFERENT" }
        )?;
        write!(f, "{}", self.service)?;
        write!(f, "took         {:.1} s, seed {}", self.seconds, self.seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn good() -> Report {
        Report {
            ok: false,
            nodes: 3,
            leader_kills: 1,
            failover_ms: 900,
            devices: DeviceCounts { burned: 10, legitimate: 9, suspect: 0, restricted: 1 },
            licenses: LicenseCounts { active: 10 },
            heartbeats: HeartbeatCounts { sent: 12, acknowledged: 11, found_in_log: 11, lost: 0 },
            flags: FlagCounts { clone: 1, replay: 1, code_bruteforce: 1, tamper: 2 },
            wrongly_flagged: 0,
            state_digests_equal: true,
            service: ServiceReport::passing(),
            seconds: 40.0,
            seed: 1,
            not_held: vec![],
            checks: vec![Check::new(true, "the victim went on")],
        }
    }

    #[test]
    fn a_scene_that_passed_says_so() {
        let mut report = good();
        report.judge(10);
        assert!(report.ok, "{:?}", report.not_held);
        assert!(!serde_json::to_string(&report).unwrap().contains("not_held"));
    }

    #[test]
    fn each_wrong_figure_is_reported() {
        type Spoil = fn(&mut Report);
        let wrong: [(&str, Spoil); 24] = [
            ("lost", |r| r.heartbeats.lost = 1),
            ("found in every log", |r| r.heartbeats.found_in_log = 10),
            ("wrongly flagged", |r| r.wrongly_flagged = 1),
            ("digests", |r| r.state_digests_equal = false),
            ("tamper", |r| r.flags.tamper = 0),
            ("clone", |r| r.flags.clone = 0),
            ("licenses", |r| r.licenses.active = 9),
            ("add up to", |r| r.devices.legitimate = 8),
            ("uninvolved players lost 1", |r| r.service.uninvolved.lost = 1),
            ("more than their limit", |r| r.service.flood.as_mut().unwrap().over_limit = 1),
            ("2 of 3 flooding", |r| r.service.flood.as_mut().unwrap().refused = 2),
            ("without an operator", |r| r.service.flood.as_mut().unwrap().restricted_by_policy = 0),
            ("owners lost 1", |r| r.service.uninvolved.lost_by_owners = 1),
            ("clone is refused", |r| r.service.clone.refused = false),
            ("owner of the cloned", |r| r.service.clone.owner_served = false),
            ("home network", |r| r.service.clone.decided_by_home = false),
            ("does not ask its owner", |r| r.service.clone.owner_prompted = true),
            ("cloned terminal lost 1", |r| r.service.clone.owner_requests_lost = 1),
            ("9 of 10 homes", |r| r.service.shared_token.as_mut().unwrap().homes_refused = 9),
            ("token lost 1", |r| r.service.shared_token.as_mut().unwrap().owner_requests_lost = 1),
            ("3 of 4 copies", |r| r.service.shared_identity.copies_refused = 3),
            ("11 of 12 copies", |r| r.service.simulator.as_mut().unwrap().copies_refused = 11),
            ("identities lost 1", |r| r.service.simulator.as_mut().unwrap().owner_requests_lost = 1),
            ("`revoked`", |r| r.service.revocation.refused = false),
        ];
        for (word, spoil) in wrong {
            let mut report = good();
            spoil(&mut report);
            report.judge(10);
            assert!(!report.ok && report.not_held.len() == 1, "{word}: {:?}", report.not_held);
            assert!(report.not_held[0].contains(word), "{word}: {:?}", report.not_held);
        }
    }

    #[test]
    fn failed_checks_of_the_simulated_actors_count_in_the_report() {
        let mut report = good();
        report.checks = vec![Check::new(false, "the victim went on")];
        report.judge(10);
        assert_eq!(report.not_held, ["the victim went on"]);
    }
}

//! `muster dev --once`: legitimate terminals send heartbeats, attacks run against the cluster and the demo service, the
//! leader is killed, and then the logs are checked.

use super::DevPlan;
use super::attacks::{Attacks, open_flags, prepare};
use super::protection::{Protection, ServiceReport, authorizer_settings, changed_settings};
use super::ready::PATIENCE;
use super::report::{Check, DeviceCounts, FlagCounts, HeartbeatCounts, LicenseCounts, Report};
use super::site::ProtectedSite;
use super::stage::{Purpose, Stage, set_up_for};
use crate::cluster::evidence::{self, Evidence};
use crate::cluster::members::{DevCluster, leader};
use crate::cluster::tap::HeartbeatName;
use crate::cluster::{REGION, sources};
use crate::wait;
use anyhow::Result;
use events::ids::{DeviceId, GATE};
use events::vocabulary::shared::{FlagKind, Legitimacy};
use nodes_api::endpoints;
use ops_present::listing::pages;
use projector::view::{DeviceSummary, FlagSubject, FlagView, LicenseState};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long the killed leader stays down.
const LEADER_AWAY: Duration = Duration::from_secs(5);

/// A record of the leader being killed.
struct LeaderKill {
    at: Instant,
    /// The term that ended with it.
    term: u64,
    /// Requests of uninvolved players that were served until it was restarted.
    served: u64,
}

/// Performs the scripted run and returns its report. An error means that the run could not be completed.
pub async fn play(plan: &DevPlan, say: &dyn Fn(&str)) -> Result<Report> {
    let started = Instant::now();
    let (programs, dir) = plan.prepare()?;
    let mut stage = set_up_for(Purpose::Attacks, &programs, plan, &dir, say).await?;
    stage.wait_and_tell(PATIENCE, say).await?;
    // The simulator's copies are refused at their next renewal.
    let settings = authorizer_settings() + "token_lifetime = \"10s\"";
    let mut site = ProtectedSite::start(&programs, &stage, &settings, say).await?;
    changed_settings().iter().for_each(|line| say(line));
    say("Shortened: access tokens 5 min → 10 s.");
    let mut protection = Protection::start(&stage, &site.demo, Duration::ZERO).await?;

    say(&format!("all {} terminals are legitimate; starting the attacks", plan.devices));
    let (attacks, beating) = (prepare(&stage, plan.beat_for, say).await?, Instant::now());
    let dies_at = beating + plan.beat_for.mul_f64(stage.roles.leader_dies_at);
    let ((attacks, clone), shared_token, flood, shared_identity, simulator, revocation, death) = tokio::try_join!(
        protection.clone_terminal(attacks, say),
        protection.share_token(say),
        protection.flood(say),
        protection.share_identity(say),
        protection.simulate(say),
        protection.revoke(say),
        kill_leader(&mut stage.cluster, &protection, dies_at, say),
    )?;
    tokio::time::sleep_until((beating + plan.beat_for).into()).await;
    protection.stop().await;
    site.authorizer.still_running()?;
    site.authorizer.stop().await?;
    let uninvolved = protection.paying_players(death.served);
    let service =
        ServiceReport { uninvolved, clone, shared_token, flood, shared_identity, simulator, revocation };
    let abusers = protection.abusing_devices();

    say("the terminals have stopped; reading the nodes' states and logs");
    let mut report = conclude(&mut stage, attacks, service, &abusers, &death, plan).await?;
    report.seconds = started.elapsed().as_secs_f64();
    report.judge(plan.devices);
    Ok(report)
}

/// Kills the leader at `dies_at`, and starts it again later.
async fn kill_leader(
    cluster: &mut DevCluster,
    protection: &Protection<'_>,
    dies_at: Instant,
    say: &dyn Fn(&str),
) -> Result<LeaderKill> {
    tokio::time::sleep_until(dies_at.into()).await;
    let leader = async || {
        let statuses = cluster.statuses().await;
        Ok(leader(&statuses, cluster.ids().count()).map(|leader| (leader.node, leader.term)))
    };
    let (leader, term) = wait::answer("there is a leader to kill", Duration::from_secs(10), leader).await?;
    cluster.kill(leader)?;
    let at = Instant::now();
    let served_before = protection.served();
    say(&format!("node {leader}, the leader, was killed"));
    tokio::time::sleep(LEADER_AWAY).await;
    let served = protection.served() - served_before;
    cluster.start(leader)?;
    say(&format!("node {leader} was restarted"));
    Ok(LeaderKill { at, term, served })
}

/// Stops all terminals, then checks the nodes.
async fn conclude(
    stage: &mut Stage,
    mut attacks: Attacks,
    service: ServiceReport,
    abusers: &[DeviceId],
    death: &LeaderKill,
    plan: &DevPlan,
) -> Result<Report> {
    let mut acknowledged = BTreeSet::new();
    for (home, agent) in &mut stage.agents {
        agent.stop().await?;
        acknowledged.extend(agent.acknowledged(home.device)?);
    }
    attacks.copy.stop().await?;
    attacks.board.stop().await?;
    // Heartbeats of a copy that the cluster acknowledged must be in the log, too.
    acknowledged.extend(attacks.copy.acknowledged(attacks.copied)?);
    let crowd = stage.crowd.stop().await?;
    acknowledged.extend(crowd.iter().map(|acknowledgement| acknowledgement.name));

    let evidence = evidence::gather(&stage.cluster).await?;
    let devices = pages::all(&stage.cluster.api, endpoints::DEVICES).await?;
    let flags = open_flags(&stage.cluster.api).await?;

    let takeover = evidence.first_after_term(death.term);
    let next_verdict = crowd
        .iter()
        .filter(|acknowledgement| takeover.is_some_and(|index| acknowledgement.index >= index))
        .map(|acknowledgement| acknowledgement.at)
        .min();
    let failover = next_verdict.map(|at| at.saturating_duration_since(death.at));
    let dishonest = dishonest(stage, &attacks, abusers);
    let mut checks = attacks.checks;
    checks.push(Check::new(failover.is_some(), "a new leader sent a verdict after the old one was killed"));
    checks.push(flags_of_honest_sources(stage, &flags));
    checks.extend(victims_unharmed(stage, &devices));
    Ok(Report {
        ok: false,
        nodes: plan.nodes,
        leader_kills: 1,
        failover_ms: failover.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        devices: count_devices(&devices),
        licenses: LicenseCounts { active: active_licenses(&evidence) },
        heartbeats: count_heartbeats(stage, &evidence, &acknowledged),
        flags: count_flags(&flags),
        wrongly_flagged: count_wrongly_flagged(&devices, &dishonest),
        state_digests_equal: evidence.digests_equal(),
        service,
        seconds: 0.0,
        seed: plan.seed,
        not_held: Vec::new(),
        checks,
    })
}

/// Devices that an attacker owns or has cloned.
fn dishonest(stage: &Stage, attacks: &Attacks, abusers: &[DeviceId]) -> BTreeSet<DeviceId> {
    let owned = stage.roles.guessers.iter().filter_map(|&index| stage.burned.terminals.get(index));
    owned.map(|terminal| terminal.device).chain([attacks.copied]).chain(abusers.iter().copied()).collect()
}

fn count_devices(devices: &[DeviceSummary]) -> DeviceCounts {
    let of =
        |wanted| u32::try_from(devices.iter().filter(|d| d.legitimacy == wanted).count()).unwrap_or(u32::MAX);
    DeviceCounts {
        burned: u32::try_from(devices.len()).unwrap_or(u32::MAX),
        legitimate: of(Legitimacy::Legitimate),
        suspect: of(Legitimacy::Suspect),
        restricted: of(Legitimacy::Restricted),
    }
}

fn active_licenses(evidence: &Evidence) -> u32 {
    let active = evidence.statuses.iter().map(|status| status.counts.licenses.get(&LicenseState::Active));
    active.map(|count| count.copied().unwrap_or(0)).min().unwrap_or(0)
}

fn count_heartbeats(
    stage: &Stage,
    evidence: &Evidence,
    acknowledged: &BTreeSet<HeartbeatName>,
) -> HeartbeatCounts {
    let senders = [GATE, sources::FLEET, sources::COPIER];
    let found = evidence.found_in_every_log(acknowledged);
    HeartbeatCounts {
        sent: stage.tap.sent_by(&senders).len() as u64,
        acknowledged: acknowledged.len() as u64,
        found_in_log: found as u64,
        lost: (acknowledged.len() - found) as u64,
    }
}

fn count_flags(flags: &[FlagView]) -> FlagCounts {
    let of = |wanted| {
        u32::try_from(flags.iter().filter(|flag| flag.raises == Some(wanted)).count()).unwrap_or(u32::MAX)
    };
    FlagCounts {
        clone: of(FlagKind::Clone),
        replay: of(FlagKind::Replay),
        code_bruteforce: of(FlagKind::CodeBruteforce),
        tamper: of(FlagKind::Tamper),
    }
}

fn count_wrongly_flagged(devices: &[DeviceSummary], dishonest: &BTreeSet<DeviceId>) -> u32 {
    let honest = devices.iter().filter(|device| !dishonest.contains(&device.device));
    let wrong =
        honest.filter(|device| device.legitimacy != Legitimacy::Legitimate || !device.flags.is_empty());
    u32::try_from(wrong.count()).unwrap_or(u32::MAX)
}

/// No NATS user of legitimate terminals may be flagged, except one that a copy also uses.
fn flags_of_honest_sources(stage: &Stage, flags: &[FlagView]) -> Check {
    let shared = stage.roles.copy_shares_connection.then_some(stage.roles.copied);
    let honest = stage.agents.iter().enumerate().filter(|(number, _)| Some(*number) != shared);
    let honest = honest.map(|(_, (home, _))| format!("{GATE}.{}", home.device));
    let in_log = |name: String| format!("{REGION}.{name}");
    let honest: BTreeSet<String> = honest.chain([sources::FLEET.to_owned()]).map(in_log).collect();
    let wrong: Vec<String> = flags
        .iter()
        .filter(
            |flag| matches!(&flag.subject, FlagSubject::Source(source) if honest.contains(source.as_str())),
        )
        .map(|flag| format!("{} on {}", flag.rule(), flag.subject))
        .collect();
    Check::new(wrong.is_empty(), format!("no legitimate NATS user is flagged: {}", wrong.join(", ")))
}

/// Terminals whose record was copied or whose heartbeats were replayed must still be legitimate.
fn victims_unharmed(stage: &Stage, devices: &[DeviceSummary]) -> Vec<Check> {
    let roles = &stage.roles;
    let victims = [(roles.replayed, "heartbeats were replayed"), (roles.record_of, "OTP record was copied")];
    let victims =
        victims.into_iter().filter(|(index, _)| *index != roles.copied && !roles.guessers.contains(index));
    victims
        .map(|(index, what)| {
            let device = stage.burned.terminals.get(index).map(|terminal| terminal.device);
            let found = devices.iter().find(|summary| Some(summary.device) == device);
            let unharmed =
                found.is_some_and(|d| d.legitimacy == Legitimacy::Legitimate && d.flags.is_empty());
            Check::new(unharmed, format!("the terminal whose {what} is still legitimate"))
        })
        .collect()
}

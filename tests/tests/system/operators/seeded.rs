//! Operators change the same licenses, devices and rules while nodes are cut off and killed. Each change that was confirmed
//! has its effect once, and any other at most once.
//!
//! The seed determines the commands and the faults, but not their timing. `MUSTER_OPERATORS_SEED` selects another seed,
//! and `MUSTER_OPERATORS_SECONDS` a longer run.

use super::{CuttableCluster, DAY_MILLIS, NODES, OPERATORS, Operator, text};
use ops_simulation::Chance;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tests::wait::block_until;

const OPERATORS_AT_WORK: usize = 4;
/// The number of licenses and devices, kept small so that operators conflict.
const SHARED: usize = 2;

/// One command, and what the operator was told.
#[derive(Debug)]
struct Change {
    /// Its reason, which no other command has. It is also the name of the rule that it adopts.
    name: String,
    what: ChangeKind,
    /// The answer, if the change was confirmed.
    done: Option<Value>,
}

#[derive(Debug, PartialEq)]
enum ChangeKind {
    Renewal {
        license: String,
        days: u64,
    },
    /// Places or lifts a hold.
    Switch,
    Order,
    RuleAdded,
    RuleRemoved {
        name: String,
    },
    Policies,
}

fn setting(name: &str, usual: u64) -> u64 {
    std::env::var(name).map_or(usual, |number| number.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_confirmed_change_applies_once_while_nodes_are_partitioned_and_killed() {
    let seed = setting("MUSTER_OPERATORS_SEED", 1);
    let mut office = CuttableCluster::open().await;
    let auditor = office.operator("auditor", &NODES);
    let licenses = auditor.json("license list").as_array().unwrap()[..2 * SHARED].to_vec();
    let (mut chance, time) =
        (Chance::new(seed), Duration::from_secs(setting("MUSTER_OPERATORS_SECONDS", 20)));
    let end = Instant::now() + time;
    let at_work: Vec<_> = (0..OPERATORS_AT_WORK)
        .map(|number| {
            let mut nodes = NODES;
            nodes.rotate_left(number % NODES.len());
            let who = office.operator(&format!("operator-{number}"), &nodes);
            let (chance, licenses) = (Chance::new(chance.number()), licenses.clone());
            std::thread::spawn(move || work(&who, number, chance, &licenses, end))
        })
        .collect();
    let mut faults = Vec::new();
    while Instant::now() < end {
        faults.push(fault(&mut office, &mut chance).await);
    }
    let changes: Vec<Change> = at_work.into_iter().flat_map(|thread| thread.join().unwrap()).collect();
    let confirmed = changes.iter().filter(|change| change.done.is_some()).count();
    eprintln!("seed {seed}: {confirmed} of {} changes were confirmed; {}", changes.len(), faults.join(", "));
    assert!(confirmed >= OPERATORS_AT_WORK, "{changes:?}");

    // Kill the nodes to end any requests in flight, so that the state does not change while it is read.
    NODES.into_iter().for_each(|node| office.staged.stage.cluster.kill(node).unwrap());
    office.heal().await;
    block_until("a last write", || auditor.run("operation trip-breaker --reason audit").code == 0);
    office.staged.stage.cluster.settle().await.unwrap();
    check_licenses_and_devices(&auditor, &licenses, &changes);
    check_rules(&auditor, &changes);
}

/// Injects one fault and then ends it. Most faults last longer than a command waits before it tries the next node.
async fn fault(office: &mut CuttableCluster, chance: &mut Chance) -> String {
    tokio::time::sleep(Duration::from_millis(300 + chance.index(1_500) as u64)).await;
    let (any, takes_leader) = (NODES[chance.index(NODES.len())], chance.index(2) == 0);
    let node = office.staged.stage.cluster.leader().await.filter(|_| takes_leader).unwrap_or(any);
    let next = node % 3 + 1;
    let kind = chance.index(5);
    let said = match kind {
        0 | 1 => format!("{node} cut off"),
        2 => format!("{node} killed"),
        3 => format!("{node} lost to operators"),
        _ => format!("{node} cut off and {next} killed"),
    };
    match kind {
        0 | 1 => office.cut_off(node),
        2 => office.staged.stage.cluster.kill(node).unwrap(),
        3 => office.links[&(OPERATORS, node)].cut(true),
        _ => {
            office.cut_off(node);
            office.staged.stage.cluster.kill(next).unwrap();
        }
    }
    tokio::time::sleep(Duration::from_millis(1_000 + chance.index(5_000) as u64)).await;
    office.heal().await;
    said
}

/// One operator's commands, until the end. The first half of `licenses` is changed, and the devices of the second half.
fn work(who: &Operator, number: usize, mut chance: Chance, licenses: &[Value], end: Instant) -> Vec<Change> {
    let (mut changes, mut own_rule) = (Vec::new(), None);
    while Instant::now() < end {
        let name = format!("op{number}-{}-x", changes.len());
        let license = text(&licenses[chance.index(SHARED)]["license"]);
        let device = text(&licenses[SHARED + chance.index(SHARED)]["device"]);
        let (line, what) = match chance.index(10) {
            0..4 => {
                let days = [7, 30, 30][chance.index(3)];
                (
                    format!("license pay {license} --reference {name} --credit {days}d"),
                    ChangeKind::Renewal { license, days },
                )
            }
            4 => (
                format!("license {} {license} unpaid", ["hold", "lift"][chance.index(2)]),
                ChangeKind::Switch,
            ),
            5 | 6 => {
                (format!("device {} {device}", ["restrict", "reinstate"][chance.index(2)]), ChangeKind::Order)
            }
            7 | 8 => match own_rule.take() {
                Some(name) => (format!("rule remove {name} --skip-tests"), ChangeKind::RuleRemoved { name }),
                None => (format!("rule add {} --skip-tests", who.rule_file(&name)), ChangeKind::RuleAdded),
            },
            _ => (format!("policy adopt {} --skip-tests", who.policy_file(&name)), ChangeKind::Policies),
        };
        let ran = who.run(&format!("{line} --reason {name} --json"));
        assert!([0, 3, 4].contains(&ran.code) || ran.stdout.contains("no rule"), "{line}: {}", ran.stdout);
        let done = (ran.code == 0).then(|| serde_json::from_str(&ran.stdout).unwrap());
        if let (Some(_), ChangeKind::Renewal { license, .. }) = (&done, &what) {
            let read = who.run(&format!("license statement {license}"));
            let is_told = read.code != 0 || read.stderr.contains("may be missing changes");
            assert!(
                read.stdout.contains(&name) || is_told,
                "{name} is missing without a word:\n{}",
                read.stdout
            );
        }
        // The first rule is kept until the end, and must survive everything that the other operators do.
        let is_first = !changes.iter().any(|change: &Change| change.what == ChangeKind::RuleAdded);
        if done.is_some() && what == ChangeKind::RuleAdded && !is_first {
            own_rule = Some(name.clone());
        }
        changes.push(Change { name, what, done });
    }
    changes
}

fn check_licenses_and_devices(auditor: &Operator, before: &[Value], changes: &[Change]) {
    let show = |license: &Value| auditor.json(&format!("license statement {}", text(&license["license"])));
    let after: Vec<Value> = before[..SHARED].iter().map(show).collect();
    let moves: String = after.iter().map(|it| it["changes"].to_string()).collect();
    let orders = auditor.json("operation list").to_string();
    for change in changes {
        let effects = match change.what {
            ChangeKind::Renewal { .. } | ChangeKind::Switch => moves.matches(&change.name).count(),
            ChangeKind::Order => orders.matches(&change.name).count(),
            _ => continue,
        };
        let allowed = match (&change.done, &change.what) {
            (Some(_), ChangeKind::Renewal { .. }) => 1..=1,
            (Some(done), _) if done["duplicate"] == false => 1..=1,
            _ => 0..=1,
        };
        assert!(allowed.contains(&effects), "{effects} effects of {change:?}");
    }
    for (before, after) in before.iter().zip(&after) {
        let moves = after.to_string();
        let paid = changes.iter().filter_map(|change| match change.what {
            ChangeKind::Renewal { days, .. } if moves.contains(&change.name) => Some(days * DAY_MILLIS),
            _ => None,
        });
        assert_eq!(after["term"]["ends"], before["expires"].as_u64().unwrap() + paid.sum::<u64>(), "{after}");
    }
}

fn check_rules(auditor: &Operator, changes: &[Change]) {
    let rules = auditor.run("rule show").stdout;
    let mut removed = BTreeSet::new();
    for change in changes.iter().rev() {
        match &change.what {
            ChangeKind::RuleRemoved { name } => {
                assert!(change.done.is_none() || !rules.contains(name), "it is back: {change:?}");
                removed.insert(name);
            }
            ChangeKind::RuleAdded if change.done.is_some() && !removed.contains(&change.name) => {
                assert!(rules.contains(&change.name), "it is lost: {change:?}");
            }
            _ => {}
        }
    }
    let in_force = &auditor.json("policy list")["adopted"];
    for change in changes.iter().filter(|change| change.what == ChangeKind::Policies) {
        let Some(index) = change.done.as_ref().and_then(|done| done["adopted"]["index"].as_u64()) else {
            continue;
        };
        let (is_own, since) =
            (text(&in_force["text"]).contains(&change.name), in_force["index"].as_u64().unwrap());
        assert!(if is_own { since <= index } else { since > index }, "{change:?} against {in_force}");
    }
}

//! After an upgrade, the shipped rules and policies that nobody has edited follow the release.

use events::batch::{Batch, BatchId, stamped};
use events::ids::{ClusterId, Generation};
use events::keyring::Keyring;
use events::time::Timestamp;
use events::vocabulary::{ClusterCreated, Event, LevelRaised, PoliciesAdopted, ScenariosAdopted};
use nodes::leader::founding::founding_events;
use nodes::leader::levels::MemberLevels;
use nodes_storage::disk::OsDisk;
use ops_demo::cluster::processes::NodeProcesses;
use ops_replay::{Moment, Replay, open_logs, read_keyring};
use projector::policy::{self, Policy};
use projector::released::Released as _;
use projector::rule::{Rule, RuleSet, shipped};
use projector::{Projector, SNAPSHOT_VERSION};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FOUNDER: (&str, &str) = ("muster", "shipped with this version; `muster policy adopt` replaces them");
const OPERATOR: (&str, &str) = ("kim", "tuned");
/// The defaults of 0.1.1, whose `noisy-source` bans a whole shop for misprinted cards.
const OLD_POLICIES: &str = r#"
[policy.odd-terminal]
when = { flag = ["rollback", "zombie", "impossible_travel"] }
ladder = [{ notify = true }]

# Agreed with the shops.
[policy.noisy-source]
when = { flag = ["code_bruteforce", "replay", "forgery", "flood"] }
ladder = [{ notify = true, wait = "10m" }, { ban_source = "1h", again = "double", most = "24h" }]
"#;

fn recorded_clusters() -> Vec<PathBuf> {
    let releases = tests::root().join("tests/released").read_dir().unwrap();
    releases.map(|release| release.unwrap().path().join("files/cluster")).filter(|dir| dir.exists()).collect()
}

fn close(path: &Path) {
    fs::set_permissions(path, fs::Permissions::from_mode(if path.is_dir() { 0o700 } else { 0o600 })).unwrap();
    path.read_dir().into_iter().flatten().for_each(|entry| close(&entry.unwrap().path()));
}

/// A private copy of a recorded cluster, with free ports and new certificates.
fn copy_of(recorded: &Path) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| dir.path().join(name);
    ops_present::dirs::copy_dir(recorded, dir.path(), |_| false).unwrap();
    let free = ops_demo::ports::free(4).unwrap();
    for name in ["nodes/1/node.toml", "context.json"] {
        let text = [4222, 7400, 7500, 7600]
            .iter()
            .zip(&free)
            .fold(fs::read_to_string(file(name)).unwrap(), |text, (old, new)| {
                text.replace(&format!("127.0.0.1:{old}"), &new.to_string())
            });
        fs::write(file(name), text).unwrap();
    }
    close(dir.path());
    let cluster = keyring_in(dir.path()).cluster;
    let authority =
        ops_install::cluster::certificates::Authority::generate(cluster, ops_present::times::this_year())
            .unwrap();
    let node = authority.certify_node(cluster, 1, "127.0.0.1").unwrap();
    for (name, certified) in [("ca", authority.own()), ("nodes/1/node", &node)] {
        fs::write(file(&format!("{name}.pem")), certified.certificate.as_bytes()).unwrap();
        fs::write(file(&format!("{name}.key")), certified.key.as_bytes()).unwrap();
    }
    close(dir.path());
    dir
}

fn keyring_in(cluster: &Path) -> Keyring {
    read_keyring(&cluster.join("keyring.json")).unwrap()
}

/// Calls `visit` with the state after each entry.
fn replay(cluster: &Path, mut visit: impl FnMut(&Projector)) {
    let mut replay = Replay::new(open_logs(&[cluster.join("nodes/1/data")], &keyring_in(cluster)).unwrap());
    while replay.next_up_to(Moment::END).unwrap().is_some() {
        visit(replay.state());
    }
}

/// The rules and policies with which a recorded cluster was founded.
fn defaults_of(cluster: &Path) -> (u16, RuleSet, Vec<Policy>) {
    let mut defaults = None;
    replay(cluster, |state| {
        if let (None, Some(rules), Some(policies)) = (&defaults, state.rules(), state.policies()) {
            defaults = Some((state.level_in_force(), rules.clone(), policies.policies));
        }
    });
    defaults.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_each_release_gets_the_current_rules_and_keeps_its_own_policies() {
    for recorded in recorded_clusters() {
        let dir = copy_of(&recorded);
        let (_, rules, policies) = defaults_of(dir.path());
        let rules = rules.iter().filter(|it| !it.is_released()).map(|it| (it.name.clone(), it.digest()));
        let policies =
            policies.iter().filter(|it| !it.is_released()).map(|it| (it.name.clone(), it.digest()));
        assert_eq!(Vec::from_iter(rules.chain(policies)), [], "add these to released-defaults.txt");
        let policies_in = |cluster: &Path| {
            let mut policies = Vec::new();
            replay(cluster, |state| policies = state.policies().map(|it| it.policies).unwrap_or_default());
            policies
        };
        let own = policies_in(dir.path());
        // In some recordings, an operator has added the example rules.
        let mut added = RuleSet::default();
        replay(dir.path(), |state| {
            if state.adoption().is_some_and(|adopted| adopted.by != FOUNDER.0) {
                added = state.rules().unwrap().clone();
            }
        });

        let mut nodes = NodeProcesses::open(&tests::muster(), dir.path());
        nodes.spawn(1).unwrap();
        let context = nodes_client::context::Context::load(Some(&dir.path().join("context.json"))).unwrap();
        let api = nodes_client::Api::of(&context).unwrap();
        let is_upgraded = |all: &[nodes_api::Status]| all[0].level_in_force == all[0].level;
        nodes.until_all(&api, "the new feature level", is_upgraded).await.unwrap();
        let shown = crate::support::muster(dir.path(), &["rule", "show", "--context", "context.json"]);
        nodes.stop(1).await.unwrap();

        let rules = RuleSet::read_adopted(&projector::with_released_names(&shown.stdout)).unwrap();
        assert!(
            rules == added.with(&shipped()),
            "{} has other rules: {:?}",
            recorded.display(),
            names(&rules)
        );
        assert_eq!(policies_in(dir.path()), own);
    }
}

fn names(rules: &RuleSet) -> Vec<&str> {
    rules.iter().map(|rule| rule.name.as_str()).collect()
}

/// A cluster of an earlier feature level, without processes.
struct OldCluster(Projector);

impl OldCluster {
    fn new(level: u16) -> Self {
        let mut cluster = OldCluster(Projector::new());
        let id = ClusterId::from_bytes([7; 16]);
        let created = ClusterCreated { cluster: id, generation: Generation::FIRST, heartbeat_millis: 60_000 };
        cluster.commit(&[created.into(), LevelRaised { level }.into()]);
        cluster
    }

    fn commit(&mut self, events: &[Event]) {
        let index = self.0.applied() + 1;
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: index });
        events.iter().for_each(|event| batch.push(event).unwrap());
        let payload = stamped(Timestamp::from_millis(1_800_000_000_000 + index), &batch.encode().unwrap());
        drop(self.0.apply(index, &payload).unwrap());
    }

    fn with_rules(mut self, rules: &RuleSet, (by, reason): (&str, &str)) -> Self {
        self.commit(&[ScenariosAdopted { text: rules.text(), by: by.into(), reason: reason.into() }.into()]);
        assert_eq!(self.0.rules(), Some(rules));
        self
    }

    fn with_policies(mut self, text: &str, (by, reason): (&str, &str)) -> Self {
        self.commit(&[PoliciesAdopted { text: text.into(), by: by.into(), reason: reason.into() }.into()]);
        assert_eq!(self.0.policies().unwrap().text, text);
        self
    }

    fn proposal(&self) -> Vec<Event> {
        let dir = copy_of(&recorded_clusters()[0]);
        let levels = MemberLevels::open([], Arc::new(OsDisk), dir.path().join("levels")).unwrap();
        founding_events(&self.0, &levels, &keyring_in(dir.path()), false)
    }

    fn upgraded(mut self) -> Projector {
        self.commit(&self.proposal());
        assert!(self.0.has_level(SNAPSHOT_VERSION));
        self.0
    }
}

fn rules_of_level(level: u16) -> RuleSet {
    let all = recorded_clusters().into_iter().map(|recorded| defaults_of(copy_of(&recorded).path()));
    all.filter(|(own, ..)| *own == level).map(|(_, rules, _)| rules).next().unwrap()
}

#[test]
fn edited_and_removed_rules_stay_as_the_operator_left_them() {
    let old = rules_of_level(13);
    let edited = Rule { capacity: 77, ..old.get("code-guessing-slow").unwrap().clone() };
    let own = old.without(&["replay".into()]).with(&RuleSet::read_adopted(&edited.text()).unwrap());
    let policy = "[policy.own]\nwhen = { scenario = \"part-exchanged\" }\nladder = [{ notify = true }]\n";
    let state = OldCluster::new(13).with_rules(&own, OPERATOR).with_policies(policy, OPERATOR).upgraded();

    let kept = edited.text() + &old.get("part-exchanged").unwrap().text();
    let expected = shipped().without(&["replay".into()]).with(&RuleSet::read_adopted(&kept).unwrap());
    assert_eq!(names(state.rules().unwrap()), names(&expected));
    assert!(state.rules() == Some(&expected));
    assert_eq!(state.policies().unwrap().text, policy, "a set without any default gets none");
}

#[test]
fn a_rule_that_the_operator_may_have_removed_or_added_stays_so() {
    let example = rules_of_level(13).get("part-exchanged").unwrap().text();
    let own =
        shipped().without(&["service-over-share".into()]).with(&RuleSet::read_adopted(&example).unwrap());
    let state = OldCluster::new(15).with_rules(&own, OPERATOR).upgraded();
    assert_eq!(names(state.rules().unwrap()), names(&own));
}

#[test]
fn a_cluster_that_no_operator_has_touched_gets_all_defaults_and_one_without_any_gets_none() {
    let old =
        OldCluster::new(15).with_rules(&rules_of_level(10), FOUNDER).with_policies(OLD_POLICIES, FOUNDER);
    assert_ne!(old.0.harmful_rules(), [""; 0]);
    let state = old.upgraded();
    assert!(state.rules() == Some(&shipped()));
    assert_eq!(state.policies().unwrap().text, policy::SHIPPED);
    assert_eq!(state.harmful_rules(), [""; 0]);

    let state = OldCluster::new(15).upgraded();
    assert!(state.rules().is_none() && state.policies().is_none());
}

#[test]
fn unedited_policies_follow_in_a_file_that_the_operator_has_edited() {
    let own = OLD_POLICIES.replace("\"rollback\", ", "")
        + "[policy.own]\nwhen = { scenario = \"service-shared-again\" }\nladder = [{ notify = true }]\n";
    let policies = OldCluster::new(10).with_policies(&own, OPERATOR).upgraded().policies().unwrap();
    assert!(policies.text.contains("# Agreed with the shops.\n[policy.noisy-source]"), "{}", policies.text);

    let named = |text: &str, names: &[&str]| {
        policy::read(text)
            .unwrap()
            .into_iter()
            .filter(|it| names.contains(&it.name.as_str()))
            .collect::<Vec<_>>()
    };
    // `clone` and `factory` were removed, and `service-abuse` conflicts with `own`.
    let following =
        ["guessed-codes", "noisy-source", "service-shared-identity", "service-simulated-identity"];
    let mut expected = [named(policy::SHIPPED, &following), named(&own, &["odd-terminal", "own"])].concat();
    expected.sort_by(|one, other| one.name.cmp(&other.name));
    assert_eq!(policies.policies, expected);
}

#[test]
fn an_adoption_that_overtakes_the_upgrade_is_not_overwritten() {
    let old = OldCluster::new(15).with_policies(OLD_POLICIES, FOUNDER);
    let overtaken = old.proposal();
    let own = OLD_POLICIES.replace("10m", "20m");
    let mut old = old.with_policies(&own, OPERATOR);
    old.commit(&overtaken);
    assert_eq!(old.upgraded().policies().unwrap().text, own);
}

//! Which changes a rollback lists, for those that no single request of an operator makes.

use events::batch::{Batch, BatchId, HeartbeatRow, stamped};
use events::ids::{ClusterId, CodeBatchId, Generation, Slot};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::retention::ReferenceKey;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::*;
use nodes_storage::backup::{UndoneChange, UndoneKind, UndoneScan, next_repeat};
use projector::{Outcomes, Projector, SNAPSHOT_VERSION, WantOperation};
use testkit::factory;
use testkit::terminal::{Log, Terminal};

/// A cluster with one active terminal at its recovery point.
#[derive(Default)]
struct Cluster {
    state: Projector,
    backup: Projector,
    later: Vec<Vec<u8>>,
}

impl Log for Cluster {
    fn state(&self) -> &Projector {
        &self.state
    }

    fn append(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Outcomes {
        let index = self.state.applied() + 1;
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: index });
        events.iter().for_each(|event| batch.push(event).unwrap());
        rows.iter().for_each(|row| batch.heartbeats.push(*row));
        self.later.push(stamped(Timestamp::from_millis(1_800_000_000_000 + index), &batch.encode().unwrap()));
        self.state.apply(index, self.later.last().unwrap()).unwrap().outcomes
    }
}

impl Cluster {
    fn new() -> (Self, Terminal) {
        let mut cluster = Cluster::default();
        let plan = Plan { name: "tv".into(), entitlements: vec![], term_seconds: 0, lease_seconds: 259_200 };
        let (batch, codes) = (CodeBatchId::from_bytes([1; 8]), vec![factory::code(0)]);
        let policy =
            "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ revoke = \"ask\", approvals = 2 }]\n";
        let id = ClusterId::from_bytes([1; 16]);
        let events = [
            ClusterCreated { cluster: id, generation: Generation(1), heartbeat_millis: 60_000 }.into(),
            LevelRaised { level: SNAPSHOT_VERSION }.into(),
            PoliciesAdopted { text: policy.into(), by: "ada".into(), reason: "test".into() }.into(),
            CodesIssued { batch, plan, reseller: "shop".into(), codes }.into(),
            factory::lot(factory::LOT).into(),
            factory::station(factory::STATION, 9).into(),
            factory::device(0).into(),
        ];
        cluster.append(&events, &[]);
        let mut terminal = Terminal::new(factory::device_id(0), Slot(0), 0);
        terminal.activate(&mut cluster, factory::code(0));
        cluster.backup = cluster.state.clone();
        cluster.later.clear();
        (cluster, terminal)
    }

    fn write(&mut self, caller: &str, mut events: Vec<Event>) -> u64 {
        events.push(WriteAttributed { name: caller.into(), role: "admin".into(), is_person: true }.into());
        self.append(&events, &[]).index
    }

    fn obey_policies(&mut self) {
        for WantOperation { kind, device, cause, expires } in self.state.wanted_operations() {
            self.append(&[OperationOrdered { kind, device, cause, expires }.into()], &[]);
        }
    }

    fn listed(&self) -> Vec<UndoneChange> {
        let mut scan = UndoneScan::new(self.backup.clone());
        for (index, entry) in (self.backup.applied() + 1..).zip(&self.later) {
            scan.read(index, entry).unwrap();
        }
        scan.finish()
    }

    #[track_caller]
    fn assert_lists(&self, expected: &[(UndoneKind, &str)]) {
        let listed = self.listed();
        assert_eq!(Vec::from_iter(listed.iter().map(|it| (it.kind, it.author.as_str()))), expected);
    }

    /// The state after a rollback with `--repeat all`.
    fn rolled_back(&self) -> Projector {
        let (listed, mut restored) =
            (self.listed(), Cluster { state: self.backup.clone(), ..Cluster::default() });
        while let Some(batch) = next_repeat(&listed, &restored.state, ReferenceKey([1; 32])) {
            restored.append(&batch, &[]);
        }
        restored.state
    }

    fn legitimacy_after_rollback(&self) -> Legitimacy {
        self.rolled_back().device(Slot(0)).unwrap().legitimacy()
    }
}

fn order(kind: OperationKind) -> Event {
    let cause = Cause::Operator { name: "kim".into(), reason: "test".into() };
    OperationOrdered { kind, device: factory::device_id(0), cause, expires: Timestamp::ZERO }.into()
}

#[test]
fn a_revocation_by_a_policy_is_repeated_without_its_flag_and_so_is_the_decision_that_reverses_it() {
    let (mut cluster, mut terminal) = Cluster::new();
    let mut copy = terminal.clone();
    let _ = terminal.beat(&mut cluster);
    copy.entropy += 1;
    let _ = copy.beat(&mut cluster);
    cluster.obey_policies();
    for name in ["kim", "sam"] {
        let approval =
            StepApproved { case: 0, approver: name.into(), by: name.into(), reason: "seen".into() };
        cluster.write(name, vec![approval.into()]);
    }
    cluster.obey_policies();
    cluster.assert_lists(&[(UndoneKind::DeviceRevocation, "automation")]);
    assert_eq!(cluster.legitimacy_after_rollback(), Legitimacy::Revoked);

    let reversal =
        CaseDecided { case: 0, decision: Decision::Reversed, by: "ada".into(), reason: "receipt".into() };
    cluster.write("ada", vec![reversal.into()]);
    cluster.assert_lists(&[
        (UndoneKind::DeviceRevocation, "automation"),
        (UndoneKind::DeviceReinstatement, "ada"),
    ]);
    assert_eq!(cluster.legitimacy_after_rollback(), Legitimacy::Legitimate);
}

#[test]
fn a_bulk_change_is_listed_only_once_it_is_approved() {
    let (mut cluster, _) = Cluster::new();
    let (by, reason) = (|| "kim".to_owned(), || "test".to_owned());
    let ask = |cluster: &mut Cluster| {
        let guard = WriteGuarded {
            guarded: 1,
            author: by(),
            is_person: true,
            right: "enforce".into(),
            what: "revoke".into(),
            hit_by_rules: 0,
            alone_max: Some(0),
            by: by(),
            reason: reason(),
        };
        cluster.write("kim", vec![guard.into(), order(OperationKind::Revoke)])
    };
    let large_change = ask(&mut cluster);
    cluster.write("sam", vec![LargeChangeRejected { large_change, by: by(), reason: reason() }.into()]);
    let large_change = ask(&mut cluster);
    cluster.assert_lists(&[]);

    let confirmer = "sam".to_owned();
    let approval = LargeChangeConfirmed {
        large_change,
        guarded: 1,
        confirmer,
        is_person: true,
        by: by(),
        reason: reason(),
    };
    cluster.write("sam", vec![approval.into(), order(OperationKind::Revoke)]);
    cluster.assert_lists(&[(UndoneKind::DeviceRevocation, "kim, approved by sam")]);
    assert_eq!(cluster.legitimacy_after_rollback(), Legitimacy::Revoked);

    let undo = LargeChangeUndone { large_change, is_complete: true, by: by(), reason: reason() };
    cluster.write("kim", vec![undo.into(), order(OperationKind::Reinstate)]);
    assert_eq!(cluster.legitimacy_after_rollback(), Legitimacy::Legitimate);
}

#[test]
fn more_changes_than_one_entry_can_hold_are_all_repeated() {
    let (mut cluster, _) = Cluster::new();
    for write in 0..2 {
        let revocation =
            |at| LoginRevoked { name: format!("user-{write}-{at}"), by: "kim".into(), reason: "left".into() };
        cluster.write("kim", (0..2_100).map(|at| revocation(at).into()).collect());
    }
    assert_eq!(cluster.rolled_back().logins().filter(|login| login.is_revoked).count(), 4_200);
}

#[test]
fn an_erasure_in_a_later_history_conceals_the_reasons_of_the_replaced_one() {
    let [(mut replaced, _), (mut later, _)] = [Cluster::new(), Cluster::new()];
    replaced.write(
        "kim",
        vec![LoginRevoked { name: "sam".into(), by: "kim".into(), reason: "left".into() }.into()],
    );
    replaced.write("kim", vec![order(OperationKind::Revoke)]);
    let (devices, key) = (vec![factory::device_id(0)], ReferenceKey([1; 32]));
    later.write("kim", vec![CustomerErased { licenses: Vec::new(), devices, key, by: "kim".into() }.into()]);

    let mut scan = UndoneScan::new(replaced.backup.clone());
    for history in [&replaced, &later] {
        scan.continue_from(history.backup.clone());
        for (index, entry) in (history.backup.applied() + 1..).zip(&history.later) {
            scan.read(index, entry).unwrap();
        }
    }
    assert_eq!(Vec::from_iter(scan.finish().into_iter().map(|it| it.reason)), ["left", "(erased)", ""]);
}

#[test]
fn a_revoked_signing_key_stays_revoked() {
    let (mut cluster, _) = Cluster::new();
    let stolen = cluster.state.authorizer_keys().current;
    for revoke_previous in [false, true] {
        let rotation = AuthorizerKeysRotated { revoke_previous, by: "kim".into(), reason: "stolen".into() };
        cluster.write("kim", vec![rotation.into()]);
    }
    cluster.assert_lists(&[(UndoneKind::SigningKeyRevocation, "kim")]);
    let keys = cluster.rolled_back().authorizer_keys().clone();
    assert!(keys.current != stolen && keys.previous.is_empty(), "{keys:?}");
}

#[test]
fn an_erased_customer_does_not_return_with_a_license_that_they_had_given_away() {
    let (mut cluster, _) = Cluster::new();
    let text = || "test".to_owned();
    let plan = PlanDefined {
        name: text(),
        entitlements: vec![],
        lease_seconds: 259_200,
        by: text(),
        reason: text(),
    };
    cluster.write("kim", vec![plan.into()]);
    let [given, kept] = ["given", "kept"].map(|reference| {
        let license = events::vocabulary::billing::derived_license_id(reference);
        let created = LicenseCreated {
            license,
            reference: reference.into(),
            customer: "private".into(),
            plan: text(),
            reseller: text(),
            device: None,
            paid_until: None,
            by: text(),
            reason: text(),
        };
        cluster.write("kim", vec![created.into()]);
        license
    });
    cluster.backup = cluster.state.clone();
    cluster.later.clear();
    cluster.write("kim", vec![CustomerSet { license: given, customer: "other".into(), by: text() }.into()]);
    let erasure =
        CustomerErased { licenses: vec![kept], devices: vec![], key: ReferenceKey([1; 32]), by: text() };
    cluster.write("kim", vec![erasure.into()]);
    assert_eq!(cluster.rolled_back().licenses_of_customer("private").count(), 0);
}

//! Checkpoints, manifests and generated codes while the keyring of a running node changes.

use crate::checkpoints::sign;
use crate::support::factory::Factory;
use crate::support::in_time;
use crate::support::served::{Served, TOKEN, served};
use events::ids::Generation;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::log::checkpoint::CheckpointError;
use events::log::proof_file::ProofFile;
use events::vocabulary::{CheckpointSigned, KeyringChanged, LevelRaised};
use nodes::leader::automation::Automation;
use nodes_api::{ImportReport, ProofAnswer};
use platform::entropy::{EntropyRng, OsEntropy};
use serde_json::{Value, json};

/// Changes the node's keyring, and logs that without waiting for the leader to do so.
async fn change(served: &Served, step: impl FnOnce(&mut Keyring)) -> Keyring {
    let core = served.members.core(1);
    let mut keyring = (*core.checkpoint_signer().keyring.current()).clone();
    step(&mut keyring);
    core.checkpoint_signer().keyring.replace(keyring.clone());
    let changed = KeyringChanged {
        key_sets: keyring.progress(KeyList::Cluster),
        ticket_keys: keyring.progress(KeyList::Ticket),
    };
    for event in [LevelRaised { level: 13 }.into(), changed.into()] {
        served.members.all_applied(core.proposer().propose_events(&[event]).await.unwrap().index).await;
    }
    keyring
}

async fn rotate(served: &Served, list: KeyList) -> Keyring {
    change(served, |keyring| {
        keyring.stage(list, &mut EntropyRng(&OsEntropy)).unwrap();
        keyring.promote(list).unwrap();
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoints_follow_the_active_key_and_one_from_a_retired_key_stops_automation() {
    let served = served().await;
    let (core, old) = (served.members.core(1), sign(&served.members, 1).await);
    let keyring = rotate(&served, KeyList::Cluster).await;
    change(&served, |keyring| keyring.retire(KeyList::Cluster, 1).unwrap()).await;
    served.members.all_applied(sign(&served.members, 1).await.index).await;
    let answer: ProofAnswer = served.get(&format!("/v1/proofs?since={}", old.size)).await;
    let proof = ProofFile::parse(&answer.proof).unwrap();
    proof.check(&keyring.public().checkpoint_key, Some(&old.checkpoint(keyring.cluster))).unwrap();

    let late = CheckpointSigned {
        generation: Generation(1),
        size: old.size,
        root: old.root,
        signature: old.signature,
    };
    let index = core.proposer().propose_events(&[late.into()]).await.unwrap().index;
    in_time("automation to stop", core.automation().watch().wait_for(|now| *now != Automation::Running))
        .await
        .unwrap();
    assert_eq!(
        core.automation().now(),
        Automation::CheckpointForged { index, why: CheckpointError::Retired(1) }
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_import_key_gives_a_warning_and_a_retired_one_an_error() {
    let (served, factory) = (served().await, Factory::new());
    let old = factory.manifest(&served.members.keyring().public(), 1..=2);
    change(&served, Keyring::declare_stolen).await;
    let new = factory.manifest(&rotate(&served, KeyList::Import).await.public(), 3..=4);
    for (manifest, warns) in [(&old, true), (&new, false)] {
        let report: ImportReport = served.done("/v1/manifests", manifest).await;
        assert_eq!((report.imported, report.warning.is_some()), (2, warns));
    }
    change(&served, |keyring| keyring.retire(KeyList::Import, 1).unwrap()).await;
    let (status, refusal) = served.post("/v1/manifests", &old).await;
    assert!(status.is_client_error() && refusal.to_string().contains("earlier keyring"), "{refusal}");
}

async fn order(served: &Served, key: &str) -> Value {
    let plan = json!({ "name": "basic", "entitlements": [], "term_seconds": 0, "lease_seconds": 3600 });
    let request = served
        .http
        .post(format!("{}/v1/codes", served.url))
        .bearer_auth(TOKEN)
        .header("Idempotency-Key", key);
    request
        .json(&json!({ "plan": plan, "reseller": "shop", "count": 2 }))
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_keyring_predicts_no_new_code_and_a_retry_returns_the_original_codes_or_none() {
    let (served, copy) = (served().await, served().await);
    change(&copy, |keyring| keyring.code_key = served.members.keyring().code_key.clone()).await;
    let first = order(&served, "order-1").await["codes"].take();
    assert_eq!(order(&copy, "order-1").await["codes"], first);
    change(&served, |keyring| {
        keyring.declare_stolen();
        keyring.stage(KeyList::Ticket, &mut EntropyRng(&OsEntropy)).unwrap();
    })
    .await;
    let second = order(&served, "order-2").await["codes"].take();
    assert!(first.is_array() && second.is_array());
    assert_ne!(order(&copy, "order-2").await["codes"], second);

    change(&served, |keyring| assert_eq!(keyring.promote(KeyList::Ticket), Ok(2))).await;
    rotate(&served, KeyList::Ticket).await;
    assert_eq!(order(&served, "order-2").await["codes"], second);
    change(&served, |keyring| (1..=2).for_each(|key| keyring.retire(KeyList::Ticket, key).unwrap())).await;
    assert_eq!(order(&served, "order-1").await["codes"], first);
    assert_eq!(order(&served, "order-2").await["reason"], "code_key_retired");
}

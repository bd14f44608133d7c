//! Tamper evidence endpoints: signed checkpoints, and Merkle proofs built from this node's log files.

use super::history::with_history;
use crate::api::ApiState;
use crate::api::auth::access::authorize_write;
use crate::api::http::extract::{QueryParams, Write};
use crate::api::http::limits::LargeBodyPermit;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::applied_tree::{Head, Verdict};
use crate::leader::checkpoint_signer::SignCheckpointError;
use axum::Json;
use axum::extract::Extension;
use data_encoding::BASE64;
use events::ids::ClusterId;
use events::log::checkpoint_keys::CheckpointKeys;
use events::log::prover::{ProofRequest, ProverError};
use nodes_api::{
    AskProof, CheckpointAnswer, CheckpointList, CheckpointVerdict, ProofAnswer, RefusalCode, SignCheckpoint,
    TreeHead,
};
use nodes_storage::tree_index::{LogTree, TreeError};
use projector::view::CheckpointView;

pub(in crate::api) async fn checkpoints(state: ApiState) -> Json<CheckpointList> {
    let (cluster, projector) = (state.deps.config.cluster, &state.deps.projector);
    let keys = CheckpointKeys::of(&state.deps.keyring.current());
    let verdict = match projector.tree().compared().borrow().verdict {
        Verdict::Equal => CheckpointVerdict::Equal,
        Verdict::Differs => CheckpointVerdict::Differs,
        Verdict::Unknown => CheckpointVerdict::Unknown,
    };
    let shown = |head: Head| TreeHead { size: head.size, root: BASE64.encode(&head.root) };
    let kept = projector.read(|projector| projector.checkpoints().rev().cloned().collect::<Vec<_>>());
    Json(CheckpointList {
        tree: projector.tree().head().map(shown),
        verdict,
        checkpoints: kept.iter().map(|checkpoint| show(checkpoint, cluster, &keys)).collect(),
    })
}

pub(in crate::api) async fn sign(
    state: ApiState,
    Write { body: SignCheckpoint {}, .. }: Write<SignCheckpoint>,
) -> ApiResult<CheckpointAnswer> {
    authorize_write(&state).await?;
    let signed = state.deps.checkpoint_signer.checkpoint().await.map_err(refused)?;
    // So that the next request for a proof finds this checkpoint.
    state.caught_up(signed.index).await;
    let keys = CheckpointKeys::of(&state.deps.keyring.current());
    Ok(Json(show(&signed, state.deps.config.cluster, &keys)))
}

pub(in crate::api) async fn prove(
    state: ApiState,
    QueryParams(ask): QueryParams<AskProof>,
    Extension(place): Extension<LargeBodyPermit>,
) -> ApiResult<ProofAnswer> {
    let ask = match ask {
        AskProof { index: Some(index), item: None, since: None } => ProofRequest::Entry(index),
        AskProof { index: Some(index), item: Some(item), since: None } => ProofRequest::Item(index, item),
        AskProof { index: None, item: None, since: Some(size) } => ProofRequest::Growth(size),
        AskProof { .. } => {
            let why = "query: expected `index`, `index` and `item`, or `since`";
            return Err(Refused::malformed(why));
        }
    };
    let (ProofRequest::Entry(first) | ProofRequest::Item(first, _) | ProofRequest::Growth(first)) = ask;
    let expired = state.read(|projector| Some(projector.retention().horizon.as_ref()?.expired()));
    if let Some(expired) = expired.filter(|it| first <= it.index) {
        return Err(expired.into());
    }
    let last = state.read(|projector| projector.checkpoints().next_back().cloned());
    let last = last.ok_or_else(|| {
        let why = "the log has no checkpoint yet";
        Refused::new(RefusalCode::NotFound, why, "create one with `muster log checkpoint`")
    })?;
    let head = last.checkpoint(state.deps.config.cluster);
    let note = CheckpointKeys::of(&state.deps.keyring.current()).note(&head, &last.signature);
    let index = state.deps.history.tree_index(&state.deps.config.storage(), &state.deps.keyring);
    let size = state.deps.projector.read(|projector| projector.applied()) + 1;
    let projector = state.deps.projector.clone();
    let proof = with_history(&state.deps.history, place, move |log| {
        let mut tree = LogTree::open(&index, log, size);
        let erased = |index, payload: &[u8]| Ok(projector.read(|state| state.erased_events(index, payload)));
        let proof = tree.prove(ask, head, &note);
        proof.and_then(|proof| tree.refuse_erased(ask, erased).map(|()| proof)).map_err(|error| match error {
            TreeError::Source(error) => error.into(),
            TreeError::Prover(error) => not_proven(error),
        })
    });
    Ok(Json(ProofAnswer { size: last.size, proof: proof.await?.write() }))
}

fn show(checkpoint: &CheckpointView, cluster: ClusterId, keys: &CheckpointKeys) -> CheckpointAnswer {
    let signed = checkpoint.checkpoint(cluster);
    CheckpointAnswer {
        index: checkpoint.index,
        at: checkpoint.at,
        generation: checkpoint.generation,
        size: checkpoint.size,
        root: BASE64.encode(&checkpoint.root),
        note: keys.note(&signed, &checkpoint.signature),
    }
}

fn refused(error: SignCheckpointError) -> Refused {
    let unavailable =
        |what_to_do: &str| Refused::new(RefusalCode::Unavailable, error.to_string(), what_to_do);
    match error {
        SignCheckpointError::Propose(error) => error.into(),
        SignCheckpointError::Declined(decline) => Refused::declined(decline),
        SignCheckpointError::NotServing => unavailable("try again in a moment, or try another node"),
        SignCheckpointError::TreeUnknown => unavailable("try another node"),
        SignCheckpointError::KeyMissing(_) => unavailable("give every node the current keyring"),
        SignCheckpointError::LogDiffers => unavailable("check the status of every node"),
    }
}

fn not_proven(error: ProverError) -> Refused {
    let why = error.to_string();
    match error {
        ProverError::NotCovered { .. } | ProverError::NotOlder { .. } => {
            Refused::new(RefusalCode::NotFound, why, "create a newer checkpoint with `muster log checkpoint`")
        }
        ProverError::Expired(expired) => expired.into(),
        ProverError::Erased { .. } => {
            Refused::conflict("item_erased", why, "prove the whole entry, which shows none of its items")
        }
        ProverError::NoItem { .. } => {
            Refused::new(RefusalCode::NotFound, why, "check which items the entry contains")
        }
        ProverError::TooShort { .. } => Refused::new(
            RefusalCode::Unavailable,
            why,
            "this node is still fetching its history; try another node",
        ),
        ProverError::OtherRoot | ProverError::OutOfOrder { .. } | ProverError::Entry { .. } => {
            Refused::new(RefusalCode::Unavailable, why, "run `muster log verify` on this node's log")
        }
    }
}

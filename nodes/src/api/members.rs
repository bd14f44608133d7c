//! Members of the cluster, and its restore from a backup. Decisions are written to the log; the leader carries them
//! out ([`crate::leader::membership`]).

use super::ApiState;
use super::extract::{Id, Write};
use super::refusal::Refused;
use super::shapes::{AddMember, DeclareRestore, Done, Refusal, RefusalCode, RemoveMember};
use super::write::{author_and_reason, commit, words};
use crate::config::{MEMBERS_MAX, is_address};
use crate::leader::after_restore::new_generation;
use crate::peers::watch::PeerReport;
use axum::Json;
use axum::extract::State;
use events::ids::NodeId;
use events::vocabulary::{MemberAdded, MemberPlace, MemberRemoved};

/// The level of state with which members know [`MemberAdded`] and [`MemberRemoved`].
const LEVEL_THAT_KNOWS_MEMBERS: u16 = 9;

/// Adds a member. It gets the log as soon as it answers, and votes once it has the log. Ids of removed members are
/// refused, since an id is used once.
#[utoipa::path(post, path = "/v1/members", tag = "cluster", request_body = AddMember,
    params(("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn add(
    State(state): State<ApiState>,
    Write { body: add, caller, key, .. }: Write<AddMember>,
) -> Result<Json<Done>, Refused> {
    refuse_unless_known(&state)?;
    let AddMember { id, name, region, address, votes, by, reason } = add;
    if id == 0 || !is_address(&address) {
        let why = format!("expected an id from 1 and an address `host:port`, got {id} and `{address}`");
        return Err(Refused::malformed(why));
    }
    let members = state.deps.roster.members();
    if let Some(known) = members.iter().find(|member| member.id == id)
        && (&known.name, known.region.as_str(), &known.address) != (&name, region.as_str(), &address)
    {
        let why = format!("node {id} is a member already: {} at {}", known.name, known.address);
        let what_to_do = "lay the new node out with an id that no member ever had";
        return Err(Refused::new(RefusalCode::Declined, why, what_to_do));
    }
    if members.len() >= MEMBERS_MAX && members.iter().all(|member| member.id != id) {
        let why = format!("a cluster has at most {MEMBERS_MAX} members");
        return Err(Refused::new(RefusalCode::Declined, why, "remove one first"));
    }
    let (by, reason) = author_and_reason(&caller, by, reason)?;
    let place = MemberPlace { name: words("name", name)?, region, address, votes };
    commit(&state, key, MemberAdded { node: id, place, by, reason }.into()).await
}

/// Removes a member as soon as the others are a majority without it. Afterwards the other members refuse it.
#[utoipa::path(post, path = "/v1/members/{id}/remove", tag = "cluster", request_body = RemoveMember,
    params(("id" = NodeId, Path), ("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn remove(
    State(state): State<ApiState>,
    Id(node): Id<NodeId>,
    Write { body: remove, caller, key, .. }: Write<RemoveMember>,
) -> Result<Json<Done>, Refused> {
    refuse_unless_known(&state)?;
    let decided = state.deps.projector.read(|fold| fold.members().any(|(known, _)| known == node));
    if !decided && !state.deps.roster.members().iter().any(|member| member.id == node) {
        return Err(Refused::not_found(format!("node {node}")));
    }
    let voters = state.deps.roster.voters();
    if voters.contains(&node) && voters.len() == 1 {
        let why = format!("node {node} is the only one that votes");
        return Err(Refused::new(RefusalCode::Declined, why, "add another member first"));
    }
    let (by, reason) = author_and_reason(&caller, remove.by, remove.reason)?;
    commit(&state, key, MemberRemoved { node, by, reason }.into()).await
}

/// The nodes' data was put back from a backup: the cluster begins a new generation, so that terminals with newer
/// sessions resume or re-key without being taken for copies (protocol.md rule 7).
#[utoipa::path(post, path = "/v1/restored", tag = "cluster", request_body = DeclareRestore,
    params(("Idempotency-Key" = Option<String>, Header)),
    responses((status = 200, body = Done), (status = "default", body = Refusal)))]
pub(super) async fn restored(
    State(state): State<ApiState>,
    Write { key, body: DeclareRestore {}, .. }: Write<DeclareRestore>,
) -> Result<Json<Done>, Refused> {
    let (cluster, now) = (state.deps.config.cluster, state.deps.clock_guard.now());
    commit(&state, key, state.deps.projector.read(|fold| new_generation(fold, cluster, now))).await
}

/// A member that does not know an event halts at it. Only members that answer are asked, since these events are
/// needed when members are lost. A lost member that returns with an older version must be upgraded.
fn refuse_unless_known(state: &ApiState) -> Result<(), Refused> {
    let reports = state.deps.reports.borrow().clone();
    let is_older = |report: &PeerReport| {
        report.reachable
            && report.status.as_ref().is_some_and(|status| status.level < LEVEL_THAT_KNOWS_MEMBERS)
    };
    let Some((member, _)) = reports.iter().find(|(_, report)| is_older(report)) else { return Ok(()) };
    let why = format!("node {member} runs an older version, which would halt at this event");
    Err(Refused::new(RefusalCode::Unavailable, why, "upgrade or stop that member, then post it again"))
}

//! Endpoints for membership changes. They write the decision to the log, and the leader carries it out
//! ([`crate::leader::membership`]).

use crate::api::ApiState;
use crate::api::http::extract::{Id, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit, words};
use crate::config::{MEMBERS_MAX, is_address};
use events::ids::NodeId;
use events::vocabulary::{MemberAdded, MemberPlace, MemberRemoved};
use nodes_api::{AddMember, Done, RemoveMember};

pub(in crate::api) async fn add(
    state: ApiState,
    Write { body: add, caller, key, .. }: Write<AddMember>,
) -> ApiResult<Done> {
    // The new node would not know that it must stay away from NATS.
    super::takeover::refuse_rehearsal(&state)?;
    let AddMember { id, name, region, address, votes, by, reason } = add;
    if id == 0 || !is_address(&address) {
        let why =
            format!("expected an id of at least 1 and an address `host:port`, got {id} and `{address}`");
        return Err(Refused::malformed(why));
    }
    let members = state.deps.roster.members();
    if let Some(known) = members.iter().find(|member| member.id == id)
        && (&known.name, known.region.as_str(), &known.address) != (&name, region.as_str(), &address)
    {
        let why = format!("node {id} is already a member: {} at {}", known.name, known.address);
        let what_to_do = "set up the new node with an id that no member has ever had";
        return Err(Refused::conflict("member_conflict", why, what_to_do));
    }
    if members.len() >= MEMBERS_MAX && members.iter().all(|member| member.id != id) {
        let why = format!("a cluster has at most {MEMBERS_MAX} members");
        return Err(Refused::conflict("too_many_members", why, "remove one first"));
    }
    let (by, reason) = author_and_reason(&caller, by, reason)?;
    let place = MemberPlace { name: words("name", name)?, region, address, votes };
    commit(&state, key, MemberAdded { node: id, place, by, reason }.into()).await
}

pub(in crate::api) async fn remove(
    state: ApiState,
    Id(node): Id<NodeId>,
    Write { body: remove, caller, key, .. }: Write<RemoveMember>,
) -> ApiResult<Done> {
    let decided = state.read(|projector| projector.members().any(|(known, _)| known == node));
    if !decided && !state.deps.roster.members().iter().any(|member| member.id == node) {
        return Err(Refused::not_found(format!("node {node}")));
    }
    let voters = state.deps.roster.voters();
    if voters.contains(&node) && voters.len() == 1 {
        let why = format!("node {node} is the only voter");
        return Err(Refused::conflict("last_voter", why, "add another member first"));
    }
    let (by, reason) = author_and_reason(&caller, remove.by, remove.reason)?;
    commit(&state, key, MemberRemoved { node, by, reason }.into()).await
}

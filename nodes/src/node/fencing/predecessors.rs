//! Contacts the members of a replaced cluster at their peer addresses. This reaches them where NATS does not, and
//! detects nodes that are too old to fence themselves.

use crate::fence::{Announcement, Rival};
use crate::leader::generation::{ANNOUNCE_WITHIN, FENCING_LEVEL, Generations};
use crate::peers::message::PeerStatus;
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport};
use futures::future::join_all;
use nodes_storage::history_record::RecordedMember;

/// Sends an announcement to a node of any cluster. A node before 0.3.0 returns only its status.
pub(in crate::node) async fn greet(
    transport: &dyn PeerTransport,
    member: &RecordedMember,
    own: Announcement,
) -> Option<(PeerStatus, Option<Announcement>)> {
    let peer = PeerAddress { node: member.id, address: member.address.clone() };
    let Ok(PeerReply::Status(status)) = transport.call(&peer, PeerRequest::Status, ANNOUNCE_WITHIN).await
    else {
        return None;
    };
    if status.level < FENCING_LEVEL {
        return Some((status, None));
    }
    match transport.call(&peer, PeerRequest::Announce(own), ANNOUNCE_WITHIN).await {
        Ok(PeerReply::Announce(theirs)) => Some((status, Some(theirs))),
        _ => Some((status, None)),
    }
}

/// Greets the members of one predecessor, except at addresses that this cluster has taken over.
pub(super) async fn visit(
    generations: &Generations,
    transport: &dyn PeerTransport,
    members: &[RecordedMember],
) {
    let (fence, own) = (&generations.fence, generations.roster.members());
    let others = members.iter().filter(|member| own.iter().all(|own| own.address != member.address));
    let visits = others.map(|member| async move {
        match greet(transport, member, fence.announcement()).await? {
            (_, Some(theirs)) if theirs.instance == fence.instance => {}
            (_, Some(theirs)) => {
                fence.learn(&theirs, false);
                fence.note_reply(&theirs, Some(member.address.clone()));
            }
            (status, None) => {
                return (member.votes && status.initialized && status.level < FENCING_LEVEL)
                    .then_some(member);
            }
        }
        None
    });
    let released: Vec<_> = join_all(visits).await.into_iter().flatten().collect();
    if 2 * released.len() > members.iter().filter(|member| member.votes).count() {
        for RecordedMember { id, address, .. } in released {
            let rival = Rival { node: *id, generation: None, address: Some(address.clone()) };
            fence.sightings.lock().set_rival(*id, Some(rival));
        }
    }
}

//! Sends openraft's RPCs over the peer transport.

use super::purging::Transfers;
use super::snapshot_bytes::SnapshotBytes;
use crate::peers::message::{APPEND_BYTES_TARGET, SNAPSHOT_CHUNK_BYTES, SnapshotChunk, SnapshotReceipt};
use crate::peers::{PeerAddress, PeerError, PeerReply, PeerRequest, PeerTransport};
use crate::raft_types::{PeerNode, TypeConfig, Vote};
use events::ids::NodeId;
use futures::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for a peer to install a snapshot of the largest fleet. If the peer dies meanwhile, the connection
/// breaks.
const INSTALL_WITHIN: Duration = Duration::from_mins(10);

/// Makes a client per peer.
pub struct Network {
    pub own: NodeId,
    pub transport: Arc<dyn PeerTransport>,
    /// The timeout for a peer to persist entries. It is longer than openraft's own timeout, which is meant for
    /// heartbeats.
    pub append_within: Duration,
    /// The maximum number of appends in flight to one peer. With low latency, one is best, since entries that arrive
    /// meanwhile are batched. With high latency, each append would wait a round trip for the previous one.
    pub appends_at_once: usize,
    /// The members that are being sent a snapshot.
    pub transfers: Transfers,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, node: &PeerNode) -> PeerClient {
        PeerClient {
            own: self.own,
            to: PeerAddress { node: target, address: node.peers_address.clone() },
            transport: self.transport.clone(),
            append_within: self.append_within,
            appends_at_once: self.appends_at_once,
            transfers: self.transfers.clone(),
        }
    }
}

/// Calls one peer.
pub struct PeerClient {
    own: NodeId,
    to: PeerAddress,
    transport: Arc<dyn PeerTransport>,
    append_within: Duration,
    appends_at_once: usize,
    transfers: Transfers,
}

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

impl PeerClient {
    async fn call(&self, action: RPCTypes, request: PeerRequest, within: Duration) -> Rpc<PeerReply> {
        self.read_reply(action, self.transport.call(&self.to, request, within).await)
    }

    fn read_reply(&self, action: RPCTypes, reply: Result<PeerReply, PeerError>) -> Rpc<PeerReply> {
        match reply {
            Ok(PeerReply::Stopped(why)) => Err(Unreachable::from_string(why).into()),
            Ok(PeerReply::Refused(why)) => Err(NetworkError::from_string(why).into()),
            Ok(reply) => Ok(reply),
            Err(PeerError::Timeout { after, .. }) => {
                Err(Timeout { action, id: self.own, target: self.to.node, timeout: after }.into())
            }
            Err(error @ (PeerError::Unreachable { .. } | PeerError::Refused { .. })) => {
                Err(Unreachable::new(&error).into())
            }
            Err(error @ PeerError::Malformed { .. }) => Err(NetworkError::new(&error).into()),
        }
    }
}

fn another_kind<T>() -> Rpc<T> {
    Err(NetworkError::from_string("the peer's reply has an unexpected type").into())
}

/// The number of `entries` that go into one message: as many as fit below the target size, but at least one.
fn entries_that_fit(entries: &[crate::raft_types::Entry]) -> usize {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        let before = bytes;
        bytes += match &entry.payload {
            EntryPayload::Normal(payload) => payload.0.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        };
        before < APPEND_BYTES_TARGET
    });
    fit.count().max(1)
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        self.append(rpc, option, false).await
    }

    /// Sends several appends at the same time. The peer receives and answers them in order.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let client: &'s PeerClient = self;
        let appends = input.enumerate();
        let appends =
            appends.map(move |(number, rpc)| client.append_one_of_many(number, rpc, option.clone()));
        let answers = appends.buffered(client.appends_at_once);
        // Once an append is not fully accepted, the later ones are invalid, and Raft decides again what to send.
        let answers = futures::stream::unfold(Some(answers.boxed()), |answers| async move {
            let mut answers = answers?;
            let (answer, goes_on) = answers.next().await?;
            Some((answer, goes_on.then_some(answers)))
        });
        Box::pin(async move { Ok(answers.boxed()) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        match self.call(RPCTypes::Vote, PeerRequest::Vote(rpc), option.soft_ttl()).await? {
            PeerReply::Vote(response) => Ok(response),
            _ => another_kind(),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        match self.call(RPCTypes::Vote, PeerRequest::PreVote(rpc), option.soft_ttl()).await? {
            PeerReply::Vote(response) => Ok(response),
            _ => another_kind(),
        }
    }

    /// Sends the snapshot in chunks. The peer must store each chunk before the next one is sent.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotBytes>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // openraft does not limit the whole transfer, so the timeout applies to each chunk.
        let send = self.send_pieces(vote, snapshot, option.hard_ttl());
        tokio::select! {
            result = send => Ok(result?),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let request = PeerRequest::TransferLeader(rpc);
        match self.call(RPCTypes::TransferLeader, request, option.soft_ttl()).await? {
            PeerReply::TransferLeader(response) => Ok(response),
            _ => another_kind(),
        }
    }
}

impl PeerClient {
    async fn append(
        &self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
        in_order: bool,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let within = if rpc.entries.is_empty() { option.soft_ttl() } else { self.append_within };
        let fit = entries_that_fit(&rpc.entries);
        rpc.entries.truncate(fit);
        let previous = rpc.prev_log_id;
        let last = rpc.last_log_id();
        let request = PeerRequest::Append(rpc);
        let reply = match in_order {
            true => self.transport.call_in_order(&self.to, request, within).await,
            false => self.transport.call(&self.to, request, within).await,
        };
        match self.read_reply(RPCTypes::AppendEntries, reply)? {
            PeerReply::Append(reply) => reply.into_result(previous, last).map_or_else(another_kind, Ok),
            _ => another_kind(),
        }
    }

    /// Returns the result of one append, and whether later ones are valid. A heartbeat is alone in its stream and
    /// waits behind no entries.
    async fn append_one_of_many(
        &self,
        number: usize,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> (Rpc<AppendResult<TypeConfig>>, bool) {
        let last = rpc.last_log_id();
        let in_order = number > 0 || !rpc.entries.is_empty();
        match self.append(rpc, option, in_order).await {
            // The peer accepted the previous append, so it must have received them out of order. Raft would mistake
            // this conflict for a lost log.
            Ok(Err(AppendError::Conflict { .. })) if number > 0 => (
                Err(NetworkError::from_string("the peer received entries in a different order").into()),
                false,
            ),
            Ok(answer) => {
                let is_whole = answer == Ok(last);
                (Ok(answer), is_whole)
            }
            Err(error) => (Err(error), false),
        }
    }

    /// Starts with the first chunk. A peer that has more of this snapshot from an interrupted transfer replies with its
    /// offset.
    async fn send_pieces(
        &self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotBytes>,
        within: Duration,
    ) -> Rpc<SnapshotResponse<TypeConfig>> {
        let (meta, data) = (snapshot.meta, snapshot.snapshot);
        let (total, mut offset) = (data.total(), 0);
        let stands_at = meta.last_log_id.map_or(0, |log_id| log_id.index);
        let transfer = from_disk(&data, |data| Ok(data.name())).await?;
        loop {
            self.transfers.moved(self.to.node, stands_at);
            let piece = from_disk(&data, move |data| data.piece(offset, SNAPSHOT_CHUNK_BYTES)).await?;
            let end = offset + piece.len() as u64;
            let chunk = SnapshotChunk { transfer, vote, meta: meta.clone(), offset, total, data: piece };
            // The peer acknowledges the last chunk only after installing the snapshot. A sender that timed out earlier
            // would send everything again.
            let within = if end == total { within.max(INSTALL_WITHIN) } else { within };
            match self.call(RPCTypes::InstallSnapshot, PeerRequest::Snapshot(chunk), within).await? {
                PeerReply::Snapshot(SnapshotReceipt::Installed(response)) => {
                    self.transfers.moved(self.to.node, stands_at);
                    return Ok(response);
                }
                PeerReply::Snapshot(SnapshotReceipt::Kept { offset: kept })
                    if kept >= end && kept < total =>
                {
                    if kept > end {
                        tracing::info!(
                            to = self.to.node,
                            kept,
                            total,
                            "resuming an interrupted snapshot transfer"
                        );
                    }
                    offset = kept;
                }
                PeerReply::Snapshot(SnapshotReceipt::Kept { .. }) => {
                    return Err(NetworkError::from_string("the peer lost a snapshot chunk").into());
                }
                _ => return another_kind(),
            }
        }
    }
}

/// Reads a snapshot on the blocking thread pool.
async fn from_disk<T: Send + 'static>(
    data: &SnapshotBytes,
    read: impl FnOnce(&SnapshotBytes) -> std::io::Result<T> + Send + 'static,
) -> Rpc<T> {
    let data = data.clone();
    let read = tokio::task::spawn_blocking(move || read(&data)).await;
    let unreadable = |error: std::io::Error| {
        tracing::error!(%error, "cannot read the snapshot to send");
        NetworkError::from_string(error.to_string()).into()
    };
    read.map_err(std::io::Error::other).and_then(|read| read).map_err(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::Reply;
    use crate::raft_types::{Entry, Payload, SnapshotMeta, log_id};

    fn entry(index: u64, bytes: usize) -> Entry {
        let payload = EntryPayload::Normal(Payload(bytes::Bytes::from(vec![0; bytes])));
        Entry { log_id: log_id(1, index), payload }
    }

    #[test]
    fn an_append_above_the_target_size_is_truncated_but_never_to_empty() {
        let small: Vec<_> = (1..=100).map(|n| entry(n, 100)).collect();
        assert_eq!(entries_that_fit(&small), 100);
        let large: Vec<_> = (1..=3).map(|n| entry(n, APPEND_BYTES_TARGET - 1)).collect();
        assert_eq!(entries_that_fit(&large), 2, "the one that crosses the target still goes");
        assert_eq!(entries_that_fit(&[entry(1, APPEND_BYTES_TARGET)]), 1);
        assert_eq!(entries_that_fit(&[]), 1);
    }

    /// A busy member with a slow disk: 20 s for each piece, five minutes until the whole snapshot is installed.
    struct SlowMember;

    impl PeerTransport for SlowMember {
        fn call<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
            let PeerRequest::Snapshot(chunk) = request else { panic!("{request:?}") };
            let end = chunk.offset + chunk.data.len() as u64;
            let (takes, receipt) = if end == chunk.total {
                (300, SnapshotReceipt::Installed(SnapshotResponse::new(chunk.vote)))
            } else {
                (20, SnapshotReceipt::Kept { offset: end })
            };
            Box::pin(async move {
                let work = tokio::time::sleep(Duration::from_secs(takes));
                let late = |_| PeerError::Timeout { node: to.node, after: within };
                tokio::time::timeout(within, work).await.map_err(late)?;
                Ok(PeerReply::Snapshot(receipt))
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_member_gets_the_full_timeout_per_chunk_and_longer_to_install() {
        let mut client = PeerClient {
            own: 1,
            to: PeerAddress { node: 2, address: String::new() },
            transport: Arc::new(SlowMember),
            appends_at_once: 1,
            append_within: Duration::ZERO,
            transfers: Transfers::default(),
        };
        let bytes = bytes::Bytes::from(vec![7; 2 * SNAPSHOT_CHUNK_BYTES + 1]);
        let snapshot =
            openraft::Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotBytes::Here(bytes) };
        let vote = Vote::new_committed(1, 1);
        // openraft's soft limit would be 18 s.
        let option = RPCOption::new(Duration::from_secs(24));
        client.full_snapshot(vote, snapshot, std::future::pending(), option).await.unwrap();
    }
}

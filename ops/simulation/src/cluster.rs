//! A simulated cluster: two nodes, one log, and a leader that may fail. The log is a plain list, because Raft has its
//! own tests. Each node has the real ingress and its own projector, which applies the log with its own delay.

use crate::chance::{Chance, SeededEntropy};
use crate::life::network_facts;
use events::batch::{Batch, BatchId, stamped};
use events::ids::{DeviceId, LogIndex, NodeId};
use events::keyring::{ClusterPublic, Keyring};
use events::time::Timestamp;
use events::vocabulary::{Event, OperationOrdered, Tick};
use nodes::auth_callout::{Login, Networks};
use nodes::config::Limits;
use nodes::feed::{FeedContent, FeedEntry};
use nodes::ingress::stepped::{SteppedIngress, apply};
use nodes::ingress::{IngressLimits, IngressParts};
use nodes::proposer::ProposeError;
use nodes::shared_projector::SharedProjector;
use platform::clock::Clock;
use platform::entropy::Entropy;
use platform::fake_clock::FakeClock;
use platform::shared_keyring::SharedKeyring;
use projector::{Change, Outcome, Outcomes, Projector, WantOperation};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::broadcast;

/// How long after a commit a follower applies an entry, in milliseconds.
pub(crate) const LAG_USUAL: u64 = 20;
/// One in each region.
pub(crate) const NODES: usize = 2;
/// The node ID for batches from operators and from the leader itself.
const OPERATORS: NodeId = 99;
/// Events of one batch, as in the import of a manifest.
const EVENTS_AT_ONCE: usize = 256;

pub(crate) struct Cluster {
    pub keyring: SharedKeyring,
    /// The kinds of event that the projector has accepted, if they are recorded.
    pub accepted: Option<BTreeSet<&'static str>>,
    /// The payloads of all entries from index 1 on, if they are recorded.
    pub recorded: Option<Vec<Vec<u8>>>,
    pub public: Arc<ClusterPublic>,
    pub nodes: Vec<Node>,
    /// None during an election.
    pub leader: Option<usize>,
    /// The payloads of all entries that were appended.
    pub logged_bytes: u64,
    clock: Arc<FakeClock>,
    entropy: Arc<SeededEntropy>,
    gate: bool,
    /// Entries that not all nodes have applied.
    log: VecDeque<Entry>,
    /// The number of entries before those in `log`.
    forgotten: LogIndex,
    stamp: Timestamp,
    /// The boot number of operators' batches. It is random, so that the projector does not treat them as duplicates.
    boot: u64,
    batches: u64,
    changes: broadcast::Receiver<Arc<FeedEntry>>,
}

struct Entry {
    committed: u64,
    payload: Vec<u8>,
}

pub(crate) struct Node {
    pub ingress: SteppedIngress,
    pub fold: SharedProjector,
    pub networks: Networks,
    /// Whether it is in the queue group.
    pub serves: bool,
    /// How long after its commit the node applies an entry, in milliseconds.
    pub lag: u64,
    applied: LogIndex,
    number: NodeId,
}

impl Cluster {
    pub fn new(
        keyring: &Arc<Keyring>,
        fold: &Projector,
        clock: &Arc<FakeClock>,
        chance: Chance,
        gate: bool,
    ) -> Self {
        let entropy = Arc::new(SeededEntropy::new(chance));
        let shared = SharedKeyring::new(Arc::clone(keyring));
        let (forgotten, stamp) = (fold.applied(), fold.stamp());
        let node = |number: usize| {
            let fold = SharedProjector::without_peers(fold.clone());
            let networks = Networks::new(fold.clone());
            let number = number as NodeId + 1;
            let parts = parts(&shared, &fold, &networks, clock, &entropy, number, gate);
            let ingress = SteppedIngress::new(parts);
            Node { ingress, fold, networks, serves: true, lag: LAG_USUAL, applied: forgotten, number }
        };
        let nodes: Vec<Node> = (0..NODES).map(node).collect();
        Cluster {
            keyring: shared,
            accepted: None,
            recorded: None,
            public: Arc::new(keyring.public()),
            changes: nodes[0].fold.feed().subscribe(None).live,
            nodes,
            leader: Some(0),
            logged_bytes: 0,
            clock: Arc::clone(clock),
            gate,
            log: VecDeque::new(),
            forgotten,
            stamp,
            boot: entropy.number(),
            batches: 0,
            entropy,
        }
    }

    /// Appends a batch as the leader does, and returns the leader's outcomes.
    pub fn append(&mut self, batch: &[u8]) -> Result<Outcomes, ProposeError> {
        let Some(leader) = self.leader else {
            return Err(ProposeError::Unavailable { why: "no leader".to_owned() });
        };
        self.stamp = self.stamp.max(self.clock.now());
        let (payload, index) = (stamped(self.stamp, batch), self.head() + 1);
        self.follow(leader, u64::MAX);
        let outcomes = apply(&self.nodes[leader].fold, index, &payload)
            .map_err(|error| ProposeError::Malformed { why: error.to_string() })?;
        if let Some(accepted) = &mut self.accepted
            && let Ok(batch) = events::batch::access(batch)
        {
            for (event, outcome) in batch.decode_events().flatten().zip(&outcomes.events) {
                if !matches!(
                    outcome,
                    Outcome::Declined(_) | Outcome::Refused(_) | Outcome::Duplicate | Outcome::Raced { .. }
                ) {
                    accepted.insert(event.name());
                }
            }
        }
        self.nodes[leader].applied = index;
        self.recorded.iter_mut().for_each(|entries| entries.push(payload.clone()));
        self.logged_bytes += payload.len() as u64;
        self.log.push_back(Entry { committed: self.clock.monotonic_millis(), payload });
        Ok(outcomes)
    }

    /// Lets a node apply the entries that were committed until `up_to`. Returns whether there were any.
    #[allow(clippy::expect_used, reason = "the leader applied it before")]
    pub fn follow(&mut self, node: usize, up_to: u64) -> bool {
        let Node { fold, applied, .. } = &mut self.nodes[node];
        let before = *applied;
        for entry in self.log.iter().skip((before - self.forgotten) as usize) {
            if entry.committed > up_to {
                break;
            }
            *applied += 1;
            apply(fold, *applied, &entry.payload).expect("what one node applied the other can apply");
        }
        let is_behind = *applied == before;
        while self.nodes.iter().all(|node| node.applied > self.forgotten) {
            self.log.pop_front();
            self.forgotten += 1;
        }
        !is_behind
    }

    /// When a node applies its next entry.
    pub fn follows_at(&self, node: usize) -> Option<u64> {
        let Node { applied, lag, .. } = &self.nodes[node];
        self.log.get((applied - self.forgotten) as usize).map(|entry| entry.committed + lag)
    }

    /// This node leads from now on, once it has applied every committed entry.
    pub fn elect(&mut self, node: usize) {
        self.follow(node, u64::MAX);
        self.leader = Some(node);
    }

    /// Restarts a node. It keeps its projector, as if restored from disk, and loses everything else.
    pub fn restart(&mut self, node: usize) {
        let Node { fold, networks, number, .. } = &self.nodes[node];
        let parts = parts(&self.keyring, fold, networks, &self.clock, &self.entropy, *number, self.gate);
        self.nodes[node].ingress = SteppedIngress::new(parts);
    }

    /// Commits events of operators or of the leader itself.
    #[allow(clippy::expect_used, reason = "the events are the simulation's own")]
    pub fn commit(&mut self, events: &[Event]) {
        for part in events.chunks(EVENTS_AT_ONCE) {
            self.batches += 1;
            let mut batch = Batch::new(BatchId { node: OPERATORS, boot: self.boot, counter: self.batches });
            part.iter().for_each(|event| batch.push(event).expect("a short event"));
            let bytes = batch.encode().expect("a short batch");
            let _unless_nobody_leads = self.append(&bytes);
        }
    }

    /// Does the leader's own work: issues the commands that policies request, or else commits a timestamp.
    pub fn lead(&mut self) {
        let Some(leader) = self.leader else { return };
        let wanted = self.nodes[leader].fold.read(|fold| fold.wanted_operations());
        let order = |want: WantOperation| {
            let WantOperation { kind, device, cause, expires } = want;
            OperationOrdered { kind, device, cause, expires }.into()
        };
        let mut events: Vec<Event> = wanted.into_iter().map(order).collect();
        if events.is_empty() {
            events.push(Tick {}.into());
        }
        self.commit(&events);
    }

    /// The changes since the last call, from the first node.
    pub fn changes(&mut self) -> Vec<Change> {
        let mut all = Vec::new();
        loop {
            match self.changes.try_recv() {
                Ok(changed) => {
                    if let FeedContent::Changes { changes, .. } = &changed.content {
                        all.extend(changes.iter().cloned());
                    }
                }
                Err(broadcast::error::TryRecvError::Lagged(_)) => {}
                Err(_) => return all,
            }
        }
    }

    /// A terminal logs in at NATS, and every node learns its network.
    pub fn note_login(&self, device: DeviceId, network: [u8; 8]) {
        let login = Login { device, network, facts: network_facts(network) };
        self.nodes.iter().for_each(|node| node.networks.note(&[login]));
    }

    /// Reads the leader's projector, which has applied every committed entry.
    pub fn read<T>(&self, reader: impl FnOnce(&Projector) -> T) -> T {
        self.nodes[self.leader.unwrap_or(0)].fold.read(reader)
    }

    fn head(&self) -> LogIndex {
        self.forgotten + self.log.len() as LogIndex
    }
}

fn parts(
    keyring: &SharedKeyring,
    fold: &SharedProjector,
    networks: &Networks,
    clock: &Arc<FakeClock>,
    entropy: &Arc<SeededEntropy>,
    node: NodeId,
    gate: bool,
) -> IngressParts {
    IngressParts {
        projector: fold.clone(),
        keyring: keyring.clone(),
        networks: gate.then(|| networks.clone()),
        clock: Arc::clone(clock) as Arc<dyn Clock>,
        entropy: Arc::clone(entropy) as Arc<dyn Entropy>,
        node,
        limits: IngressLimits { gate, ..IngressLimits::from(&LIMITS) },
    }
}

/// The default limits of a node.
pub(crate) const LIMITS: Limits = Limits {
    history_age_min_ms: 30 * events::time::DAY_MILLIS,
    expiry_delay_ms: 3 * events::time::DAY_MILLIS,
    heartbeat_ms: 60_000,
    queue_messages: 16_384,
    parked_per_source: 256,
    sessions_kept: 131_072,
    activations_parallel: 2,
    disk_reserve_bytes: 0,
    checkpoint_ms: 0,
    expect_backups: false,
    danger_explain_refusals: false,
    danger_disable_fencing: false,
    adopt_shipped: true,
    logins_per_second: None,
};

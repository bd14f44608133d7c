//! Baseline (d): muster's workload on JetStream. Encrypted heartbeats go into a three-replica stream that fsyncs every
//! message, and a consumer ([`super::judge`]) decrypts, validates and answers them.

use super::Plan;
use super::jetstream::Servers;
use super::judge::{EPOCH, session_of};
use super::load::{Pace, Request, Run, WORKERS, Worker, connections_of, open, send};
use super::report::Measurement;
use super::servers::{connect, spawn_self};
use anyhow::{Context as _, Result, ensure};
use async_nats::Subject;
use bytes::Bytes;
use events::ids::{DeviceId, Sequence};
use events::vocabulary::heartbeat::HeartbeatBody;
use ops_demo::children::Child;
use protocol::envelope::heartbeat::HeartbeatHead;
use protocol::envelope::{HeartbeatStatus, RequestDigest, SessionKeys};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Heartbeats go to `judged.<worker>.<connection>.<device>`. The answer to each goes to the same tokens below `verdicts`,
/// followed by its sequence, since JetStream does not keep the inbox of a message.
pub const SUBJECT: &str = "judged";
pub const INBOX: &str = "verdicts";
pub const STREAM: &str = "JUDGED";
const FIRST_WITHIN: Duration = Duration::from_secs(30);

pub struct Pipeline {
    workers: Vec<Worker>,
    /// By worker.
    fleets: Vec<Fleet>,
    _judge: Child,
}

/// The terminals of one worker.
struct Fleet {
    terminals: Vec<Terminal>,
    /// The last sequence number that was sent. The terminals share one counter, so that a sequence number identifies
    /// one request.
    sequence: Sequence,
}

struct Terminal {
    device: DeviceId,
    keys: SessionKeys,
    over: usize,
    /// `<worker>.<connection>.<device>`
    who: String,
}

impl Pipeline {
    /// Starts the consumer, and sends one heartbeat of every terminal, so that it knows all sessions.
    pub async fn start(servers: &Servers, plan: &Plan, dir: &Path) -> Result<Self> {
        let url = servers.create_stream(STREAM, &format!("{SUBJECT}.>"), false).await?;
        let inbox = |worker, connection| format!("{INBOX}.{worker}.{connection}.>");
        let workers = open(plan.connections, |_, _| connect(&url), inbox).await?;
        let judge = spawn_self("--judge", &url, dir)?;
        let fleets = (0..WORKERS).map(|worker| Fleet::new(worker, plan)).collect();
        let mut pipeline = Pipeline { workers, fleets, _judge: judge };
        let lists: Vec<_> = pipeline.fleets.iter().map(|fleet| fleet.seal(fleet.terminals.len())).collect();
        let sent = pipeline.send(&lists, Pace::Window(lists[0].len(), FIRST_WITHIN)).await?;
        let answered = sent.results.iter().flat_map(|sent| &sent.answers).flatten().count();
        ensure!(answered == plan.terminals as usize, "the pipeline's consumer answered {answered} terminals");
        Ok(pipeline)
    }

    pub async fn measure(&mut self, plan: &Plan, pace: Pace) -> Result<Measurement> {
        let count = plan.requests_max / 2 / WORKERS;
        let lists: Vec<_> = self.fleets.iter().map(|fleet| fleet.seal(count)).collect();

        let sent = self.send(&lists, pace).await?;

        Ok(Measurement::of(sent, |worker, number, answer| {
            self.fleets[worker].check(number, &lists[worker][number].payload, answer)
        }))
    }

    async fn send(&mut self, lists: &[Arc<Vec<Request>>], pace: Pace) -> Result<Run> {
        let sent = send(&mut self.workers, lists, pace).await?;
        for (fleet, sent) in self.fleets.iter_mut().zip(&sent.results) {
            fleet.sequence += u32::try_from(sent.count).context("too many heartbeats")?;
        }
        Ok(sent)
    }
}

impl Fleet {
    fn new(worker: usize, plan: &Plan) -> Self {
        let connections = connections_of(worker, plan.connections);
        let own = (worker..plan.terminals as usize).step_by(WORKERS);
        let terminal = |(at, number): (usize, usize)| {
            let mut id = [0; 16];
            id[..8].copy_from_slice(&(number as u64).to_le_bytes());
            let (device, over) = (DeviceId::from_bytes(id), at % connections);
            Terminal { device, keys: session_of(device), over, who: format!("{worker}.{over}.{device}") }
        };
        Fleet { terminals: own.enumerate().map(terminal).collect(), sequence: Sequence(0) }
    }

    /// Encrypts the next heartbeats round-robin: one for each terminal, then the next for each.
    fn seal(&self, count: usize) -> Arc<Vec<Request>> {
        let seal = |(sequence, terminal): (Sequence, &Terminal)| {
            let Terminal { device, keys, over, who } = terminal;
            let head =
                HeartbeatHead { device: *device, epoch: EPOCH, sequence, acked: sequence - 1, seen: 0 };
            Request {
                over: *over,
                subject: Subject::from(format!("{SUBJECT}.{who}")),
                reply: Subject::from(format!("{INBOX}.{who}.{sequence}")),
                payload: Bytes::from(keys.seal_heartbeat(&head, &HeartbeatBody::default())),
            }
        };
        Arc::new(
            (self.sequence.0 + 1..)
                .map(Sequence)
                .zip(self.terminals.iter().cycle())
                .take(count)
                .map(seal)
                .collect(),
        )
    }

    fn check(&self, number: usize, heartbeat: &[u8], answer: &[u8]) -> Result<(), String> {
        let keys = &self.terminals[number % self.terminals.len()].keys;
        let verdict = keys.open_verdict(&RequestDigest::of(heartbeat), answer).map_err(|e| e.to_string())?;
        match verdict.status {
            HeartbeatStatus::Committed => Ok(()),
            other @ (HeartbeatStatus::Retried | HeartbeatStatus::EpochStale) => Err(other.to_string()),
        }
    }
}

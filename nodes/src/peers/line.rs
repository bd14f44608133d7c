//! The client side of a peer stream. It multiplexes concurrent calls, and matches answers to calls by number.
//!
//! A stream per call would cost both ends three frames per message and the stream setup. A shared stream pays that cost
//! once.
//!
//! Invariants: a call is answered at most once. When the stream fails, all pending calls fail, and later ones fail
//! immediately.

use super::codec::{PeerResponse, encode_call, number_call, split_answer};
use super::message::{PeerReply, PeerRequest, decode};
use super::{PeerError, chain};
use bytes::Bytes;
use events::ids::NodeId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

/// Calls that may wait to be written; further callers wait, within their own time limit.
const UNWRITTEN_MAX: usize = 64;

/// One stream to one peer, closed on drop.
pub(super) struct PeerStream {
    node: NodeId,
    calls: mpsc::Sender<Bytes>,
    waiting: Arc<Mutex<PendingCalls>>,
}

/// The calls awaiting answers, or the reason that the stream failed.
struct PendingCalls {
    next: u64,
    answers: HashMap<u64, oneshot::Sender<PeerResponse>>,
    broken: Option<String>,
}

impl PeerStream {
    /// Returns a new handle and the stream of its outgoing calls, which the caller then connects.
    pub fn new(node: NodeId) -> (Self, impl Stream<Item = Bytes> + Send + 'static) {
        let (calls, unwritten) = mpsc::channel(UNWRITTEN_MAX);
        let waiting = PendingCalls { next: 0, answers: HashMap::new(), broken: None };
        (PeerStream { node, calls, waiting: Arc::new(Mutex::new(waiting)) }, ReceiverStream::new(unwritten))
    }

    /// Passes each of `answers` to its call, until the stream ends.
    pub fn listen(&self, mut answers: Streaming<Bytes>) {
        let waiting = Arc::clone(&self.waiting);
        tokio::spawn(async move {
            let why = loop {
                match answers.message().await {
                    Ok(Some(answer)) => {
                        let Some((number, answer)) = split_answer(answer) else {
                            break "it sent a malformed response".to_owned();
                        };
                        let waiter = waiting.lock().answers.remove(&number);
                        if let Some(waiter) = waiter {
                            let _ = waiter.send(answer);
                        }
                    }
                    Ok(None) => break "it closed the connection".to_owned(),
                    Err(status) => break ended(&status),
                }
            };
            let mut waiting = waiting.lock();
            waiting.broken = Some(why);
            // Dropping the senders ends all waiting calls.
            waiting.answers = HashMap::new();
        });
    }

    pub fn is_broken(&self) -> bool {
        self.waiting.lock().broken.is_some()
    }

    /// Sends a call, and waits until it is answered or the stream fails.
    pub async fn call(&self, request: &PeerRequest) -> Result<PeerReply, PeerError> {
        let node = self.node;
        let malformed = |why: String| PeerError::Malformed { node, why };
        let call = encode_call(request).map_err(|e| malformed(e.to_string()))?;
        let (number, answered) = self.wait_for_answer()?;
        let _gives_up = CallGuard { waiting: &self.waiting, number };
        if self.calls.send(number_call(call, number)).await.is_err() {
            return Err(self.broken());
        }
        match answered.await {
            Ok(PeerResponse::Reply(reply)) => decode(&reply).map_err(|e| malformed(e.to_string())),
            Ok(PeerResponse::Malformed(why)) => Err(malformed(why)),
            Err(_) => Err(self.broken()),
        }
    }

    fn wait_for_answer(&self) -> Result<(u64, oneshot::Receiver<PeerResponse>), PeerError> {
        let mut waiting = self.waiting.lock();
        if waiting.broken.is_some() {
            drop(waiting);
            return Err(self.broken());
        }
        let (answer, answered) = oneshot::channel();
        let number = waiting.next;
        waiting.next += 1;
        waiting.answers.insert(number, answer);
        Ok((number, answered))
    }

    fn broken(&self) -> PeerError {
        let why = self.waiting.lock().broken.clone();
        PeerError::Unreachable {
            node: self.node,
            why: why.unwrap_or_else(|| "the connection was lost".to_owned()),
        }
    }
}

fn ended(status: &Status) -> String {
    format!("the connection was lost: {}", chain(status))
}

/// Removes the call from the waiting ones, however it ended, since its answer may still arrive.
struct CallGuard<'a> {
    waiting: &'a Mutex<PendingCalls>,
    number: u64,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.waiting.lock().answers.remove(&self.number);
    }
}

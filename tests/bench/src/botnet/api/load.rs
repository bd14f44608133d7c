//! Open-loop load: the terminals of a group send in turn on a fixed schedule, even while their earlier requests wait.

use crate::authorizer::http::{Connection, NO_RESPONSE};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

pub struct Sample {
    terminal: usize,
    /// The scheduled time, from which the latency counts.
    pub due: Instant,
    pub latency: Duration,
    /// The status and the reason, unless the status was 200.
    pub failure: Option<String>,
}

/// Dropping it closes the connections of the requests in flight.
pub struct Load {
    samples: Arc<Mutex<Vec<Sample>>>,
    end: Arc<OnceLock<Instant>>,
    task: JoinSet<()>,
}

impl Load {
    /// `requests` has one request for each terminal, which sends it once in each `period`, on a new connection.
    pub fn start(address: SocketAddr, requests: Vec<Bytes>, period: Duration) -> Self {
        let mut load = Load { samples: Arc::default(), end: Arc::default(), task: JoinSet::new() };
        let (samples, end, began) = (load.samples.clone(), load.end.clone(), Instant::now());
        load.task.spawn(async move {
            let mut in_flight = JoinSet::new();
            for (number, (terminal, request)) in (0..).zip(requests.iter().cloned().enumerate().cycle()) {
                let due = began + period * number / requests.len() as u32;
                tokio::time::sleep_until(due.into()).await;
                if end.get().is_some_and(|end| due >= *end) {
                    break;
                }
                while in_flight.try_join_next().is_some() {}
                let samples = samples.clone();
                in_flight.spawn(async move {
                    let (status, body) = Connection::new(address).send(&request).await;
                    let (latency, failure) = (due.elapsed(), failure(status, &body));
                    samples.lock().push(Sample { terminal, due, latency, failure });
                });
            }
            in_flight.join_all().await;
        });
        load
    }

    /// The number of terminals that have had a successful request.
    pub fn terminals_served(&self) -> usize {
        let samples = self.samples.lock();
        let served = samples.iter().filter(|sample| sample.failure.is_none());
        served.map(|sample| sample.terminal).collect::<BTreeSet<_>>().len()
    }

    /// Stops sending, and waits for the requests in flight.
    pub async fn finish(mut self) -> Vec<Sample> {
        self.end.get_or_init(Instant::now);
        self.task.join_next().await;
        self.abort()
    }

    /// Stops sending, and discards the requests in flight.
    pub fn abort(self) -> Vec<Sample> {
        std::mem::take(&mut self.samples.lock())
    }
}

fn failure(status: u16, body: &[u8]) -> Option<String> {
    match status {
        200 => None,
        NO_RESPONSE => Some("no response".to_owned()),
        _ => {
            let body: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
            Some(body["error"].as_str().map_or(status.to_string(), |reason| format!("{status} {reason}")))
        }
    }
}

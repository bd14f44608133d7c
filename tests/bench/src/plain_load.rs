//! Sends dummy requests of the size of a heartbeat to the echo and JetStream baselines.

use super::Plan;
use super::load::{Pace, Request, WORKERS, Worker, connections_of, open, send};
use super::processes::MemoryMark;
use super::report::Measurement;
use super::servers::connect_terminal;
use anyhow::Result;
use async_nats::{ConnectOptions, Subject};
use bytes::Bytes;
use protocol::envelope::heartbeat::HEARTBEAT_BYTES;
use std::path::Path;
use std::sync::Arc;

pub struct PlainLoad {
    pub before_connections: MemoryMark,
    pub workers: Vec<Worker>,
    subject: Subject,
    is_good: fn(&[u8]) -> bool,
}

impl PlainLoad {
    /// `is_good` checks each answer.
    pub async fn open(
        url: &str,
        authority: Option<&Path>,
        plan: &Plan,
        subject: &str,
        is_good: fn(&[u8]) -> bool,
    ) -> Result<Self> {
        let inbox = |worker, connection| format!("answers.{worker}.{connection}.*");
        let connect = |_, _| connect_terminal(ConnectOptions::new(), url, authority);
        Ok(PlainLoad {
            before_connections: MemoryMark::now(),
            workers: open(plan.connections, connect, inbox).await?,
            subject: subject.into(),
            is_good,
        })
    }

    pub async fn measure(&mut self, plan: &Plan, pace: Pace) -> Result<Measurement> {
        let payload = Bytes::from(vec![7; HEARTBEAT_BYTES]);
        let list = |worker| {
            let connections = connections_of(worker, plan.connections);
            let request = |number| {
                let over = number % connections;
                let reply = format!("answers.{worker}.{over}.{number}").into();
                Request { over, subject: self.subject.clone(), reply, payload: payload.clone() }
            };
            Arc::new(
                (0..pace.requests_max().unwrap_or(plan.requests_max).div_ceil(WORKERS))
                    .map(request)
                    .collect(),
            )
        };
        let lists: Vec<_> = (0..WORKERS).map(list).collect();
        let run = send(&mut self.workers, &lists, pace).await?;
        let text = |answer: &[u8]| String::from_utf8_lossy(answer).chars().take(80).collect();
        Ok(Measurement::of(
            run,
            |_, _, answer| if (self.is_good)(answer) { Ok(()) } else { Err(text(answer)) },
        ))
    }
}

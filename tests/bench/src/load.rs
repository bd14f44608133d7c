//! The load generator. It sends prepared requests either with a fixed number in flight (a window) or at a fixed rate.
//!
//! Each of its few workers is a task with a share of the NATS connections. It needs no task, timer or allocation per
//! request beyond those of the NATS client. It stores the replies, and checks them after the measurement.

use super::processes::CpuMark;
use anyhow::{Context as _, Result, ensure};
use async_nats::{Client, Subject, Subscriber};
use bytes::Bytes;
use futures::stream::{SelectAll, TryStreamExt as _, iter, select_all};
use futures::{FutureExt as _, StreamExt as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// Workers of the load generator, the same number for every system.
pub const WORKERS: usize = 2;
/// Connections that are opened at the same time.
const OPENING: usize = 32;
const OPEN_WITHIN: Duration = Duration::from_mins(1);

/// The time limit for an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(1);

/// One request, ready to be sent.
#[derive(Clone)]
pub struct Request {
    /// The index of the worker's connection that sends it.
    pub over: usize,
    pub subject: Subject,
    /// Ends with `.<number>`. The requests of a list have consecutive numbers.
    pub reply: Subject,
    pub payload: Bytes,
}

/// The connections of one worker, and the answers that arrive on them.
pub struct Worker {
    pub clients: Vec<Client>,
    pub answers: SelectAll<Subscriber>,
}

/// How the workers send.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// Closed loop: keeps this many requests in flight for this duration.
    Window(usize, Duration),
    /// Open loop: sends this many requests per second for this duration, regardless of the replies.
    PerSecond(f64, Duration),
}

impl Pace {
    /// The maximum number of requests that this pace sends; `None` if that depends on the replies.
    pub fn requests_max(self) -> Option<usize> {
        match self {
            Pace::Window(..) => None,
            Pace::PerSecond(rate, within) => Some((rate * within.as_secs_f64()).ceil() as usize),
        }
    }
}

/// The result of one [`send`].
pub struct Run {
    /// By worker.
    pub results: Vec<WorkerResult>,
    /// Cores used, by process.
    pub cpu_cores: BTreeMap<String, f64>,
}

/// The results of one worker's requests.
pub struct WorkerResult {
    /// How many of the requests were sent.
    pub count: usize,
    /// The answer to each request; none without one.
    pub answers: Vec<Option<TimedReply>>,
    pub began: Instant,
    pub ended: Instant,
}

pub struct TimedReply {
    pub payload: Bytes,
    /// The time from the request's scheduled send time to the reply.
    pub after: Duration,
    pub at: Instant,
}

/// Opens `connections` in all, shared among the workers. `connect` opens a worker's connection, and `inbox` names the subject
/// of its answers.
pub async fn open<C: Future<Output = Result<Client>>>(
    connections: usize,
    connect: impl Fn(usize, usize) -> C,
    inbox: impl Fn(usize, usize) -> String,
) -> Result<Vec<Worker>> {
    let mut workers = Vec::with_capacity(WORKERS);
    for worker in 0..WORKERS {
        let opening = (0..connections_of(worker, connections)).map(|number| {
            let (connecting, inbox) = (connect(worker, number), inbox(worker, number));
            async move {
                let client = connecting.await?;
                let answers = client.subscribe(inbox).await.context("subscribing to answers")?;
                timeout(OPEN_WITHIN, client.flush()).await.context("a connection does not open")??;
                Ok::<_, anyhow::Error>((client, answers))
            }
        });
        let opened: Vec<_> = iter(opening).buffered(OPENING).try_collect().await?;
        let (clients, answers): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        workers.push(Worker { clients, answers: select_all(answers) });
    }
    Ok(workers)
}

/// Closes all connections while their server runs. Without it they would try to connect again for ever, and take open files and CPU
/// from the next system.
pub async fn close(workers: &mut Vec<Worker>) -> Result<()> {
    let open_files = || Ok::<_, std::io::Error>(std::fs::read_dir("/proc/self/fd")?.count());
    let connections: usize = workers.iter().map(|worker| worker.clients.len()).sum();
    let left = open_files()?.saturating_sub(connections) + OPENING;
    workers.clear();
    ops_demo::wait::until("the connections are closed", OPEN_WITHIN, || Ok(open_files()? <= left)).await
}

/// How many of `connections` belong to `worker`.
pub fn connections_of(worker: usize, connections: usize) -> usize {
    (worker..connections).step_by(WORKERS).len()
}

/// All workers send at once; `requests` has one list for each.
pub async fn send(workers: &mut Vec<Worker>, requests: &[Arc<Vec<Request>>], pace: Pace) -> Result<Run> {
    ensure!(workers.len() == requests.len(), "one list of requests for each worker");
    let (share, mark) = (workers.len(), CpuMark::now());
    let tasks = workers.drain(..).zip(requests.iter().cloned()).zip(0..).map(|((worker, requests), turn)| {
        tokio::spawn(async move {
            match pace {
                Pace::Window(window, within) => {
                    windowed(worker, &requests, (window / share).max(1), within).await
                }
                Pace::PerSecond(rate, within) => {
                    // The workers take turns, so that requests do not arrive in pairs.
                    tokio::time::sleep(Duration::from_secs_f64(f64::from(turn) / rate.max(1.0))).await;
                    paced(worker, &requests, rate / share as f64, within).await
                }
            }
        })
    });
    let mut results = Vec::new();
    for task in tasks.collect::<Vec<_>>() {
        let (worker, result) = task.await.context("a task of the load generator")??;
        workers.push(worker);
        results.push(result);
    }
    Ok(Run { results, cpu_cores: mark.cores_since() })
}

struct RequestTable {
    /// The number of the first request.
    first: usize,
    due: Vec<Instant>,
    answers: Vec<Option<TimedReply>>,
    answered: usize,
}

impl RequestTable {
    fn new(requests: &[Request]) -> Self {
        RequestTable {
            first: requests.first().and_then(|request| number_of(request.reply.as_str())).unwrap_or(0),
            due: Vec::with_capacity(requests.len()),
            answers: requests.iter().map(|_| None).collect(),
            answered: 0,
        }
    }

    /// Records a reply. Late replies to earlier measurements also carry request numbers, so only replies to this
    /// measurement's unanswered requests count.
    fn note(&mut self, message: async_nats::Message) {
        let number = number_of(message.subject.as_str()).and_then(|number| number.checked_sub(self.first));
        let Some(number) = number else { return };
        let (Some(&due), Some(place)) = (self.due.get(number), self.answers.get_mut(number)) else { return };
        if place.is_none() {
            let at = Instant::now();
            *place = Some(TimedReply { payload: message.payload, after: at.duration_since(due), at });
            self.answered += 1;
        }
    }

    fn in_flight(&self) -> usize {
        self.due.len() - self.answered
    }

    fn close(self, began: Instant) -> WorkerResult {
        let ended = self.answers.iter().flatten().map(|answer| answer.at).max().unwrap_or_else(Instant::now);
        WorkerResult { count: self.due.len(), answers: self.answers, began, ended }
    }
}

impl Worker {
    pub async fn publish(&self, request: &Request) -> Result<()> {
        let Request { over, subject, reply, payload } = request.clone();
        self.clients[over].publish_with_reply(subject, reply, payload).await.context("publishing a request")
    }
}

async fn windowed(
    mut worker: Worker,
    requests: &[Request],
    window: usize,
    within: Duration,
) -> Result<(Worker, WorkerResult)> {
    let mut table = RequestTable::new(requests);
    let began = Instant::now();
    let last = began + within;
    let mut open = true;
    loop {
        while open && table.in_flight() < window {
            let now = Instant::now();
            let Some(request) = requests.get(table.due.len()).filter(|_| now < last) else {
                open = false;
                break;
            };
            table.due.push(now);
            worker.publish(request).await?;
        }
        if table.in_flight() == 0 {
            break;
        }
        let Ok(first) = timeout(ANSWER_WITHIN, worker.answers.next()).await else { break };
        table.note(first.context("the connection was closed")?);
        while let Some(Some(message)) = worker.answers.next().now_or_never() {
            table.note(message);
        }
    }
    Ok((worker, table.close(began)))
}

async fn paced(
    mut worker: Worker,
    requests: &[Request],
    rate: f64,
    within: Duration,
) -> Result<(Worker, WorkerResult)> {
    let mut table = RequestTable::new(requests);
    let began = Instant::now();
    let mut tick = tokio::time::interval(TICK);
    while table.due.len() < requests.len() && began.elapsed() < within {
        tokio::select! {
            _ = tick.tick() => {
                let due = (began.elapsed().as_secs_f64() * rate).ceil() as usize;
                while table.due.len() < due.min(requests.len()) {
                    // Latency includes any delay in the load generator.
                    let due_at = began + Duration::from_secs_f64(table.due.len() as f64 / rate);
                    let number = table.due.len();
                    table.due.push(due_at);
                    worker.publish(&requests[number]).await?;
                }
            }
            message = worker.answers.next() => {
                table.note(message.context("the connection was closed")?);
                while let Some(Some(message)) = worker.answers.next().now_or_never() {
                    table.note(message);
                }
            }
        }
    }
    while table.in_flight() > 0 {
        let Ok(message) = timeout(ANSWER_WITHIN, worker.answers.next()).await else { break };
        table.note(message.context("the connection was closed")?);
    }
    Ok((worker, table.close(began)))
}

/// The last token of a subject.
pub fn number_of(subject: &str) -> Option<usize> {
    subject.rsplit('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_names_its_request() {
        assert_eq!(number_of("_INBOX_dev_0.one.17"), Some(17));
        assert_eq!(number_of("_INBOX_dev_0.one.x"), None);
    }

    #[test]
    fn every_connection_belongs_to_one_worker() {
        for connections in WORKERS..10 {
            let all: usize = (0..WORKERS).map(|worker| connections_of(worker, connections)).sum();
            assert_eq!(all, connections);
        }
    }
}

//! The task that keeps the terminal connected. It sends requests, passes replies on, and detects a dead connection.
//!
//! A missing reply alone never closes the connection. While the cluster is down, nobody can log in again, so the link asks
//! the NATS server itself with a ping.

use super::connection::Connection;
use super::error::ConnectError;
use super::home_server::{HomeSearch, Route};
use super::schedule::{Disconnect, Schedule};
use crate::platform::boot_clock::{Instant, sleep_until, sleep_until_some};
use crate::platform::entropy::Entropy;
use async_nats::{HeaderMap, Message, StatusCode};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use rand_core::Rng as _;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The link pings the server if it has received nothing for this long after a request.
const PING_AFTER: Duration = Duration::from_secs(5);
/// Long enough for a mobile link that stalls, and for a server under load.
const PONG_TIMEOUT: Duration = Duration::from_secs(30);
/// Applies while a customer may be waiting.
const PONG_TIMEOUT_URGENT: Duration = Duration::from_secs(10);
/// A metered connection stays open for this long after its last request.
const LINGER: Duration = Duration::from_secs(15);
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
const REPLIES_MAX: usize = 64;

#[derive(Clone)]
pub struct Request {
    pub subject: String,
    pub reply: String,
    pub headers: Option<HeaderMap>,
    pub payload: Bytes,
}

pub enum Signal {
    /// Replaces the previous request of this kind, and is sent on each new connection until it is answered.
    SendUntilAnswered(Request),
    /// Is dropped if there is no connection.
    SendOnce(Request),
    /// Is sent once, as soon as there is a connection. Replaces the previous request of this kind.
    SendWhenConnected(Request),
    /// The login spread in milliseconds. 0 means that a customer may be waiting.
    Spread(u32),
    /// Whether the connection may be closed until the next request.
    MayIdle(bool),
    CodeEntered,
    Woke,
    Close,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LinkStatus {
    /// Includes an idle metered link.
    Connected,
    Disconnected,
    /// Waiting for this terminal's turn in the login spread.
    WaitsUntil(Instant),
}

/// A handle to the task, which ends with it.
pub struct Link {
    pub replies: mpsc::Receiver<Message>,
    signals: mpsc::UnboundedSender<Signal>,
    status: Arc<Mutex<LinkStatus>>,
    task: JoinSet<Option<()>>,
    home: Arc<HomeSearch>,
}

impl Link {
    /// Receives the replies to subjects one token below `inbox`.
    pub fn start(Route { home, connected }: Route, inbox: String) -> Self {
        let ((signals, inputs), (outputs, replies)) = (mpsc::unbounded_channel(), mpsc::channel(REPLIES_MAX));
        let status = Arc::new(Mutex::new(LinkStatus::Disconnected));
        let home = Arc::new(home);
        let worker = Worker {
            schedule: Schedule::new(home.servers.len()),
            home: home.clone(),
            inbox,
            inputs,
            outputs,
            status: status.clone(),
            unanswered: None,
            first_request: None,
            queued: None,
            may_idle: false,
        };
        let mut task = JoinSet::new();
        task.spawn(worker.run(connected));
        Link { replies, signals, status, task, home }
    }

    pub fn signal(&self, signal: Signal) {
        let _closed = self.signals.send(signal);
    }

    pub fn status(&self) -> LinkStatus {
        *self.status.lock()
    }

    /// Whether the server has reported that requests reach no node.
    pub fn lacks_node(&self) -> bool {
        *self.home.lacks_node.borrow()
    }

    /// Sends what is buffered, and closes the connection.
    pub async fn close(mut self) {
        self.signal(Signal::Close);
        self.task.join_next().await;
    }
}

/// Its methods return `None` after [`Signal::Close`].
struct Worker {
    home: Arc<HomeSearch>,
    schedule: Schedule,
    inbox: String,
    inputs: mpsc::UnboundedReceiver<Signal>,
    outputs: mpsc::Sender<Message>,
    status: Arc<Mutex<LinkStatus>>,
    unanswered: Option<Request>,
    /// The request that ended an idle period.
    first_request: Option<Request>,
    queued: Option<Request>,
    may_idle: bool,
}

enum Ending {
    Disconnect(Disconnect),
    Switch(usize, Box<Connection>),
}

/// The time since a request, or since the ping that followed it, in which the server has sent nothing.
#[derive(Clone, Copy)]
struct Silence {
    since: Instant,
    bytes_received: u64,
    has_pinged: bool,
}

impl Silence {
    fn start(connection: &Connection, has_pinged: bool) -> Self {
        Silence { since: Instant::now(), bytes_received: connection.bytes_received(), has_pinged }
    }

    fn lasts(&self, connection: &Connection) -> bool {
        self.bytes_received == connection.bytes_received()
    }

    fn deadline(self, is_urgent: bool) -> Instant {
        match (self.has_pinged, is_urgent) {
            (false, _) => self.since + PING_AFTER,
            (true, true) => self.since + PONG_TIMEOUT_URGENT,
            (true, false) => self.since + PONG_TIMEOUT,
        }
    }
}

impl Worker {
    async fn run(mut self, connected: Option<(usize, Connection)>) -> Option<()> {
        let mut connection = match connected {
            Some((server, connection)) => {
                self.schedule.current = server;
                connection
            }
            None => self.connect().await?,
        };
        loop {
            tracing::info!(
                server = self.home.servers[self.schedule.current].as_url_str(),
                event = %"connected", "NATS"
            );
            *self.status.lock() = LinkStatus::Connected;
            let since = Instant::now();
            match self.serve(&mut connection).await {
                Some(Ending::Switch(server, better)) => {
                    (self.schedule.current, connection) = (server, *better)
                }
                Some(Ending::Disconnect(cause)) => {
                    tracing::info!(event = %"disconnected", ?cause, "NATS");
                    drop(connection);
                    self.schedule.disconnected(cause, since.elapsed());
                    match cause {
                        Disconnect::Idle => self.idle().await?,
                        _ => *self.status.lock() = LinkStatus::Disconnected,
                    }
                    connection = self.connect().await?;
                }
                None => {
                    connection.close().await;
                    return None;
                }
            }
        }
    }

    fn spread(&self) -> u32 {
        self.home.spread_millis.load(Relaxed)
    }

    /// Records the next signal, and returns it. Cancel safe.
    async fn next_signal(&mut self) -> Option<Signal> {
        let signal = self.inputs.recv().await?;
        match &signal {
            Signal::SendUntilAnswered(request) => self.unanswered = Some(request.clone()),
            Signal::SendWhenConnected(request) => self.queued = Some(request.clone()),
            Signal::Spread(millis) => self.home.spread_millis.store(*millis, Relaxed),
            Signal::MayIdle(may_idle) => self.may_idle = *may_idle,
            Signal::CodeEntered => self.schedule.hurry(),
            Signal::SendOnce(_) | Signal::Woke => {}
            Signal::Close => return None,
        }
        Some(signal)
    }

    async fn idle(&mut self) -> Option<()> {
        self.unanswered = None;
        while self.unanswered.is_none() && self.first_request.is_none() && self.queued.is_none() {
            match self.next_signal().await? {
                Signal::SendOnce(request) => self.first_request = Some(request),
                Signal::Woke => self.schedule.restart(),
                _ => {}
            }
        }
        Some(())
    }

    async fn connect(&mut self) -> Option<Connection> {
        let home = self.home.clone();
        let mut failures = 0;
        'attempts: loop {
            self.wait_for_turn().await?;
            let server = &home.servers[self.schedule.current];
            // Every server gets a chance to pass with the present time first.
            let mut attempt = match failures + 1 < home.servers.len() {
                true => home.connector.connect(server, self.schedule.hints).boxed(),
                false => home.connector.connect_with_any_clock(server, self.schedule.hints).boxed(),
            };
            let error = loop {
                tokio::select! {
                    biased;
                    signal = self.next_signal() => if let Signal::Woke = signal? {
                        self.schedule.restart();
                        continue 'attempts;
                    },
                    result = &mut attempt => match result {
                        Ok(connection) => return Some(connection),
                        Err(error) => break error,
                    },
                }
            };
            let server = server.as_url_str();
            match error {
                ConnectError::Refused if home.connector.uses_own_key() => tracing::warn!(
                    server,
                    "the cluster rejected this terminal's login; check that its manifest was imported and that it is not banned"
                ),
                _ => tracing::warn!(server, %error, "cannot use a NATS server"),
            }
            (*self.status.lock(), self.first_request) = (LinkStatus::Disconnected, None);
            self.schedule.failed(&error, self.spread());
            failures += 1;
        }
    }

    async fn wait_for_turn(&mut self) -> Option<()> {
        loop {
            let spread = self.spread();
            let delay = self.schedule.delay(spread, Entropy.next_u64());
            let until = Instant::now() + delay;
            let is_announced = self.schedule.is_first_attempt() && delay.as_secs() > 0;
            if is_announced {
                tracing::info!(seconds = delay.as_secs(), "waiting for this terminal's turn to log in");
                *self.status.lock() = LinkStatus::WaitsUntil(until);
            }
            let is_due = loop {
                let signal = tokio::select! {
                    biased;
                    signal = self.next_signal() => signal?,
                    () = sleep_until(until) => break true,
                };
                match signal {
                    Signal::Woke => self.schedule.restart(),
                    Signal::Spread(0) if spread > 0 => self.schedule.restart(),
                    Signal::CodeEntered => {}
                    _ => continue,
                }
                break false;
            };
            if is_announced {
                *self.status.lock() = LinkStatus::Disconnected;
            }
            if is_due {
                return Some(());
            }
        }
    }

    async fn serve(&mut self, connection: &mut Connection) -> Option<Ending> {
        let Ok(mut replies) = connection.client.subscribe(format!("{}.*", self.inbox)).await else {
            return Some(Ending::Disconnect(Disconnect::Closed));
        };
        let home = self.home.clone();
        home.lacks_node.send_replace(false);
        let mut better = pin!(home.find_better(
            self.schedule.current,
            connection.server_name.clone(),
            self.schedule.hints
        ));
        let mut requests =
            Vec::from_iter(self.unanswered.clone().into_iter().chain(self.first_request.take()));
        let (mut silence, mut last_request) = (None::<Silence>, Instant::now());
        let cause = loop {
            silence = silence.filter(|silence| silence.lasts(connection));
            for request in self.queued.take().into_iter().chain(requests.drain(..)) {
                silence.get_or_insert_with(|| Silence::start(connection, false));
                last_request = Instant::now();
                // The sender repeats a request that is lost.
                let _lost = timeout(QUEUE_TIMEOUT, publish(connection, request)).await;
            }
            let deadline = silence.map(|silence| silence.deadline(self.spread() == 0));
            let idle_at = self.may_idle.then_some(last_request + LINGER);
            tokio::select! {
                biased;
                signal = self.next_signal() => match signal? {
                    Signal::SendUntilAnswered(request) | Signal::SendOnce(request) => requests.push(request),
                    Signal::Woke => break Disconnect::Standby,
                    _ => {}
                },
                Some(reply) = replies.next() => self.deliver(reply),
                error = connection.errors.recv() => {
                    let Some(error) = error else { break Disconnect::Closed };
                    tracing::info!(error, "the NATS server reported an error");
                    let says = |words| error.to_ascii_lowercase().contains(words);
                    if says("authentication expired") {
                        break Disconnect::LoginExpired;
                    }
                    home.lacks_node.send_modify(|lacks| *lacks |= says("permissions violation"));
                }
                () = sleep_until_some(deadline) => match silence.filter(|silence| silence.lasts(connection)) {
                    Some(Silence { has_pinged: true, .. }) => break Disconnect::Dead,
                    Some(_) => {
                        silence = Some(Silence::start(connection, true));
                        let _lost = timeout(QUEUE_TIMEOUT, connection.ping(format!("{}.ping", self.inbox))).await;
                    }
                    None => {}
                },
                () = sleep_until_some(idle_at) => break Disconnect::Idle,
                (server, better) = &mut better => return Some(Ending::Switch(server, Box::new(better))),
            }
        };
        Some(Ending::Disconnect(cause))
    }

    fn deliver(&mut self, reply: Message) {
        let lacks_node = reply.status == Some(StatusCode::NO_RESPONDERS);
        if !self.home.lacks_node.send_replace(lacks_node) && lacks_node {
            tracing::warn!("no node is subscribed on this NATS server");
        }
        self.unanswered.take_if(|request| !lacks_node && request.reply == reply.subject.as_str());
        let _flooded = self.outputs.try_send(reply);
    }
}

async fn publish(connection: &Connection, Request { subject, reply, headers, payload }: Request) {
    let _closed = match headers {
        Some(headers) => {
            connection.client.publish_with_reply_and_headers(subject, reply, headers, payload).await
        }
        None => connection.client.publish_with_reply(subject, reply, payload).await,
    };
}

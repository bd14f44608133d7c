//! A minimal HTTP/1.1 load generator and a minimal server. Both share the cores with what is measured, so they parse
//! no more than they must.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The status of a request that got no response.
pub const NO_RESPONSE: u16 = 0;
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);
const CONTENT_LENGTH: &str = "Content-Length: ";
const BUFFER_BYTES: usize = 4_096;
/// A longer body is read in pieces of this size, and discarded.
const KEPT_BODY_BYTES_MAX: usize = 256 * 1_024;

/// Encodes a request. `client` is only the value of `X-Forwarded-For`.
pub fn request(method: &str, path: &str, client: &str, token: Option<&str>, body: &str) -> Bytes {
    let mut text = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: {client}\r\n");
    text.extend(token.map(|token| format!("Authorization: Bearer {token}\r\n")));
    text.extend((method == "POST").then(|| format!("Content-Length: {}\r\n", body.len())));
    (text + "\r\n" + body).into()
}

/// A keep-alive connection. It is opened for the first request, and again after a failure.
pub struct Connection {
    address: SocketAddr,
    stream: Option<TcpStream>,
    buffer: Vec<u8>,
}

impl Connection {
    pub fn new(address: SocketAddr) -> Self {
        Connection { address, stream: None, buffer: Vec::with_capacity(BUFFER_BYTES) }
    }

    /// Returns the status and the body, which is empty if it was too long to keep.
    pub async fn send(&mut self, request: &[u8]) -> (u16, Vec<u8>) {
        match tokio::time::timeout(RESPONSE_WITHIN, self.exchange(request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) | Err(_) => (NO_RESPONSE, Vec::new()),
        }
    }

    async fn exchange(&mut self, request: &[u8]) -> io::Result<(u16, Vec<u8>)> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => TcpStream::connect(self.address).await?,
        };
        stream.write_all(request).await?;
        self.buffer.clear();
        let head = loop {
            read_more(&mut stream, &mut self.buffer).await?;
            if let Some(head) = ResponseHead::parse(&self.buffer)? {
                break head;
            }
        };
        let mut discarded = 0;
        while discarded + self.buffer.len() < head.bytes + head.body_bytes {
            read_more(&mut stream, &mut self.buffer).await?;
            if head.body_bytes > KEPT_BODY_BYTES_MAX {
                discarded += self.buffer.len() - head.bytes;
                self.buffer.truncate(head.bytes);
                self.buffer.reserve(KEPT_BODY_BYTES_MAX);
            }
        }
        self.stream = (!head.closes).then_some(stream);
        Ok((head.status, self.buffer[head.bytes..].to_vec()))
    }
}

async fn read_more(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> io::Result<()> {
    if stream.read_buf(buffer).await? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

struct ResponseHead {
    status: u16,
    bytes: usize,
    body_bytes: usize,
    closes: bool,
}

impl ResponseHead {
    /// None if it is incomplete. A response without `Content-Length` is an error.
    fn parse(received: &[u8]) -> io::Result<Option<Self>> {
        let invalid = || io::Error::from(io::ErrorKind::InvalidData);
        let Some(end) = received.windows(4).position(|four| four == b"\r\n\r\n") else { return Ok(None) };
        let text = str::from_utf8(&received[..end]).map_err(|_| invalid())?;
        let length = text.lines().find_map(|line| {
            let (name, value) = line.split_at_checked(CONTENT_LENGTH.len())?;
            name.eq_ignore_ascii_case(CONTENT_LENGTH).then_some(value)
        });
        Ok(Some(ResponseHead {
            status: text.get(9..12).and_then(|status| status.parse().ok()).ok_or_else(invalid)?,
            bytes: end + 4,
            body_bytes: length.and_then(|length| length.parse().ok()).ok_or_else(invalid)?,
            closes: text.lines().any(|line| line.eq_ignore_ascii_case("Connection: close")),
        }))
    }
}

#[derive(Clone, Copy)]
pub enum Pace {
    /// Each request once, as fast as responses arrive.
    Once,
    /// The requests in turn, as fast as responses arrive.
    For(Duration),
    /// The requests in turn, on a fixed schedule. Latency counts from the scheduled time.
    PerSecond(u32, Duration),
}

pub struct Response {
    /// The index of its request.
    pub request: usize,
    pub status: u16,
    pub body: Vec<u8>,
    pub latency: Duration,
}

pub struct Run {
    pub responses: Vec<Response>,
    pub seconds: f64,
}

impl Run {
    pub fn per_second(&self) -> f64 {
        self.responses.len() as f64 / self.seconds
    }

    /// The number of responses by status.
    pub fn statuses(&self) -> BTreeMap<u16, usize> {
        let mut counts = BTreeMap::new();
        self.responses.iter().for_each(|response| *counts.entry(response.status).or_default() += 1);
        counts
    }

    /// Fails unless every request succeeded. A rejection is cheaper than a success, so it would distort the
    /// measurement.
    pub fn all_ok(self, what: &str) -> Result<Self> {
        let Some(failed) = self.responses.iter().find(|response| response.status != 200) else {
            return Ok(self);
        };
        let body = String::from_utf8_lossy(&failed.body);
        anyhow::bail!("{what} failed; responses by status (0 is none): {:?} {body}", self.statuses())
    }
}

/// Sends requests over `connections` connections, with one request in flight on each.
pub async fn send(address: SocketAddr, connections: usize, requests: &Arc<[Bytes]>, pace: Pace) -> Run {
    let (began, next, mut tasks) = (Instant::now(), Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for _ in 0..connections {
        let (requests, next) = (requests.clone(), next.clone());
        tasks.spawn(async move {
            let (mut connection, mut responses) = (Connection::new(address), Vec::new());
            loop {
                let (number, now) = (next.fetch_add(1, Ordering::Relaxed), Instant::now());
                let (due, is_over) = match pace {
                    Pace::Once => (now, number >= requests.len()),
                    Pace::For(duration) => (now, now >= began + duration),
                    Pace::PerSecond(rate, duration) => {
                        let after = Duration::from_secs(number as u64) / rate;
                        (began + after, after >= duration)
                    }
                };
                if is_over {
                    return responses;
                }
                if due > now {
                    tokio::time::sleep_until(due.into()).await;
                }
                let request = number % requests.len();
                let (status, body) = connection.send(&requests[request]).await;
                responses.push(Response { request, status, body, latency: due.elapsed() });
            }
        });
    }
    let responses = tasks.join_all().await;
    let seconds = began.elapsed().as_secs_f64();
    Run { responses: responses.into_iter().flatten().collect(), seconds }
}

/// The baseline auth endpoint, and the minimal origin: answers every request that has no body with 200 and `body`, until
/// the process is killed.
pub async fn always_allow(address: SocketAddr, body: &str) -> Result<()> {
    let response = Bytes::from(format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
    let listener = TcpListener::bind(address).await.with_context(|| format!("listening on {address}"))?;
    loop {
        let (mut stream, _) = listener.accept().await.context("accepting a connection")?;
        let response = response.clone();
        tokio::spawn(async move {
            let mut buffer = Vec::with_capacity(BUFFER_BYTES);
            while read_more(&mut stream, &mut buffer).await.is_ok() {
                if buffer.ends_with(b"\r\n\r\n") {
                    buffer.clear();
                    let _ = stream.write_all(&response).await;
                }
            }
        });
    }
}

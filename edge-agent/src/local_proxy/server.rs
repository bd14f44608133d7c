//! Accepts connections, and admits the requests that have the secret.
//!
//! A connection is anonymous until its first admitted request. Anonymous connections have a limit of their own, at
//! which a new one replaces the oldest, so a local user without the secret cannot lock the player out.

use super::body::Body;
use super::forward::Forwarder;
use super::headers::text;
use super::origins::is_loopback;
use super::problem::Problem;
use super::routes::Links;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HOST, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::SockRef;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};

const CONNECTIONS_MAX: usize = 128;
const ANONYMOUS_MAX: usize = 128;
/// A new connection has this long to send its request before it can be replaced.
const ANONYMOUS_GRACE: Duration = Duration::from_millis(100);
const ANONYMOUS_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);
const HEAD_BYTES_MAX: usize = 32 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;
const BACKLOG: u32 = 1024;

/// With port 0, the previous port is preferred, so that a running player survives a restart.
pub fn listen(address: SocketAddr, previous_port: u16) -> io::Result<(TcpListener, SocketAddr)> {
    let bind = |port| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::new(address.ip(), port))?;
        let bound = socket.local_addr()?;
        Ok((socket.listen(BACKLOG)?, bound))
    };
    match address.port() {
        0 => bind(previous_port).or_else(|_| bind(0)),
        port => bind(port),
    }
}

pub async fn accept(listener: &TcpListener, forwarder: &Arc<Forwarder>) -> Infallible {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut anonymous: VecDeque<(Weak<Client>, Instant, JoinHandle<()>)> = VecDeque::new();
    let is_anonymous = |client: &Weak<Client>| client.upgrade().is_some_and(|client| client.is_anonymous());
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(Duration::from_secs(1)).await;
                continue;
            }
        };
        let client = Arc::new(Client {
            forwarder: forwarder.clone(),
            slots: slots.clone(),
            slot: OnceLock::new(),
            is_http_10: AtomicBool::new(false),
        });
        anonymous.retain(|(client, ..)| is_anonymous(client));
        anonymous.push_back((Arc::downgrade(&client), Instant::now(), tokio::spawn(client.serve(stream))));
        if anonymous.len() > ANONYMOUS_MAX
            && let Some((oldest, since, task)) = anonymous.pop_front()
        {
            sleep_until(since + ANONYMOUS_GRACE).await;
            if is_anonymous(&oldest) {
                task.abort();
            }
        }
    }
}

/// One connection.
struct Client {
    forwarder: Arc<Forwarder>,
    slots: Arc<Semaphore>,
    slot: OnceLock<OwnedSemaphorePermit>,
    is_http_10: AtomicBool,
}

impl Client {
    fn is_anonymous(&self) -> bool {
        self.slot.get().is_none()
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) {
        let _ = stream.set_nodelay(true);
        let service = service_fn(|request| Box::pin(self.clone().respond(request)));
        let mut connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_header_size(HEAD_BYTES_MAX)
            .max_buf_size(BUFFER_BYTES)
            .title_case_headers(true)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let result = match tokio::time::timeout(ANONYMOUS_TIMEOUT, &mut connection).await {
            Ok(result) => result,
            Err(_) if self.is_anonymous() => return,
            Err(_) => (&mut connection).await,
        };
        // HTTP/1.0 has no chunked encoding, so only a reset shows that a body is incomplete.
        if result.is_err()
            && self.is_http_10.load(Ordering::Relaxed)
            && let Some(parts) = connection.into_parts()
        {
            let _ = SockRef::from(parts.io.inner()).set_linger(Some(Duration::ZERO));
        }
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
        self.is_http_10.store(request.version() == Version::HTTP_10, Ordering::Relaxed);
        Ok(match self.admit(&request) {
            Ok(links) => self.forwarder.respond(request, &links, self.clone()).await,
            Err(problem) => {
                let mut response = problem.into_response();
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                response
            }
        })
    }

    fn admit(&self, request: &Request<Incoming>) -> Result<Links, Problem> {
        // The response to TRACE would contain the token.
        if matches!(*request.method(), Method::CONNECT | Method::TRACE) {
            let message = "the proxy does not support CONNECT or TRACE";
            return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message));
        }
        // Any other name may belong to a web page that uses DNS rebinding.
        let host = text(request.headers(), HOST).filter(|host| is_loopback(host));
        let host = host.filter(|_| request.uri().authority().is_none()).ok_or_else(|| {
            Problem::new(
                StatusCode::FORBIDDEN,
                "invalid_host",
                "the request must name the proxy's own address",
            )
        })?;
        let routes = self.forwarder.routes.clone();
        let base = routes.resolve(request.uri().path()).ok_or_else(|| {
            Problem::new(
                StatusCode::FORBIDDEN,
                "invalid_secret",
                "the URL must start with the one in the proxy's URL file",
            )
        })?;
        if self.is_anonymous() {
            let slot = self.slots.clone().try_acquire_owned();
            let slot =
                slot.map_err(|_| Problem::unavailable("busy", "the proxy has too many connections"))?;
            let _ = self.slot.set(slot);
        }
        Ok(Links { routes, base, host: host.to_owned() })
    }
}

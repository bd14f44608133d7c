//! The relay: a reverse proxy that closes long responses and WebSockets when the device may no longer play, and that shares
//! a service of limited capacity fairly.
//!
//! ```text
//!   connection   one connection from the reverse proxy
//!   admission    decides on a request, and on when its response must end
//!   forward      passes a request on, through its route's queue if it has one
//!   queue, buffers, upstream, headers   what forwarding uses
//!   peers        renewals at other authorizers
//! ```

mod admission;
mod buffers;
mod connection;
mod forward;
mod headers;
mod peers;
mod queue;
mod upstream;

use super::{Shared, listener};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

const REVIEW_EVERY: Duration = Duration::from_millis(250);
/// How long a stopping relay waits for a write, unless a route allows more.
const WRITE_SECONDS: u32 = 60;
/// Connections beyond `max_streams`, so that further requests are refused instead of waiting.
const SPARE_CONNECTIONS: usize = 1_024;

/// The state shared by all relayed requests.
struct Relay {
    shared: Arc<Shared>,
    upstream: upstream::Upstream,
    queues: queue::Queues,
    buffers: buffers::Buffers,
    /// Each write that waits for its response outside a queue holds a reference.
    writes: Arc<()>,
}

impl Relay {
    /// A write or a queued request may be a sale, so it gets its response, within the time limits of the routes.
    async fn drain_deadline(&self, for_streams: Duration) {
        sleep(for_streams).await;
        let config = self.shared.authorizer.config();
        let limits = config.relay.routes.values().map(|route| route.wait.saturating_add(route.timeout));
        let is_finished = async {
            while !self.queues.are_empty() || Arc::strong_count(&self.writes) > 1 {
                sleep(REVIEW_EVERY).await;
            }
        };
        let _ = timeout(Duration::from_secs(limits.fold(WRITE_SECONDS, u32::max).into()), is_finished).await;
        // The last response is still on its way.
        sleep(REVIEW_EVERY).await;
    }
}

/// Relays streams until the authorizer drains, and then lets the open ones continue for the configured time.
pub(super) async fn run(shared: Arc<Shared>, listener: TcpListener) {
    let relay = Arc::new(Relay {
        shared: shared.clone(),
        upstream: upstream::Upstream::new(),
        queues: queue::Queues::default(),
        buffers: buffers::Buffers::default(),
        writes: Arc::default(),
    });
    let accept = async {
        let connections_max = || shared.authorizer.config().relay.max_streams as usize + SPARE_CONNECTIONS;
        let serve = |socket, peer| connection::serve(relay.clone(), socket, peer);
        let open = listener::accept(listener, &shared.draining, connections_max, serve).await;
        let seconds = shared.authorizer.config().relay.drain;
        tracing::info!(streams = shared.metrics.open_streams.get(), seconds, "draining the relay");
        listener::drain(open, relay.drain_deadline(Duration::from_secs(seconds.into()))).await;
    };
    let review = async {
        loop {
            sleep(REVIEW_EVERY).await;
            shared.authorizer.review_streams(shared.clock.now());
        }
    };
    tokio::select! {
        () = accept => {}
        () = review => {}
        () = peers::poll(&shared) => {}
    }
}

//! Buffers bodies on routes with a capacity, so that a slow client keeps no worker of the service busy.

use super::queue::Claim;
use super::upstream::UpstreamBody;
use crate::config::Route;
use crate::decision::Refusal;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use events::ids::DeviceId;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, Incoming};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const BUDGET_BYTES: usize = 128 << 20;
/// Bodies up to this size are bounded by `relay.max_streams` instead of the budget.
pub(super) const SMALL_BYTES: usize = 16 * 1024;
const FRAME_OVERHEAD_BYTES: usize = 256;
/// How long a response that does not fit may keep other requests waiting for its client.
const STALL_MAX: Duration = Duration::from_secs(1);
const STALL_STEP: Duration = Duration::from_millis(10);

/// A device may hold as much of the budget as is still free, so some is always left for the others.
#[derive(Clone, Default)]
pub(super) struct Buffers(Arc<Mutex<Totals>>);

#[derive(Default)]
struct Totals {
    bytes: usize,
    by_device: HashMap<DeviceId, Held>,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Held {
    uploads: u32,
    bytes: usize,
}

/// A part of the budget.
pub(super) struct Reservation {
    buffers: Buffers,
    device: DeviceId,
    held: Held,
}

/// A response body that is read from the service ahead of its client. `None` marks its complete end.
pub(super) struct BufferedBody(mpsc::UnboundedReceiver<Option<(Frame<Bytes>, Reservation)>>);

impl Buffers {
    pub(super) async fn read_request(
        &self,
        device: DeviceId,
        mut body: Incoming,
        route: &Route,
    ) -> Result<(Bytes, Option<Reservation>), Refusal> {
        if body.is_end_stream() {
            return Ok((Bytes::new(), None));
        }
        let too_large = Refusal::TooLarge("the body is larger than the route's `max_body` setting");
        if body.size_hint().lower() > route.max_body.into() {
            return Err(too_large);
        }
        // A body is kept while its request is in service too.
        let count_max = route.max_waiting_per_device + route.capacity.unwrap_or(0);
        let mut reservation = self.begin_upload(device, count_max).ok_or(Refusal::OverCapacity)?;
        let mut buffer = Vec::new();
        let read = async {
            while let Some(frame) = body.frame().await {
                let frame = frame.map_err(|_| Refusal::Malformed("the body is incomplete"))?;
                let data = frame.into_data().unwrap_or_default();
                if buffer.len() + data.len() > route.max_body as usize {
                    return Err(too_large);
                }
                buffer.extend_from_slice(&data);
                if !reservation.grow_to(buffer.capacity().saturating_sub(SMALL_BYTES)) {
                    return Err(Refusal::OverCapacity);
                }
            }
            Ok(())
        };
        timeout(Duration::from_secs(route.timeout.into()), read).await.map_err(|_| Refusal::Timeout)??;
        Ok((buffer.into(), Some(reservation)))
    }

    /// The service is busy until it has written the body, so the request keeps its slot until then, even if its client leaves.
    pub(super) fn read_response(
        &self,
        mut body: UpstreamBody,
        claim: Claim,
        within: Duration,
    ) -> BufferedBody {
        let (sender, receiver) = mpsc::unbounded_channel();
        let buffers = self.clone();
        let read = async move {
            let mut stalled = Duration::ZERO;
            while let Some(frame) = body.frame().await {
                // The original would keep the next chunk from being read.
                let frame = frame?.map_data(|data| Bytes::copy_from_slice(&data));
                let bytes = FRAME_OVERHEAD_BYTES + frame.data_ref().map_or(0, Bytes::len);
                let mut reservation = buffers.reservation(claim.device());
                while !sender.is_closed() && !reservation.grow_to(bytes) {
                    ensure!(stalled < STALL_MAX || !claim.has_backlog(), "the client reads too slowly");
                    sleep(STALL_STEP).await;
                    stalled += STALL_STEP;
                }
                let _ = sender.send(Some((frame, reservation)));
            }
            sender.send(None).ok().context("the client has left")
        };
        tokio::spawn(timeout(within, read));
        BufferedBody(receiver)
    }

    fn reservation(&self, device: DeviceId) -> Reservation {
        Reservation { buffers: self.clone(), device, held: Held::default() }
    }

    fn begin_upload(&self, device: DeviceId, count_max: u32) -> Option<Reservation> {
        let mut totals = self.0.lock();
        let held =
            Some(totals.by_device.entry(device).or_default()).filter(|held| held.uploads < count_max)?;
        held.uploads += 1;
        Some(Reservation { buffers: self.clone(), device, held: Held { uploads: 1, bytes: 0 } })
    }
}

impl Reservation {
    fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.held.bytes);
        if more == 0 {
            return true;
        }
        let Totals { bytes: total, by_device } = &mut *self.buffers.0.lock();
        let held = by_device.entry(self.device).or_default();
        let fits = held.bytes + more <= BUDGET_BYTES - *total;
        if fits {
            held.bytes += more;
            *total += more;
            self.held.bytes = bytes;
        }
        fits
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let Totals { bytes: total, by_device } = &mut *self.buffers.0.lock();
        *total -= self.held.bytes;
        if let Some(held) = by_device.get_mut(&self.device) {
            held.uploads -= self.held.uploads;
            held.bytes -= self.held.bytes;
            if *held == Held::default() {
                by_device.remove(&self.device);
            }
        }
    }
}

impl Body for BufferedBody {
    type Data = Bytes;
    type Error = &'static str;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Poll::Ready(match ready!(self.0.poll_recv(context)) {
            Some(next) => next.map(|(frame, _)| Ok(frame)),
            None => Some(Err("the response is incomplete")),
        })
    }
}

//! Buffers request bodies before they join a queue, so that a slow upload holds no place at the service.

use crate::config::Route;
use crate::decision::Refusal;
use bytes::Bytes;
use events::ids::DeviceId;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

const BUDGET_BYTES: usize = 128 << 20;
/// Bodies up to this size are bounded by `relay.max_streams` instead of the budget.
const SMALL_BYTES: usize = 16 * 1024;

/// A device may hold as much of the budget as is still free, so some is always left for the others.
#[derive(Default)]
pub(super) struct Uploads(Mutex<Totals>);

#[derive(Default)]
struct Totals {
    bytes: usize,
    by_device: HashMap<DeviceId, Held>,
}

#[derive(Default)]
struct Held {
    uploads: u32,
    bytes: usize,
}

/// One body's part of the budget.
pub(super) struct Upload<'a> {
    uploads: &'a Uploads,
    device: DeviceId,
    bytes: usize,
}

impl Uploads {
    pub(super) async fn read(
        &self,
        device: DeviceId,
        mut body: Incoming,
        route: &Route,
    ) -> Result<(Bytes, Option<Upload<'_>>), Refusal> {
        if body.is_end_stream() {
            return Ok((Bytes::new(), None));
        }
        let too_large = Refusal::TooLarge("the body is larger than the route's `max_body` setting");
        if body.size_hint().lower() > route.max_body.into() {
            return Err(too_large);
        }
        // A body is kept while its request is in service too.
        let count_max = route.max_waiting_per_device + route.capacity.unwrap_or(0);
        let (mut upload, mut buffer) = (self.begin(device, count_max)?, Vec::new());
        let read = async {
            while let Some(frame) = body.frame().await {
                let frame = frame.map_err(|_| Refusal::Malformed("the body is incomplete"))?;
                let data = frame.into_data().unwrap_or_default();
                if buffer.len() + data.len() > route.max_body as usize {
                    return Err(too_large);
                }
                buffer.extend_from_slice(&data);
                upload.grow_to(buffer.capacity().saturating_sub(SMALL_BYTES))?;
            }
            Ok(())
        };
        tokio::time::timeout(Duration::from_secs(route.timeout.into()), read)
            .await
            .map_err(|_| Refusal::Timeout)??;
        Ok((buffer.into(), Some(upload)))
    }

    fn begin(&self, device: DeviceId, count_max: u32) -> Result<Upload<'_>, Refusal> {
        let mut totals = self.0.lock();
        let held = totals.by_device.entry(device).or_default();
        if held.uploads >= count_max {
            return Err(Refusal::OverCapacity);
        }
        held.uploads += 1;
        Ok(Upload { uploads: self, device, bytes: 0 })
    }
}

impl Upload<'_> {
    fn grow_to(&mut self, bytes: usize) -> Result<(), Refusal> {
        let more = bytes.saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        let Totals { bytes: total, by_device } = &mut *self.uploads.0.lock();
        let held = by_device.entry(self.device).or_default();
        if held.bytes + more > BUDGET_BYTES - *total {
            return Err(Refusal::OverCapacity);
        }
        held.bytes += more;
        *total += more;
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let Totals { bytes: total, by_device } = &mut *self.uploads.0.lock();
        *total -= self.bytes;
        if let Some(held) = by_device.get_mut(&self.device) {
            held.uploads -= 1;
            held.bytes -= self.bytes;
            if held.uploads == 0 {
                by_device.remove(&self.device);
            }
        }
    }
}

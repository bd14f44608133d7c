//! Summarizes rejections in fixed windows, so that an attack adds one bounded event per window to the log.

use super::context::IngressContext;
use super::queue::Priority;
use super::settle::EventWaiter;
use events::vocabulary::Event;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// Closes a window every `length`, and a last one when `stop` turns true.
pub(super) async fn run(context: Arc<IngressContext>, length: Duration, mut stop: watch::Receiver<bool>) {
    let mut windows = interval(length);
    windows.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = windows.tick() => close(&context),
            _ = stop.wait_for(|stop| *stop) => break,
        }
    }
    close(&context);
}

/// Proposes the window's summary, if anything was refused.
pub(super) fn close(context: &IngressContext) {
    let reused = context.reused.lock().close(context.node);
    if let Some(reused) = reused {
        context.propose_for_nobody(&reused.into(), None);
    }
    let Some(summary) = context.close_window() else { return };
    let event = Event::from(summary.clone());
    let waiter = EventWaiter::Summary(Box::new(summary));
    let placed =
        context.batcher.fill(context.applied(), |queue| queue.event(&event, Priority::High, None, waiter));
    // If the queue is full, the counts are added to the next window.
    context.refuse_unplaced(placed);
}

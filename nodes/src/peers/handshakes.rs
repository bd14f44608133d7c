//! Limits unauthenticated connections to the peer port.
//!
//! - Their number is bounded, in total and per address, and new ones are always accepted: when all slots are taken, a
//!   new connection evicts the oldest. A member, whose handshake takes milliseconds, therefore always gets through.
//! - An address that has used up its share loses one of its own connections. Otherwise the address with the most
//!   connections loses one.
//! - Authenticated members occupy no slot, so they cannot be evicted.

use crate::connection_limiter::{Bounds, ConnectionLimiter, network_of};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::task::AbortHandle;

/// The maximum number of concurrent handshakes, in total and per address.
const WAITING_MAX: Bounds = Bounds { all: 256, share: 32 };

#[derive(Clone)]
pub(super) struct PendingHandshakes(Arc<Mutex<ConnectionLimiter<IpAddr, AbortHandle>>>);

/// A slot for one handshake, released on drop.
pub(super) struct HandshakeSlot {
    handshakes: PendingHandshakes,
    number: u64,
}

impl Default for PendingHandshakes {
    fn default() -> Self {
        PendingHandshakes(Arc::new(Mutex::new(ConnectionLimiter::new(WAITING_MAX))))
    }
}

impl PendingHandshakes {
    /// Takes a slot, and returns true if that evicted another connection. `handshake` starts the handshake, which holds
    /// the slot until it finishes.
    pub(super) fn enter(
        &self,
        address: IpAddr,
        handshake: impl FnOnce(HandshakeSlot) -> AbortHandle,
    ) -> bool {
        let address = network_of(address);
        let mut limiter = self.0.lock();
        // Evict the connection that has waited longest.
        let pushed_out = limiter.make_room(address, |_| ());
        // The handshake may finish before it is added here. Its removal then waits for this lock.
        limiter.enter(address, |number| handshake(HandshakeSlot { handshakes: self.clone(), number }));
        drop(limiter);
        // Drop it outside the lock, since an aborted handshake needs the lock to release its slot.
        let is_full = pushed_out.is_some();
        if let Some(pushed_out) = pushed_out {
            pushed_out.abort();
        }
        is_full
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.handshakes.0.lock().leave(self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Handshakes that never end by themselves.
    async fn crowd(handshakes: &PendingHandshakes, address: &str, count: usize) -> usize {
        let address = address.parse().unwrap();
        (0..count)
            .filter(|_| {
                handshakes.enter(address, |place| {
                    tokio::spawn(async move {
                        let _place = place;
                        std::future::pending::<()>().await;
                    })
                    .abort_handle()
                })
            })
            .count()
    }

    fn held(handshakes: &PendingHandshakes) -> BTreeMap<String, usize> {
        let mut held = BTreeMap::new();
        for address in handshakes.0.lock().names() {
            *held.entry(address.to_string()).or_default() += 1;
        }
        held
    }

    #[tokio::test]
    async fn one_address_evicts_only_its_own_connections() {
        let handshakes = PendingHandshakes::default();
        crowd(&handshakes, "10.0.0.2", 1).await;
        assert_eq!(crowd(&handshakes, "10.0.0.1", 500).await, 500 - WAITING_MAX.share);
        assert_eq!(held(&handshakes)["10.0.0.1"], WAITING_MAX.share);
        assert_eq!(held(&handshakes)["10.0.0.2"], 1);
    }

    #[tokio::test]
    async fn when_all_slots_are_full_the_address_with_the_most_loses_one() {
        let handshakes = PendingHandshakes::default();
        for address in 0..8 {
            crowd(&handshakes, &format!("10.0.1.{address}"), WAITING_MAX.share).await;
        }
        assert_eq!(crowd(&handshakes, "10.0.0.2", 1).await, 1);
        assert_eq!(held(&handshakes)["10.0.0.2"], 1);
        assert_eq!(held(&handshakes).values().sum::<usize>(), WAITING_MAX.all);
    }

    #[tokio::test]
    async fn an_ipv6_network_counts_as_one_address_and_a_mapped_address_as_ipv4() {
        let handshakes = PendingHandshakes::default();
        crowd(&handshakes, "2001:db8::1", 20).await;
        crowd(&handshakes, "2001:db8::2", 20).await;
        crowd(&handshakes, "::ffff:10.0.0.9", 1).await;
        assert_eq!(held(&handshakes)["2001:db8::"], WAITING_MAX.share);
        assert_eq!(held(&handshakes)["10.0.0.9"], 1);
    }

    #[tokio::test]
    async fn a_finished_handshake_frees_its_slot() {
        let handshakes = PendingHandshakes::default();
        let mut done = None;
        handshakes.enter("10.0.0.1".parse().unwrap(), |place| {
            let task = tokio::spawn(async move { drop(place) });
            let handle = task.abort_handle();
            done = Some(task);
            handle
        });
        done.unwrap().await.unwrap();
        assert!(held(&handshakes).is_empty());
    }
}

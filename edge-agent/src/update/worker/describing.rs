//! Looks up the offer that a verdict announces, for the `update` hook. That hook starts the vendor's own updater, which
//! needs the version and URL. They may come only from an offer signed by a pinned key.

use super::Worker;
use crate::platform::boot_clock::Instant;
use crate::update::judge::{Target, judge};
use crate::update::updater::UpdateEffect;
use events::vocabulary::shared::DirectiveId;
use protocol::update::{Offer, SignedOffer};
use std::time::Duration;

/// After this many requests without a valid offer, the hook runs without one.
const QUESTIONS_MAX: u8 = 3;
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// A directive whose offer is not known yet.
#[derive(Clone, Copy)]
pub(super) struct Undescribed {
    id: DirectiveId,
    questions: u8,
    pub due: Instant,
}

impl Worker {
    pub(super) fn describe(&mut self, id: DirectiveId) {
        // The hook runs once per directive, so finish the previous one even if the next one arrives soon after it.
        self.described(None);
        self.undescribed = Some(Undescribed { id, questions: 0, due: Instant::now() });
        if self.config.keys.is_empty() {
            self.described(None);
        }
    }

    /// Sends the next request when it is due.
    pub(super) fn ask_description(&mut self) {
        let Some(wanted) = self.undescribed.as_mut().filter(|wanted| wanted.questions < QUESTIONS_MAX) else {
            return self.described(None);
        };
        (wanted.questions, wanted.due) = (wanted.questions + 1, Instant::now() + ASK_AGAIN_AFTER);
        self.ask_cluster();
    }

    /// Handles the cluster's reply. It is verified like any offer, but may have any artifact kind.
    pub(super) fn find_description(&mut self, bytes: &[u8]) {
        let Some(signed) = self.undescribed.and_then(|_| SignedOffer::parse(bytes).ok()) else { return };
        let target = Target { kinds: vec![&signed.unverified().kind], ..self.target() };
        match judge(bytes, &target) {
            Ok(offer) => self.described(Some(offer)),
            Err(reason) => tracing::warn!(%reason, "not passing this offer to the `update` hook"),
        }
    }

    fn described(&mut self, offer: Option<Offer>) {
        if let Some(Undescribed { id, .. }) = self.undescribed.take() {
            let _full = self.wants.try_send(UpdateEffect::Described(id, offer.map(Box::new)));
        }
    }
}

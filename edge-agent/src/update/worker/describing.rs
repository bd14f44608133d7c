//! Finds the offer that a verdict names, for the hook `update`. That hook starts the vendor's own updater, which needs
//! version and URL. Only an offer that a pinned key signed may give them.

use super::Worker;
use crate::update::judge::{Target, judge};
use crate::update::updater::UpdateEffect;
use events::update::{Offer, SignedOffer};
use events::vocabulary::shared::DirectiveId;
use std::time::Duration;
use tokio::time::Instant;

/// After so many questions without a valid offer, the hook runs without one.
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
        // The hook runs once for each directive, also if the next one comes soon.
        self.described(None);
        self.undescribed = Some(Undescribed { id, questions: 0, due: Instant::now() });
        if self.config.keys.is_empty() {
            self.described(None);
        }
    }

    /// The next question is due.
    pub(super) fn ask_description(&mut self) {
        let Some(wanted) = self.undescribed.as_mut().filter(|wanted| wanted.questions < QUESTIONS_MAX) else {
            return self.described(None);
        };
        (wanted.questions, wanted.due) = (wanted.questions + 1, Instant::now() + ASK_AGAIN_AFTER);
        self.ask_cluster();
    }

    /// The cluster answered with these bytes. They are checked like every offer, but may be of any kind.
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

//! Refuses messages of banned sources. NATS refuses most of their logins; what remains comes from sources with a
//! static user, or was in transit. These refusals are not counted against the source.

use super::inbound_message::InboundMessage;
use crate::shared_projector::SharedProjector;
use std::collections::HashSet;

/// The bans of the projector, stored so that a subject's text can be looked up without an allocation.
#[derive(Default)]
pub(super) struct BanList {
    revision: u64,
    names: HashSet<Box<str>>,
}

impl BanList {
    /// Updates them if the projector's bans changed.
    pub fn look(&mut self, projector: &SharedProjector) {
        projector.read(|fold| {
            if fold.bans_revision() == self.revision {
                return;
            }
            self.revision = fold.bans_revision();
            let name = |ban: &projector::Ban| match ban.source.at_gate() {
                Some(who) => who.into(),
                None => ban.source.as_str().replacen('.', ".up.", 1).into(),
            };
            self.names = fold.bans().map(name).collect();
        });
    }

    pub fn has(&self, received: &InboundMessage) -> bool {
        !self.names.is_empty() && self.names.contains(received.terminal().unwrap_or(received.source()))
    }
}

//! Applies cluster membership changes.

use crate::apply::outcome::{Decline, Outcome};
use crate::state::members::Members;
use events::ids::NodeId;
use events::vocabulary::{MemberAdded, MemberPlace};

impl Members {
    pub(crate) fn add(&mut self, added: MemberAdded) -> Outcome {
        let MemberAdded { node, place, .. } = added;
        match self.0.get(&node) {
            Some(None) => return Outcome::Declined(Decline::MemberGone),
            Some(Some(known)) if *known == place => return Outcome::Duplicate,
            // A learner may become a voter. Its other fields must not change, since peers identify it by them.
            Some(Some(known)) if (MemberPlace { votes: true, ..known.clone() }) != place => {
                return Outcome::Declined(Decline::MemberConflict);
            }
            Some(Some(_)) | None => {}
        }
        self.0.insert(node, Some(place));
        Outcome::Accepted
    }

    pub(crate) fn remove(&mut self, node: NodeId) -> Outcome {
        match self.0.insert(node, None) {
            Some(None) => Outcome::Duplicate,
            Some(Some(_)) | None => Outcome::Accepted,
        }
    }
}

//! Membership changes since the cluster was created. The initial members are listed only once they have been removed.

use events::ids::NodeId;
use events::vocabulary::MemberPlace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Members(pub BTreeMap<NodeId, Option<MemberPlace>>);

impl Members {
    /// None for one that was removed.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, Option<&MemberPlace>)> + '_ {
        self.0.iter().map(|(node, place)| (*node, place.as_ref()))
    }
}

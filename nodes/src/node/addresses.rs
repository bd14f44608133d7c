//! Connects to members at the addresses in this node's configuration, which override those recorded in the log.
//!
//! The addresses in the log never change. When a member moves to another host, operators edit every node's
//! configuration, which then applies to all RPCs, including Raft's.

use crate::config::MemberConfig;
use crate::peers::{PeerAddress, PeerRequest, PeerTransport, Reply};
use events::ids::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A transport that finds the address by the member's id.
pub(super) struct ConfiguredTransport {
    transport: Arc<dyn PeerTransport>,
    members: BTreeMap<NodeId, PeerAddress>,
}

impl ConfiguredTransport {
    pub(super) fn new(transport: Arc<dyn PeerTransport>, members: &[MemberConfig]) -> Self {
        let address =
            |member: &MemberConfig| PeerAddress { node: member.id, address: member.address.clone() };
        ConfiguredTransport {
            transport,
            members: members.iter().map(|member| (member.id, address(member))).collect(),
        }
    }
}

impl PeerTransport for ConfiguredTransport {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        self.transport.call(self.members.get(&to.node).unwrap_or(to), request, within)
    }

    fn call_in_order<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        self.transport.call_in_order(self.members.get(&to.node).unwrap_or(to), request, within)
    }
}

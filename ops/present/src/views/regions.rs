//! The cluster by region: nodes, terminals, round trips, and the effect of losing the region now.

use super::leader;
use crate::output::Table;
use nodes_api::{MemberView, Status};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The state of one region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RegionStatus {
    pub region: String,
    /// The number of members that another member or the operator can reach. `nodes` is the total.
    pub nodes_well: usize,
    pub nodes: usize,
    /// Members that use a NATS server of their own region.
    pub nats_well: usize,
    pub leads: bool,
    /// Terminals whose last message came through this region, and how many of them missed more than three heartbeats.
    pub terminals: u64,
    pub terminals_silent: u64,
    /// Round trip from the leader to the nearest member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_leader_ms: Option<u64>,
    /// No member of the region answers.
    pub dark: bool,
    /// Whether the other regions would still have a quorum without this one.
    pub others_go_on: bool,
}

/// All regions with members or terminals, by name. `answered` are the nodes that the operator reached.
pub(super) fn by_region(answered: &[&Status], leader: Option<u64>) -> Vec<RegionStatus> {
    let Some(furthest) = answered.iter().max_by_key(|status| status.applied) else { return Vec::new() };
    let told_by = answered.iter().find(|status| Some(status.node) == leader).unwrap_or(furthest);
    let members = &told_by.members;
    let reached: BTreeMap<u64, &Status> = answered.iter().map(|status| (status.node, *status)).collect();
    let is_well = |member: &&MemberView| reached.contains_key(&member.id) || member.reachable;
    let votes = |member: &&MemberView| leader::votes(member);
    let voters = members.iter().filter(votes).count();
    let mut regions: BTreeSet<&str> = members.iter().map(|member| member.region.as_str()).collect();
    // A region may have terminals but no node. Skip the unnamed region that the earliest logs contain.
    regions.extend(told_by.terminals.keys().map(String::as_str).filter(|region| !region.is_empty()));
    let of = |region: &str| {
        let own: Vec<&MemberView> = members.iter().filter(|member| member.region == region).collect();
        let nodes_well = own.iter().copied().filter(|member| is_well(member)).count();
        let others = members.iter().filter(|member| member.region != region);
        let others = others.filter(votes).filter(is_well).count();
        let has_nats = |member: &&&MemberView| {
            let nats = reached.get(&member.id).map(|status| &status.nats);
            nats.is_some_and(|nats| nats.connected && !nats.is_far)
        };
        let leads = leader.is_some_and(|leader| own.iter().any(|member| member.id == leader));
        let micros = own.iter().filter_map(|member| member.round_trip_micros).min();
        let terminals = told_by.terminals.get(region).copied().unwrap_or_default();
        RegionStatus {
            region: region.to_owned(),
            terminals: terminals.heard,
            terminals_silent: terminals.silent,
            nodes_well,
            nodes: own.len(),
            nats_well: own.iter().filter(has_nats).count(),
            leads,
            from_leader_ms: if leads { Some(0) } else { micros.map(|micros| micros / 1_000) },
            dark: nodes_well == 0 && !own.is_empty(),
            others_go_on: 2 * others > voters,
        }
    };
    regions.into_iter().map(of).collect()
}

/// The table of regions; empty if there is only one region.
#[must_use]
pub fn human_regions(regions: &[RegionStatus]) -> String {
    if regions.len() < 2 {
        return String::new();
    }
    let mut table =
        Table::with_head(&["region", "nodes", "NATS", "terminals", "RTT to leader", "if it failed now"]);
    for region in regions {
        let distance = match region.from_leader_ms {
            _ if region.leads => "leads".to_owned(),
            Some(ms) => format!("{ms} ms"),
            None => "-".to_owned(),
        };
        let loss = if region.others_go_on { "the others continue" } else { "QUORUM WOULD BE LOST" };
        table.row([
            region.region.clone(),
            format!("{} of {}", region.nodes_well, region.nodes),
            format!("{} of {}", region.nats_well, region.nodes),
            match region.terminals_silent {
                0 => region.terminals.to_string(),
                silent => format!("{}, {silent} SILENT", region.terminals),
            },
            distance,
            if region.dark { "it is down".to_owned() } else { loss.to_owned() },
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str, nodes_well: usize, others_go_on: bool) -> RegionStatus {
        RegionStatus {
            region: name.to_owned(),
            nodes_well,
            nodes: 1,
            nats_well: nodes_well,
            leads: name == "eu",
            terminals: 4,
            terminals_silent: 0,
            from_leader_ms: Some(80),
            dark: nodes_well == 0,
            others_go_on,
        }
    }

    #[test]
    fn each_region_is_shown_with_the_effect_of_its_loss() {
        let text = human_regions(&[region("ap", 0, true), region("eu", 1, false), region("us", 1, false)]);
        assert!(text.contains("it is down"), "{text}");
        assert_eq!(text.matches("QUORUM WOULD BE LOST").count(), 2, "{text}");
    }

    #[test]
    fn one_region_needs_no_table() {
        assert_eq!(human_regions(&[region("eu", 1, false)]), "");
    }
}

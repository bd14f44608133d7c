//! Attributes silent terminals to bans, so that operators do not look for a fault in NATS or the network.

use super::measured::unusually_silent;
use crate::api::monitoring::census::FleetCounts;
use nodes_api::health_issues::{
    DEVICES_BANNED, DEVICES_SILENT, Finding, HEARTBEATS_FELL, TERMINALS_BANNED, TERMINALS_REFUSED,
    TERMINALS_SILENT,
};

/// Replaces the silent-terminal health issues that bans explain. An outage that coincides with a ban is still reported.
pub(super) fn explain_silence(found: &mut Vec<Finding>, counted: &FleetCounts) {
    let Some((largest, _)) = counted.banned.iter().max_by_key(|(_, count)| **count) else { return };
    let banned: u64 = counted.banned.values().sum();
    let mut rest = counted.clone();
    for (source, count) in &counted.banned {
        if let Some(region) = rest.terminals.get_mut(source.region().unwrap_or_default()) {
            (region.heard, region.silent) = (region.heard + count, region.silent.saturating_sub(*count));
        }
    }
    let mut remove = |health_issues: &[_], is_explained: bool| {
        found.extract_if(.., |finding| is_explained && health_issues.contains(&finding.health_issue)).count()
            > 0
    };
    let most =
        remove(&[&TERMINALS_REFUSED, &TERMINALS_SILENT, &HEARTBEATS_FELL], banned * 10 >= counted.silent * 9);
    let some = remove(&[&DEVICES_SILENT], unusually_silent(&rest).is_none());
    let all: u64 = counted.terminals.values().map(|region| region.heard + region.silent).sum();
    let sources = match counted.banned.len() {
        1 => format!("the source {largest} is"),
        count => format!("{count} sources, mainly {largest}, are"),
    };
    let health_issue = if most { &TERMINALS_BANNED } else { &DEVICES_BANNED };
    found.extend((most || some).then(|| {
        health_issue.because(format!("{banned} of {all} terminals are silent, because {sources} banned"))
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::RegionTerminals;

    #[test]
    fn a_ban_explains_only_the_silence_of_its_own_terminals() {
        let judged = |silent: u64, banned: u64, mut found: Vec<Finding>| {
            let counted = FleetCounts {
                silent,
                terminals: [("eu".to_owned(), RegionTerminals { heard: 304 - silent, silent })].into(),
                banned: [("eu.shop".parse().unwrap(), banned)].into(),
                ..FleetCounts::default()
            };
            explain_silence(&mut found, &counted);
            found.iter().map(|finding| finding.health_issue.code).collect::<Vec<_>>()
        };
        let both = || vec![HEARTBEATS_FELL.found(), DEVICES_SILENT.found()];
        assert_eq!(judged(297, 297, both()), ["TERMINALS_BANNED"]);
        assert_eq!(judged(297, 20, both()), ["HEARTBEATS_FELL", "DEVICES_SILENT"]);
        assert_eq!(judged(21, 20, vec![DEVICES_SILENT.found()]), ["DEVICES_BANNED"]);
        assert!(judged(1, 1, Vec::new()).is_empty());
    }
}

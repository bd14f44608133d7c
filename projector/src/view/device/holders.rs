//! The terminals that use one identity, as far as they can be distinguished.

use super::DeviceView;
use crate::apply::changes::TerminalLocation;
use crate::apply::clones::claimants::Claimant;
use crate::state::session::{EpochState, Link};
use crate::view::explanation::HolderView;
use events::ids::{Epoch, SourceId};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::{Factor, Factors};

impl DeviceView<'_> {
    /// Finds the terminals that use an identity. If an epoch has two successors, two terminals have its secret. Each
    /// terminal is identified by its last epoch.
    pub(super) fn holders(&self) -> Vec<HolderView> {
        if !self.record.incidents.dispute.holders.is_empty() {
            return self.contenders();
        }
        let session = &self.record.session;
        if session.forks.is_empty() && !self.open_clone() {
            return Vec::new();
        }
        // Unconfirmed epochs may be retries of one terminal, so they do not count.
        let confirmed = session.all().filter(|standing| !matches!(standing, EpochState::Pending(_)));
        let links: Vec<&Link> = confirmed.map(EpochState::link).collect();
        let successors = |epoch: Epoch| links.iter().filter(move |link| link.parent == epoch);
        let last = links.iter().filter(|link| successors(link.epoch).next().is_none());
        let holders = last.map(|last| {
            let mut sessions = vec![last.granted_at];
            let mut parent = last.parent;
            while let Some(link) = links.iter().find(|link| link.epoch == parent)
                && successors(parent).count() == 1
            {
                sessions.push(link.granted_at);
                parent = link.parent;
            }
            sessions.reverse();
            self.holder(last, sessions)
        });
        let holders: Vec<_> = holders.collect();
        if holders.len() > 1 { holders } else { Vec::new() }
    }

    /// The terminals that the projector already tracks separately, starting with the one in the device's row.
    fn contenders(&self) -> Vec<HolderView> {
        let view = |terminal: Claimant<'_>| {
            let Claimant { row, session, proof, .. } = terminal;
            let TerminalLocation { at_home, network, asn, country, .. } = terminal.location()?;
            let proof = self.state.with_code(self.handle, proof);
            let has_code = terminal.evidence.code_entered_at > Timestamp::ZERO;
            let proven = if has_code { proof.proven.and(Factors::CODE) } else { proof.proven };
            let link = session.current.as_ref().or(session.pending.first())?;
            let sessions = session.superseded.iter().map(|old| old.link.granted_at).chain([link.granted_at]);
            let latest = terminal.latest_link()?;
            Some(HolderView {
                last_heard: row.last_heard.max(latest.granted_at),
                is_current: link.epoch == self.epoch(),
                legitimacy: Some(row.legitimacy),
                asked: proof
                    .asked
                    .iter()
                    .filter(|it| *it != Factor::Code || !self.state.lacks_code(self.handle))
                    .collect(),
                proven: proven.iter().collect(),
                answers: session.supports_challenges(),
                at_home,
                network,
                asn,
                country,
                ..self.holder(latest, sessions.collect())
            })
        };
        self.state.claimants(self.handle).into_iter().filter_map(view).collect()
    }

    fn holder(&self, link: &Link, sessions: Vec<Timestamp>) -> HolderView {
        let is_current = link.epoch == self.epoch();
        HolderView {
            legitimacy: None,
            at_home: None,
            network: None,
            asn: None,
            country: None,
            asked: Vec::new(),
            proven: Vec::new(),
            answers: link.abilities & ANSWERS_CHALLENGES != 0,
            epoch: link.epoch,
            source: self.source_at(link.source),
            since: link.granted_at,
            sessions,
            last_heard: if is_current { self.last_heard() } else { link.granted_at },
            boot_count: link.boot_count,
            firmware: link.firmware,
            is_current,
        }
    }

    pub(super) fn source_at(&self, at: u32) -> Option<SourceId> {
        self.state.sources.get(at).map(|source| source.name.clone())
    }
}

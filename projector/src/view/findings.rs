//! Lists the participants of a flag. A rule's flag stores them. For a flag that the protocol proved, they are read
//! on demand from whatever the state still retains; the rest is only in the log.

use super::device::DeviceView;
use super::rule::Member;
use crate::apply::decide::POLICY;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::flag::{Flag, Review};
use crate::state::session::{EpochState, Session};
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, Epoch, LogIndex, SourceId};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::FlagKind;

impl Projector {
    /// The participants of a flag, each with a log entry as evidence. Terminals that share an identity are
    /// distinguished by source and epoch.
    #[must_use]
    pub fn members_of(&self, flag: &Flag) -> Vec<Member> {
        match (&flag.found, &flag.subject) {
            (Some(found), _) => found.members.iter().map(Into::into).collect(),
            (None, FlagSubject::Device(device)) => self.state.members_of_device(flag, device),
            (None, _) => self.state.accused_with(flag),
        }
    }

    /// Whether operators judged a flag to be correct; `None` if nobody has reviewed it. The decision of its case takes
    /// precedence. Without one, a confirmation outweighs clearing, because operators also clear correct flags. A flag
    /// that automation cleared counts as not reviewed.
    #[must_use]
    pub fn is_right(&self, flag: &Flag) -> Option<bool> {
        self.state.is_right(*self.state.index.flags.get(&flag.id)?)
    }
}

impl Flag {
    pub(super) fn closed_by_person(&self) -> Option<&Review> {
        self.cleared.as_ref().filter(|cleared| cleared.by != POLICY)
    }
}

impl WorkingState {
    pub(super) fn is_right(&self, at: u32) -> Option<bool> {
        let flag = self.flags.get(at)?;
        match self.decided(at) {
            Some(decision) => Some(decision == Decision::Upheld),
            None if flag.confirmed.is_some() => Some(true),
            None => flag.closed_by_person().map(|_| false),
        }
    }

    fn members_of_device(&self, flag: &Flag, device: &DeviceId) -> Vec<Member> {
        let index = flag.evidence.last().copied().unwrap_or(flag.raised);
        let own = Member { who: device.to_string(), index };
        let others = match flag.kind {
            FlagKind::Clone => self.holders(flag, device),
            FlagKind::Rollback => self.rollouts_in(flag),
            _ => self.accused_with(flag),
        };
        std::iter::once(own).chain(others).collect()
    }

    /// The currently known terminals while the flag is open; afterwards, those whose epochs appear in its evidence.
    fn holders(&self, flag: &Flag, device: &DeviceId) -> Vec<Member> {
        let Some(handle) = self.handle_of(device) else { return Vec::new() };
        let view = DeviceView::of(self, handle);
        let known = if flag.cleared.is_none() { view.explain().holders } else { Vec::new() };
        if !known.is_empty() {
            let members = known.into_iter().map(|holder| {
                let index = self.granted(device, holder.epoch).map_or(flag.raised, |(index, _)| index);
                Member { who: holder_name(holder.epoch, holder.source.as_ref()), index }
            });
            return members.collect();
        }
        let record = self.record(handle);
        let mut members = Vec::<Member>::new();
        for index in &flag.evidence {
            for epoch in record.story.epochs_at(*index) {
                let source = self.granted(device, epoch).and_then(|(_, source)| source);
                let who = holder_name(epoch, source.as_ref());
                if members.iter().all(|known| known.who != who) {
                    members.push(Member { who, index: *index });
                }
            }
        }
        let is_open = flag.cleared.is_none();
        if let Some(shared) = record.session.current.as_ref().filter(|_| members.is_empty() && is_open) {
            // Both terminals use the same epoch.
            let source = view.source();
            members.push(Member { who: holder_name(shared.epoch, source), index: shared.granted });
        }
        members
    }

    /// The entry that granted an epoch, and the source that requested it; `None` if the epoch is no longer kept.
    fn granted(&self, device: &DeviceId, epoch: Epoch) -> Option<(LogIndex, Option<SourceId>)> {
        let record = self.record(self.handle_of(device)?);
        let mut links = record.sessions().flat_map(Session::all).map(EpochState::link);
        let link = links.find(|link| link.epoch == epoch)?;
        Some((link.granted, self.sources.get(link.source).map(|source| source.name.clone())))
    }

    /// The rollouts whose minimum version is above the firmware.
    fn rollouts_in(&self, flag: &Flag) -> Vec<Member> {
        let in_evidence = self.rollouts.iter().filter(|rollout| flag.evidence.contains(&rollout.created));
        in_evidence.map(|rollout| Member { who: rollout.id().to_string(), index: rollout.created }).collect()
    }

    /// Other subjects that the same entries flagged for the same reason.
    fn accused_with(&self, flag: &Flag) -> Vec<Member> {
        let same_kind = self.flags.iter().filter(|other| other.kind == flag.kind && other.id != flag.id);
        let proven = same_kind.filter(|other| other.found.is_none());
        let shared = proven.filter_map(|other| {
            let index = other.evidence.iter().find(|index| flag.evidence.contains(index))?;
            Some(Member { who: other.subject.name(), index: *index })
        });
        shared.collect()
    }
}

fn holder_name(epoch: Epoch, source: Option<&SourceId>) -> String {
    source.map_or_else(|| format!("epoch {epoch}"), |source| format!("{source}, epoch {epoch}"))
}

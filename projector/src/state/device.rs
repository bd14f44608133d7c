//! The cold record of a device: factory data, session, license, directives and history.

use super::device_history::DeviceHistory;
use super::incidents::{Incidents, LazyBox};
use super::inline_list::InlineList;
use super::numbers::Numbers;
use super::pages::{PAGE_BYTES_MAX, Pages};
use super::rare_list::RareList;
use super::row::{Row, marks};
use super::secret::InlineSecret;
use super::session::{Link, Origin, Session};
use super::window::Window;
use crate::vocabulary::DirectiveView;
use events::ids::{DeviceId, Epoch, Generation, LogIndex, LotId, RecordDigest, Slot, StationId};
use events::time::Timestamp;
use events::vocabulary::provisioning::{ComponentDigest, DeviceProvisioned};
use events::vocabulary::shared::Wrapped;
use serde::{Deserialize, Serialize};

/// Open directives kept per device; the oldest is dropped and settled as expired.
pub(crate) const DIRECTIVES_KEPT: usize = 4;
/// After this many heartbeats that ignore a known directive, it counts as refused.
pub(crate) const UNHEEDED_MAX: u8 = 3;
/// Transcripts of activations that are remembered after their epoch was dropped.
pub(crate) const TRANSCRIPTS_KEPT: usize = 4;

/// All cold records, by slot.
pub(crate) type Records = Pages<Record, Slot, RECORDS_OF_A_PAGE>;

const RECORDS_OF_A_PAGE: usize = 18;

const _: () = assert!(
    size_of::<Record>() * RECORDS_OF_A_PAGE + size_of::<usize>() <= PAGE_BYTES_MAX,
    "a page of records must fit into what an allocator cuts without waste"
);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub factory: FactoryData,
    pub session: Session,
    /// See [`Record::transcripts`]. Empty if the only transcript is that of the current epoch, which stores it itself.
    other_transcripts: RareList<[u8; 32]>,
    /// The heartbeat bodies that were counted.
    pub numbers: Numbers,
    /// How many of those bodies came from a spool.
    pub spooled: u64,
    /// Index of the license that the device owns.
    pub license: Option<u32>,
    pub held: HeldLease,
    /// Incomplete directives, in ascending order of ID.
    pub directives: RareList<OpenDirective>,
    pub incidents: LazyBox<Incidents>,
    pub story: DeviceHistory,
}

/// The latest lease whose token is known to have reached the device, because the device used the epoch that was granted
/// with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldLease {
    /// The index of the license, or `None` if the device is not known to hold a token.
    pub license: Option<u32>,
    pub lease: u32,
    pub given: Timestamp,
}

/// A directive on its way to its device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenDirective {
    pub view: DirectiveView,
    /// The log index since which every verdict carries this directive; 0 while verdicts carry a lower one.
    pub named: LogIndex,
    /// Heartbeats in which the device ignored it.
    pub unheeded: u8,
}

/// The factory's data. It never changes, except for the key-encryption key of its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FactoryData {
    pub device: DeviceId,
    pub lot: LotId,
    pub station: StationId,
    pub unit: u32,
    #[serde(with = "super::octets")]
    pub public_key: InlineList<u8, 97>,
    pub pre_shared_key: InlineSecret,
    pub nats_key: [u8; 32],
    pub components: InlineList<ComponentDigest, 4>,
    pub record: RecordDigest,
    pub burned_at: Timestamp,
    pub imported: LogIndex,
}

impl FactoryData {
    pub(crate) fn new(event: DeviceProvisioned, imported: LogIndex) -> Self {
        FactoryData {
            device: event.device,
            lot: event.lot,
            station: event.station,
            unit: event.unit,
            public_key: event.public_key.into(),
            pre_shared_key: event.pre_shared_key.into(),
            nats_key: event.nats_key,
            components: event.components.into(),
            record: event.record,
            burned_at: event.burned_at,
            imported,
        }
    }

    /// False once the device is retired.
    pub(crate) fn has_keys(&self) -> bool {
        !self.public_key.is_empty()
    }

    /// What prevents the reuse of the device's ID and OTP record.
    pub(crate) fn without_keys(&self) -> Self {
        let pre_shared_key = Wrapped { key: 0, salt: [0; 16], sealed: Vec::new() }.into();
        FactoryData {
            public_key: Vec::new().into(),
            pre_shared_key,
            nats_key: [0; 32],
            components: Vec::new().into(),
            ..*self
        }
    }

    /// Whether a manifest entry matches this data, apart from its unit number. The wrapped key is not compared, because
    /// each import wraps it again.
    pub(crate) fn matches(&self, event: &DeviceProvisioned) -> bool {
        self.device == event.device
            && self.lot == event.lot
            && self.station == event.station
            && *self.public_key == *event.public_key
            && self.nats_key == event.nats_key
            && *self.components == *event.components
            && self.record == event.record
    }
}

impl Record {
    pub(crate) fn new(factory: FactoryData) -> Self {
        Record {
            factory,
            session: Session::default(),
            other_transcripts: RareList::default(),
            numbers: Numbers::default(),
            spooled: 0,
            license: None,
            held: HeldLease::default(),
            directives: RareList::default(),
            incidents: LazyBox::default(),
            story: DeviceHistory::default(),
        }
    }

    /// Digests of the most recently granted transcripts, oldest first.
    pub(crate) fn transcripts(&self) -> &[[u8; 32]] {
        match &self.session.current {
            Some(Link { origin: Origin::Activation(transcript), .. })
                if self.other_transcripts.is_empty() =>
            {
                std::slice::from_ref(transcript)
            }
            Some(_) | None => &self.other_transcripts,
        }
    }

    /// Remembers a granted transcript, and drops the oldest if the list is full.
    pub(crate) fn remember_transcript(&mut self, transcript: [u8; 32]) {
        let known = self.transcripts();
        let kept = &known[known.len().saturating_sub(TRANSCRIPTS_KEPT - 1)..];
        self.other_transcripts = [kept, &[transcript]].concat().into();
    }

    /// Like [`Session::confirm`].
    pub(crate) fn confirm(
        &mut self,
        epoch: Epoch,
        window: Window,
        at: LogIndex,
        now: Generation,
        short_millis: u64,
    ) -> bool {
        if self.session.pending.iter().all(|link| link.epoch != epoch) {
            return false;
        }
        let known = self.transcripts().to_vec();
        let confirmed = self.session.confirm(epoch, window, at, now, short_millis);
        self.know_transcripts(&known);
        confirmed
    }

    /// The grant for this activation, to any terminal with this identity.
    pub(crate) fn activated_before(&self, transcript: &[u8; 32]) -> Option<&Link> {
        self.sessions().find_map(|session| session.activated_before(transcript))
    }

    /// The sessions of all terminals with this identity; that of the device's row comes first.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &Session> {
        let others = self.incidents.dispute.holders.iter().map(|holder| &holder.session);
        std::iter::once(&self.session).chain(others)
    }

    /// Exchanges the device's row with another terminal's, see `state::holder`.
    pub(crate) fn exchange(&mut self, row: &mut Row, at: usize) {
        let known = self.transcripts().to_vec();
        let incidents = &mut *self.incidents;
        let dispute = &mut *incidents.dispute;
        let Some(holder) = dispute.holders.get_mut(at) else { return };
        row.exchange(&mut holder.row);
        std::mem::swap(&mut self.session, &mut holder.session);
        std::mem::swap(&mut self.numbers, &mut holder.numbers);
        std::mem::swap(&mut self.held, &mut holder.held);
        std::mem::swap(&mut self.directives, &mut holder.directives);
        std::mem::swap(&mut incidents.bound_by, &mut holder.bound_by);
        std::mem::swap(&mut dispute.proof, &mut holder.proof);
        std::mem::swap(&mut dispute.evidence, &mut holder.evidence);
        self.know_transcripts(&known);
    }

    /// Directives belong to the terminal in the device's row, even after another terminal has permanently replaced it.
    pub(crate) fn keep_directives(&mut self, row: &mut Row, at: usize) {
        let Some(holder) = self.incidents.dispute.holders.get_mut(at) else { return };
        std::mem::swap(&mut self.directives, &mut holder.directives);
        row.set(marks::DIRECTED, !self.directives.is_empty());
        holder.row.set(marks::DIRECTED, false);
    }

    fn know_transcripts(&mut self, known: &[[u8; 32]]) {
        self.other_transcripts.clear();
        if self.transcripts() != known {
            self.other_transcripts = known.to_vec().into();
        }
    }

    /// The lowest open directive. A device accepts only higher IDs afterwards, so it must get them in order. Expired
    /// directives have already been completed.
    pub(crate) fn directive(&self) -> Option<DirectiveView> {
        self.directives.first().map(|directed| directed.view)
    }
}

/// Serialized with the complete list of transcripts, whichever field holds them.
impl Serialize for Record {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Record { factory, session, other_transcripts: _, numbers, spooled, .. } = self;
        let Record { license, held, directives, incidents, story, .. } = self;
        let transcripts = self.transcripts();
        (factory, session, transcripts, numbers, spooled, license, held, directives, incidents, story)
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (factory, session, transcripts, numbers, spooled, license, held, directives, incidents, story) =
            Deserialize::deserialize(deserializer)?;
        let (transcripts, other_transcripts): (InlineList<_, 1>, _) = (transcripts, RareList::default());
        let mut record = Record {
            factory,
            session,
            other_transcripts,
            numbers,
            spooled,
            license,
            held,
            directives,
            incidents,
            story,
        };
        record.know_transcripts(&transcripts);
        if record.transcripts() == &transcripts[..] {
            return Ok(record);
        }
        Err(serde::de::Error::custom("an epoch that was activated, and no transcript of it"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::frozen::tests::record;
    use crate::state::level::{VERSION, in_snapshot_of};

    #[test]
    fn transcripts_are_read_and_stored_as_one_list() {
        in_snapshot_of(VERSION, || {
            let (mut record, mut model) = (record(1), Vec::new());
            let link = record.session.current.take().unwrap();
            for epoch in 1..=9u8 {
                let resumes = epoch % 3 == 0;
                let origin = if resumes {
                    Origin::Resume([epoch; 16])
                } else {
                    record.remember_transcript([epoch; 32]);
                    model.push([epoch; 32]);
                    Origin::Activation([epoch; 32])
                };
                model.drain(..model.len().saturating_sub(TRANSCRIPTS_KEPT));
                let (epoch, parent) = (Epoch(u32::from(epoch)), Epoch(u32::from(epoch - 1)));
                record.session.grant(Link { epoch, parent, origin, ..link.clone() });
                assert_eq!(record.transcripts(), model);
                assert!(record.confirm(epoch, Window::default(), 1, Generation(1), 0));
                assert_eq!(record.transcripts(), model);

                let with = |transcripts: &[[u8; 32]]| {
                    let Record { factory, session, numbers, spooled, license, held, .. } = &record;
                    let (directives, incidents, story) =
                        (&record.directives, &record.incidents, &record.story);
                    let before = (factory, session, transcripts, numbers, spooled, license, held);
                    postcard::to_vec(&(before, directives, incidents, story)).unwrap()
                };
                let stored = postcard::to_vec(&record).unwrap();
                assert_eq!(stored, with(&model));
                assert_eq!(postcard::from_bytes(&stored), Ok(record.clone()));
                assert_eq!(postcard::from_bytes::<Record>(&with(&[])).is_ok(), resumes);
            }
        });
    }
}

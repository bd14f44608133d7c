//! A terminal's request for its lot's offer, and the reply from any node. Neither is encrypted, because terminals
//! without a key send requests too, and the offer is signed and public.
//!
//! ```text
//! request  up header 40 (device field: the device, or lot 4 │ zero 12) │ lot 4 │ subject 16 │ firmware u32
//! answer   version u8 │ kind u8 │ ask again after, milliseconds u32 │ the offer, or nothing
//! planned  version u8 │ kind u8 │ ask again after u32 │ attempt u16 │ n u8 │ n × (from u16 │ until u16 │ days u8) │ the offer
//! ```
//!
//! The third form is sent only to devices whose heartbeats announce support for it.

use crate::envelope::header::PROTOCOL_VERSION;
use crate::envelope::{EnvelopeError, Header, MessageKind};
use events::ids::{DeviceId, LotId, RecordDigest};
use events::limits::{UPDATE_OFFER_BYTES_MAX, UPDATE_WINDOWS_MAX};
use events::reader::Reader;
use events::vocabulary::rollout::UpdateWindow;

pub const REQUEST_BYTES: usize = Header::BYTES + 4 + 16 + 4;
pub const ANSWER_BYTES_MAX: usize =
    ANSWER_HEAD + 3 + UPDATE_WINDOWS_MAX * WINDOW_BYTES + UPDATE_OFFER_BYTES_MAX;
const ANSWER_HEAD: usize = 6;
const WINDOW_BYTES: usize = 5;
/// The reply to an update report. It is unencrypted, and only confirms that a node received the report.
pub const REPORT_ACKNOWLEDGEMENT: &[u8] = &[PROTOCOL_VERSION, MessageKind::UpdateReported as u8];

/// A terminal's request. It is unauthenticated, and only determines when the terminal gets an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpdateRequest {
    /// `None` if the terminal cannot decrypt its record.
    pub device: Option<DeviceId>,
    pub lot: LotId,
    /// The input that determines the terminal's cohort: the device id, or the record digest of a terminal without a
    /// key.
    pub subject: [u8; 16],
    /// The version that it runs.
    pub firmware: u32,
}

impl UpdateRequest {
    #[must_use]
    pub fn of_device(device: DeviceId, lot: LotId, firmware: u32) -> Self {
        UpdateRequest { device: Some(device), lot, subject: *device.as_bytes(), firmware }
    }

    #[must_use]
    pub fn of_record(record: RecordDigest, lot: LotId, firmware: u32) -> Self {
        UpdateRequest { device: None, lot, subject: *record.as_bytes(), firmware }
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(REQUEST_BYTES);
        let speaker = self.device.unwrap_or_else(|| lot_as_speaker(self.lot));
        bytes.extend_from_slice(&Header::new(MessageKind::Update, speaker).encode());
        bytes.extend_from_slice(self.lot.as_bytes());
        bytes.extend_from_slice(&self.subject);
        bytes.extend_from_slice(&self.firmware.to_le_bytes());
        bytes
    }

    pub fn parse(message: &[u8]) -> Result<Self, EnvelopeError> {
        let header = Header::parse(message, MessageKind::Update)?;
        let mut reader = Reader::new(message);
        reader.slice(Header::BYTES)?;
        let (lot, subject, firmware) = (LotId::from_bytes(reader.array()?), reader.array()?, reader.u32()?);
        let device = (header.device != lot_as_speaker(lot)).then_some(header.device);
        let request = UpdateRequest { device, lot, subject, firmware };
        // Only one encoding is valid: no other header fields, and a device asks only for itself.
        let own = device.is_none_or(|device| *device.as_bytes() == subject);
        if own && request.encode() == message { Ok(request) } else { Err(EnvelopeError::Malformed) }
    }
}

fn lot_as_speaker(lot: LotId) -> DeviceId {
    let mut device = [0; 16];
    device[..4].copy_from_slice(lot.as_bytes());
    DeviceId::from_bytes(device)
}

/// A node's reply. Anyone can forge it, so only the signed offer is trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateAnswer {
    pub ask_after_millis: u32,
    /// A signed offer, not yet parsed; empty if there is none for this terminal now.
    pub offer: Vec<u8>,
    /// The operator's plan, for terminals that support plans.
    pub plan: Option<TerminalPlan>,
}

/// The part of a rollout's plan that a terminal follows by itself. It is not signed: an attacker who can forge
/// answers can make a terminal install at another hour, or try once more.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TerminalPlan {
    /// The attempt number. A terminal retries a rollout that failed in an earlier attempt.
    pub attempt: u16,
    /// When the terminal may install, by its own clock and time zone. Empty means at any time.
    pub windows: Vec<UpdateWindow>,
}

impl UpdateAnswer {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let kind = if self.plan.is_some() { MessageKind::UpdatePlan } else { MessageKind::UpdateAnswer };
        let mut bytes = vec![PROTOCOL_VERSION, kind as u8];
        bytes.extend_from_slice(&self.ask_after_millis.to_le_bytes());
        if let Some(TerminalPlan { attempt, windows }) = &self.plan {
            let windows = windows.get(..UPDATE_WINDOWS_MAX).unwrap_or(windows);
            bytes.extend_from_slice(&attempt.to_le_bytes());
            bytes.push(windows.len() as u8);
            for window in windows {
                bytes.extend_from_slice(&window.from_minute.to_le_bytes());
                bytes.extend_from_slice(&window.until_minute.to_le_bytes());
                bytes.push(window.days);
            }
        }
        bytes.extend_from_slice(&self.offer);
        bytes
    }

    pub fn parse(message: &[u8]) -> Result<Self, EnvelopeError> {
        let mut reader = Reader::new(message);
        let (version, kind, ask_after_millis) = (reader.u8()?, reader.u8()?, reader.u32()?);
        let known = [MessageKind::UpdateAnswer, MessageKind::UpdatePlan].map(|kind| kind as u8);
        if version != PROTOCOL_VERSION || !known.contains(&kind) || message.len() > ANSWER_BYTES_MAX {
            return Err(EnvelopeError::Malformed);
        }
        let is_planned = kind == MessageKind::UpdatePlan as u8;
        let plan = if is_planned { Some(take_plan(&mut reader)?) } else { None };
        Ok(UpdateAnswer { ask_after_millis, offer: reader.rest().to_vec(), plan })
    }
}

fn take_plan(reader: &mut Reader<'_>) -> Result<TerminalPlan, EnvelopeError> {
    let (attempt, count) = (reader.u16()?, reader.u8()?);
    if usize::from(count) > UPDATE_WINDOWS_MAX {
        return Err(EnvelopeError::Malformed);
    }
    let mut windows = Vec::new();
    for _ in 0..count {
        windows.push(UpdateWindow {
            from_minute: reader.u16()?,
            until_minute: reader.u16()?,
            days: reader.u8()?,
        });
    }
    Ok(TerminalPlan { attempt, windows })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LOT: LotId = LotId::from_bytes([1, 2, 3, 4]);

    #[test]
    fn a_request_identifies_the_device_or_the_lot_if_the_terminal_has_no_key() {
        let device = DeviceId::from_bytes([5; 16]);
        let asked = UpdateRequest::of_device(device, LOT, 7);
        assert_eq!((UpdateRequest::parse(&asked.encode()), asked.encode().len()), (Ok(asked), REQUEST_BYTES));
        let asked = UpdateRequest::of_record(RecordDigest::from_bytes([6; 16]), LOT, 7);
        assert_eq!(UpdateRequest::parse(&asked.encode()), Ok(asked));
    }

    #[test]
    fn a_request_on_behalf_of_another_device_is_malformed() {
        let asked = UpdateRequest::of_device(DeviceId::from_bytes([5; 16]), LOT, 7);
        let other = UpdateRequest { subject: [6; 16], ..asked };
        assert_eq!(UpdateRequest::parse(&other.encode()), Err(EnvelopeError::Malformed));
    }

    proptest! {
        #[test]
        fn every_reply_round_trips(
            ask_after_millis: u32,
            offer in prop::collection::vec(any::<u8>(), 0..1400),
            plan in prop::option::of((any::<u16>(), prop::collection::vec(any::<(u16, u16, u8)>(), 0..=8))),
        ) {
            let window = |(from_minute, until_minute, days)| UpdateWindow { from_minute, until_minute, days };
            let plan = plan.map(|(attempt, windows)| {
                TerminalPlan { attempt, windows: windows.into_iter().map(window).collect() }
            });
            let answer = UpdateAnswer { ask_after_millis, offer, plan };
            prop_assert_eq!(UpdateAnswer::parse(&answer.encode()), Ok(answer));
        }

        #[test]
        fn no_bytes_panic_the_parsers(bytes: Vec<u8>) {
            let _ = UpdateAnswer::parse(&bytes);
            let _ = UpdateAnswer::parse(&[&[1, 13], &bytes[..]].concat());
            let _ = UpdateRequest::parse(&[&[1, 11], &bytes[..]].concat());
        }
    }
}

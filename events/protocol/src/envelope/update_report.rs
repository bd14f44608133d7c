//! A terminal's report about an update: up header 40 │ nonce 12 │ encrypted body, 19 bytes or more │ tag 16.
//!
//! The report is encrypted under a separate per-epoch key, so it uses no sequence number and only the device can send
//! it. The agent resends it until it is acknowledged, and the cluster counts each report once.
//!
//! ```text
//! body  rollout 16 │ attempt u16 │ result u8 │ words: UTF-8, at most 160 bytes
//! ```

use super::EnvelopeError;
use super::cipher::{Cipher, TAG_BYTES};
use super::header::{Header, MessageKind};
use super::session::ResumptionSecret;
use events::ids::{DeviceId, Epoch, RolloutId};
use events::limits::UPDATE_WORDS_BYTES_MAX;
use events::secret::derive;
use events::vocabulary::shared::Suite;
use zeroize::Zeroizing;

const BODY_AT: usize = Header::BYTES + 12;
const FIXED_BYTES: usize = 16 + 2 + 1;

/// The result of an update on one terminal.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct UpdateReport {
    pub rollout: RolloutId,
    /// The attempt number from the offer's plan.
    pub attempt: u16,
    /// The `UpdateFailure` number, or 0 if the update was deferred ("not now").
    pub result: u8,
    pub words: String,
}

impl UpdateReport {
    /// Truncates `words` to the report's size limit at a character boundary, keeping the end of the text.
    #[must_use]
    pub fn new(rollout: RolloutId, attempt: u16, result: u8, words: &str) -> Self {
        let words = words.trim();
        let cut = words.len().saturating_sub(UPDATE_WORDS_BYTES_MAX);
        let from = (cut..=words.len()).find(|&at| words.is_char_boundary(at)).unwrap_or(words.len());
        UpdateReport { rollout, attempt, result, words: words[from..].to_owned() }
    }

    /// `nonce` is random.
    #[must_use]
    pub fn seal(
        &self,
        secret: &ResumptionSecret,
        device: DeviceId,
        epoch: Epoch,
        nonce: [u8; 12],
    ) -> Vec<u8> {
        let mut header = Header::new(MessageKind::UpdateReport, device);
        header.epoch = epoch;
        let header = header.encode();
        let mut message =
            [&header[..], &nonce, self.rollout.as_bytes(), &self.attempt.to_le_bytes()].concat();
        message.push(self.result);
        message.extend_from_slice(self.words.as_bytes());
        cipher(secret, device, epoch).seal(&nonce, &[&header], &mut message, BODY_AT);
        message
    }

    /// Decrypts a report with the secret of the device and epoch that its header names.
    pub fn open(message: &[u8], secret: &ResumptionSecret) -> Result<Self, EnvelopeError> {
        let header = Header::parse(message, MessageKind::UpdateReport)?;
        let length = BODY_AT + FIXED_BYTES + TAG_BYTES;
        if !(length..=length + UPDATE_WORDS_BYTES_MAX).contains(&message.len()) {
            return Err(EnvelopeError::Malformed);
        }
        let (aad, rest) = message.split_at(Header::BYTES);
        let (nonce, sealed) = rest.split_first_chunk::<12>().ok_or(EnvelopeError::Malformed)?;
        let body = cipher(secret, header.device, header.epoch).open(nonce, &[aad], sealed)?;
        let (fixed, words) = body.split_at(FIXED_BYTES);
        Ok(UpdateReport {
            rollout: RolloutId::from_bytes(std::array::from_fn(|i| fixed[i])),
            attempt: u16::from_le_bytes([fixed[16], fixed[17]]),
            result: fixed[18],
            words: String::from_utf8(words.to_vec()).map_err(|_| EnvelopeError::Malformed)?,
        })
    }
}

fn cipher(secret: &ResumptionSecret, device: DeviceId, epoch: Epoch) -> Cipher {
    let mut key = Zeroizing::new([0; 32]);
    let info = [&b"muster v1 update report"[..], device.as_bytes(), &epoch.0.to_le_bytes()];
    derive(&[], secret.as_bytes(), &info, &mut key[..]);
    Cipher::new(Suite::Aes256Gcm, &key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn secret(byte: u8) -> ResumptionSecret {
        ResumptionSecret::from_bytes([byte; 48])
    }

    fn report() -> UpdateReport {
        UpdateReport::new(RolloutId::from_bytes([7; 16]), 2, 6, "rauc: no space left on slot B\n")
    }

    fn sealed() -> Vec<u8> {
        report().seal(&secret(1), DeviceId::from_bytes([4; 16]), Epoch(7), [9; 12])
    }

    #[test]
    fn a_report_opens_only_with_the_epochs_secret() {
        assert_eq!(UpdateReport::open(&sealed(), &secret(1)), Ok(report()));
        assert_eq!(UpdateReport::open(&sealed(), &secret(2)), Err(EnvelopeError::NotAuthentic));
    }

    #[test]
    fn every_changed_bit_of_a_report_is_refused() {
        for bit in 0..sealed().len() * 8 {
            let mut changed = sealed();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(UpdateReport::open(&changed, &secret(1)).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_long_text_is_truncated_to_its_end() {
        let words = format!("{}ü{}", "a".repeat(300), "b".repeat(UPDATE_WORDS_BYTES_MAX - 1));
        let report = UpdateReport::new(RolloutId::from_bytes([7; 16]), 1, 6, &words);
        assert_eq!(report.words, "b".repeat(UPDATE_WORDS_BYTES_MAX - 1));
    }

    proptest! {
        #[test]
        fn no_bytes_panic_the_opener(bytes: Vec<u8>) {
            let _ = UpdateReport::open(&[&[1, 14], &bytes[..]].concat(), &secret(1));
        }
    }
}

//! A signed head of the log's Merkle tree, in the C2SP tlog-checkpoint and signed-note formats.
//!
//! ```text
//! muster/<cluster id>
//! <number of entries, decimal>
//! <root, base64>
//! generation <decimal>
//!
//! — muster/<cluster id> <base64 of key id ‖ signature>
//! ```
//!
//! The signature has type 0x02: DER-encoded ECDSA over the SHA-256 of the text, including its last newline. It is made
//! with the P-384 checkpoint key. The key id is the first 4 bytes of the SHA-256 of the public key as SPKI in DER. The
//! fourth line is an extension line: after a restore from a backup, the log may diverge under a new generation
//! (protocol.md rule 7). Older checkpoints without that line are accepted too.
//!
//! One origin must never sign two histories, so after the first restore the origin is `muster/<cluster
//! id>/<generation>`. Signatures from older versions use the first form at any generation, and stay valid.

use super::merkle::TreeHash;
use crate::identity::key::{PublicKey, SigningKey};
use crate::ids::{ClusterId, Generation};
use crate::text::is_dash;
use data_encoding::BASE64;
use sha2::{Digest, Sha256};

/// SubjectPublicKeyInfo of an uncompressed P-384 point, without the point.
const SPKI_PREFIX: [u8; 23] = [
    0x30, 0x76, 0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81,
    0x04, 0x00, 0x22, 0x03, 0x62, 0x00,
];
/// The maximum length of a note, in bytes.
const NOTE_BYTES_MAX: usize = 64 * 1024;
const ORIGIN: &str = "muster/";
const GENERATION: &str = "generation ";
/// A signature with its key id, in bytes: two integers of 49 bytes in DER, at most.
pub const CHECKPOINT_SIGNATURE_BYTES_MAX: usize = 4 + 9 + 2 * 49;

/// The form of a checkpoint's origin line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Cluster,
    Generation,
}

/// A number of entries, and the root over them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub cluster: ClusterId,
    /// None for an older checkpoint without a generation.
    pub generation: Option<Generation>,
    pub size: u64,
    pub root: TreeHash,
}

/// Why a checkpoint is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    #[error("this is not a checkpoint")]
    Malformed,
    #[error("the checkpoint is not signed by this key")]
    UnknownKey,
    #[error("the checkpoint's signature is invalid")]
    Signature,
    #[error("the checkpoint was logged after its key set ({0}) was retired")]
    Retired(u32),
}

impl Checkpoint {
    /// The note: the checkpoint's text and its signature.
    #[must_use]
    pub fn sign(&self, key: &SigningKey) -> String {
        self.note_under(self.newest_origin(), &self.signature(key))
    }

    /// Key id ‖ signature, as events carry it.
    #[must_use]
    pub fn signature(&self, key: &SigningKey) -> Vec<u8> {
        self.signature_under(self.newest_origin(), key)
    }

    fn signature_under(&self, origin: Origin, key: &SigningKey) -> Vec<u8> {
        let mut signature = key_id(&key.public()).to_vec();
        signature.extend_from_slice(&key.sign_sha256_der(self.text(origin).as_bytes()));
        signature
    }

    /// The note with this signature of `key`, which is not verified.
    #[must_use]
    pub fn note(&self, signature: &[u8], key: &PublicKey) -> String {
        self.note_of_any(signature, std::iter::once(key))
    }

    pub(super) fn note_of_any<'a>(
        &self,
        signature: &[u8],
        mut keys: impl Iterator<Item = &'a PublicKey>,
    ) -> String {
        let newest = self.newest_origin();
        let is_old =
            newest != Origin::Cluster && keys.any(|key| self.holds(Origin::Cluster, signature, key).is_ok());
        self.note_under(if is_old { Origin::Cluster } else { newest }, signature)
    }

    fn note_under(&self, origin: Origin, signature: &[u8]) -> String {
        format!("{}\n— {} {}\n", self.text(origin), self.origin(origin), BASE64.encode(signature))
    }

    /// Whether `key` made this signature (key id ‖ signature).
    pub fn verify(&self, signature: &[u8], key: &PublicKey) -> Result<(), CheckpointError> {
        let newest = self.newest_origin();
        match self.holds(newest, signature, key) {
            Err(CheckpointError::Signature) if newest != Origin::Cluster => {
                self.holds(Origin::Cluster, signature, key)
            }
            judged => judged,
        }
    }

    fn holds(&self, origin: Origin, signature: &[u8], key: &PublicKey) -> Result<(), CheckpointError> {
        match signature.split_first_chunk::<4>() {
            Some((id, signature)) if *id == key_id(key) => key
                .verify_sha256_der(self.text(origin).as_bytes(), signature)
                .map_err(|_| CheckpointError::Signature),
            Some(_) | None => Err(CheckpointError::UnknownKey),
        }
    }

    /// Verifies a note with `key`.
    pub fn open(note: &str, key: &PublicKey) -> Result<Checkpoint, CheckpointError> {
        if note.len() > NOTE_BYTES_MAX {
            return Err(CheckpointError::Malformed);
        }
        let end = note.rfind("\n\n").ok_or(CheckpointError::Malformed)? + 1;
        let (text, signatures) = (&note[..end], &note[end + 1..]);
        let (checkpoint, origin) = Checkpoint::parse(text).ok_or(CheckpointError::Malformed)?;
        let name = checkpoint.origin(origin);
        let signatures: Vec<_> = signatures.lines().filter_map(signature_in).collect();
        let is_own =
            |(signer, signature): &&(&str, Vec<u8>)| *signer == name && signature.starts_with(&key_id(key));
        match signatures.iter().find(is_own) {
            Some((_, signature)) if is_cut(signature) => Err(CheckpointError::Malformed),
            Some((_, signature)) => checkpoint.holds(origin, signature, key).map(|()| checkpoint),
            None if signatures.is_empty() => Err(CheckpointError::Malformed),
            None => Err(CheckpointError::UnknownKey),
        }
    }

    fn newest_origin(&self) -> Origin {
        match self.generation {
            None | Some(Generation(0..=1)) => Origin::Cluster,
            Some(_) => Origin::Generation,
        }
    }

    fn origin(&self, origin: Origin) -> String {
        match (origin, self.generation) {
            (Origin::Generation, Some(generation)) => format!("{ORIGIN}{}/{generation}", self.cluster),
            _ => format!("{ORIGIN}{}", self.cluster),
        }
    }

    fn text(&self, origin: Origin) -> String {
        let generation = self.generation.map_or_else(String::new, |number| format!("{GENERATION}{number}\n"));
        format!("{}\n{}\n{}\n{generation}", self.origin(origin), self.size, BASE64.encode(&self.root))
    }

    fn parse(text: &str) -> Option<(Checkpoint, Origin)> {
        let mut lines = text.lines();
        let named = lines.next()?.strip_prefix(ORIGIN)?;
        let (cluster, origin) = match named.split_once('/') {
            Some((cluster, _)) => (cluster.parse().ok()?, Origin::Generation),
            None => (named.parse().ok()?, Origin::Cluster),
        };
        let size = lines.next()?.parse().ok()?;
        let root = BASE64.decode(lines.next()?.as_bytes()).ok()?.try_into().ok()?;
        let generation = match lines.next() {
            Some(line) => Some(line.strip_prefix(GENERATION)?.parse().ok()?),
            None => None,
        };
        let checkpoint = Checkpoint { cluster, generation: generation.map(Generation), size, root };
        // Only one text is valid: no leading zeros, no further lines.
        (checkpoint.text(origin) == text).then_some((checkpoint, origin))
    }
}

/// The signer, and key id ‖ signature, of a line `— <signer> <base64>`. Mail programs may write the dash differently.
fn signature_in(line: &str) -> Option<(&str, Vec<u8>)> {
    let (signer, signature) =
        line.strip_prefix(is_dash)?.trim_start_matches(is_dash).trim_start().split_once(' ')?;
    BASE64.decode(signature.trim_start().as_bytes()).ok().map(|signature| (signer, signature))
}

/// Whether the DER signature after the key id is shorter than its length field, because its line was wrapped or
/// truncated.
fn is_cut(signature: &[u8]) -> bool {
    !matches!(signature, [_, _, _, _, 0x30, length, rest @ ..] if rest.len() >= usize::from(*length))
}

fn key_id(key: &PublicKey) -> [u8; 4] {
    let digest = Sha256::new().chain_update(SPKI_PREFIX).chain_update(key.as_bytes()).finalize();
    [digest[0], digest[1], digest[2], digest[3]]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key(byte: u8) -> SigningKey {
        SigningKey::from_bytes(&[byte; 48]).unwrap()
    }

    fn checkpoint() -> Checkpoint {
        let cluster = ClusterId::from_bytes([7; 16]);
        Checkpoint { cluster, generation: Some(Generation(2)), size: 1234, root: [9; 32] }
    }

    #[test]
    fn a_note_matches_the_format_and_verifies_with_the_public_key_alone() {
        let note = checkpoint().sign(&key(3));
        let lines: Vec<_> = note.lines().collect();
        assert_eq!(lines[0], format!("muster/{}/2", checkpoint().cluster));
        assert_eq!(&lines[1..3], ["1234", "CQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQk="]);
        assert_eq!(&lines[3..5], ["generation 2", ""]);
        assert!(lines[5].starts_with(&format!("— muster/{}/2 ", checkpoint().cluster)));
        assert_eq!(Checkpoint::open(&note, &key(3).public()), Ok(checkpoint()));
    }

    #[test]
    fn another_key_and_another_text_are_refused() {
        let note = checkpoint().sign(&key(3));
        assert_eq!(Checkpoint::open(&note, &key(4).public()), Err(CheckpointError::UnknownKey));
        let other = note.replacen("1234", "1235", 1);
        assert_eq!(Checkpoint::open(&other, &key(3).public()), Err(CheckpointError::Signature));
        let zero = note.replacen("1234", "01234", 1);
        assert_eq!(Checkpoint::open(&zero, &key(3).public()), Err(CheckpointError::Malformed));
    }

    #[test]
    fn a_note_with_a_corrupted_signature_is_valid_or_malformed_and_never_reported_as_forged() {
        let note = checkpoint().sign(&key(3));
        for dash in ["-", "--", "\u{2013}"] {
            let typed = note.replace('\u{2014}', dash);
            assert_eq!(Checkpoint::open(&typed, &key(3).public()), Ok(checkpoint()), "{typed}");
        }
        let end = note.trim_end();
        for cut in [&end[..end.len() - 4], &end[..end.len() - 1], &end[..end.rfind(' ').unwrap() + 9]] {
            assert_eq!(Checkpoint::open(cut, &key(3).public()), Err(CheckpointError::Malformed), "{cut}");
        }
    }

    #[test]
    fn a_checkpoint_without_a_generation_is_still_read_and_the_generation_changes_the_text() {
        let old = Checkpoint { generation: None, ..checkpoint() };
        assert_eq!(Checkpoint::open(&old.sign(&key(3)), &key(3).public()), Ok(old));
        let other = checkpoint().sign(&key(3)).replace("generation 2", "generation 3");
        let other = other.replace("/2\n", "/3\n").replace("/2 ", "/3 ");
        assert_eq!(Checkpoint::open(&other, &key(3).public()), Err(CheckpointError::Signature));
    }

    #[test]
    fn a_note_is_rebuilt_from_its_signature_which_also_verifies_on_its_own() {
        let signature = checkpoint().signature(&key(3));
        assert!(signature.len() <= CHECKPOINT_SIGNATURE_BYTES_MAX);
        let note = checkpoint().note(&signature, &key(3).public());
        assert_eq!(Checkpoint::open(&note, &key(3).public()), Ok(checkpoint()));
        assert_eq!(checkpoint().verify(&signature, &key(3).public()), Ok(()));
        assert_eq!(checkpoint().verify(&signature, &key(4).public()), Err(CheckpointError::UnknownKey));
        let grown = Checkpoint { size: 1235, ..checkpoint() };
        assert_eq!(grown.verify(&signature, &key(3).public()), Err(CheckpointError::Signature));
        assert_eq!(grown.verify(&signature[..3], &key(3).public()), Err(CheckpointError::UnknownKey));
    }

    /// C2SP tlog-checkpoint: an origin names one log.
    #[test]
    fn a_restored_log_signs_under_another_origin_and_older_signatures_stay_valid() {
        let before = Checkpoint { generation: Some(Generation(1)), ..checkpoint() };
        let origin = |note: &str| note.lines().next().unwrap().to_owned();
        assert_eq!(origin(&before.sign(&key(3))), format!("muster/{}", checkpoint().cluster));
        assert_ne!(origin(&before.sign(&key(3))), origin(&checkpoint().sign(&key(3))));
        let old = checkpoint().signature_under(Origin::Cluster, &key(3));
        assert_eq!(checkpoint().verify(&old, &key(3).public()), Ok(()));
        let note = checkpoint().note(&old, &key(3).public());
        assert_eq!(origin(&note), origin(&before.sign(&key(3))));
        assert_eq!(Checkpoint::open(&note, &key(3).public()), Ok(checkpoint()));
        let other = checkpoint().sign(&key(3)).replace("/2\n", "/3\n");
        assert_eq!(Checkpoint::open(&other, &key(3).public()), Err(CheckpointError::Malformed));
    }

    #[test]
    fn signatures_of_other_signers_are_ignored() {
        let note = checkpoint().sign(&key(3));
        let witness = checkpoint().sign(&key(4));
        let both = format!("{note}{}\n", witness.lines().last().unwrap());
        assert_eq!(Checkpoint::open(&both, &key(3).public()), Ok(checkpoint()));
        assert_eq!(Checkpoint::open(&both, &key(4).public()), Ok(checkpoint()));
    }

    proptest! {
        #[test]
        fn every_checkpoint_round_trips(cluster: [u8; 16], generation: Option<u32>, size: u64, root: [u8; 32]) {
            let cluster = ClusterId::from_bytes(cluster);
            let checkpoint = Checkpoint { cluster, generation: generation.map(Generation), size, root };
            prop_assert_eq!(Checkpoint::open(&checkpoint.sign(&key(5)), &key(5).public()), Ok(checkpoint));
        }

        #[test]
        fn no_text_panics_the_reader(text in "\\PC{0,200}") {
            prop_assert!(Checkpoint::open(&text, &key(3).public()).is_err());
        }
    }
}

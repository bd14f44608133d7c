//! The keyring as JSON: hexadecimal keys, lists newest first, unknown fields refused.
//!
//! Format 2 adds the field `rotation`. It is written only when needed, because releases up to 0.2.0 cannot read it.

use super::rotation::KeyList;
use super::{CodeKey, HpkeSecretKey, KeyHistory, KeySet, Keyring, NumberedKey, TicketKey, WrappingKey};
use crate::identity::key::{PublicKey, SigningKey};
use crate::ids::ClusterId;
use crate::json::{self, JsonError};
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// An error from parsing a keyring file. Errors never contain keys.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    #[error("the keyring is malformed: {0}; expected the file that `muster cluster init` wrote")]
    Malformed(#[from] JsonError),
    #[error("the keyring's format is {0}, this version reads formats 1 and 2")]
    Format(u32),
    #[error("the keyring's `{0}` is not a hexadecimal key of the expected length")]
    Key(&'static str),
    #[error("the keyring's `{0}` is empty; at least one key is needed")]
    Empty(&'static str),
    #[error("the keyring's `{name}` holds key {id} twice")]
    Twice { name: &'static str, id: u32 },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyringFile {
    format: u32,
    cluster: ClusterId,
    cluster_keys: Vec<KeyFile>,
    import_keys: Vec<KeyFile>,
    license_key: Hex,
    checkpoint_key: Hex,
    device_keys: Vec<KeyFile>,
    session_keys: Vec<KeyFile>,
    segment_keys: Vec<KeyFile>,
    ticket_key: Hex,
    code_key: Hex,
    #[serde(skip_serializing_if = "Option::is_none")]
    rotation: Option<RotationFile>,
}

/// The fields `license_key`, `checkpoint_key` and `ticket_key` above are the active keys. These are the others.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RotationFile {
    license_keys: Vec<KeyFile>,
    checkpoint_keys: Vec<KeyFile>,
    active_ticket_key: u32,
    ticket_keys: Vec<KeyFile>,
    network_key: Option<Hex>,
    retired_checkpoint_keys: Vec<(u32, PublicKey)>,
    stolen_through: BTreeMap<KeyList, u32>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyFile {
    id: u32,
    key: Hex,
}

#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(transparent)]
struct Hex(String);

impl Hex {
    fn of(bytes: &[u8]) -> Self {
        Hex(data_encoding::HEXLOWER.encode(bytes))
    }

    fn bytes<const N: usize>(&self, name: &'static str) -> Result<Zeroizing<[u8; N]>, KeyringError> {
        let decoded = HEXLOWER_PERMISSIVE.decode(self.0.as_bytes()).map_err(|_| KeyringError::Key(name))?;
        let decoded = Zeroizing::new(decoded);
        <[u8; N]>::try_from(&decoded[..]).map(Zeroizing::new).map_err(|_| KeyringError::Key(name))
    }
}

impl Keyring {
    /// The whole keyring, secrets included: for a file of mode 0600 outside the data directory.
    #[must_use]
    pub fn to_json(&self) -> Zeroizing<String> {
        let hpke = |key: &HpkeSecretKey| KeyFile { id: key.id(), key: Hex::of(&key.to_bytes()[..]) };
        let rotation = self.rotation_file();
        let numbered = |keys: &[NumberedKey]| -> Vec<KeyFile> {
            keys.iter().map(|key| KeyFile { id: key.id, key: Hex::of(key.key.as_bytes()) }).collect()
        };
        let file = KeyringFile {
            format: if rotation.is_some() { 2 } else { 1 },
            rotation,
            cluster: self.cluster,
            cluster_keys: self.key_sets.iter().map(|set| hpke(&set.activation)).collect(),
            import_keys: self.import_keys.iter().map(hpke).collect(),
            license_key: Hex::of(&self.license_key().to_bytes()[..]),
            checkpoint_key: Hex::of(&self.checkpoint_key().to_bytes()[..]),
            device_keys: numbered(&self.device_keys),
            session_keys: numbered(&self.session_keys),
            segment_keys: numbered(&self.segment_keys),
            ticket_key: Hex::of(self.ticket_key().as_bytes()),
            code_key: Hex::of(self.code_key.as_bytes()),
        };
        let mut text = Vec::with_capacity(self.json_bytes_max());
        #[allow(clippy::expect_used, reason = "strings and numbers always become JSON, which is UTF-8")]
        serde_json::to_writer_pretty(&mut text, &file).expect("plain JSON");
        #[allow(clippy::expect_used, reason = "strings and numbers always become JSON, which is UTF-8")]
        Zeroizing::new(String::from_utf8(text).expect("JSON is UTF-8"))
    }

    fn rotation_file(&self) -> Option<RotationFile> {
        let others = || self.key_sets.iter().skip(1);
        let fits_format_1 = self.history == KeyHistory::default()
            && self.ticket_keys.len() == 1
            && others().all(|set| set.license.public() == self.license_key().public());
        let signing =
            |set: &KeySet, key: &SigningKey| KeyFile { id: set.number(), key: Hex::of(&key.to_bytes()[..]) };
        let ticket = |key: &NumberedKey<TicketKey>| KeyFile { id: key.id, key: Hex::of(key.key.as_bytes()) };
        (!fits_format_1).then(|| RotationFile {
            license_keys: others().map(|set| signing(set, &set.license)).collect(),
            checkpoint_keys: others().map(|set| signing(set, &set.checkpoint)).collect(),
            active_ticket_key: self.ticket_keys[0].id,
            ticket_keys: self.ticket_keys.iter().skip(1).map(ticket).collect(),
            network_key: self.history.network_key.as_ref().map(|key| Hex::of(&key[..])),
            retired_checkpoint_keys: self.history.retired_checkpoint_keys.clone().into_iter().collect(),
            stolen_through: self.history.stolen_through.clone(),
        })
    }

    /// An upper bound on the JSON's length, for preallocation. A buffer that grows would leave unwiped copies.
    fn json_bytes_max(&self) -> usize {
        let pairs =
            3 * self.key_sets.len() + self.import_keys.len() + self.history.retired_checkpoint_keys.len();
        let numbered = self.device_keys.len() + self.session_keys.len() + self.segment_keys.len();
        2048 + 256 * (pairs + numbered + self.ticket_keys.len())
    }

    pub fn from_json(text: &str) -> Result<Self, KeyringError> {
        let file: KeyringFile = json::read(text)?;
        if !matches!((file.format, &file.rotation), (1, None) | (2, Some(_))) {
            return Err(KeyringError::Format(file.format));
        }
        Ok(Keyring {
            cluster: file.cluster,
            key_sets: key_sets(&file)?,
            import_keys: hpke_keys(&file.import_keys, "import_keys")?,
            device_keys: numbered_keys(&file.device_keys, "device_keys")?,
            session_keys: numbered_keys(&file.session_keys, "session_keys")?,
            segment_keys: numbered_keys(&file.segment_keys, "segment_keys")?,
            ticket_keys: ticket_keys(&file)?,
            history: file.rotation.as_ref().map(history).transpose()?.unwrap_or_default(),
            code_key: CodeKey::from_bytes(*file.code_key.bytes("code_key")?),
        })
    }
}

/// In format 1, all cluster keys share one license key and one checkpoint key.
fn key_sets(file: &KeyringFile) -> Result<Vec<KeySet>, KeyringError> {
    let set = |(at, activation): (usize, HpkeSecretKey)| {
        let signing = |active: &Hex, others: Option<&Vec<KeyFile>>, name| {
            let hex = match others {
                Some(others) => {
                    &others.iter().find(|it| it.id == activation.id()).ok_or(KeyringError::Key(name))?.key
                }
                None => active,
            };
            SigningKey::from_bytes(&*hex.bytes(name)?).map_err(|_| KeyringError::Key(name))
        };
        let rotation = file.rotation.as_ref().filter(|_| at > 0);
        Ok(KeySet {
            license: signing(&file.license_key, rotation.map(|it| &it.license_keys), "license_key")?,
            checkpoint: signing(
                &file.checkpoint_key,
                rotation.map(|it| &it.checkpoint_keys),
                "checkpoint_key",
            )?,
            activation,
        })
    };
    hpke_keys(&file.cluster_keys, "cluster_keys")?.into_iter().enumerate().map(set).collect()
}

fn ticket_keys(file: &KeyringFile) -> Result<Vec<NumberedKey<TicketKey>>, KeyringError> {
    let active = (file.rotation.as_ref().map_or(1, |it| it.active_ticket_key), &file.ticket_key);
    let others = file.rotation.iter().flat_map(|it| &it.ticket_keys).map(|it| (it.id, &it.key));
    let key = |(id, hex): (u32, &Hex)| {
        Ok(NumberedKey { id, key: TicketKey::from_bytes(*hex.bytes("ticket_key")?) })
    };
    std::iter::once(active).chain(others).map(key).collect()
}

fn history(file: &RotationFile) -> Result<KeyHistory, KeyringError> {
    Ok(KeyHistory {
        network_key: file.network_key.as_ref().map(|hex| hex.bytes("network_key")).transpose()?,
        retired_checkpoint_keys: file.retired_checkpoint_keys.iter().copied().collect(),
        stolen_through: file.stolen_through.clone(),
    })
}

fn hpke_keys(files: &[KeyFile], name: &'static str) -> Result<Vec<HpkeSecretKey>, KeyringError> {
    each_once(files, name)?;
    let key = |file: &KeyFile| {
        HpkeSecretKey::from_bytes(file.id, &*file.key.bytes(name)?).map_err(|_| KeyringError::Key(name))
    };
    files.iter().map(key).collect()
}

fn numbered_keys(files: &[KeyFile], name: &'static str) -> Result<Vec<NumberedKey>, KeyringError> {
    each_once(files, name)?;
    let key = |file: &KeyFile| {
        Ok(NumberedKey { id: file.id, key: WrappingKey::from_bytes(*file.key.bytes(name)?) })
    };
    files.iter().map(key).collect()
}

fn each_once(files: &[KeyFile], name: &'static str) -> Result<(), KeyringError> {
    if files.is_empty() {
        return Err(KeyringError::Empty(name));
    }
    let mut ids: Vec<u32> = files.iter().map(|file| file.id).collect();
    ids.sort_unstable();
    match ids.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(KeyringError::Twice { name, id: pair[0] }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use getrandom::{SysRng, rand_core::UnwrapErr};

    fn keyring() -> Keyring {
        Keyring::generate(&mut UnwrapErr(SysRng), ClusterId::from_bytes([1; 16]))
    }

    #[test]
    fn an_error_names_the_location_and_never_a_key() {
        let text = keyring().to_json();
        let secret = data_encoding::HEXLOWER.encode(keyring().ticket_key().as_bytes());
        let misplaced = text.replacen("\"format\": 1", &format!("\"format\": \"{secret}\""), 1);
        assert_ne!(*text, misplaced);
        let said = Keyring::from_json(&misplaced).unwrap_err().to_string();
        assert!(said.contains("line 2") && said.contains("expected u32"), "{said}");
        assert!(!said.contains(&secret[..8]), "{said}");
    }

    #[test]
    fn a_keyring_with_many_retired_keys_fits_its_preallocated_buffer() {
        let mut keyring = keyring();
        for id in (u32::MAX - 200)..u32::MAX {
            let activation = HpkeSecretKey::from_bytes(id, &[1; 48]).unwrap();
            keyring.key_sets.push(KeySet { activation, ..keyring.key_sets[0].clone() });
            keyring.history.retired_checkpoint_keys.insert(id, keyring.checkpoint_key().public());
            keyring.segment_keys.push(NumberedKey { id, key: WrappingKey::from_bytes([1; 32]) });
        }
        let (text, max) = (keyring.to_json(), keyring.json_bytes_max());
        assert!(text.len() <= max, "{} bytes, {max} were reserved", text.len());
    }
}

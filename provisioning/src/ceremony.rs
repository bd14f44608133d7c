//! The key ceremony: creates the factory's key and a cluster's keyring, once, in files that are never overwritten.
//!
//! ```text
//!   factory.key          secret   certifies stations, signs lots; better kept in an HSM once production starts
//!   factory.pub                   what nodes check manifests with
//!   update.key           secret   signs update offers and trust bundles; better kept offline
//!   update.pub                    what terminals pin
//!   keyring.json         secret   everything that the nodes of a cluster need
//!   cluster.public.json           what agents and stations pin
//! ```

use crate::armor::{self, ArmorError, Kind};
use crate::files::{self, FileError};
use events::identity::key::{FactoryKey, PublicKey, SigningKey};
use events::ids::ClusterId;
use events::json::{self, JsonError};
use events::keyring::{ClusterPublic, Keyring};
use protocol::update::UpdateKey;
use rand_core::CryptoRng;
use std::path::{Path, PathBuf};

pub const FACTORY_KEY_FILE: &str = "factory.key";
pub const FACTORY_PUBLIC_FILE: &str = "factory.pub";
pub const UPDATE_KEY_FILE: &str = "update.key";
pub const UPDATE_PUBLIC_FILE: &str = "update.pub";
pub const KEYRING_FILE: &str = "keyring.json";
pub const CLUSTER_PUBLIC_FILE: &str = "cluster.public.json";

/// An error from creating or loading keys.
#[derive(Debug, thiserror::Error)]
pub enum CeremonyError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Armor(#[from] ArmorError),
    #[error("{path}: {why}: use the `{CLUSTER_PUBLIC_FILE}` from the key ceremony")]
    ClusterPublic { path: PathBuf, why: JsonError },
}

/// Makes the factory key in a directory of mode 0700.
pub fn create_factory_key(folder: &Path, rng: &mut impl CryptoRng) -> Result<FactoryKey, CeremonyError> {
    files::secret_folder(folder)?;
    let key = SigningKey::generate(rng);
    let note = "certifies stations and signs lots. Secret: keep this file mode 0600, and a copy in a safe.";
    let path = folder.join(FACTORY_KEY_FILE);
    files::create_secret(&path, armor::signing_key_text(Kind::FactoryKey, note, &key).as_bytes())?;
    let text = factory_public_text(&key.public());
    files::create_public(&folder.join(FACTORY_PUBLIC_FILE), text.as_bytes())?;
    Ok(key)
}

/// Text of `factory.pub`.
#[must_use]
pub fn factory_public_text(key: &PublicKey) -> String {
    let note = "nodes check lots, stations and manifests with this key. Public.";
    armor::public_key_text(Kind::FactoryPublicKey, note, key)
}

pub fn load_factory_key(path: &Path) -> Result<FactoryKey, CeremonyError> {
    files::load_secret(path, |text| Ok(armor::signing_key(Kind::FactoryKey, path, text)?))
}

pub fn load_factory_public(path: &Path) -> Result<PublicKey, CeremonyError> {
    Ok(armor::public_key(Kind::FactoryPublicKey, path, &files::read_public(path)?)?)
}

/// Makes the update key in a directory of mode 0700.
pub fn create_update_key(folder: &Path, rng: &mut impl CryptoRng) -> Result<UpdateKey, CeremonyError> {
    files::secret_folder(folder)?;
    let key = SigningKey::generate(rng);
    let note = "signs update offers. Secret: keep this file mode 0600, offline, and a copy in a safe.";
    let path = folder.join(UPDATE_KEY_FILE);
    files::create_secret(&path, armor::signing_key_text(Kind::UpdateKey, note, &key).as_bytes())?;
    let note = "terminals accept update offers that this key signed. Public.";
    let text = armor::public_key_text(Kind::UpdatePublicKey, note, &key.public());
    files::create_public(&folder.join(UPDATE_PUBLIC_FILE), text.as_bytes())?;
    Ok(key)
}

pub fn load_update_key(path: &Path) -> Result<UpdateKey, CeremonyError> {
    files::load_secret(path, |text| Ok(armor::signing_key(Kind::UpdateKey, path, text)?))
}

pub fn load_update_public(path: &Path) -> Result<PublicKey, CeremonyError> {
    Ok(armor::public_key(Kind::UpdatePublicKey, path, &files::read_public(path)?)?)
}

/// Makes the keyring of a new cluster in a directory of mode 0700. The directory must not be in a data directory.
pub fn create_keyring(
    folder: &Path,
    cluster: ClusterId,
    rng: &mut impl CryptoRng,
) -> Result<Keyring, CeremonyError> {
    files::secret_folder(folder)?;
    let keyring = Keyring::generate(rng, cluster);
    files::create_secret(&folder.join(KEYRING_FILE), keyring.to_json().as_bytes())?;
    let public = cluster_public_text(&keyring.public());
    files::create_public(&folder.join(CLUSTER_PUBLIC_FILE), public.as_bytes())?;
    Ok(keyring)
}

/// Text of `cluster.public.json`.
#[must_use]
pub fn cluster_public_text(public: &ClusterPublic) -> String {
    #[allow(clippy::expect_used, reason = "numbers and strings only: JSON has all of them")]
    let json = serde_json::to_string_pretty(public).expect("public keys are plain data");
    json + "\n"
}

pub fn load_cluster_public(path: &Path) -> Result<ClusterPublic, CeremonyError> {
    json::read(&files::read_public_text(path)?)
        .map_err(|why| CeremonyError::ClusterPublic { path: path.to_owned(), why })
}

#[cfg(test)]
mod tests {
    use super::*;
    use getrandom::SysRng;
    use rand_core::UnwrapErr;
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    const CLUSTER: ClusterId = ClusterId::from_bytes([7; 16]);

    #[test]
    fn the_factory_key_round_trips_through_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("factory");
        let key = create_factory_key(&folder, &mut UnwrapErr(SysRng)).unwrap();
        let loaded = load_factory_key(&folder.join(FACTORY_KEY_FILE)).unwrap();
        assert_eq!(loaded.to_bytes(), key.to_bytes());
        assert_eq!(load_factory_public(&folder.join(FACTORY_PUBLIC_FILE)).unwrap(), key.public());
    }

    #[test]
    fn the_update_key_round_trips_through_its_files_and_is_not_accepted_as_a_factory_key() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("updates");
        let key = create_update_key(&folder, &mut UnwrapErr(SysRng)).unwrap();
        let file = folder.join(UPDATE_KEY_FILE);
        assert_eq!(load_update_key(&file).unwrap().to_bytes(), key.to_bytes());
        assert_eq!(load_update_public(&folder.join(UPDATE_PUBLIC_FILE)).unwrap(), key.public());
        let as_factory = load_factory_key(&file).unwrap_err().to_string();
        assert!(as_factory.contains("expected a `muster factory key v1`"), "{as_factory}");
        let public = load_update_key(&folder.join(UPDATE_PUBLIC_FILE)).unwrap_err().to_string();
        assert!(public.contains("it is a `muster update public key v1`"), "{public}");
        assert!(create_update_key(&folder, &mut UnwrapErr(SysRng)).is_err(), "never overwritten");
    }

    #[test]
    fn a_second_ceremony_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("keys");
        let first = create_keyring(&folder, CLUSTER, &mut UnwrapErr(SysRng)).unwrap();
        let again = create_keyring(&folder, CLUSTER, &mut UnwrapErr(SysRng));
        std::assert_matches!(again, Err(CeremonyError::File(FileError::Exists { .. })));
        let kept = files::read_secret_text(&folder.join(KEYRING_FILE)).unwrap();
        assert_eq!(*kept, *first.to_json());
        assert_eq!(load_cluster_public(&folder.join(CLUSTER_PUBLIC_FILE)).unwrap(), first.public());
    }

    #[test]
    fn secrets_that_others_may_read_are_not_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("keys");
        create_factory_key(&folder, &mut UnwrapErr(SysRng)).unwrap();
        let key = folder.join(FACTORY_KEY_FILE);
        fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
        let refused = load_factory_key(&key).unwrap_err();
        std::assert_matches!(refused, CeremonyError::File(FileError::ReadableByOthers { .. }), "{refused}");
    }

    #[test]
    fn an_unknown_field_in_the_public_file_is_rejected_with_a_specific_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("public.json");
        let keyring = Keyring::generate(&mut UnwrapErr(SysRng), CLUSTER);
        let text = cluster_public_text(&keyring.public()).replacen('{', "{\"colour\":1,", 1);
        fs::write(&path, text).unwrap();
        let refused = load_cluster_public(&path).unwrap_err().to_string();
        assert!(refused.contains("colour") && refused.contains("public.json"), "{refused}");
    }
}

//! `muster keys stage|promote|retire|status`: rotates key-encryption keys without rewriting the log.

use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{Args, ValueEnum};
use control::offline::read_keyring;
use control::output::{Column, or_dash, table};
use events::keyring::Keyring;
use events::keyring::rotation::{KeyList, RotationError};
use fileio::atomic_file::folder_of;
use nodes_api::KeyUse;
use nodes_client::exit::{CHECK_FAILED, UNREACHABLE, coded, usage};
use nodes_client::files::write_secret;
use nodes_common::entropy::{EntropyRng, OsEntropy};
use provisioning::files::lock_folder;
use serde::Serialize;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The purposes of key-encryption keys.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Purpose {
    /// Device and lot secrets in events
    Device,
    /// Session secrets in events
    Session,
    /// Segments and snapshots on disk
    Segment,
}

#[derive(Args)]
pub(crate) struct RotateArguments {
    /// The cluster's keyring, which is the same on every node [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Purpose of the key; can be repeated
    #[arg(long, value_enum, required = true)]
    purpose: Vec<Purpose>,
}

/// Key rotation, step 3: remove an old key from the keyring
///
/// The command refuses to remove a device key while any secret is still encrypted with it; the leader
/// re-encrypts those secrets automatically. It refuses to remove a session key while terminals have sessions
/// that use it; each terminal gets a new session when it renews its license token. A segment key is needed
/// for as long as old segments exist.
#[derive(Args)]
pub(crate) struct RetireArguments {
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Purpose of the key
    #[arg(long, value_enum)]
    purpose: Purpose,
    /// Number of the key
    #[arg(long, value_name = "NUMBER")]
    key: u32,
    /// Do not check whether the cluster still uses the key. Secrets encrypted with a removed device key are
    /// lost. Terminals whose sessions use a removed session key stay silent until they re-key, for up to an
    /// hour
    #[arg(long)]
    danger_unasked: bool,
}

#[derive(Args)]
pub(crate) struct StatusArguments {
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
}

#[derive(Serialize)]
struct KeyChange {
    purpose: &'static str,
    key: u32,
    keyring: PathBuf,
    next: &'static str,
}

impl From<Purpose> for KeyList {
    fn from(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Device => KeyList::Device,
            Purpose::Session => KeyList::Session,
            Purpose::Segment => KeyList::Segment,
        }
    }
}

pub(super) fn stage(global: &Global, arguments: &RotateArguments) -> Result<()> {
    let next =
        "Install this file on every node and restart the nodes one at a time; then run: muster keys promote";
    rotate(global, arguments, next, |keyring, list| keyring.stage(list, &mut EntropyRng(&OsEntropy)))
}

pub(super) fn promote(global: &Global, arguments: &RotateArguments) -> Result<()> {
    let next =
        "Install this file on every node and restart the nodes one at a time; later, run: muster keys retire";
    rotate(global, arguments, next, Keyring::promote)
}

/// Rotates the keys of all purposes, or none if one is refused.
fn rotate(
    global: &Global,
    arguments: &RotateArguments,
    next: &'static str,
    mut change: impl FnMut(&mut Keyring, KeyList) -> Result<u32, RotationError>,
) -> Result<()> {
    let path = options::keyring_path(global, arguments.keyring.clone())?;
    let (_lock, mut keyring) = read_to_change(&path)?;
    let mut rotated = Vec::new();
    for &purpose in &arguments.purpose {
        let list = KeyList::from(purpose);
        let key = change(&mut keyring, list).map_err(|error| refused(list, error))?;
        rotated.push(KeyChange { purpose: list.as_str(), key, keyring: path.clone(), next });
    }
    write_secret(&path, keyring.to_json().as_bytes())?;
    global.print(&rotated, |rotated| {
        let keys = rotated.iter().map(|one| format!("{} key {}", one.purpose, one.key));
        format!("{}: {}\n{next}", path.display(), keys.collect::<Vec<_>>().join(", "))
    })
}

/// Locks and reads the keyring, so that concurrent commands do not overwrite each other's keys.
fn read_to_change(path: &Path) -> Result<(File, Keyring)> {
    Ok((lock_folder(folder_of(path))?, read_keyring(path)?))
}

fn refused(list: KeyList, error: RotationError) -> anyhow::Error {
    usage(format!("{} keys: {error}", list.as_str()))
}

pub(super) async fn retire(global: &Global, arguments: &RetireArguments) -> Result<()> {
    let path = options::keyring_path(global, arguments.keyring.clone())?;
    let (_lock, mut keyring) = read_to_change(&path)?;
    let (list, key) = (KeyList::from(arguments.purpose), arguments.key);
    keyring.retire(list, key).map_err(|error| refused(list, error))?;
    if list != KeyList::Segment && !arguments.danger_unasked {
        let api = global.api()?;
        let uses: Vec<KeyUse> = api.get("/v1/keys").await?;
        if api.old_state().is_some() {
            return Err(coded(
                UNREACHABLE,
                "the key was not removed: only a node with a quorum knows whether it is in use",
            ));
        }
        let kept = uses.iter().find(|one| one.purpose == list.as_str() && one.key == key);
        if let Some(kept) = kept.filter(|kept| kept.is_needed()) {
            return Err(coded(CHECK_FAILED, still_used(list, kept)));
        }
    }
    write_secret(&path, keyring.to_json().as_bytes())?;
    let next = "Install this file on every node and restart the nodes one at a time; keep one offline copy \
         of the old file until all earlier backups have expired, and destroy the others";
    let said = KeyChange { purpose: list.as_str(), key, keyring: path, next };
    global.print(&said, |said| {
        format!("{} key {} is no longer in {}\n{next}", said.purpose, said.key, said.keyring.display())
    })
}

fn still_used(list: KeyList, kept: &KeyUse) -> String {
    let KeyUse { key, secrets, terminals, .. } = kept;
    if list == KeyList::Device {
        return format!(
            "{secrets} secrets are still encrypted with device key {key}. The leader re-encrypts them \
             after a newer key is promoted; check the progress with `muster keys status`"
        );
    }
    let silenced = terminals.unwrap_or(*secrets);
    format!(
        "{silenced} terminals still use session key {key}, and without it they would be silent until they \
         re-key. A terminal stops using the key when it resumes, at the latest when it renews its \
         license token or its agent restarts; check the progress with `muster keys status`. If some \
         terminals will never return, pass --danger-unasked"
    )
}

#[derive(Serialize)]
struct KeyStatus {
    purpose: &'static str,
    key: u32,
    /// The key's role: `seals` (encrypts new data), `opens` (only decrypts) or `staged`.
    role: &'static str,
    /// How many of the cluster's secrets are encrypted with this key; `None` for segment keys, or if no node responded.
    secrets: Option<u64>,
    /// For a session key: the number of terminals that use it.
    terminals: Option<u64>,
}

pub(super) async fn status(global: &Global, arguments: &StatusArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring.clone())?)?;
    // Without a cluster only the file's contents are shown.
    let uses: Option<Vec<KeyUse>> = match global.api() {
        Ok(api) => api.get("/v1/keys").await.ok(),
        Err(_) => None,
    };
    let mut keys = Vec::new();
    for list in KeyList::ALL {
        let (numbers, staged) = keyring.key_numbers(list);
        for (at, key) in numbers.iter().copied().enumerate() {
            let role = match at {
                0 => "seals",
                _ if staged == Some(key) => "staged",
                _ => "opens",
            };
            let of_key = |one: &&KeyUse| one.purpose == list.as_str() && one.key == key;
            let count = |uses: &Vec<KeyUse>| uses.iter().filter(of_key).map(|one| one.secrets).sum();
            let secrets = uses.as_ref().filter(|_| list != KeyList::Segment).map(count);
            let speaking = |uses: &Vec<KeyUse>| uses.iter().filter(of_key).map(|one| one.terminals).sum();
            let terminals = uses.as_ref().filter(|_| list == KeyList::Session).and_then(speaking);
            keys.push(KeyStatus { purpose: list.as_str(), key, role, secrets, terminals });
        }
    }
    global.print(&keys, |keys| {
        let columns: &[Column<KeyStatus>] = &[
            ("purpose", |key| key.purpose.to_owned()),
            ("key", |key| key.key.to_string()),
            ("role", |key| key.role.to_owned()),
            ("secrets encrypted", |key| or_dash(key.secrets)),
            ("terminals", |key| or_dash(key.terminals)),
        ];
        table(keys, columns)
    })
}

//! Refuses an update that would undo a key rotation. No option overrides this.

use super::changes::Change;
use super::diff::lines;
use super::health::in_unit;
use crate::host::layout::installed_node_config;
use crate::host::plan::Plan;
use crate::host::service::Service;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use fileio::text_file::read_from;
use nodes::config::NodeConfig;
use nodes_storage::key_usage::node_file_needing;
use platform::keyring_store::{Descriptor, read, read_replacement};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use zeroize::Zeroizing;

/// `is_successor`: the bundle is newer than the one that installed the host's keyring. That must suffice for a keyring
/// that cannot be read.
pub(super) fn check_keyring(plan: &Plan, changes: &[Change], is_successor: bool) -> Result<(), String> {
    let replaced =
        |file: &Path| changes.iter().find(|change| change.path == file).map(|change| change.contents()[1]);
    let is_changed = plan.keyring_files.iter().any(|file| replaced(file).is_some());
    let Some(path) = plan.keyring_files.last().filter(|_| is_changed) else { return Ok(()) };
    let config =
        installed_node_config().filter(|_| plan.root.is_none()).and_then(|file| NodeConfig::load(&file).ok());
    // The new configuration may name another file.
    let present = config.as_ref().map_or(path, |config| &config.keyring);
    if !present.exists() {
        return Ok(());
    }
    let is_in_use = |key| {
        config.as_ref().is_some_and(|config| !matches!(node_file_needing(&config.storage(), key), Ok(None)))
    };
    let has_unit = config.is_some();
    let old = has_unit.then(|| decrypt_in_unit(present, |_| None)).flatten();
    let old = match old.map_or_else(|| read(present), Ok) {
        Err(_) if is_successor => return Ok(()),
        old => old.map_err(|error| {
            format!(
                "it cannot be compared with {}; if that is damaged, move it away: {error}",
                present.display()
            )
        })?,
    };
    let new = has_unit.then(|| decrypt_in_unit(path, replaced)).flatten();
    let new = match new.map_or_else(|| read_replacement(path, replaced), Ok) {
        // The unit's own check decides.
        Err(_)
            if is_successor
                && changes.iter().all(|change| change.old.is_none() || may_roll_back(plan, change)) =>
        {
            return Ok(());
        }
        new => new.map_err(|error| format!("this host cannot read it: {error}"))?,
    };
    nodes::node::check_successor(&old, &new)
        .map_err(|why| format!("{why}. Deploy only the newest keyring"))?;
    for list in KeyList::ALL {
        let kept = new.key_numbers(list).0;
        for key in old.key_numbers(list).0.into_iter().filter(|key| !kept.contains(key)) {
            if !may_remove(&new, list, key, is_successor) || list == KeyList::Segment && is_in_use(key) {
                return Err(format!("it lacks {} key {key}", list.as_str()));
            }
        }
    }
    Ok(())
}

/// Decrypts a keyring with the credentials and variables of the node's unit, which this process lacks.
fn decrypt_in_unit<'a>(path: &Path, replaced: impl Fn(&Path) -> Option<&'a [u8]>) -> Option<Keyring> {
    #[derive(serde::Deserialize)]
    struct Encrypted {
        file: PathBuf,
        decrypt: Vec<String>,
    }
    let text = replaced(path).map_or_else(|| read_from(File::open(path)?), read_from).ok()?;
    let Encrypted { file, decrypt } = serde_json::from_str(&text).ok()?;
    let dir = path.parent()?;
    let mut command = in_unit(Service::Node).ok()?;
    command
        .args(["--property", "RuntimeMaxSec=60", "--working-directory"])
        .arg(dir.canonicalize().ok()?)
        .arg("--");
    let input = replaced(&dir.join(&file));
    if input.is_none() {
        // The service's user chooses this file, so root must not open it.
        command.args(["sh", "-c", r#"exec "$$@" <"$$0""#]).arg(file);
    }
    command.args(decrypt.iter().map(|word| word.replace('$', "$$")));
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().ok()?;
    let stdin = child.stdin.take();
    let output = std::thread::scope(|scope| {
        scope.spawn(move || stdin?.write_all(input?).ok());
        child.wait_with_output().map(|output| Zeroizing::new(output.stdout))
    });
    Keyring::from_json(&read_from(output.ok()?.as_slice()).ok()?).ok()
}

/// A node may use new keys at once, so they stay. Another way to decrypt the same file changes no key.
pub(super) fn may_roll_back(plan: &Plan, change: &Change) -> bool {
    let [old, new] = change.contents().map(|contents| Descriptor::of(contents).ok()??.file);
    !plan.keyring_files.contains(&change.path) || old.is_some() && old == new
}

/// A key that is only staged here may be active on other nodes.
fn may_remove(new: &Keyring, list: KeyList, key: u32, is_successor: bool) -> bool {
    key < new.progress(list).active || is_successor && !matches!(list, KeyList::Cluster | KeyList::Ticket)
}

/// The auth callout's public key before and after, if it changes. A host without a node knows the ticket key only by that.
pub(super) fn changed_issuer(changes: &[Change]) -> Option<[String; 2]> {
    let config = changes.iter().find(|change| change.path.ends_with("nats.conf"))?;
    let [old, new] =
        config.contents().map(|text| lines(text).into_iter().find(|line| line.starts_with("issuer:")));
    Some([old?, new?]).filter(|[old, new]| old != new)
}

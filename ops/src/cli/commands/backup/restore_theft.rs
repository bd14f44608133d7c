//! Keeps a restore from silently trusting a stolen keyring again.

use anyhow::Result;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes_client::exit::usage;
use nodes_storage::backup::{Backup, TheftEvidence};
use nodes_storage::theft_record::TheftRecord;
use serde::Serialize;

/// Refuses a keyring that predates the theft, unless `is_allowed`. Returns `None` if no theft is known.
pub(super) fn check(
    keyring: &Keyring,
    found: Option<TheftEvidence>,
    is_allowed: bool,
) -> Result<Option<TheftRecord>> {
    match found {
        Some(found) if found.stolen_through > keyring.stolen_through(KeyList::Cluster) && !is_allowed => {
            Err(usage(format!(
                "this keyring was declared stolen, as {} records. Restore with the keyring that replaced it, which \
                 also decrypts earlier backups. If that keyring is lost, pass --allow-stolen-keys",
                found.dir.display()
            )))
        }
        found => Ok(TheftRecord::new(keyring, found.map_or(0, |found| found.stolen_through))),
    }
}

#[derive(Serialize)]
pub(super) struct TheftReport {
    /// The highest stolen key set.
    stolen_through: u32,
    backup_predates_theft: bool,
    accepts_stolen_keys: bool,
}

impl TheftReport {
    pub fn of(record: TheftRecord, backup: &Backup, keyring: &Keyring) -> Self {
        let TheftRecord { stolen_through, in_keyring, .. } = record;
        let is_unfinished =
            [KeyList::Cluster, KeyList::Ticket].iter().any(|list| keyring.progress(*list).accepts_stolen());
        TheftReport {
            stolen_through,
            backup_predates_theft: backup.summary.stolen_through < Some(stolen_through),
            accepts_stolen_keys: in_keyring < stolen_through || is_unfinished,
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        let cause = match self.backup_predates_theft {
            true => "the backup predates the theft of the keyring. After the start,",
            false => "a keyring of this cluster was stolen. If your response ended after the recovery point,",
        };
        let repeat = format!(
            "{cause} publish the newest trust bundle again (`muster keys bundle publish`), and repeat the later \
             revocations of members, stations, credentials and codes"
        );
        let accepted = "the restored cluster will accept the stolen keys. Use the newest keyring, or follow docs/operate/theft.md";
        [repeat].into_iter().chain(self.accepts_stolen_keys.then(|| accepted.to_owned())).collect()
    }
}

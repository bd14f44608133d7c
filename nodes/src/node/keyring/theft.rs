//! Keeps the node's [`TheftRecord`], so that neither a restart nor a restore returns to a stolen keyring.

use crate::config::NodeConfig;
use crate::node::NodeError;
use crate::node::blocking::blocking;
use crate::shared_projector::SharedProjector;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes_api::health_issues::RESTORED_WITH_STOLEN_KEYS;
use nodes_storage::disk::Disk;
use nodes_storage::theft_record::{THEFT_FILE, TheftRecord};
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_millis(250);
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// A node that knows of the theft only from the log may still start, because it has not received the new keyring yet.
pub(in crate::node) fn refuse_stolen(
    config: &NodeConfig,
    keyring: &Keyring,
    disk: &dyn Disk,
) -> Result<(), NodeError> {
    let data = &config.data_directory;
    match TheftRecord::read(disk, data, config.cluster) {
        Some(record) if record.in_keyring > keyring.stolen_through(KeyList::Cluster) => {
            Err(NodeError::StolenKeyring { file: config.keyring.clone(), record: data.join(THEFT_FILE) })
        }
        _ => Ok(()),
    }
}

/// Reports a keyring that predates the theft which a restore has recorded, until it is replaced.
pub(in crate::node) async fn report_stolen(
    disk: Arc<dyn Disk>,
    data: PathBuf,
    keyring: SharedKeyring,
    projector: SharedProjector,
) {
    let cluster = keyring.current().cluster;
    let record =
        tokio::task::spawn_blocking(move || TheftRecord::read(&*disk, &data, cluster)).await.ok().flatten();
    let issues = &projector.measures().health_issues;
    while record
        .is_some_and(|record| record.stolen_through > keyring.current().stolen_through(KeyList::Cluster))
    {
        issues.set(&RESTORED_WITH_STOLEN_KEYS, Some(RESTORED_WITH_STOLEN_KEYS.cause.to_owned()));
        ticks::next(CHECK_EVERY).await;
    }
    issues.set(&RESTORED_WITH_STOLEN_KEYS, None);
    std::future::pending().await
}

/// Keeps the record in `dir` up to date.
pub(in crate::node) async fn record_theft(
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    keyring: SharedKeyring,
    projector: SharedProjector,
) {
    let mut written = None;
    loop {
        let logged = projector.read(|projector| projector.key_rotation().key_sets.stolen_through);
        if let Some(record) = TheftRecord::new(&keyring.current(), logged).filter(|it| Some(*it) != written) {
            let (disk, dir) = (disk.clone(), dir.clone());
            match blocking(move || record.write(&*disk, &dir)).await {
                Ok(()) => written = Some(record),
                Err(error) => {
                    tracing::warn!(%error, "cannot record the theft of the keyring");
                    tokio::time::sleep(RETRY_AFTER).await;
                }
            }
        }
        ticks::next(CHECK_EVERY).await;
    }
}

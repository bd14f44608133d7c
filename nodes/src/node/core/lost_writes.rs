//! Reports writes that a single node's disk has lost, until `muster cluster restored` starts a new generation.

use crate::node::blocking::blocking;
use crate::shared_projector::SharedProjector;
use events::ids::Generation;
use nodes_api::health_issues::WRITES_LOST;
use nodes_storage::disk::Disk;
use nodes_storage::lost_writes::LostWrites;
use projector::Projector;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Raises the health issue at once, and returns the task that clears it. The log must have been replayed.
pub(super) async fn report(
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    projector: SharedProjector,
) -> impl Future<Output = ()> {
    let (read_disk, read_dir) = (disk.clone(), dir.clone());
    let what = match blocking(move || LostWrites::read(&*read_disk, &read_dir)).await {
        Ok(losses) => losses.iter().map(describe).reduce(|all, next| format!("{all}; {next}")),
        Err(error) => Some(format!("its record of lost writes cannot be read: {error}")),
    };
    let is_raised = what.is_some();
    projector.measures().health_issues.set(&WRITES_LOST, what);
    // The first generation acknowledges nothing, even if its event was lost too.
    let generation = projector.read(Projector::generation).max(Generation::FIRST);
    async move {
        if is_raised {
            while projector.read(Projector::generation) <= generation {
                tokio::time::sleep(CHECK_EVERY).await;
            }
            if let Err(error) = blocking(move || LostWrites::clear(&*disk, &dir)).await {
                tracing::warn!(%error, "the lost writes will be reported again after a restart");
            }
            projector.measures().health_issues.set(&WRITES_LOST, None);
        }
        std::future::pending::<()>().await;
    }
}

fn describe(LostWrites { last_kept, last_synced }: &LostWrites) -> String {
    match last_synced {
        Some(synced) => {
            format!(
                "its disk had synced the log up to entry {synced}, but lost the entries after {last_kept}"
            )
        }
        None => format!(
            "after a reboot, its log was damaged after entry {last_kept}, so confirmed writes may be lost"
        ),
    }
}

//! Computes, for each region, the window over which its terminals should spread their logins. Grants include it.

use super::context::IngressContext;
use events::ids::SourceId;
use events::spread::spread_millis;
use events::vocabulary::challenge::abilities::SPREADS_LOGINS;
use projector::Projector;
use protocol::envelope::SuiteSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The pause after a count is one second, plus one second per this many terminals, so that counting a large fleet
/// stays cheap.
const TERMINALS_PER_SECOND: u64 = 20_000;

/// Counts the terminals periodically, on a copy of the state, until `stop` becomes true.
pub(super) async fn run(
    context: Arc<IngressContext>,
    logins_per_second: u32,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        let frozen = context.projector.read(Projector::freeze);
        let Ok(regions) = spawn_blocking(move || frozen.terminals_by_region()).await else { return };
        // Count silent terminals too, since all terminals are silent after an outage.
        let sizes =
            regions.into_iter().map(|(region, terminals)| (region, terminals.heard + terminals.silent));
        let sizes: Vec<_> = sizes.collect();
        let pause = 1 + sizes.iter().map(|(_, size)| size).sum::<u64>() / TERMINALS_PER_SECOND;
        let spreads =
            sizes.into_iter().map(|(region, size)| (region, spread_millis(size, logins_per_second)));
        *context.spreads.lock() = spreads.collect();
        tokio::select! {
            () = sleep(Duration::from_secs(pause)) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

impl IngressContext {
    /// None for an agent that cannot read it, and for a region that this node has not counted yet.
    pub(super) fn spread_for(&self, offered: SuiteSet, source: &SourceId) -> Option<u32> {
        let region = source.region().filter(|_| offered.abilities() & SPREADS_LOGINS != 0)?;
        self.spreads.lock().get(region).copied()
    }
}

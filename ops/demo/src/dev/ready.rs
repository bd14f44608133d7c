//! Waits until every terminal of a stage is legitimate, for as long as there is progress. If progress stalls, the error
//! lists the likely causes.

use super::stage::Stage;
use crate::agents::ReportedEvent;
use crate::fleet::Counters;
use crate::wait;
use anyhow::{Context as _, Result, bail};
use events::vocabulary::shared::Legitimacy;
use nodes_api::Status;
use ops_present::output::counted;
use std::time::{Duration, Instant};

/// How long `muster dev` waits without progress.
pub const PATIENCE: Duration = Duration::from_mins(1);
const LOOK_AGAIN: Duration = Duration::from_millis(100);
const TELL_EVERY: Duration = Duration::from_secs(10);

impl Stage {
    /// Waits until every device is legitimate. Gives up after `patience` without progress.
    pub async fn wait_until_all_legitimate(&mut self, patience: Duration) -> Result<()> {
        self.wait_and_tell(patience, &|_| {}).await
    }

    /// Like [`Stage::wait_until_all_legitimate`], and reports the count every ten seconds.
    pub async fn wait_and_tell(&mut self, patience: Duration, say: &dyn Fn(&str)) -> Result<()> {
        let wanted = u32::try_from(self.burned.terminals.len()).context("too many terminals")?;
        let (mut furthest, mut went_on, mut told) = (0, Instant::now(), Instant::now());
        loop {
            self.still_running().await?;
            let statuses = self.cluster.statuses().await;
            let legitimate = statuses.iter().map(legitimate).max().unwrap_or(0);
            if legitimate >= wanted {
                return Ok(());
            }
            let counters = self.crowd.counters();
            let reached = u64::from(legitimate) + counters.booted + counters.activations;
            if reached > furthest {
                (furthest, went_on) = (reached, Instant::now());
            }
            if went_on.elapsed() > patience {
                let causes = self.causes(&statuses, &counters)?;
                bail!(
                    "{legitimate} of {wanted} terminals are activated, and there was no progress for \
                     {patience:?}:\n  {}\nThe logs are in {}{}",
                    causes.join("\n  "),
                    self.dir.display(),
                    wait::load_note()
                );
            }
            if told.elapsed() > TELL_EVERY {
                say(&format!("{legitimate} of {wanted} terminals are activated"));
                told = Instant::now();
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    /// Returns an error if a node, an agent or the fleet has stopped unexpectedly.
    async fn still_running(&mut self) -> Result<()> {
        self.cluster.still_running()?;
        self.agents.iter_mut().try_for_each(|(_, agent)| agent.still_running())?;
        self.crowd.still_running().await
    }

    fn causes(&self, statuses: &[Status], counters: &Counters) -> Result<Vec<String>> {
        let mut causes = of_nodes(statuses, self.cluster.ids().count());
        for (home, agent) in &self.agents {
            if !agent.events()?.iter().any(|said| matches!(said, ReportedEvent::Granted { .. })) {
                causes.push(format!("{} was not activated; see {}", home.device, agent.log()));
            }
        }
        causes.extend(of_fleet(counters));
        if causes.is_empty() {
            causes.push("the nodes and terminals report no cause".to_owned());
        }
        Ok(causes)
    }
}

fn legitimate(status: &Status) -> u32 {
    status.counts.legitimacy.get(&Legitimacy::Legitimate).copied().unwrap_or(0)
}

fn of_nodes(statuses: &[Status], nodes: usize) -> Vec<String> {
    let silent = (statuses.len() < nodes).then(|| format!("{} of {nodes} nodes respond", statuses.len()));
    let headless = statuses.iter().all(|status| status.leader.is_none());
    silent.into_iter().chain(headless.then(|| "there is no leader".to_owned())).collect()
}

fn of_fleet(counters: &Counters) -> Vec<String> {
    let seen = [
        (counters.restricted, "boot check", "failed"),
        (counters.activations_refused, "activation", "refused"),
        (counters.retries, "request", "retried after a timeout"),
    ];
    let seen = seen.into_iter().filter(|(count, ..)| *count > 0);
    let seen =
        seen.map(|(count, what, became)| format!("simulated terminals: {} {became}", counted(count, what)));
    let refused = counters.refusals.iter();
    let refused = refused.map(|(reason, count)| {
        format!("simulated terminals: {} refused as {reason}", counted(*count, "request"))
    });
    seen.chain(refused).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fleet_refusals_and_retries_are_reported_with_their_counts() {
        assert_eq!(of_fleet(&Counters { heartbeats_sent: 90, ..Counters::default() }), Vec::<String>::new());
        let mut counters = Counters { retries: 1, activations_refused: 3, ..Counters::default() };
        counters.refusals.insert("RATE_LIMITED".to_owned(), 1_200);
        let causes = of_fleet(&counters).join("\n");
        for cause in ["3 activations refused", "1 request retried", "1,200 requests refused as RATE_LIMITED"]
        {
            assert!(causes.contains(cause), "{causes}");
        }
    }

    #[test]
    fn nodes_that_do_not_answer_are_counted_and_a_missing_leader_is_named() {
        assert_eq!(of_nodes(&[], 3), ["0 of 3 nodes respond", "there is no leader"]);
    }
}

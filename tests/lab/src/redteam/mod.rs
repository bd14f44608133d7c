//! Tests muster's detection with attacks by simulated terminals, against a cluster that this process starts on loopback
//! and stops afterwards. It cannot be directed at any other address.
//!
//! ```text
//!   environment.rs the cluster, legitimate terminals, and a clock that can be advanced
//!   attacks/       the attacks, with one file per family, and the table of all attacks
//!   trial.rs       runs one attack, and checks the threshold, detection, reaction and harm to legitimate terminals
//!   thresholds.rs  measures each rule's threshold with the projector; gains.rs describes the gains below it
//!   report.rs      the results
//!   delay.rs       the latency from flagging a clone to the challenge in a verdict
//!   farms/         the detection rate for simulator farms, in virtual time and without a cluster
//!   service/       attacks on a service behind an authorizer, in virtual time
//! ```

mod attacks;
pub mod delay;
mod environment;
pub mod farms;
mod gains;
mod report;
pub mod service;
mod thresholds;
mod trial;

pub use report::{Outcome, Report};

use anyhow::{Context as _, Result};
use environment::Environment;
use events::vocabulary::shared::FlagKind;
use futures::future::LocalBoxFuture;
use ops_demo::programs::{Fetch, nats_server};
use projector::rule::{RuleSet, shipped};
use serde::Serialize;
use std::path::PathBuf;
use std::time::Instant;
use tempfile::TempDir;
use trial::Trial;

/// One attack.
#[derive(Serialize)]
pub struct Attack {
    pub name: &'static str,
    /// A description in one sentence.
    pub does: &'static str,
    /// Any of these flags counts as detection.
    pub raises: &'static [FlagKind],
    /// How many messages, codes or terminals it uses. The number does not depend on any rule, so a looser rule misses the attack.
    pub size: u32,
    /// The rules whose thresholds the attack first stays just below.
    pub below: &'static [&'static str],
    #[serde(skip)]
    run: for<'a, 'b> fn(&'a mut Trial<'b>) -> LocalBoxFuture<'a, Result<()>>,
}

/// All attacks, in the order in which they run.
#[must_use]
pub fn attacks() -> &'static [Attack] {
    attacks::ALL
}

/// The cluster that is attacked.
pub struct ClusterPlan {
    pub nodes: u64,
    /// Legitimate terminals that no attack targets.
    pub honest: u32,
    /// None for a temporary folder.
    pub dir: Option<PathBuf>,
    pub fetch: Fetch,
}

/// Runs attacks one after the other. An error means that one could not run.
pub async fn run(attacks: &[&'static Attack], plan: &ClusterPlan, say: &dyn Fn(&str)) -> Result<Report> {
    let started = Instant::now();
    let (mut environment, _folder) = start(plan, say).await?;
    let mut outcomes = Vec::new();
    for attack in attacks {
        say(&format!("{}: {}", attack.name, attack.does));
        outcomes.push(Trial::play(&mut environment, attack).await?);
    }
    environment.stop().await?;
    let thresholds = thresholds::thresholds(&rules()?)?;
    Ok(Report::judge(outcomes, thresholds, started.elapsed().as_secs_f64()))
}

/// The shipped rules, and the experimental examples that some attacks need.
fn rules() -> Result<RuleSet> {
    let examples = RuleSet::read_adopted(&projector::with_released_names(include_str!(
        "../../../../docs/examples/rules/noisy.toml"
    )));
    Ok(shipped().with(&examples.map_err(|error| anyhow::anyhow!("{error}"))?))
}

/// Also returns a temporary directory if the plan specifies none. That directory is deleted on drop.
async fn start(plan: &ClusterPlan, say: &dyn Fn(&str)) -> Result<(Environment, Option<TempDir>)> {
    let nats_server = nats_server(plan.fetch)?;
    let temporary = match plan.dir {
        Some(_) => None,
        None => Some(tempfile::tempdir().context("creating a directory for the suite")?),
    };
    let dir = plan.dir.clone().or_else(|| temporary.as_ref().map(|dir| dir.path().join("suite")));
    let dir = dir.context("the suite has no directory")?;
    ops_present::dirs::create_dir(&dir)?;
    ops_present::dirs::close_dir(&dir)?;
    say(&format!(
        "starting {} nodes and {} legitimate terminals in {}",
        plan.nodes,
        plan.honest,
        dir.display()
    ));

    Ok((Environment::set_up(&nats_server, dir, plan.nodes, plan.honest).await?, temporary))
}

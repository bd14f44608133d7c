//! The script of `muster dev --demo`: terminals play, attackers appear one after another, and muster stops them.

use super::attacks::Attacks;
use super::protection::Protection;
use anyhow::Result;
use ops_present::output::thousands;
use std::time::Duration;
use tokio::time::sleep;

/// The time that a viewer gets to read a line.
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// The attacks on the cluster start within a fifth of this time.
pub(super) const ATTACK_TIME: Duration = Duration::from_secs(20);

/// `on_cluster` runs the attacks on the cluster, which include the clone. The attackers' agents keep running until the
/// result is dropped.
pub(super) async fn tell(
    protection: &Protection<'_>,
    on_cluster: impl Future<Output = Result<Attacks>>,
    pause: Duration,
    say: &dyn Fn(&str),
) -> Result<Attacks> {
    say("paying terminals play, and the authorizer checks every request");
    sleep(pause).await;
    let (attacks, clone) = protection.clone_terminal(on_cluster, say).await?;
    let mut checks = [attacks.checks.clone(), clone.checks()].concat();
    sleep(pause).await;
    checks.extend(protection.share_token(say).await?.iter().flat_map(|shared| shared.checks()));
    sleep(pause).await;
    checks.extend(protection.flood(say).await?.iter().flat_map(|flood| flood.checks()));
    let paying = protection.paying_players(0);
    checks.extend(paying.checks());

    checks.retain(|check| !check.passed);
    for check in &checks {
        say(&format!("FAILED: {}", check.what));
    }
    if checks.is_empty() {
        say(&format!(
            "done: the owners play on, and bystanders lost 0 of {} requests",
            thousands(paying.requests)
        ));
    } else {
        crate::wait::load_note().trim().split_terminator(". ").for_each(say);
    }
    Ok(attacks)
}

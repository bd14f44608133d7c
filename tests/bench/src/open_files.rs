//! Checks the planned number of connections against the file descriptor limit.

use super::Plan;
use super::load::WORKERS;
use anyhow::{Context as _, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of systems to which the load generator is connected at the same time.
const SYSTEMS: usize = 5;
/// File descriptors that the load generator needs for other purposes.
const OTHER_FILES: usize = 256;

/// Rejects a plan with more connections than terminals or available file descriptors, and caps the auth callout
/// connections at the descriptor limit. It first raises this process's limit as far as allowed; the servers inherit it.
pub fn check(plan: &mut Plan) -> Result<()> {
    let (connections, terminals) = (plan.connections, plan.terminals as usize);
    ensure!(connections >= WORKERS, "--connections must be at least {WORKERS}");
    ensure!(
        connections <= terminals,
        "--connections {connections} is more than one for each of {terminals} terminals; add --terminals {connections}"
    );
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .context("raising the limit of open files")?;
    let allowed = maximum.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX);
    let most = connections_within(allowed);
    ensure!(
        connections <= most,
        "--connections {connections} is too much: the limit of {allowed} open files (`ulimit -Hn`) allows {most}"
    );
    // Reserve a twentieth of the connections for the terminals that activate during the load.
    plan.connected = plan.connected.min(u32::try_from((allowed - OTHER_FILES) / 21 * 20).unwrap_or(u32::MAX));
    Ok(())
}

fn connections_within(files: usize) -> usize {
    files.saturating_sub(OTHER_FILES) / SYSTEMS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(connections: usize, terminals: u32) -> String {
        let plan = Plan::full("muster".into(), "nats-server".into());
        check(&mut Plan { connections, terminals, ..plan }).unwrap_err().to_string()
    }

    #[test]
    fn more_connections_than_terminals_or_open_files_are_refused() {
        assert!(refusal(49, 48).contains("more than one for each of 48 terminals"));
        assert!(refusal(1, 48).contains("at least 2"));
        assert_eq!(connections_within(20_256), 4_000);
        assert_eq!(connections_within(100), 0);
    }
}

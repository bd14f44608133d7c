//! Checks that a terminal works once its files are installed.

use super::settings::APP;
use super::terminal::{Finding, Shell};
use anyhow::{Result, ensure};
use events::ids::DeviceId;
use nodes_client::exit::{CHECK_FAILED, coded};
use ops_present::output::joined;
use std::time::{Duration, Instant};

const READY_WITHIN: Duration = Duration::from_secs(45);
/// The agent answers an app once a second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Findings of `muster-agent doctor` that are normal here, or that the result reports in other words.
const EXPECTED_FINDINGS: [&str; 4] = ["OTP_IS_A_FILE", "STATE_IN_IMAGE", "NOT_ACTIVATED", "LICENSE_NONE"];

/// Waits for the agent, the proxy and the player's license token. Returns the warnings of `muster-agent doctor`, or fails
/// with its problems.
pub(super) fn check_agent(
    shell: &Shell,
    device: DeviceId,
    url_file: Option<&str>,
    licensed_player: Option<&str>,
) -> Result<Vec<String>> {
    let (player, app) = licensed_player.map(|player| (player, APP)).unwrap_or_default();
    let is_ready = poll(|| shell.test(&["is_ready", url_file.unwrap_or_default(), player, app]))?;
    let (problems, mut warnings): (Vec<_>, Vec<_>) =
        shell.diagnose()?.into_iter().partition(|it| it.level == "problem");
    let failed = |why: &str| coded(CHECK_FAILED, format!("{device} is installed, but does not work: {why}"));
    ensure!(problems.is_empty(), failed(&joined(problems.iter().map(Finding::text), ". ")));
    ensure!(is_ready, failed("see the log of its agent and its proxy"));
    warnings.retain(|it| !EXPECTED_FINDINGS.contains(&&*it.code));
    let text = |finding: &Finding| match &*finding.code {
        "UPDATE_OFF" => "it cannot install updates; name its install program with --install".to_owned(),
        _ => finding.text(),
    };
    Ok(warnings.iter().map(text).collect())
}

/// Uses the proxy's own session, because a device has only two.
pub(super) fn check_site(shell: &Shell, player: &str, url_file: &str, site: &[String]) -> Result<()> {
    let token_file = format!("{url_file}.token");
    let mut words = vec!["fetch_token", player, "--file", &token_file];
    words.extend(site.iter().map(String::as_str));
    shell.call(&words).map(drop)
}

pub(super) fn poll(is_done: impl Fn() -> Result<bool>) -> Result<bool> {
    let started = Instant::now();
    while !is_done()? {
        if started.elapsed() > READY_WITHIN {
            return Ok(false);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(true)
}

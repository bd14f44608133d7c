//! Copies an OTP record to another board, or a complete terminal.

use crate::agents::{AgentHome, AgentPlan, ReportedEvent, RunningAgent};
use crate::cluster::nats::User;
use crate::factory::{BurnedTerminal, make_hardware};
use anyhow::{Context as _, Result};
use control::files::create_dir;
use std::path::Path;

/// The result of a copied record.
pub struct CopiedRecord {
    /// The boot check accepted it, which is an error.
    pub passed: bool,
    /// The agent on the copy, which has reported to the cluster.
    pub agent: RunningAgent,
}

/// Copies the OTP record of `victim` to a board with other components, and boots it.
pub async fn copy_record(
    plan: &AgentPlan,
    victim: &BurnedTerminal,
    dir: &Path,
    user: &User,
) -> Result<CopiedRecord> {
    create_dir(dir)?;
    make_hardware(dir)?;
    let board = BurnedTerminal { dir: dir.to_owned(), ..victim.clone() };
    std::fs::copy(victim.otp(), board.otp()).context("copying an OTP record")?;
    let home = AgentHome::set_up(plan, &board, user)?;
    let (passed, _said) = home.boot_check().await?;
    let mut agent = home.run()?;
    agent
        .wait_for_event("report its failed boot check", |said| *said == ReportedEvent::TamperReported)
        .await?;
    Ok(CopiedRecord { passed, agent })
}

/// Copies a running terminal completely (OTP, hardware, state), and starts the copy.
pub fn copied_terminal(victim: &AgentHome, dir: &Path, user: &User) -> Result<RunningAgent> {
    victim.copy_to(dir, user)?.run()
}

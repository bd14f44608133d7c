//! Runs `muster-agent` processes: a terminal's folder, its configuration, and its events on standard output.

use crate::children::{Child, spawn_with_output};
use crate::cluster::REGION;
use crate::cluster::nats::User;
use crate::cluster::tap::{HeartbeatName, is_in_log};
use crate::factory::{BurnedTerminal, hardware_files};
use crate::wait;
use anyhow::{Context as _, Result, bail};
use events::ids::{DeviceId, Epoch, GATE, Sequence};
use nodes_client::files::{read_text, write_secret};
use ops_present::dirs::{copy_dir, create_dir};
use protocol::envelope::HeartbeatStatus;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;
use tokio::process::Command as AsyncCommand;

const REPORTED_WITHIN: Duration = Duration::from_mins(1);

/// Settings shared by all agents of the development cluster.
#[derive(Clone)]
pub struct AgentPlan {
    /// The `muster-agent` program.
    pub binary: PathBuf,
    pub nats_url: String,
    pub cluster_public: PathBuf,
    pub firmware: PathBuf,
    /// Write spans to `spans.jsonl` in the terminal's folder.
    pub traces: bool,
}

/// A terminal's folder, with everything that a copy of the terminal needs.
#[derive(Clone)]
pub struct AgentHome {
    plan: AgentPlan,
    pub device: DeviceId,
    pub source: String,
    dir: PathBuf,
}

/// A running agent; killed when dropped.
pub struct RunningAgent {
    child: Child,
    events: PathBuf,
}

/// The agent events that the scripted run needs.
#[derive(Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum ReportedEvent {
    CodeNeeded,
    CodeAsked,
    Granted {
        epoch: Epoch,
        origin: String,
    },
    Acknowledged {
        epoch: Epoch,
        sequence: Sequence,
        index: u64,
        status: HeartbeatStatus,
    },
    LegitimacyChanged {
        legitimacy: String,
    },
    TamperReported,
    #[serde(other)]
    Other,
}

impl AgentHome {
    /// Writes the agent's configuration for a provisioned terminal.
    pub fn set_up(plan: &AgentPlan, terminal: &BurnedTerminal, user: &User) -> Result<Self> {
        let home = AgentHome {
            plan: plan.clone(),
            device: terminal.device,
            source: user.name.clone(),
            dir: terminal.dir.clone(),
        };
        home.configure(user)?;
        Ok(home)
    }

    /// Makes a complete copy in `dir`: OTP, hardware and state. `user` is the NATS user of the copy.
    pub fn copy_to(&self, dir: &Path, user: &User) -> Result<Self> {
        copy_dir(&self.dir, dir, |name| name == "events.jsonl")?;
        let home = AgentHome { dir: dir.to_owned(), source: user.name.clone(), ..self.clone() };
        home.configure(user)?;
        Ok(home)
    }

    fn configure(&self, user: &User) -> Result<()> {
        let state = self.dir.join("state");
        create_dir(&state)?;
        ops_present::dirs::close_dir(&state)?;
        write_secret(&self.dir.join("nats.password"), user.password.as_bytes())?;
        write_secret(&self.config(), self.config_text(user)?.as_bytes())
    }

    /// The terminal's files are next to the configuration, so that copying the directory clones the terminal.
    fn config_text(&self, user: &User) -> Result<String> {
        let plan = &self.plan;
        let absolute = |path: &Path| -> Result<String> {
            let absolute = std::path::absolute(path).context("finding the working directory")?;
            Ok(toml::Value::String(absolute.display().to_string()).to_string())
        };
        let (source, login) = match user.name.as_str() {
            GATE => (String::new(), String::new()),
            name => (
                format!("source = \"{name}\"\n"),
                format!("user = \"{name}\"\npassword_file = \"nats.password\"\n"),
            ),
        };
        let mut text = format!(
            "region = \"{REGION}\"\n{source}firmware = 1\nstate_dir = \"state\"\ncluster_file = {}\n\
             lot_firmware_file = {}\n{}\n[nats]\nurl = \"{}\"\n{login}\n\
             [otp]\nrecord = \"otp.bin\"\n\n[timing]\nreply_timeout_ms = 1000\nbackoff_first_ms = 200\n\
             backoff_max_ms = 2000\n\n[components]\n",
            absolute(&plan.cluster_public)?,
            absolute(&plan.firmware)?,
            if plan.traces { "traces_file = \"spans.jsonl\"\n" } else { "" },
            plan.nats_url,
        );
        for (kind, _) in hardware_files(&self.dir) {
            let _ = writeln!(text, "{kind} = \"hardware/{kind}\"");
        }
        Ok(text)
    }

    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.dir.join("agent.toml")
    }

    /// Lets the current user request the license token of the app `player` at `socket`, after the agent's next start.
    /// Other users must not have write access to the socket's directory.
    pub fn enable_license_socket(&self, socket: &Path) -> Result<()> {
        let user = std::fs::metadata(self.config()).context("reading the agent's configuration")?.uid();
        let socket = toml::Value::from(socket.display().to_string());
        let text = read_text(&self.config())?;
        let text = format!("{text}\n[license]\nsocket = {socket}\napps = {{ player = [{user}] }}\n");
        write_secret(&self.config(), text.as_bytes())
    }

    /// Starts `muster-agent run`, which writes its events to `events.jsonl` and its log to `agent.log`.
    pub fn run(&self) -> Result<RunningAgent> {
        let events = self.dir.join("events.jsonl");
        let mut command = Command::new(&self.plan.binary);
        command.arg("--json").arg("--config").arg(self.config()).arg("run");
        let name = format!("agent of {} at {}", self.device, self.source);
        let child = spawn_with_output(&name, command, &events, &self.dir.join("agent.log"))?;
        Ok(RunningAgent { child, events })
    }

    /// The events that this terminal's agent has reported so far.
    pub fn events(&self) -> Result<Vec<ReportedEvent>> {
        Ok(read_events(&nodes_client::files::read_list(&self.dir.join("events.jsonl"))?))
    }

    /// Runs `muster-agent activate` with a code on standard input. If an agent is running, it receives the code.
    pub async fn activate(&self, code: &str) -> Result<()> {
        let code_file = self.dir.join("code.txt");
        write_secret(&code_file, code.as_bytes())?;
        let output = self.command().arg("activate").arg("--code-file").arg(&code_file).output().await;
        let output = output.context("running muster-agent activate")?;
        std::fs::remove_file(&code_file).with_context(|| format!("removing {}", code_file.display()))?;
        if !output.status.success() {
            bail!("{} was not activated: {}", self.device, text_of(&output));
        }
        Ok(())
    }

    /// Runs `muster-agent boot-check`. Returns whether the result was `Full`, and the output.
    pub async fn boot_check(&self) -> Result<(bool, String)> {
        let output =
            self.command().arg("boot-check").output().await.context("running muster-agent boot-check")?;
        Ok((output.status.success(), text_of(&output)))
    }

    fn command(&self) -> AsyncCommand {
        let mut command = AsyncCommand::new(&self.plan.binary);
        command.arg("--json").arg("--config").arg(self.config()).kill_on_drop(true);
        command
    }
}

impl RunningAgent {
    /// All its events so far.
    pub fn events(&self) -> Result<Vec<ReportedEvent>> {
        Ok(read_events(&nodes_client::files::read_list(&self.events)?))
    }

    /// Waits until its events match a condition.
    pub async fn wait_for_event(
        &mut self,
        what: &str,
        wanted: impl Fn(&ReportedEvent) -> bool,
    ) -> Result<()> {
        let what = format!("{} {what}; see {}", self.child.name(), self.child.log());
        wait::until(&what, REPORTED_WITHIN, || {
            let is_reported = self.events()?.iter().any(&wanted);
            if is_reported { Ok(true) } else { self.still_running().map(|()| false) }
        })
        .await
    }

    /// The heartbeats that a verified verdict confirmed as committed.
    pub fn acknowledged(&self, device: DeviceId) -> Result<BTreeSet<HeartbeatName>> {
        Ok(acknowledged(self.events()?, device))
    }

    pub fn still_running(&mut self) -> Result<()> {
        self.child.still_running()
    }

    /// The log file's path, for messages.
    #[must_use]
    pub fn log(&self) -> String {
        self.child.log()
    }

    /// Sends SIGTERM, and waits for the agent to exit.
    pub async fn stop(&mut self) -> Result<()> {
        let status = self.child.stop(Duration::from_secs(10)).await?;
        if status.success() {
            Ok(())
        } else {
            bail!("{} exited with {status}; see {}", self.child.name(), self.child.log())
        }
    }
}

/// Reads an agent's events from its standard output. The last line may be incomplete.
#[must_use]
pub fn read_events(text: &str) -> Vec<ReportedEvent> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Extracts from the events of `device`'s agent the heartbeats that a verified verdict confirmed as committed.
#[must_use]
pub fn acknowledged(said: Vec<ReportedEvent>, device: DeviceId) -> BTreeSet<HeartbeatName> {
    let name = |said| match said {
        ReportedEvent::Acknowledged { epoch, sequence, status, .. } if is_in_log(status) => {
            Some((device, epoch, sequence))
        }
        _ => None,
    };
    said.into_iter().filter_map(name).collect()
}

fn text_of(output: &Output) -> String {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8_lossy(&text).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_output_is_parsed_and_unknown_words_are_skipped() {
        let read = |line: &str| serde_json::from_str::<ReportedEvent>(line).unwrap();
        let acknowledged =
            read(r#"{"event":"acknowledged","epoch":2,"sequence":7,"index":40,"status":"committed"}"#);
        let status = HeartbeatStatus::Committed;
        assert_eq!(
            acknowledged,
            ReportedEvent::Acknowledged { epoch: Epoch(2), sequence: Sequence(7), index: 40, status }
        );
        assert_eq!(read(r#"{"event":"license-renewed"}"#), ReportedEvent::Other);
        assert_eq!(read(r#"{"event":"started-over","why":"silence"}"#), ReportedEvent::Other);
    }
}

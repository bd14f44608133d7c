//! Writes to standard output, as human-readable text or JSON lines.

use crate::machine::AgentEvent;
use serde::Serialize;
use std::io::Write;

#[derive(Clone, Copy, Debug)]
pub struct Output {
    json: bool,
}

impl Output {
    pub fn new(json: bool) -> Self {
        Output { json }
    }

    /// Prints the result of a command.
    pub fn answer(self, value: &impl Serialize, human: impl FnOnce() -> String) {
        if self.json { self.json_line(value) } else { write_line(human().trim_end()) }
    }

    /// Prints an event of the running agent as a JSON line. Non-routine events also appear in the log, as text.
    pub fn event(self, event: &AgentEvent) {
        if self.json {
            return self.json_line(event);
        }
        match event {
            AgentEvent::Acknowledged { .. } => tracing::debug!(?event),
            _ => tracing::info!(?event),
        }
    }

    fn json_line(self, value: &impl Serialize) {
        match serde_json::to_string(value) {
            Ok(line) => write_line(&line),
            Err(error) => tracing::error!(%error, "cannot write the output"),
        }
    }
}

/// Ignores write errors, so that the agent keeps running if the reader of its output exits.
fn write_line(line: &str) {
    let _ = (&fileio::log_output::STDOUT).write_all(format!("{line}\n").as_bytes());
}

//! `[hooks]`: the vendor's programs that run when the terminal's service mode changes.

use crate::platform::Millis;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use std::path::{Path, PathBuf};

/// A program and its arguments. No shell interprets them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookCommand {
    program: PathBuf,
    arguments: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HooksConfig {
    /// Runs when the terminal starts in, or changes to, the unrestricted state.
    pub full: Option<HookCommand>,
    /// Runs when the terminal starts in, or changes to, the restricted state (software updates only).
    pub restricted: Option<HookCommand>,
    /// Runs when the cluster offers a software update; receives the version and URL if `[update] keys` is set.
    pub update: Option<HookCommand>,
    /// Runs when the screen must show a case or prompt for the activation code.
    pub notify: Option<HookCommand>,
    /// The time after which the agent kills a hook and its child processes.
    pub timeout_ms: Millis,
}

impl Default for HooksConfig {
    fn default() -> Self {
        HooksConfig {
            full: None,
            restricted: None,
            update: None,
            notify: None,
            timeout_ms: Millis::new(30_000),
        }
    }
}

impl HookCommand {
    #[must_use]
    pub fn program(&self) -> &Path {
        &self.program
    }

    #[must_use]
    pub fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// Returns this command with `more` appended to its arguments.
    #[must_use]
    pub fn followed_by(&self, more: &[&str]) -> Self {
        let arguments = self.arguments.iter().map(String::as_str).chain(more.iter().copied());
        HookCommand { program: self.program.clone(), arguments: arguments.map(str::to_owned).collect() }
    }
}

const EXPECTED: &str = "expected a list with the absolute path of an executable and its arguments, such as [\"/usr/lib/vendor/hook\", \"--now\"]";

impl<'de> Deserialize<'de> for HookCommand {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // Writing a single string is a common mistake, and serde's error would only say that it expects "a sequence".
        let argv = Vec::<String>::deserialize(from).map_err(|_| D::Error::custom(EXPECTED))?;
        HookCommand::try_from(argv).map_err(D::Error::custom)
    }
}

impl TryFrom<Vec<String>> for HookCommand {
    type Error = &'static str;
    fn try_from(mut argv: Vec<String>) -> Result<Self, Self::Error> {
        if argv.is_empty() || argv.iter().any(|argument| argument.contains('\0')) {
            return Err(EXPECTED);
        }
        let program = PathBuf::from(argv.remove(0));
        if program.is_absolute() { Ok(HookCommand { program, arguments: argv }) } else { Err(EXPECTED) }
    }
}

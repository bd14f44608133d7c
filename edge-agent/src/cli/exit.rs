//! Exit codes, as the help documents them.

use std::fmt;

/// Any failure that has no more specific code.
pub const FAILED: u8 = 1;
/// The command line, the config, or a file that it refers to is invalid.
pub const USAGE: u8 = 2;
/// Timed out waiting for a response.
pub const UNREACHABLE: u8 = 3;
/// The cluster or this terminal refused the request.
pub const REFUSED: u8 = 4;
/// The boot check restricted the terminal.
pub const RESTRICTED: u8 = 5;
/// Another agent is using the same state directory.
pub const LOCKED: u8 = 6;

/// `doctor` found a problem.
pub const PROBLEM: u8 = 7;

/// An error message and the exit code that goes with it.
#[derive(Debug)]
pub struct Failure {
    pub code: u8,
    what: String,
}

impl Failure {
    pub fn new(code: u8, what: impl fmt::Display) -> Self {
        Failure { code, what: what.to_string() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

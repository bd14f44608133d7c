//! Exit codes, for scripts.

use nodes_api::{Refusal, RefusalCode};

/// Any failure without a more specific exit code.
pub const FAILED: i32 = 1;
/// Invalid flags or an invalid input file. clap uses the same code.
pub const USAGE: i32 = 2;
/// No node of the cluster could be reached, or the cluster has no quorum.
pub const UNREACHABLE: i32 = 3;
/// The cluster received the request and refused it.
pub const REFUSED: i32 = 4;
/// A check ran and failed, for a log, a record or the demo run.
pub const CHECK_FAILED: i32 = 5;
/// A node's disk failed, or has damage that a restart cannot repair. An operator must investigate first.
pub const DISK_FAILED: i32 = 6;
/// A running node found damage in its log. The next start repairs it.
pub const LOG_DAMAGED: i32 = 7;
/// Ended early by Ctrl-C or SIGTERM. Shells use the same code for SIGINT.
pub const INTERRUPTED: i32 = 130;

/// An error that carries a specific exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ExitError {
    pub code: i32,
    pub message: String,
    /// The API's error code, if a node refused.
    pub refusal: Option<RefusalCode>,
    /// The command's JSON answer already contains the error.
    pub answered: bool,
    /// The node's response, if it refused.
    pub details: Option<Box<Refusal>>,
}

/// Creates an error with a specific exit code.
#[must_use]
pub fn coded(code: i32, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::new(ExitError {
        code,
        message: message.into(),
        refusal: None,
        answered: false,
        details: None,
    })
}

/// Creates an error for invalid flags or an invalid input file. The message includes the causes of `why`.
#[must_use]
pub fn usage(why: impl std::fmt::Display) -> anyhow::Error {
    coded(USAGE, format!("{why:#}"))
}

/// As [`coded`], with an error code of the API.
#[must_use]
pub fn refused(code: i32, refusal: Option<RefusalCode>, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::new(ExitError { code, message: message.into(), refusal, answered: false, details: None })
}

/// As [`coded`], for an error that the command's JSON answer already contains, so that programs get one document and
/// not two.
#[must_use]
pub fn answered(code: i32, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::new(ExitError {
        code,
        message: message.into(),
        refusal: None,
        answered: true,
        details: None,
    })
}

/// The first exit code in the error's chain.
#[must_use]
pub fn explicit_code(error: &anyhow::Error) -> Option<i32> {
    find(error).map(|coded| coded.code)
}

/// The error and its causes on one line. A cause that an error message already includes is not repeated.
#[must_use]
pub fn in_words(error: &anyhow::Error) -> String {
    error.chain().map(ToString::to_string).fold(String::new(), |text, cause| match text.contains(&cause) {
        true => text,
        false if text.is_empty() => cause,
        false => format!("{text}: {cause}"),
    })
}

/// The API's error code, if a node refused.
#[must_use]
pub fn refusal_of(error: &anyhow::Error) -> Option<RefusalCode> {
    find(error).and_then(|coded| coded.refusal)
}

/// The node's response, if it refused.
#[must_use]
pub fn refusal_details(error: &anyhow::Error) -> Option<&Refusal> {
    find(error)?.details.as_deref()
}

/// Separates a cluster refusal, as a message, from other errors, for callers that continue after a refusal.
pub fn catch_refusal<T>(answer: anyhow::Result<T>) -> anyhow::Result<Result<T, String>> {
    match answer {
        Err(error) if explicit_code(&error) == Some(REFUSED) => Ok(Err(in_words(&error))),
        other => other.map(Ok),
    }
}

/// Whether the command's JSON answer already contains the error.
#[must_use]
pub fn is_answered(error: &anyhow::Error) -> bool {
    find(error).is_some_and(|coded| coded.answered)
}

fn find(error: &anyhow::Error) -> Option<&ExitError> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

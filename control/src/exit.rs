//! Exit codes, for scripts.

use events::identity::fingerprint::PolicyError;
use events::identity::otp::SealError;
use nodes::api::shapes::RefusalCode;
use provisioning::armor::ArmorError;
use provisioning::ceremony::CeremonyError;
use provisioning::codes::CodesError;
use provisioning::files::FileError;
use provisioning::lot::LotError;
use provisioning::manifest::ManifestFileError;
use provisioning::otp::OtpMemoryError;
use provisioning::station::setup::SetupError;
use provisioning::station::{BurnError, OpenError, TerminalError, VerifyError};
use std::error::Error;
use std::io::ErrorKind;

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
}

/// Creates an error with a specific exit code.
#[must_use]
pub fn coded(code: i32, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::new(ExitError { code, message: message.into(), refusal: None, answered: false })
}

/// Creates an error for invalid flags or an invalid input file. The message includes the causes of `why`.
#[must_use]
pub fn usage(why: impl std::fmt::Display) -> anyhow::Error {
    coded(USAGE, format!("{why:#}"))
}

/// As [`coded`], with an error code of the API.
#[must_use]
pub fn refused(code: i32, refusal: Option<RefusalCode>, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::new(ExitError { code, message: message.into(), refusal, answered: false })
}

/// As [`coded`], for an error that the command's JSON answer already contains, so that programs get one document and
/// not two.
#[must_use]
pub fn answered(code: i32, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::new(ExitError { code, message: message.into(), refusal: None, answered: true })
}

/// Creates the error for a failed check. If the cause is an invalid input file, the check never ran, so this is a usage
/// error.
#[must_use]
pub fn check_failed(cause: &(dyn Error + 'static)) -> anyhow::Error {
    coded(if is_wrong_file(cause) { USAGE } else { CHECK_FAILED }, cause.to_string())
}

/// The exit code of an error: the first one in its chain.
#[must_use]
pub fn code_of(error: &anyhow::Error) -> i32 {
    let of_a_file = || if error.chain().any(is_wrong_file) { USAGE } else { FAILED };
    find(error).map_or_else(of_a_file, |coded| coded.code)
}

/// Whether the cause is an invalid file or flag. The `provisioning` crate, which reads the factory's files, has no exit
/// codes.
fn is_wrong_file(cause: &(dyn Error + 'static)) -> bool {
    let inner = |error: &(dyn Error + 'static)| is_wrong_file(error);
    if let Some(error) = cause.downcast_ref::<FileError>() {
        return match error {
            FileError::Exists { .. } => false,
            FileError::Io { doing, source, .. } => {
                *doing == "open" || source.kind() == ErrorKind::IsADirectory
            }
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<CodesError>() {
        return match error {
            CodesError::File(error) => inner(error),
            CodesError::Unwritten { .. } => false,
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<CeremonyError>() {
        return match error {
            CeremonyError::File(error) => inner(error),
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<LotError>() {
        return match error {
            LotError::File(error) => inner(error),
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<ManifestFileError>() {
        return match error {
            ManifestFileError::File(error) => inner(error),
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<SetupError>() {
        return match error {
            SetupError::File(error) => inner(error),
            SetupError::Open(error) => inner(error),
            SetupError::Lot(error) => inner(error),
            SetupError::Cluster(error) => inner(error),
            // The files are valid, but the factory must certify the station first.
            SetupError::NotCertified { .. } => false,
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<OpenError>() {
        return match error {
            OpenError::File(error) => inner(error),
            OpenError::Firmware(error) => inner(error),
            OpenError::Cluster(error) => inner(error),
            OpenError::Armor(_) => true,
            _ => false,
        };
    }
    if let Some(error) = cause.downcast_ref::<OtpMemoryError>() {
        return match error {
            OtpMemoryError::Io { doing, source, .. } => {
                *doing == "open" || source.kind() == ErrorKind::IsADirectory
            }
            OtpMemoryError::NotBlank { .. }
            | OtpMemoryError::RestNotBlank { .. }
            | OtpMemoryError::Word { .. } => false,
            _ => true,
        };
    }
    if let Some(error) = cause.downcast_ref::<TerminalError>() {
        return match error {
            TerminalError::Memory(error) => inner(error),
            TerminalError::Record(error) => inner(error),
            TerminalError::Profile { .. } => false,
        };
    }
    if let Some(BurnError::Terminal(error)) = cause.downcast_ref() {
        return inner(error);
    }
    if let Some(VerifyError::Terminal(error)) = cause.downcast_ref() {
        return inner(error);
    }
    cause.is::<ArmorError>() || cause.is::<PolicyError>() || cause.is::<SealError>()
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

/// The error code for a command's JSON output. A route that no node has yet is reported as unavailable.
#[must_use]
pub fn reported_refusal(error: &anyhow::Error) -> Option<RefusalCode> {
    match refusal_of(error) {
        Some(RefusalCode::NotFound) if code_of(error) == UNREACHABLE => Some(RefusalCode::Unavailable),
        other => other,
    }
}

/// Separates a cluster refusal, as a message, from other errors, for callers that continue after a refusal.
pub fn catch_refusal<T>(answer: anyhow::Result<T>) -> anyhow::Result<Result<T, String>> {
    match answer {
        Err(error) if code_of(&error) == REFUSED => Ok(Err(in_words(&error))),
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

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::ComponentKind;

    #[test]
    fn invalid_factory_input_exits_with_the_usage_status() {
        for wrong in [
            anyhow::Error::new(LotError::NoQuota),
            anyhow::Error::new(PolicyError::NothingRequired),
            anyhow::Error::new(BurnError::Seal(SealError::ComponentMissing(ComponentKind::SocSerial))),
        ] {
            assert_eq!(code_of(&wrong), USAGE, "{wrong}");
        }
        for (refused, code) in [
            (OtpMemoryError::Missing { place: "otp.bin".to_owned() }, USAGE),
            (OtpMemoryError::NotBlank { place: "otp.bin".to_owned() }, CHECK_FAILED),
        ] {
            assert_eq!(code_of(&check_failed(&VerifyError::Terminal(refused.into()))), code);
        }
        let worn = BurnError::StaysBlank { place: "fuses".to_owned(), attempts: 3, why: None };
        assert_eq!(code_of(&anyhow::Error::new(worn)), FAILED);
    }
}

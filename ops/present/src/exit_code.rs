//! The exit code of any error, including those of the factory's tools.

use events::identity::fingerprint::PolicyError;
use events::identity::otp::SealError;
use nodes_client::exit::{CHECK_FAILED, FAILED, USAGE, coded, explicit_code};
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
    explicit_code(error).unwrap_or_else(of_a_file)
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

//! Why a request is refused.

use projector::view::ServiceReason;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Malformed(&'static str),
    NoToken,
    InvalidToken,
    TokenExpired,
    /// The session ended because another terminal with the same identity proved that it is the owner.
    TokenSuperseded,
    /// The device is confined, and the token belongs to other networks.
    WrongNetwork,
    InvalidNonce,
    NonceExpired,
    NonceUsed,
    InvalidLicenseToken,
    LicenseTokenExpired,
    InvalidProof,
    /// The cluster says that the device may not play.
    Device(ServiceReason),
    LicenseTokenSuperseded,
    EntitlementMissing,
    AppNotAllowed,
    UnknownPeer,
    NotFound,
    MethodNotAllowed,
    Timeout,
    TooLarge(&'static str),
    RateLimited,
    PathLimited {
        retry_after: u32,
    },
    TooManyChannels,
    /// The request's turn did not come in time, or too many were waiting.
    OverCapacity,
    TooManySessions,
    /// Like `TooManySessions`, while it is open whether the terminal has restarted.
    SessionStillInUse,
    TooManyAttempts,
    TooManyStreams,
    UpstreamFailed,
    UpstreamTimeout,
    NotReady,
    StateTooOld,
    Busy,
    RelayFull,
}

impl Refusal {
    pub const SESSION_TOO_LARGE: Refusal =
        Refusal::TooLarge("the body is too large; a session request may have 4096 bytes");

    /// The HTTP status.
    #[must_use]
    pub const fn status(self) -> u16 {
        self.parts().0
    }

    /// The machine-readable reason, also used in metrics.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        self.parts().1
    }

    /// The human-readable message. It never contains client input.
    #[must_use]
    pub const fn message(self) -> &'static str {
        self.parts().2
    }

    /// The seconds after which another attempt may succeed.
    #[must_use]
    pub const fn retry_after(self) -> Option<u32> {
        match self {
            Refusal::RateLimited | Refusal::Busy => Some(1),
            Refusal::PathLimited { retry_after } => Some(retry_after),
            Refusal::NotReady | Refusal::RelayFull => Some(2),
            Refusal::SessionStillInUse => Some(super::activity::RESTART_SECONDS),
            Refusal::TooManyChannels | Refusal::OverCapacity => Some(3),
            Refusal::TooManySessions
            | Refusal::TooManyStreams
            | Refusal::TooManyAttempts
            | Refusal::StateTooOld => Some(10),
            _ => None,
        }
    }

    const fn parts(self) -> (u16, &'static str, &'static str) {
        match self {
            Refusal::Malformed(why) => (400, "malformed", why),
            Refusal::NoToken => (401, "no_token", "the request has no access token"),
            Refusal::InvalidToken => (401, "invalid_token", "the access token is not valid for this service"),
            Refusal::TokenExpired => (401, "token_expired", "the access token has expired"),
            Refusal::TokenSuperseded => {
                (401, "token_expired", "the license token of this session was superseded")
            }
            Refusal::WrongNetwork => {
                (401, "wrong_network", "the access token is not valid in this network; renew the session")
            }
            Refusal::InvalidNonce => (401, "invalid_nonce", "the nonce was not issued by this service"),
            Refusal::NonceExpired => {
                (401, "nonce_expired", "the nonce has expired, or the clocks of the authorizers differ")
            }
            Refusal::NonceUsed => (401, "nonce_used", "the nonce was already used"),
            Refusal::InvalidLicenseToken => {
                (401, "invalid_license_token", "the license token was not issued by this cluster")
            }
            Refusal::LicenseTokenExpired => {
                (401, "license_token_expired", "the license token has expired; connect the terminal")
            }
            Refusal::InvalidProof => {
                (401, "invalid_proof", "the proof is not valid for this license token, app and nonce")
            }
            Refusal::Device(reason) => match reason {
                ServiceReason::Revoked => (403, "revoked", "the device is revoked"),
                ServiceReason::Banned => (403, "banned", "the device's connection is banned"),
                ServiceReason::Restricted => (403, "restricted", "the device is restricted"),
                ServiceReason::HardwareChanged => {
                    (403, "hardware_changed", "the terminal's hardware has changed")
                }
                ServiceReason::Suspended => (403, "suspended", "the license is suspended"),
                ServiceReason::Cancelled => (403, "cancelled", "the license was cancelled"),
                ServiceReason::Expired => (403, "expired", "the license has no paid time now"),
                ServiceReason::NoLicense => (403, "no_license", "the device has no license"),
                ServiceReason::Paused => (403, "paused", "the license is paused"),
                ServiceReason::Stolen => (403, "stolen", "the device was reported stolen"),
                ServiceReason::HardwareKey => (
                    403,
                    "hardware_key",
                    "the device is bound to a hardware key, and the request has no valid proof from that key; if the chip has failed, \
                     support must unbind the device",
                ),
                ServiceReason::Other => {
                    (403, "other", "the device is not authorized; upgrade the authorizer to see the reason")
                }
            },
            Refusal::LicenseTokenSuperseded => (
                403,
                "license_token_superseded",
                "a newer license token exists for this device; connect the terminal, or enter its activation code",
            ),
            Refusal::EntitlementMissing => {
                (403, "entitlement_missing", "the plan does not include this content")
            }
            Refusal::AppNotAllowed => {
                (403, "app_not_allowed", "this app is not listed in the authorizer's `apps` setting")
            }
            Refusal::UnknownPeer => {
                (403, "unknown_peer", "the message is not from an authorizer of this service")
            }
            Refusal::NotFound => (404, "not_found", "there is no such route"),
            Refusal::MethodNotAllowed => {
                (405, "method_not_allowed", "this route does not support this HTTP method")
            }
            Refusal::Timeout => (408, "timeout", "the body did not arrive in time"),
            Refusal::TooLarge(why) => (413, "too_large", why),
            Refusal::RateLimited => (429, "rate_limited", "the device is sending too many requests"),
            Refusal::PathLimited { .. } => {
                (429, "path_limited", "the device is sending too many requests to this path")
            }
            Refusal::TooManyChannels => {
                (429, "too_many_channels", "the device is following too many channels")
            }
            Refusal::OverCapacity => {
                (429, "over_capacity", "the service is busy, and has not received this request")
            }
            Refusal::TooManySessions | Refusal::SessionStillInUse => (
                429,
                "too_many_sessions",
                "the device has too many sessions; if others are using its identity, enter its activation code if it has one, or contact support",
            ),
            Refusal::TooManyAttempts => {
                (429, "too_many_attempts", "too many session requests from this address")
            }
            Refusal::TooManyStreams => {
                (429, "too_many_streams", "other sessions use all streams of this device")
            }
            Refusal::UpstreamFailed => (502, "upstream_failed", "the service did not send a valid response"),
            Refusal::UpstreamTimeout => (504, "upstream_timeout", "the service did not answer in time"),
            Refusal::RelayFull => (503, "busy", "the relay has reached its `max_streams` setting"),
            Refusal::NotReady => (503, "not_ready", "the authorizer has not reached the cluster yet"),
            Refusal::StateTooOld => {
                (503, "state_too_old", "the authorizer has been disconnected from the cluster for too long")
            }
            Refusal::Busy => (503, "busy", "too many session requests are waiting"),
        }
    }
}

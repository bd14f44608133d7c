//! Why an agent does not hand its license token to an app.

use crate::vocabulary::shared::plain_enum;

plain_enum! {
    /// The refusals that an app can get; `docs/internals/protocol.md` 6.3 says what to do about each.
    LicenseRefusal {
        /// The request is malformed or too long.
        Malformed = 1 => "MALFORMED",
        /// The user id is not listed for this app, or the app is not listed at all.
        NotAllowed = 2 => "NOT_ALLOWED",
        /// The user id exceeded the agent's rate limit.
        RateExceeded = 3 => "RATE_EXCEEDED",
        /// The terminal is restricted to software updates.
        Restricted = 4 => "RESTRICTED",
        /// The agent has no token.
        NoLicense = 5 => "NO_LICENSE",
        /// The lease ended.
        Expired = 6 => "EXPIRED",
        /// The token does not verify under the pinned keys.
        NotAuthentic = 7 => "NOT_AUTHENTIC",
        /// The agent is starting, stopping or busy.
        Unavailable = 8 => "UNAVAILABLE",
    }
}

//! Self-contained passwords for NATS users (sources). Each encodes its permissions, with a MAC that every node can
//! verify. Adding a shop or gateway therefore needs no change to the servers' configuration, whose reload would close
//! every terminal's connection.
//!
//! ```text
//! password   <region>.<speaks for>.<first 16 bytes of HMAC-SHA384(region, source, speaks for), hexadecimal>
//! ```
//!
//! To revoke a leaked password, ban its source.

use super::permissions::Permissions;
use data_encoding::HEXLOWER;
use events::ids::{DeviceId, LotId, RegionName, SourceId, SourceName};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha384;
use std::fmt;
use std::str::FromStr;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// On whose behalf a source sends messages, which determines whose replies it receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpeaksFor {
    /// One terminal.
    Device(DeviceId),
    /// A terminal of this lot without a key.
    Lot(LotId),
    /// Many terminals, as for a gateway. It may subscribe to `*.<token>.>`.
    Token(String),
}

impl SpeaksFor {
    /// The inbox that it may subscribe to.
    #[must_use]
    pub fn inbox(&self) -> String {
        match self {
            SpeaksFor::Device(device) => format!("_INBOX_{device}.>"),
            SpeaksFor::Lot(lot) => format!("_INBOX_{lot}.>"),
            SpeaksFor::Token(token) => format!("*.{token}.>"),
        }
    }
}

impl fmt::Display for SpeaksFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SpeaksFor::Device(device) => device.fmt(f),
            SpeaksFor::Lot(lot) => lot.fmt(f),
            SpeaksFor::Token(token) => f.write_str(token),
        }
    }
}

/// The text is not a valid inbox token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 3 to 32 letters, digits, `-` or `_`")]
pub struct NoToken;

impl FromStr for SpeaksFor {
    type Err = NoToken;

    fn from_str(text: &str) -> Result<Self, NoToken> {
        if let Ok(device) = text.parse() {
            return Ok(SpeaksFor::Device(device));
        }
        if let Ok(lot) = text.parse() {
            return Ok(SpeaksFor::Lot(lot));
        }
        let good = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        // The token is the second word of the inboxes. `v1` is excluded, since it is the second word of all
        // terminals' subjects.
        let is_token = (3..=32).contains(&text.len()) && text.chars().all(good);
        is_token.then(|| SpeaksFor::Token(text.to_owned())).ok_or(NoToken)
    }
}

/// Creates and verifies the passwords of sources.
pub struct SourcePasswords(Zeroizing<[u8; 32]>);

impl SourcePasswords {
    #[must_use]
    pub fn new(key: Zeroizing<[u8; 32]>) -> Self {
        SourcePasswords(key)
    }

    #[must_use]
    pub fn make(
        &self,
        region: &RegionName,
        source: &SourceName,
        speaks_for: &SpeaksFor,
    ) -> Zeroizing<String> {
        let tag = HEXLOWER.encode(&self.tag(region.as_str(), source.as_str(), &speaks_for.to_string()));
        Zeroizing::new(format!("{region}.{speaks_for}.{tag}"))
    }

    /// Verifies a name and its password, and returns the source and its permissions.
    #[must_use]
    pub fn check(&self, source: &str, password: &str) -> Option<(SourceId, Permissions)> {
        let (says, tag) = password.rsplit_once('.')?;
        let (region, speaks_for) = says.split_once('.')?;
        let tag = HEXLOWER.decode(tag.as_bytes()).ok()?;
        if !bool::from(self.tag(region, source, speaks_for)[..].ct_eq(&tag)) {
            return None;
        }
        let (region, source): (RegionName, SourceName) = (region.parse().ok()?, source.parse().ok()?);
        let inbox = speaks_for.parse::<SpeaksFor>().ok()?.inbox();
        Some((SourceId::new(&region, &source), Permissions::of_source(&region, &source, &inbox)))
    }

    fn tag(&self, region: &str, source: &str, speaks_for: &str) -> [u8; 16] {
        #[allow(clippy::expect_used, reason = "HMAC takes a key of any length")]
        let mut mac = Hmac::<Sha384>::new_from_slice(&self.0[..]).expect("HMAC takes any key");
        // The parts cannot contain the separators, unless forged, and a forged text has no valid tag.
        for part in [region, source, speaks_for] {
            mac.update(&[u8::try_from(part.len()).unwrap_or(u8::MAX)]);
            mac.update(part.as_bytes());
        }
        let tag: [u8; 48] = mac.finalize().into_bytes().into();
        std::array::from_fn(|at| tag[at])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passwords(byte: u8) -> SourcePasswords {
        SourcePasswords::new(Zeroizing::new([byte; 32]))
    }

    fn made(speaks_for: &str) -> Zeroizing<String> {
        let (region, source) = ("eu".parse().unwrap(), "shop-7".parse().unwrap());
        passwords(1).make(&region, &source, &speaks_for.parse().unwrap())
    }

    #[test]
    fn a_password_admits_its_own_nats_user_with_that_users_permissions() {
        let device = DeviceId::from_bytes([7; 16]);
        for (speaks_for, inbox) in
            [("fleet".to_owned(), "*.fleet.>".to_owned()), (device.to_string(), format!("_INBOX_{device}.>"))]
        {
            let (source, may) = passwords(1).check("shop-7", &made(&speaks_for)).unwrap();
            assert_eq!(source.as_str(), "eu.shop-7");
            assert_eq!(may.publish, ["muster.v1.eu.up.shop-7.>"]);
            assert_eq!(may.subscribe, [inbox]);
        }
    }

    #[test]
    fn a_password_admits_no_other_nats_user() {
        let password = made("fleet");
        assert!(passwords(1).check("shop-8", &password).is_none(), "another source");
        assert!(passwords(2).check("shop-7", &password).is_none(), "another cluster");
        for altered in
            [password.replace("eu.", "us."), password.replace("fleet", "crowd"), String::new(), ".".into()]
        {
            assert!(passwords(1).check("shop-7", &altered).is_none(), "{altered}");
        }
    }
}

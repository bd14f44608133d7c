//! Reads certificate expiry dates, and tracks the certificates that a node sees only on connections.

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode as _, Reader as _, SliceReader, Tagged as _};
use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::InstalledCertificates;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// An operator's certificate that was unused for this long is forgotten: it may have been renewed, or its owner may
/// have left.
const REMEMBERED_FOR: Duration = Duration::from_millis(7 * DAY_MILLIS);
const OPERATORS_MAX: usize = 1_000;

/// A certificate's expiry information.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    pub end: Timestamp,
    /// SHA-256 of the certificate, in hexadecimal.
    pub fingerprint: String,
    subject: Vec<u8>,
    issuer: Vec<u8>,
}

/// How soon a certificate expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nearness {
    Far,
    WithinMonth,
    /// Within a week, or already expired.
    WithinWeek,
}

impl Validity {
    /// Reads a certificate in DER (RFC 5280, 4.1), and verifies nothing. It decodes only the fields that it needs, so
    /// that an unusual one cannot hide an expiry date.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let mut fields = fields_of(*fields_of(AnyRef::from_der(certificate).ok()?)?.first()?)?;
        // The version is optional.
        fields.retain(|field| !field.tag().is_context_specific());
        let [_serial, _algorithm, issuer, validity, subject, ..] = fields[..] else { return None };
        let end = *fields_of(validity)?.get(1)?;
        let end = end
            .decode_as::<UtcTime>()
            .map(|time| time.to_unix_duration())
            .or_else(|_| end.decode_as::<GeneralizedTime>().map(|time| time.to_unix_duration()));
        let end = Timestamp::from_millis(end.ok()?.as_secs() * 1_000);
        let fingerprint = data_encoding::HEXLOWER.encode(&Sha256::digest(certificate));
        Some(Validity {
            end,
            fingerprint,
            subject: subject.value().to_vec(),
            issuer: issuer.value().to_vec(),
        })
    }

    /// Finds the CA that issued this certificate. If an old and a renewed CA have the same name, returns the later one.
    #[must_use]
    pub fn authority_among<'a>(&self, authorities: &'a [Validity]) -> Option<&'a Validity> {
        authorities.iter().filter(|it| it.subject == self.issuer).max_by_key(|it| it.end)
    }

    #[must_use]
    pub fn nearness(&self, now: Timestamp) -> Nearness {
        match self.end.as_millis().saturating_sub(now.as_millis()) / DAY_MILLIS {
            ..7 => Nearness::WithinWeek,
            7..30 => Nearness::WithinMonth,
            30.. => Nearness::Far,
        }
    }

    /// Such as `ends at 2027-01-01T00:00:00.000Z, in 5 days`.
    #[must_use]
    pub fn in_words(&self, now: Timestamp) -> String {
        match self.end.as_millis().checked_sub(now.as_millis()) {
            Some(left) => format!("expires at {}, in {}", self.end, roughly(Duration::from_millis(left))),
            None => format!("expired at {}", self.end),
        }
    }
}

/// The DNS names and IP addresses among the subject alternative names of a certificate in DER (RFC 5280, 4.2.1.6).
#[must_use]
pub fn alternative_names(certificate: &[u8]) -> Option<Vec<String>> {
    const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
    const DNS_NAME: u32 = 2;
    const IP_ADDRESS: u32 = 7;
    let fields = fields_of(*fields_of(AnyRef::from_der(certificate).ok()?)?.first()?)?;
    let mut extensions = fields_of(*fields_of(*fields.last()?)?.first()?)?.into_iter().filter_map(fields_of);
    let extension =
        extensions.find(|parts| parts.first().is_some_and(|id| id.value() == SUBJECT_ALT_NAME))?;
    let names = fields_of(AnyRef::from_der(extension.last()?.value()).ok()?)?;
    let text = |name: AnyRef<'_>| match name.tag().number().value() {
        DNS_NAME => String::from_utf8(name.value().to_vec()).ok(),
        IP_ADDRESS => {
            let v4 = <[u8; 4]>::try_from(name.value()).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(name.value()).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    };
    Some(names.into_iter().filter_map(text).collect())
}

fn fields_of(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let (mut reader, mut fields) = (SliceReader::new(sequence.value()).ok()?, Vec::new());
    while !reader.is_finished() {
        fields.push(reader.decode().ok()?);
    }
    Some(fields)
}

/// Formats a remaining time, rounded down.
#[must_use]
pub fn roughly(time: Duration) -> String {
    match time.as_secs() / 60 {
        ..2 => "a minute".to_owned(),
        minutes @ 2..120 => format!("{minutes} minutes"),
        minutes @ 120..2_880 => format!("{} hours", minutes / 60),
        minutes => format!("{} days", minutes / 1_440),
    }
}

/// The verified certificates that others have presented to this node.
#[derive(Debug, Default)]
pub struct SeenCertificates {
    /// The result of the last check of the node's own files.
    pub installed: Mutex<Option<InstalledCertificates>>,
    /// The last chain of each nats-server, by its address.
    pub nats: Mutex<BTreeMap<String, Vec<Validity>>>,
    operators: Mutex<BTreeMap<String, (Validity, Instant)>>,
}

impl SeenCertificates {
    /// Records an operator's certificate. Of several with the same name, the one that expires last is kept.
    pub fn note_operator(&self, name: &str, certificate: &[u8]) {
        let Some(shown) = Validity::of(certificate) else { return };
        let mut operators = self.operators.lock();
        if operators.get(name).map_or(operators.len() < OPERATORS_MAX, |(known, _)| known.end <= shown.end) {
            operators.insert(name.to_owned(), (shown, Instant::now()));
        }
    }

    /// Returns the operators' certificates that were used recently and have not expired.
    #[must_use]
    pub fn operators(&self, now: Timestamp) -> Vec<(String, Validity)> {
        let mut operators = self.operators.lock();
        operators.retain(|_, (shown, at)| now < shown.end && at.elapsed() < REMEMBERED_FOR);
        operators.iter().map(|(name, (shown, _))| (name.clone(), shown.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-01
    const NEW_YEAR: u64 = 1_798_761_600_000;

    fn certificate(name: &str, year: i32) -> Vec<u8> {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    fn read(name: &str, year: i32) -> Validity {
        Validity::of(&certificate(name, year)).unwrap()
    }

    #[test]
    fn expiry_parses_in_both_time_formats_and_never_from_truncated_input() {
        assert_eq!(read("a", 2027).end.as_millis(), NEW_YEAR);
        assert!(read("a", 2050).end.to_string().starts_with("2050-01-01T00:00:00"));
        let whole = certificate("a", 2027);
        assert!((0..whole.len()).all(|length| Validity::of(&whole[..length]).is_none()));
    }

    #[test]
    fn an_early_start_or_an_unusual_extension_does_not_hide_the_expiry_or_the_names() {
        let mut params = rcgen::CertificateParams::new(["node.example".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(1969, 1, 1);
        params.not_after = rcgen::date_time_ymd(2027, 1, 1);
        params.custom_extensions =
            vec![rcgen::CustomExtension::from_oid_content(&[2, 25, u64::MAX], vec![5, 0])];
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(Validity::of(certificate.der()).unwrap().end.as_millis(), NEW_YEAR);
        assert_eq!(alternative_names(certificate.der()).unwrap(), ["node.example"]);
    }

    #[test]
    fn expiry_is_near_at_thirty_days_and_very_near_at_seven() {
        let (it, before) = (read("a", 2027), |millis| Timestamp::from_millis(NEW_YEAR - millis));
        assert_eq!(it.nearness(before(30 * DAY_MILLIS)), Nearness::Far);
        assert_eq!(it.nearness(before(30 * DAY_MILLIS - 1)), Nearness::WithinMonth);
        assert_eq!(it.nearness(before(7 * DAY_MILLIS)), Nearness::WithinMonth);
        assert_eq!(it.nearness(before(7 * DAY_MILLIS - 1)), Nearness::WithinWeek);
        assert_eq!(it.nearness(it.end.plus_millis(1)), Nearness::WithinWeek);
        assert!(it.in_words(before(5 * DAY_MILLIS)).ends_with(", in 5 days"));
        assert!(it.in_words(it.end.plus_millis(1)).starts_with("expired at 2027-01-01"));
    }

    #[test]
    fn in_a_ca_bundle_only_the_latest_signing_ca_counts() {
        let bundle = [read("other", 2020), read("ours", 2040), read("ours", 2027), read("another", 2045)];
        assert_eq!(read("ours", 2030).authority_among(&bundle), Some(&bundle[1]));
        assert_eq!(read("unknown", 2030).authority_among(&bundle), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_operator_certificate_is_forgotten_when_renewed_expired_or_unused() {
        let seen = SeenCertificates::default();
        for (name, year) in [("kim", 2027), ("kim", 2028), ("kim", 2027), ("ada", 2027)] {
            seen.note_operator(name, &certificate(name, year));
        }
        let now = Timestamp::from_millis(NEW_YEAR);
        let ends = Vec::from_iter(seen.operators(now).into_iter().map(|(name, it)| (name, it.end)));
        assert_eq!(ends, [("kim".to_owned(), read("kim", 2028).end)]);
        tokio::time::advance(REMEMBERED_FOR).await;
        assert_eq!(seen.operators(now), []);
    }
}

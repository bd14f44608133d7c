//! Warns before a service loses access because its token expires.

use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::health_issues::{Finding, TOKEN_EXPIRES};
use projector::view::ManagedToken;
use std::collections::BTreeMap;

/// The warning covers this long before and after the expiry, but at most a quarter of the token's lifetime.
const NOTICE_MILLIS: u64 = 30 * DAY_MILLIS;
/// A token with at most this lifetime is meant to expire.
const TEMPORARY_MILLIS: u64 = 2 * DAY_MILLIS;
/// Only the tokens that expire first are named, to keep the status short.
const REPORTED_MAX: usize = 10;

pub(super) fn expiring(tokens: &BTreeMap<String, ManagedToken>, now: Timestamp) -> Vec<Finding> {
    let mut latest = BTreeMap::new();
    for token in tokens.values().filter(|token| !token.is_person && token.revoked.is_none()) {
        let known = latest.entry((&token.name, &token.roles)).or_insert(token);
        *known = std::cmp::max_by_key(*known, token, |token| token.expires);
    }
    let mut due = Vec::from_iter(latest.into_values().filter(|token| {
        let lifetime = token.expires.millis_since(token.renewed);
        lifetime > TEMPORARY_MILLIS
            && token.expires.as_millis().abs_diff(now.as_millis()) < NOTICE_MILLIS.min(lifetime / 4)
    }));
    due.sort_by_key(|token| token.expires);
    let report = |ManagedToken { name, expires, .. }: &ManagedToken| {
        let verb = if now < *expires { "expires" } else { "expired" };
        TOKEN_EXPIRES.because(format!("the API token of {name} {verb} at {expires}"))
    };
    let summary = (due.len() > REPORTED_MAX).then(|| {
        TOKEN_EXPIRES.because(format!("{} API tokens are due in total; see `muster token list`", due.len()))
    });
    due.into_iter().take(REPORTED_MAX).map(report).chain(summary).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_token_is_reported_around_its_expiry_unless_it_has_a_successor() {
        let day = |day: u64| Timestamp::from_millis(day * DAY_MILLIS);
        let until = |expires| ManagedToken {
            sha256: [0; 32],
            name: "web".into(),
            roles: vec!["shop".into()],
            is_person: false,
            creator: "kim".into(),
            creator_is_person: true,
            issued_by: "kim".into(),
            created: day(0),
            renewed: day(0),
            expires: day(expires),
            revoked: None,
            reseller: None,
            suspended_with: None,
        };
        let warnings = |tokens: &[ManagedToken], now| {
            expiring(&(0..).map(|id: u8| id.to_string()).zip(tokens.to_vec()).collect(), day(now)).len()
        };
        let warns = |tokens: &[ManagedToken], now| warnings(tokens, now) > 0;
        assert_eq!(warnings(&[until(350), ManagedToken { name: "app".into(), ..until(365) }], 360), 2);
        assert_eq!([330, 340, 370, 400].map(|now| warns(&[until(365)], now)), [false, true, true, false]);
        assert_eq!([1, 7].map(|now| warns(&[until(8)], now)), [false, true]);
        let many = Vec::from_iter((0..14).map(|n| ManagedToken { name: format!("shop-{n}"), ..until(365) }));
        assert_eq!([10, 11, 14].map(|count| warnings(&many[..count], 360)), [10, 11, 11]);
        let renewed = [ManagedToken { renewed: day(345), ..until(365) }];
        assert_eq!([346, 361].map(|now| warns(&renewed, now)), [false, true]);
        assert!(!warns(&[until(1)], 1) && !warns(&[until(365), until(700)], 360));
        assert!(warns(&[until(365), ManagedToken { revoked: Some(day(1)), ..until(700) }], 360));
    }
}

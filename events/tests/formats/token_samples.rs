//! One sample of each API token event.

use events::time::Timestamp;
use events::vocabulary::{
    ApiTokenCreated, ApiTokenRevoked, Event, QuotaChanged, ResellerTokenCreated, WriteScoped,
};

pub(crate) fn samples() -> Vec<Event> {
    let created = ApiTokenCreated {
        token_id: "tok_1".into(),
        sha256: [1; 32],
        name: "web-shop".into(),
        roles: vec!["shop".into()],
        is_person: false,
        expires: Timestamp::from_millis(9),
        creator: "kim".into(),
        creator_is_person: true,
        issued_by: "kim".into(),
        by: "kim (admin)".into(),
        reason: "a new shop".into(),
    };
    vec![
        ResellerTokenCreated { token: created.clone(), reseller: "north".into() }.into(),
        WriteScoped { reseller: "north".into() }.into(),
        QuotaChanged {
            reseller: "north".into(),
            plan: "basic".into(),
            add_days: Some(365),
            by: "kim".into(),
            reason: "paid".into(),
        }
        .into(),
        created.into(),
        ApiTokenRevoked {
            token_id: "tok_1".into(),
            name: "web-shop".into(),
            by: "kim".into(),
            reason: "leaked".into(),
        }
        .into(),
    ]
}

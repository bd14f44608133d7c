//! Creates, renews and revokes API tokens.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::features;
use crate::state::api_token::ManagedToken;
use events::time::DAY_MILLIS;
use events::vocabulary::{ApiTokenCreated, ApiTokenRevoked};

/// An expired token is forgotten after this long. A revoked one is kept, so that it cannot be registered again.
const EXPIRED_KEPT_MILLIS: u64 = 30 * DAY_MILLIS;

impl Step<'_> {
    /// A known token that is revoked, or has another name, role or reseller, does not change.
    pub(crate) fn api_token_created(&mut self, event: ApiTokenCreated, reseller: Option<String>) -> Outcome {
        if !self.state.has_level(if reseller.is_some() {
            features::RESELLER_TOKENS
        } else {
            features::API_TOKENS
        }) {
            return Outcome::Declined(Decline::Unsupported);
        }
        let ApiTokenCreated {
            token_id,
            sha256,
            name,
            roles,
            is_person,
            expires,
            creator,
            creator_is_person,
            issued_by,
            ..
        } = event;
        let keeps_issuers = self.state.has_level(features::COMPLETE_BULK_LIMITS);
        let (tokens, now) = (&mut self.state.additions.api_tokens, self.now);
        if let Some(known) = tokens.get_mut(&token_id) {
            let is_same = (known.sha256, &known.name, &known.roles, known.is_person, &known.reseller)
                == (sha256, &name, &roles, is_person, &reseller);
            if !is_same || known.revoked.is_some() || known.expires == expires {
                return Outcome::Duplicate;
            }
            (known.renewed, known.expires) = (now, expires);
            return Outcome::Accepted;
        }
        // The limits of a token depend on the token that issued it.
        let issuers =
            std::collections::BTreeSet::from_iter(tokens.values().map(|token| token.issued_by.clone()));
        tokens.retain(|_, token| {
            keeps_issuers && token.is_person && issuers.contains(&token.name)
                || token.revoked.is_some()
                || now.millis_since(token.expires) < EXPIRED_KEPT_MILLIS
        });
        let token = ManagedToken {
            sha256,
            name,
            roles,
            is_person,
            creator,
            creator_is_person,
            issued_by,
            created: now,
            renewed: now,
            expires,
            revoked: None,
            reseller,
        };
        tokens.insert(token_id, token);
        Outcome::Accepted
    }

    pub(crate) fn api_token_revoked(&mut self, event: &ApiTokenRevoked) -> Outcome {
        match self.state.additions.api_tokens.get_mut(&event.token_id) {
            Some(token) if token.revoked.is_none() => {
                token.revoked = Some(self.now);
                Outcome::Accepted
            }
            _ => Outcome::Duplicate,
        }
    }
}

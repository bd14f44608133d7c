//! Creates, renews and revokes API tokens.

use super::legacy;
use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use crate::state::api_token::ManagedToken;
use events::time::DAY_MILLIS;
use events::vocabulary::{ApiTokenCreated, ApiTokenRevoked};

/// An expired token is forgotten after this long. A revoked one is kept, so that it cannot be registered again.
const EXPIRED_KEPT_MILLIS: u64 = 30 * DAY_MILLIS;

impl Step<'_> {
    /// A known token that is revoked, or has another name, role or reseller, does not change. The admin who renews a
    /// suspended token becomes its issuer.
    pub(crate) fn api_token_created(&mut self, event: ApiTokenCreated, reseller: Option<String>) -> Outcome {
        let known = self.state.additions.api_tokens.get(&event.token_id);
        if self.is_from_revoked_caller(&event) || known.is_some_and(|known| !self.may_renew(known, &event)) {
            return Outcome::Duplicate;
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
        let now = self.now;
        if let Some(known) = self.state.additions.api_tokens.get_mut(&token_id) {
            let is_same = (known.sha256, &known.name, &known.roles, known.is_person, &known.reseller)
                == (sha256, &name, &roles, is_person, &reseller);
            if !is_same || known.revoked.is_some() {
                return Outcome::Duplicate;
            }
            if known.suspended_with.take().is_some() {
                known.creator = creator;
                known.creator_is_person = creator_is_person;
                known.issued_by = issued_by;
            } else if known.expires == expires {
                return Outcome::Duplicate;
            }
            (known.renewed, known.expires) = (now, expires);
            return Outcome::Accepted;
        }
        self.forget_expired_tokens();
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
            suspended_with: None,
        };
        self.state.additions.api_tokens.insert(token_id, token);
        Outcome::Accepted
    }

    fn forget_expired_tokens(&mut self) {
        // The limits of a token depend on the token that issued it.
        let issuers = legacy::kept_issuers(self.state).unwrap_or_else(|| {
            self.state.additions.api_tokens.values().map(|token| token.issued_by.clone()).collect()
        });
        self.state.additions.api_tokens.retain(|_, token| {
            token.is_person && issuers.contains(&token.name)
                || token.revoked.is_some()
                || self.now.millis_since(token.expires) < EXPIRED_KEPT_MILLIS
        });
    }

    pub(crate) fn api_token_revoked(&mut self, event: &ApiTokenRevoked) -> Outcome {
        match self.state.additions.api_tokens.get_mut(&event.token_id) {
            Some(token) if token.revoked.is_none() => {
                token.revoked = Some(self.now);
                let token = token.clone();
                self.suspend_tokens_of_token(&token);
                Outcome::Accepted
            }
            _ => Outcome::Duplicate,
        }
    }
}

//! Suspends the `admin` and `operator` tokens of a revoked admin, who may have kept a copy of them. Other roles keep
//! working, because shops and authorizers depend on them.
//!
//! A managed token cannot issue an admin token, so a chain has at most two links, which `creator` and `issued_by` name.

use super::legacy;
use crate::apply::step::Step;
use crate::state::api_token::ManagedToken;
use crate::state::audit::key_of;
use events::time::Timestamp;
use events::vocabulary::ApiTokenCreated;

impl Step<'_> {
    /// Suspends what this login has issued, directly or through an admin token. Restoring the login does not undo that.
    pub(crate) fn suspend_tokens_of_login(&mut self, name: &str) {
        let names = self.state.additions.accounts.names_of(name);
        self.suspend_tokens(name, |token| token.issuers().iter().any(|issuer| names.contains(issuer)));
    }

    /// Suspends what was issued under the name of this revoked token, unless it was only rotated.
    pub(crate) fn suspend_tokens_of_token(&mut self, issuer: &ManagedToken) {
        let Some(revoked) = issuer.revoked.filter(|_| issuer.is_admin()) else { return };
        if self.had_successor(issuer, revoked) {
            return;
        }
        self.suspend_tokens(&issuer.name, |token| {
            // Otherwise a login of the same name has issued it, and not a managed token.
            let is_from_token = !token.issued_by.eq_ignore_ascii_case(&token.creator)
                || token.creator.eq_ignore_ascii_case(&issuer.creator);
            token.issued_by.eq_ignore_ascii_case(&issuer.name)
                && is_from_token
                && !token.is_admin()
                && token.created <= revoked
        });
    }

    /// Whether the request comes too late: a node authorized it just before its caller was revoked.
    pub(super) fn is_from_revoked_caller(&self, event: &ApiTokenCreated) -> bool {
        if legacy::omits_token_suspensions(self.state) {
            return false;
        }
        let additions = &self.state.additions;
        let is_revoked = |name: &String| additions.audit.login(name).is_some_and(|login| login.is_revoked);
        let [issuer, creator] =
            [&event.issued_by, &event.creator].map(|name| additions.accounts.names_of(name));
        let mut own_tokens = self.admin_tokens(&event.issued_by).peekable();
        let has_lost_tokens = issuer != creator
            && own_tokens.peek().is_some()
            && own_tokens.all(|token| token.revoked.is_some());
        has_lost_tokens || issuer.iter().chain(&creator).any(is_revoked)
    }

    /// A suspended token needs another admin than its issuer, and than the one whose revocation suspended it.
    pub(super) fn may_renew(&self, token: &ManagedToken, event: &ApiTokenCreated) -> bool {
        let Some(revoked) = &token.suspended_with else { return true };
        let is_same =
            |one: &str, other: &str| self.state.additions.accounts.names_of(one).contains(&key_of(other));
        !is_same(&event.issued_by, &token.issued_by)
            && !is_same(&event.issued_by, revoked)
            && !is_same(&event.creator, revoked)
    }

    fn suspend_tokens(&mut self, revoked: &str, is_issued: impl Fn(&ManagedToken) -> bool) {
        if legacy::omits_token_suspensions(self.state) {
            return;
        }
        for token in self.state.additions.api_tokens.values_mut() {
            if token.is_privileged() && token.revoked.is_none() && is_issued(token) {
                token.suspended_with.get_or_insert_with(|| key_of(revoked));
            }
        }
    }

    /// Whether a newer admin token of the same name was valid when this one was revoked.
    fn had_successor(&self, token: &ManagedToken, revoked: Timestamp) -> bool {
        self.admin_tokens(&token.name).any(|other| {
            (token.created..=revoked).contains(&other.created)
                && other.suspended_with.is_none()
                && other.revoked.is_none_or(|at| revoked < at)
                && revoked < other.expires
        })
    }

    fn admin_tokens(&self, name: &str) -> impl Iterator<Item = &ManagedToken> {
        let tokens = self.state.additions.api_tokens.values();
        tokens.filter(move |token| token.is_admin() && token.name.eq_ignore_ascii_case(name))
    }
}

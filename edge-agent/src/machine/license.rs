//! The license token. The agent checks it before it stores it, and again before an app gets it (protocol.md rule 20).

use super::Machine;
use super::core::Core;
use super::effects::{AgentEvent, Standing};
use super::now::Now;
use super::phase::Phase;
use events::identity::key::{PublicKey, Signature};
use events::ids::AppName;
use events::license::proof::NONCE_BYTES;
use events::license::{Claims, KeyThumbprint, LicenseRefusal, ProofStatement, TokenError, token};
use events::service::ServiceReason;
use events::time::Timestamp;
use protocol::envelope::GrantBody;

/// The license token, and the proof that this terminal holds the key that the token is bound to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandedLicense {
    pub token: String,
    pub device_key: PublicKey,
    /// The time against which the lease was checked.
    pub at: Timestamp,
    pub expires: Timestamp,
    pub proof: Signature,
}

/// Why the agent does not store a token from a sealed answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum TokenRefusal {
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("the license token belongs to another cluster, device or key")]
    Foreign,
}

/// Stores `token` and its lease. If the token is refused, the earlier one stays.
pub(super) fn receive(token: &str, grant: &GrantBody, core: &mut Core) {
    let old_session = core.saved.keys.filter(|keys| keys.needs_rekey() && !keys.is_revoked(keys.session_set));
    match check_with(old_session.and_then(|keys| keys.previous_license_key), token, grant.stamp, core) {
        Ok(claims) => {
            core.token_check_at = Some(claims.expires);
            match &mut core.saved.keys {
                Some(keys) if !keys.needs_rekey() => keys.previous_license_key = None,
                // The re-key may have been refused because there was no license.
                _ if core.trust.rekey_due.is_none() && grant.lease != core.saved.lease => {
                    core.schedule_key_change(0)
                }
                _ => {}
            }
            core.saved.license_token = Some(token.to_owned());
            core.saved.lease = grant.lease;
            core.saved.license_end = grant.license_end;
            // The cluster issues no token for a suspended license, so the case has ended.
            core.show_case(None);
            core.show_service(None);
            core.events.push_back(AgentEvent::LicenseRenewed);
        }
        Err(refused) => {
            core.events.push_back(AgentEvent::LicenseTokenRefused { why: refused.to_string() });
        }
    }
}

/// True once for each token that has expired. Only one verdict announces its successor, and that verdict can be lost.
pub(super) fn has_missed_renewal(core: &mut Core) -> bool {
    let now = core.time.current(core.now);
    let is_due = core.token_check_at.is_some_and(|at| at <= now) && core.standing() != Standing::Restricted;
    let Some(token) = core.saved.license_token.as_ref().filter(|_| is_due) else { return false };
    let checked = check(token, now, core);
    core.token_check_at = checked.as_ref().ok().map(|claims| claims.expires);
    matches!(checked, Err(TokenRefusal::Token(TokenError::Expired(_))))
}

/// The claims of `token`, if one of the pinned license keys signed them for this cluster and this terminal, and the
/// lease is valid at `at`.
pub(super) fn check(token: &str, at: Timestamp, core: &Core) -> Result<Claims, TokenRefusal> {
    check_with(core.saved.keys.and_then(|keys| keys.previous_license_key), token, at, core)
}

fn check_with(
    previous: Option<PublicKey>,
    token: &str,
    at: Timestamp,
    core: &Core,
) -> Result<Claims, TokenRefusal> {
    let claims = verify_with(previous, core, token, at)?;
    let own_key = core.check.identity.as_ref().map(|identity| KeyThumbprint::of(&identity.key.public()));
    let ours = claims.cluster == core.cluster.cluster
        && claims.device == core.saved.device
        && own_key.as_ref() == Some(&claims.confirmation);
    if ours { Ok(claims) } else { Err(TokenRefusal::Foreign) }
}

/// Tries the pinned key, the `previous` one, and those in the config. After a revocation, any of the latter may be stolen.
fn verify_with(
    previous: Option<PublicKey>,
    core: &Core,
    token: &str,
    at: Timestamp,
) -> Result<Claims, TokenError> {
    let mut last = token::verify(&core.cluster.license_key, token, at);
    let configured = core.settings.license_keys.iter().filter(|_| core.trust.revoked_through == 0);
    for key in previous.iter().chain(configured) {
        if last != Err(TokenError::Signature) {
            break;
        }
        last = token::verify(key, token, at);
    }
    last
}

impl Machine {
    /// The claims of the stored token, if it is still valid.
    pub fn license(&self, now: Now) -> Result<Claims, LicenseRefusal> {
        if self.core.standing() == Standing::Restricted {
            return Err(LicenseRefusal::Restricted);
        }
        let missing = match self.core.saved.service().map(|notice| notice.reason) {
            Some(ServiceReason::Expired | ServiceReason::Cancelled) => LicenseRefusal::Expired,
            _ => LicenseRefusal::NoLicense,
        };
        let token = self.core.saved.license_token.as_deref().ok_or(missing)?;
        check(token, self.core.time.current(now), &self.core).map_err(|refused| match refused {
            TokenRefusal::Token(TokenError::Expired(_))
                if now.monotonic_millis < self.core.renews_until || self.core.has_storage_failed =>
            {
                LicenseRefusal::Unavailable
            }
            TokenRefusal::Token(TokenError::Expired(_)) => LicenseRefusal::Expired,
            TokenRefusal::Token(TokenError::Signature) if self.core.key_change_in().is_some() => {
                LicenseRefusal::Unavailable
            }
            TokenRefusal::Token(_) | TokenRefusal::Foreign => LicenseRefusal::NotAuthentic,
        })
    }

    /// An app wants the token. If there is none, the customer may just have paid, so this asks the cluster without waiting
    /// for the next heartbeat. Idle terminals do wait, because many licenses end at the same time.
    ///
    /// Returns whether the cluster's answer can be expected promptly.
    pub fn handle_license_wanted(&mut self, now: Now) -> bool {
        let date = match self.core.saved.service() {
            Some(notice) => notice.reason.concerns_license().then_some(notice.until),
            None => self.core.saved.license_end,
        };
        let passed = date.filter(|date| *date != Timestamp::ZERO && *date <= self.core.time.at_least(now));
        let is_missing =
            matches!(self.license(now), Err(LicenseRefusal::Expired | LicenseRefusal::NoLicense));
        match &mut self.phase {
            Phase::Beating(beating) if is_missing || passed.is_some() => {
                beating.check_license(passed, now);
                beating.is_healthy() && self.is_awaiting_cluster(now)
            }
            _ => false,
        }
    }

    /// Whether a request to the cluster is due or in flight.
    #[must_use]
    pub fn is_awaiting_cluster(&self, now: Now) -> bool {
        match &self.phase {
            Phase::Beating(beating) => beating.is_waiting() || beating.due() <= now.monotonic_millis,
            _ => true,
        }
    }

    /// The license token for `app`, with a proof over the app's own nonce. The shell has already checked that the
    /// client is that app.
    pub fn hand_out_license(
        &self,
        app: &AppName,
        nonce: [u8; NONCE_BYTES],
        now: Now,
    ) -> Result<HandedLicense, LicenseRefusal> {
        let claims = self.license(now)?;
        let held = self.core.check.identity.as_ref().zip(self.core.saved.license_token.as_ref());
        let (identity, token) = held.ok_or(LicenseRefusal::NoLicense)?;
        let at = self.core.time.current(now);
        let proof = ProofStatement { app, nonce, at, token }.sign(&identity.key);
        let (token, device_key) = (token.clone(), identity.key.public());
        Ok(HandedLicense { token, device_key, at, expires: claims.expires, proof })
    }
}

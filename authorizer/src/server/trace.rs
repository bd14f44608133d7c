//! Trace spans for new sessions and for refusals. Renewals and allowed requests have none.

use super::Shared;
use crate::config::AuthorizerMode;
use crate::decision::{Refusal, SessionRequest};
use data_encoding::HEXLOWER_PERMISSIVE;
use events::identity::key::PublicKey;
use events::ids::DeviceId;

impl Shared {
    /// The device is the one that the request claims, because a refused request may prove nothing.
    pub(super) fn trace_session(&self, body: &[u8], refusal: Option<Refusal>) {
        self.trace("session", refusal, || {
            let request: SessionRequest = serde_json::from_slice(body).ok()?;
            let key = HEXLOWER_PERMISSIVE.decode(request.device_key.as_bytes()).ok()?;
            Some(PublicKey::from_bytes(&key).ok()?.device_id())
        });
    }

    pub(super) fn trace_request(&self, token: Option<&str>, refusal: Refusal) {
        self.trace("request", Some(refusal), || {
            Some(self.authorizer.identify(token?, self.clock.now())?.device)
        });
    }

    fn trace(&self, name: &'static str, refusal: Option<Refusal>, device: impl FnOnce() -> Option<DeviceId>) {
        let Some(limiter) = &self.spans else { return };
        let Some(device) = device() else { return };
        let reason = refusal.map(Refusal::reason);
        if limiter.allows((name, device, reason), self.clock.now()) {
            let span = tracing::info_span!(
                "decision",
                otel.name = name,
                %device,
                outcome = refusal.map_or("granted", |_| "refused"),
                reason,
                detail = refusal.map(Refusal::message),
                shadow = self.authorizer.config().mode == AuthorizerMode::Shadow,
                otel.status_code = refusal.map(|_| "error"),
            );
            span.in_scope(|| ());
        }
    }
}

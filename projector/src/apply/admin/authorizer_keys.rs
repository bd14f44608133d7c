//! Rotation of the keys that authorizers sign with.

use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use events::limits::ACCESS_TOKEN_SECONDS_MAX;
use events::vocabulary::AuthorizerKeysRotated;

/// The maximum number of earlier keys that stay valid. With more rotations within an hour, the oldest key expires
/// early.
const PREVIOUS_MAX: usize = 8;

impl Step<'_> {
    pub(crate) fn authorizer_keys_rotated(&mut self, event: &AuthorizerKeysRotated) -> Outcome {
        let (now, keys) = (self.now, &mut self.state.additions.authorizer_keys);
        keys.previous.push((keys.current, now.plus_millis(ACCESS_TOKEN_SECONDS_MAX * 1000)));
        keys.previous.retain(|(_, until)| *until > now && !event.revoke_previous);
        keys.previous.drain(..keys.previous.len().saturating_sub(PREVIOUS_MAX));
        // Key numbers are based on time, because a restore would reset a counter and could bring a stolen key back into
        // use.
        let unused = now.as_millis().saturating_mul(2).max(keys.next.saturating_add(1));
        keys.current = if event.revoke_previous { unused } else { keys.next };
        keys.next = unused.saturating_add(1);
        keys.rotated = self.index;
        Outcome::Accepted
    }
}

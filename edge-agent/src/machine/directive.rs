//! Applies commands (*directives*) from the cluster. The agent accepts only sealed directives that are newer than every
//! one it has applied (protocol.md rule 12).

use super::core::Core;
use super::effects::AgentEvent;
use super::now::Now;
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use protocol::envelope::Directive;

/// What the phase that received the directive must do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum Consequence {
    None,
    /// Leave the session and start a new key chain.
    Rekey,
}

/// Applies `directive` if it is newer than the highest one applied, has not expired at the authenticated time `stamp`,
/// and is of a kind that this version supports. The agent persists that it applied the directive before it sends
/// anything else. A re-key counts as applied when its sealed reply arrives.
pub(super) fn obey(directive: &Directive, stamp: Timestamp, core: &mut Core, now: Now) -> Consequence {
    // This directive only announces an offer, which has its own ordering and signature. Rule 12 does not apply, because
    // a directive applied in the meantime would otherwise hide the offer.
    if directive.kind == OperationKind::OfferUpdate {
        if directive.expires == Timestamp::ZERO || directive.expires >= stamp {
            core.events.push_back(AgentEvent::UpdateOffered { id: directive.id });
        }
        return Consequence::None;
    }
    if directive.id <= core.saved.obeyed {
        return Consequence::None;
    }
    if directive.expires != Timestamp::ZERO && directive.expires < stamp {
        return ignore(directive, "expired", core);
    }
    match directive.kind {
        OperationKind::Restrict | OperationKind::Revoke => core.saved.restricted = true,
        OperationKind::Reinstate => core.saved.restricted = false,
        OperationKind::SuspendLicense => core.delete_token(),
        // The interval in each verdict throttles the terminal. Hooks handle notices and updates.
        OperationKind::Throttle | OperationKind::OfferUpdate | OperationKind::Notify => {}
        OperationKind::Rekey if !core.may_rekey() => {
            return ignore(directive, "the boot check forbids it", core);
        }
        OperationKind::Rekey => return rekey(directive, core, now),
        OperationKind::Challenge => {
            return ignore(directive, "this version does not support challenges", core);
        }
        OperationKind::BanSource => return ignore(directive, "not for terminals", core),
    }
    core.count_obeyed(directive.id, directive.kind);
    Consequence::None
}

/// Re-keys at once, unless an earlier re-key was not answered: then the next attempt is due later.
fn rekey(directive: &Directive, core: &mut Core, now: Now) -> Consequence {
    core.rekey_directive = directive.id;
    let waits = core.rekey_owed && core.rekey_due.is_some_and(|due| now.monotonic_millis < due);
    if waits { Consequence::None } else { Consequence::Rekey }
}

fn ignore(directive: &Directive, why: &'static str, core: &mut Core) -> Consequence {
    core.events.push_back(AgentEvent::DirectiveIgnored { id: directive.id, kind: directive.kind, why });
    Consequence::None
}

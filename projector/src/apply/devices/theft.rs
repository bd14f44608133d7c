//! Marks devices as stolen. The mark revokes the device, and keeps it revoked until the mark is lifted.

use crate::apply::changes::Change;
use crate::apply::enforcement::operation::clipped;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::subscription::Theft;
use crate::text::clip;
use crate::vocabulary::DirectiveView;
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{DirectiveId, Legitimacy, OperationKind};
use events::vocabulary::{DeviceMarkedStolen, OperationOrdered, StolenMarkLifted};

impl Step<'_> {
    pub(crate) fn device_marked_stolen(&mut self, ordinal: u16, event: DeviceMarkedStolen) -> Outcome {
        let DeviceMarkedStolen { device, by, reason } = event;
        let Some(handle) = self.state.handle_of(&device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        if self.state.theft(handle).is_some() {
            return Outcome::Duplicate;
        }
        if self.state.is_retired(handle) {
            return Outcome::Declined(Decline::NotApplicable);
        }
        let was_revoked =
            matches!(self.state.legitimacy_at(handle), Legitimacy::Revoked | Legitimacy::Retired);
        self.set_theft(
            handle,
            Some(Theft { at: self.now, by: clip(&by), reason: clip(&reason), was_revoked }),
        );
        if was_revoked {
            return self.report_mark(handle, device);
        }
        self.operation_ordered(ordinal, order(OperationKind::Revoke, device, by, reason))
    }

    /// Unlike a command to reinstate, it leaves a suspension of the license in place.
    pub(crate) fn stolen_mark_lifted(&mut self, ordinal: u16, event: StolenMarkLifted) -> Outcome {
        let StolenMarkLifted { device, by, reason } = event;
        let Some(handle) = self.state.handle_of(&device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        let Some(&Theft { was_revoked, .. }) = self.state.theft(handle) else { return Outcome::Duplicate };
        self.set_theft(handle, None);
        if was_revoked {
            return self.report_mark(handle, device);
        }
        let order = order(OperationKind::Reinstate, device, by, reason);
        let id = DirectiveId { generation: self.state.generation, index: self.index, ordinal };
        let directive = DirectiveView { id, kind: order.kind, expires: order.expires };
        let at = self.record_order(handle, directive, &order);
        self.readmit(handle, &order.cause, false);
        self.direct(handle, at, directive)
    }

    fn set_theft(&mut self, handle: DeviceHandle, theft: Option<Theft>) {
        self.add_history(handle, HistoryEvent::Stolen { is_marked: theft.is_some() });
        self.state.record_mut(handle).incidents.theft = theft.map(Box::new);
    }

    /// Notifies webhooks of a change to the stolen mark that does not change the device's legitimacy.
    fn report_mark(&mut self, handle: DeviceHandle, device: DeviceId) -> Outcome {
        let (from, to, stolen) =
            (Legitimacy::Revoked, Legitimacy::Revoked, self.state.theft(handle).is_some());
        self.changed(Change::Legitimacy { device, from, to, stolen });
        Outcome::Accepted
    }
}

fn order(kind: OperationKind, device: DeviceId, name: String, reason: String) -> OperationOrdered {
    OperationOrdered {
        kind,
        device,
        cause: clipped(Cause::Operator { name, reason }),
        expires: Timestamp::ZERO,
    }
}

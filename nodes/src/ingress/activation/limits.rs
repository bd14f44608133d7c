//! The rate limit for the activations of one device.

use crate::ingress::buckets::{Buckets, Rate};
use crate::ingress::context::IngressContext;
use events::ids::{DeviceId, Slot};

/// The rate limit for authentic activations of one device, which allows for mistyped codes and retries.
const RATE: Rate = Rate { burst: 12, every_millis: 10_000 };
/// Additional activations of a cloned device, which are decrypted only to find the one with the owner's code. Otherwise
/// the re-keys of many clones would lock the owner out.
const DISPUTED_RATE: Rate = Rate { burst: 64, every_millis: 500 };
const DEVICES_MAX: usize = 65_536;

pub(in crate::ingress) struct ActivationLimits {
    usual: Buckets<DeviceId>,
    disputed: Buckets<DeviceId>,
}

impl Default for ActivationLimits {
    fn default() -> Self {
        ActivationLimits {
            usual: Buckets::new(RATE, DEVICES_MAX),
            disputed: Buckets::new(DISPUTED_RATE, DEVICES_MAX),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Allowance {
    Granted,
    /// The activation is accepted only with the code of the device's own license.
    OnlyOwnCode,
    Exceeded,
    /// A thief has the pre-shared key, so the device is charged only once its signature is verified.
    Deferred,
}

pub(super) fn charge(context: &IngressContext, slot: Slot, device: DeviceId) -> Allowance {
    let now = context.now_millis();
    if context.activation_limits.lock().usual.take(device, now) {
        return Allowance::Granted;
    }
    let is_disputed =
        context.projector.read(|projector| projector.device(slot).is_some_and(|it| it.is_disputed()));
    match is_disputed && context.activation_limits.lock().disputed.take(device, now) {
        true => Allowance::OnlyOwnCode,
        false => Allowance::Exceeded,
    }
}

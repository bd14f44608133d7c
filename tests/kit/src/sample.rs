//! The events of a terminal's first boot, as a node would propose them. Callers replace the fields that matter to them.
//! The projector checks no signature and decrypts no secret.

use events::ids::{BootId, DeviceId, Epoch, Generation, Sequence, SourceId};
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::shared::{Suite, Wrapped};
use events::vocabulary::{DeviceActivated, HeartbeatObserved, SessionResumed};

const BOOT: BootId = BootId::from_bytes([7; 16]);

#[must_use]
pub fn wrapped(n: u32) -> Wrapped {
    Wrapped { key: 1, salt: [n as u8; 16], sealed: n.to_le_bytes().to_vec() }
}

#[must_use]
pub fn activation(device: DeviceId, source: SourceId) -> DeviceActivated {
    DeviceActivated {
        device,
        code: None,
        transcript: device.as_bytes().to_vec(),
        signature: vec![0; 96],
        mismatched: Vec::new(),
        ticket_generation: Generation(1),
        ticket_applied: 1,
        boot: BOOT,
        boot_count: 1,
        firmware: 1,
        suite: Suite::Aes256Gcm,
        epoch: Epoch(1),
        epoch_claimed: Epoch(0),
        server_nonce: [8; 32],
        resumption: wrapped(1),
        source,
    }
}

#[must_use]
pub fn resume(device: DeviceId, source: SourceId) -> SessionResumed {
    SessionResumed {
        device,
        from_epoch: Epoch(1),
        epoch: Epoch(2),
        client_nonce: [1; 16],
        server_nonce: [2; 32],
        ticket_generation: Generation(1),
        ticket_applied: 2,
        boot: BOOT,
        boot_count: 1,
        firmware: 1,
        suite: Suite::Aes256Gcm,
        resumption: wrapped(2),
        source,
    }
}

#[must_use]
pub fn heartbeat(device: DeviceId, source: SourceId) -> HeartbeatObserved {
    let body = HeartbeatBody { number: 1, firmware: 1, ..HeartbeatBody::default() };
    HeartbeatObserved {
        device,
        epoch: Epoch(1),
        sequence: Sequence(1),
        seen: 0,
        acked: Sequence(0),
        digest: 1,
        source,
        body,
    }
}

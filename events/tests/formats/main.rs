//! The formats and the cryptography against golden bytes, published vectors and the documents.

#![allow(clippy::unwrap_used, reason = "a test: a panic is the failure")]

mod activation;
mod billing_samples;
mod connection_samples;
mod descriptions;
mod envelope_vectors;
mod factory_vectors;
mod golden;
mod hardware_key_vectors;
mod hpke_cross;
mod key_samples;
mod protocol_document;
mod restore_samples;
mod retention_samples;
mod rollout_samples;
mod samples;
mod token_samples;
mod trust_bundle;
mod update_vectors;
mod wycheproof;

fn samples_of_other_modules(device: events::ids::DeviceId) -> Vec<events::vocabulary::Event> {
    [
        key_samples::samples(device),
        rollout_samples::samples(device),
        restore_samples::samples(device),
        retention_samples::samples(device),
        token_samples::samples(),
        connection_samples::samples(device),
    ]
    .concat()
}

//! The formats and the cryptography against golden bytes, published vectors and the documents.

#![allow(clippy::unwrap_used, reason = "a test: a panic is the failure")]

mod activation;
mod billing_samples;
mod descriptions;
mod envelope_vectors;
mod factory_vectors;
mod golden;
mod hardware_key_vectors;
mod hpke_cross;
mod key_samples;
mod protocol_document;
mod retention_samples;
mod samples;
mod trust_bundle;
mod update_vectors;
mod wycheproof;

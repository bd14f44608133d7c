//! The authorizer's decisions, with real tokens and proofs and a clock that the tests set.

#![allow(clippy::unwrap_used, reason = "helpers of tests: a panic is the failure")]

mod cache;
mod confinement;
mod fair_queue;
mod hardware_keys;
mod key_rotation;
mod limits;
mod paths;
mod reports;
mod segments;
mod sessions;
mod settings;
mod shadow;
mod state;
mod streams;
mod support;

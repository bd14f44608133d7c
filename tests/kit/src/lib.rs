//! Test doubles that the tests of all crates share. CONTRIBUTING.md lists the rest of the test kit.

#![allow(clippy::unwrap_used, reason = "a test: a panic is the failure")]

pub mod factory;
pub mod http;
pub mod mmdb;
pub mod sample;
mod skip;
pub mod terminal;
pub mod views;

pub use skip::skip;

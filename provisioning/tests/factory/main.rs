//! Stations, their power cuts and their manifests, on real files.

#![allow(clippy::unwrap_used, reason = "a test: a panic is the failure")]

mod bench;
mod manifest;
mod power_cut;
mod station;

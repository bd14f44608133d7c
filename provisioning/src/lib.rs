//! Factory and sales tools: keys, lots, stations, OTP provisioning, manifests and activation codes.
//!
//! ```text
//!   ceremony ──▶ factory key ──▶ lot ──▶ lot.firmware.json ─────────────▶ the lot's firmware, its stations
//!       │                         │
//!       └──▶ keyring ──▶ nodes    └──▶ certificate ──▶ station ──▶ otp: terminals, provisioned once
//!       └──▶ cluster.public.json ─────────────────────────┘  └──▶ manifest ──▶ `muster manifest import`
//!
//!   codes ──▶ one CSV file ──▶ sold products, and the cluster's API
//! ```
//!
//! To *burn* is to write one-time programmable memory. Identifiers also use the word for provisioning a unit as a
//! whole.
//!
//! A station is offline: it uses only its directory and the connected terminal. Callers pass in the randomness
//! (`rand_core::CryptoRng`) and the time ([`events::time::Timestamp`]). Only `files` writes files.

pub mod armor;
pub mod ceremony;
pub mod codes;
pub mod files;
pub mod lot;
pub mod manifest;
pub mod otp;
pub mod saved_value;
pub mod station;
pub mod table;

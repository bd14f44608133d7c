//! Access to the terminal's clocks, randomness and flash storage.

pub mod authorities;
pub mod boot_clock;
pub mod clock;
pub mod entropy;
pub mod flash;
pub mod memory_flash;
mod millis;
pub mod reserve;
pub mod standby;
pub mod state_file;
pub mod timekeeper;
pub mod trusted_clock;

pub use millis::Millis;

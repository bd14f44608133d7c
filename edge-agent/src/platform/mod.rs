//! Access to the terminal's clocks, randomness, flash and text files. Each has a file of its own.

pub mod authorities;
pub mod certificate_clock;
pub mod clock;
pub mod entropy;
pub mod flash;
mod millis;
pub mod replace;
pub mod state_file;
pub mod text_file;

pub use millis::Millis;

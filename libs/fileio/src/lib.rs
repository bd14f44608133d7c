//! Helpers for reading and writing small files, shared by nodes, the agent, the factory tools and the command line.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`atomic_file`] | writes a file so that it is complete or absent after a power cut |
//! | [`local_address`] | tells whether an address belongs to this machine |
//! | [`log_output`] | writes a service's log without waiting for its reader |
//! | [`text_file`] | reads a user-written text file in any common encoding |
//! | [`toml_text`] | parses a configuration, and reports the location of an error |
//!
//! A node's data directory and the agent's state are not written here. They go through `Disk` and `Flash`, whose tests
//! simulate a power cut between any two steps.

pub mod atomic_file;
pub mod local_address;
pub mod log_output;
pub mod owner;
pub mod text_file;
pub mod toml_text;

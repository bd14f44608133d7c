//! Small files, as nodes, agent, factory and commands all write and read them.
//!
//! | module | job |
//! |---|---|
//! | [`atomic_file`] | writes a file so that it is complete or absent after a power cut |
//! | [`text_file`] | reads a text that a person saved, in any usual encoding |
//! | [`toml_text`] | parses a configuration, and says where its mistake is |
//!
//! A node's data directory and the agent's state are not written here. They go through `Disk` and `Flash`, whose
//! tests cut the power between any two steps.

pub mod atomic_file;
pub mod owner;
pub mod text_file;
pub mod toml_text;

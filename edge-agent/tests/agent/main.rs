//! Integration tests for the agent: its state machine, its process, its updates, and the files that ship with it.

#![allow(clippy::unwrap_used, reason = "a test: a panic is the failure")]

mod config_document;
mod failing_flash;
mod https;
mod machine;
mod process;
mod proxy;
mod purity;
mod support;
mod systemd;
mod timekeeper;
mod update;

//! What the command line and the console share.
//!
//! ```text
//!   times, moment, components, device_list, dirs     what people type, and the files that they name
//!   listing, views/, rollouts, uploads, rules    a running cluster, through `nodes_client`
//!   output, top, progress, ocsf, spent               what people and programs read
//!   exit_code, interrupt, stop, unfinished           how a command ends
//! ```

#![warn(clippy::print_stderr, reason = "`stderr::say` does not panic on a full disk")]

pub mod components;
pub mod device_list;
pub mod dirs;
pub mod exit_code;
pub mod honest_fleet;
pub mod impact;
pub mod interrupt;
pub mod listing;
pub mod moment;
pub mod ocsf;
pub mod output;
pub mod progress;
pub mod rollouts;
pub mod rules;
pub mod spent;
pub mod stop;
pub mod times;
pub mod top;
pub mod unfinished;
pub mod uploads;
pub mod views;

//! Installs a [bundle](crate::cluster::bundle) on a host, or updates the host with a newer one.
//!
//! `layout` says what the host needs, `plan` compares that with what it has, and `step` adds what is missing. Nothing is
//! changed until the whole plan is known to be valid. Only `update` replaces or deletes files.

mod layout;
mod login_rules;
pub mod node_health;
mod package;
mod plan;
mod service;
mod state;
mod step;
mod update;

pub use layout::{DEFAULT_ARCHIVE, NGINX_SNIPPETS, NODE_DIR, installed_node_config, plan_for};
pub use login_rules::require_nftables;
pub use package::{install_package_files, lacks_package};
pub use state::HostState;
pub use step::Step;
pub use update::{Update, UpdateOptions};

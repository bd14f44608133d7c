//! Installs a [bundle](control::cluster::bundle) on a host, or updates the host with a newer one.
//!
//! `layout` says what the host needs, `plan` compares that with what it has, and `step` adds what is missing. Nothing is
//! changed until the whole plan is known to be valid. Only `update` replaces or deletes files.

mod layout;
mod login_rules;
pub(crate) mod node_health;
mod package;
mod plan;
mod service;
mod state;
mod step;
mod update;

pub(crate) use layout::{DEFAULT_ARCHIVE, NGINX_SNIPPETS, NODE_DIR, installed_node_config, plan_for};
pub(crate) use login_rules::require_nftables;
pub(crate) use package::{install_package_files, lacks_package};
pub(crate) use state::HostState;
pub(crate) use step::Step;
pub(crate) use update::{Update, UpdateOptions};

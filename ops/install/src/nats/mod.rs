//! NATS users and their permissions. With auth callout, the nodes authorize each connection. Without it, these are
//! static users in the server's configuration.
//!
//! Each *source* is a NATS user that may publish only under its own subjects, and subscribe only to its own inboxes.
//! NATS messages do not identify their sender, so the subject proves the source. There are only allow-lists, no deny
//! rules. The nodes may publish only to short subjects, which are inboxes, and never to the longer subjects of sources.

mod accounts;
mod config;
mod config_string;
mod login_rules;
mod program;
mod registry;

pub use config::{Permissions, ServerTls, User, config_text};
pub use login_rules::{LOGIN_RULES_FILE, LoginRules};
pub use program::server_command;
pub use registry::{Inbox, NODES, Registry, SourceEntry};

//! The NATS users of the development cluster.

use crate::cluster::nats::{Permissions, User};
use events::ids::{DeviceId, GATE, RegionName, SourceName};
use nodes::auth_callout::{SourcePasswords, SpeaksFor};
use nodes_client::random::random_text;
use platform::entropy::OsEntropy;

/// The inbox token of a NATS user shared by many devices. That user may subscribe only to `_INBOX_<any
/// device>.<token>.…`.
pub const FLEET_TOKEN: &str = "fleet";
pub const GUESSER_TOKEN: &str = "booth";

/// The fleet's NATS user.
pub const FLEET: &str = "fleet";
/// The attackers' NATS users.
pub const COPIER: &str = "market";
pub const REPLAYER: &str = "relay";
pub const GUESSER: &str = "booth";
/// The nodes' user.
pub const NODES: &str = "nodes";

/// The NATS user of a shop with one terminal.
#[must_use]
pub fn shop(number: usize) -> String {
    format!("shop-{number}")
}

/// A terminal that logs in with its provisioned key, and is not in the server's configuration.
#[must_use]
pub fn terminal_at_gate() -> User {
    let inbox = "_INBOX_<device>.>".to_owned();
    User {
        name: GATE.to_owned(),
        password: String::new(),
        may: Permissions::Source { source: GATE.to_owned(), inbox },
    }
}

/// Like [`by_gate`], for a NATS user shared by many devices.
#[must_use]
pub fn crowd_by_gate(
    passwords: &SourcePasswords,
    region: &RegionName,
    source: &SourceName,
    token: &str,
) -> User {
    by_gate(passwords, region, source, &SpeaksFor::Token(token.to_owned()))
}

/// A NATS user whose password the nodes verify via auth callout, so that it need not be listed anywhere.
#[must_use]
pub fn by_gate(
    passwords: &SourcePasswords,
    region: &RegionName,
    source: &SourceName,
    speaks_for: &SpeaksFor,
) -> User {
    let password = passwords.make(region, source, speaks_for).to_string();
    let may = Permissions::Source { source: source.to_string(), inbox: speaks_for.inbox() };
    User { name: source.to_string(), password, may }
}

/// A user whose password is random.
#[must_use]
pub fn user(name: &str, may: Permissions) -> User {
    User { name: name.to_owned(), password: random_text(&OsEntropy, 16).to_string(), may }
}

/// A NATS user for one terminal, which receives only the messages for this device.
#[must_use]
pub fn terminal_user(source: &str, device: DeviceId) -> User {
    user(source, Permissions::Source { source: source.to_owned(), inbox: format!("_INBOX_{device}.>") })
}

/// A NATS user shared by many devices.
#[must_use]
pub fn crowd_user(source: &str, token: &str) -> User {
    user(source, Permissions::Source { source: source.to_owned(), inbox: format!("*.{token}.>") })
}

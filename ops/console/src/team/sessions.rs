//! The sessions of a team. They are only in memory, so a restart of the console ends them all.

use crate::Console;
use axum::Router;
use events::ids::LogIndex;
use nodes_api::{Identity, RefusalCode};
use nodes_client::Api;
use nodes_client::exit::refusal_of;
use nodes_client::random::random_text;
use parking_lot::Mutex;
use platform::entropy::OsEntropy;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// Beyond this limit, a new login ends the user's oldest session.
const SESSIONS_PER_NAME: usize = 10;

pub(super) struct Sessions {
    idle: Duration,
    longest: Duration,
    /// Keyed by the digest of the cookie, so that lookup timing reveals nothing about a cookie.
    open: Mutex<HashMap<[u8; 32], Arc<Session>>>,
}

/// One login in one browser, with pages of its own.
pub(super) struct Session {
    pub(super) name: String,
    pub(super) pages: Router,
    console: Arc<Console>,
    /// The value that the nodes reported at login.
    revoked_index: LogIndex,
    idle: Duration,
    ends_at_the_latest: Instant,
    ends: Mutex<Instant>,
}

impl Sessions {
    pub(super) fn new(idle: Duration, longest: Duration) -> Self {
        Sessions { idle, longest, open: Mutex::default() }
    }

    /// Opens a session, and returns the value of its cookie.
    pub(super) fn open(&self, api: Api, identity: Identity) -> Zeroizing<String> {
        let (name, revoked_index, now) = (identity.name.clone(), identity.revoked_index, Instant::now());
        let console = Console::of_reader(api, name.clone(), None);
        *console.identity.lock() = Some(identity);
        let session = Session {
            name,
            pages: console.clone().router(),
            console,
            revoked_index,
            idle: self.idle,
            ends_at_the_latest: now + self.longest,
            ends: Mutex::new(now + self.idle.min(self.longest)),
        };
        let mut open = self.open.lock();
        let mut own: Vec<_> =
            open.values().filter(|other| other.name == session.name && !other.has_ended()).collect();
        own.sort_by_key(|other| other.ends_at_the_latest);
        own.iter().rev().skip(SESSIONS_PER_NAME - 1).for_each(|oldest| oldest.end());
        let cookie = random_text(&OsEntropy, 32);
        open.insert(digest(&cookie), Arc::new(session));
        cookie
    }

    pub(super) fn find(&self, cookie: &str) -> Option<Arc<Session>> {
        self.open.lock().get(&digest(cookie)).filter(|session| !session.has_ended()).cloned()
    }

    /// Drops the sessions that have ended, and with them their tokens.
    pub(super) fn sweep(&self) {
        self.open.lock().retain(|_, session| !session.has_ended());
    }
}

impl Session {
    /// Records user activity. This does not revive an ended session.
    pub(super) fn keep_alive(&self) {
        let (mut ends, now) = (self.ends.lock(), Instant::now());
        if now < *ends {
            *ends = self.ends_at_the_latest.min(now + self.idle);
        }
    }

    pub(super) fn end(&self) {
        *self.ends.lock() = Instant::now();
    }

    fn has_ended(&self) -> bool {
        Instant::now() >= *self.ends.lock()
    }

    /// Queries the nodes, and ends the session if its login was revoked. If no node responds, the session continues,
    /// since no page can be rendered anyway.
    pub(super) async fn is_valid(&self) -> bool {
        match self.console.api.identity().await {
            Ok(identity) if identity.revoked_index > self.revoked_index => self.end(),
            Ok(identity) => *self.console.identity.lock() = Some(identity),
            Err(error) if refusal_of(&error) == Some(RefusalCode::Unauthorized) => self.end(),
            Err(_) => {}
        }
        !self.has_ended()
    }
}

fn digest(cookie: &str) -> [u8; 32] {
    Sha256::digest(cookie).into()
}

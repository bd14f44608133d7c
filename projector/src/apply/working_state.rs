//! The stored state, together with the projector's runtime data.

use super::detect::trial::Trial;
use super::retention::legacy::UnstoredErasures;
use crate::rules::settings::Settings;
use crate::state::State;
use crate::state::index::Index;
use events::vocabulary::signal::CustomerKey;
use std::ops::{Deref, DerefMut};

/// Only `stored` is part of snapshots and digests. Its fields can be accessed directly on this type; code that borrows
/// two of them at once goes through `stored`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkingState {
    pub stored: State,
    pub index: Index,
    /// Nodes always use the defaults. Only what-if replays use other settings.
    pub settings: Settings,
    /// Whether entries return notes for back-tests.
    pub keeps_signals: bool,
    pub unlogged_customer_key: Option<CustomerKey>,
    /// Set if this projector is a back-test that gets notes instead of a log.
    pub trial: Option<Box<Trial>>,
    pub unstored_erasures: UnstoredErasures,
}

impl Deref for WorkingState {
    type Target = State;

    #[inline]
    fn deref(&self) -> &State {
        &self.stored
    }
}

impl DerefMut for WorkingState {
    #[inline]
    fn deref_mut(&mut self) -> &mut State {
        &mut self.stored
    }
}

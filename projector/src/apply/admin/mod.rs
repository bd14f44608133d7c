//! The cluster itself: creation, members, keys and restores.

pub(super) mod authorizer_keys;
mod clock_jump;
pub(super) mod cluster;
pub(super) mod keys;
pub(super) mod legacy;
pub(super) mod members;
pub(super) mod repeat;
pub(super) mod restore;

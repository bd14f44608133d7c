//! Codes and licenses.

pub(super) mod cancel;
pub(super) mod codes;
pub(super) mod lease_floor;
pub(super) mod license;
pub(super) mod license_edit;
pub(crate) mod license_undo;
pub(super) mod pause;
pub(super) mod plan;
pub(super) mod recall;
pub(super) mod top_up;

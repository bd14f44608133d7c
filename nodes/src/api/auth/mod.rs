//! Authentication, permissions, logins and the audit log.

pub(super) mod access;
pub(super) mod audit;
pub(super) mod isolation;
pub(super) mod logins;
pub(super) mod managed_tokens;
mod resellers;
pub(super) mod tokens;
pub(super) mod write_limits;

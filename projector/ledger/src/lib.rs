//! Decides which plan a license has at each time, from what was bought and given for it.
//!
//! 1. A grant has the plan that it names. One without a plan continues the paid time that reaches its start, or else has
//!    the license's plan.
//! 2. Of overlapping paid periods, the one that started last decides. Periods that start together all apply.
//! 3. Credit waits during every period, and then runs oldest first. A pause turns time into credit of the plan that it had.
//! 4. Trials and goodwill only add: to the paid period, or else to the plan of the waiting credit.
//! 5. A plan change applies from its date to the periods that have started. It also applies to the credit that the license
//!    had, until a paid period that names a plan starts.
//!
//! Times are milliseconds since 1970. A plan is any value `P`; this crate never looks into it.

mod account;
mod timeline;
mod walk;

pub use account::{Account, Grant, GrantKind, GrantTime, PlanChange};
pub use timeline::{Plans, Segment, Source, Timeline};
pub use walk::Credit;

/// The end of time that has no end.
pub const NEVER: u64 = u64::MAX;

/// Service continues through a gap of up to one day before a period, because many shops start a period on the day or the
/// second after the paid time.
pub const BRIDGED_MILLIS: u64 = 86_400_000;

#[cfg(test)]
mod tests;

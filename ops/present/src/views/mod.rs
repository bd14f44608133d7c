//! Presentation data, independent of layout. `muster status --watch`, `muster console` and `--json` share it.
//!
//! ```text
//!   operator API ──▶ OverviewReader ──▶ Overview ──┬─▶ top       a terminal
//!                                                  ├─▶ console   a browser
//!                                                  └─▶ --json
//! ```

pub mod authorizers;
pub mod cases;
pub mod erasure;
pub mod health_issues;
pub mod holders;
pub mod leader;
pub mod ledger;
pub mod month_report;
pub mod overview;
pub mod regions;
pub mod report;
pub mod rules;
pub mod sales;
pub mod search;
pub mod series;
pub mod shared_properties;

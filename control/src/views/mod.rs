//! The data for people, without its layout: `muster top`, `muster console` and `--json` share it.
//!
//! ```text
//!   operators' API ──▶ Reader ──▶ Now ──┬─▶ top/      a terminal
//!                                       ├─▶ console/  a browser
//!                                       └─▶ --json
//! ```

pub mod cases;
pub mod common;
pub mod counted;
pub mod leader;
pub mod now;
pub mod report;
pub mod scenarios;
pub mod series;

//! Tests faults in three regions on one machine that are 30, 80 and 150 ms apart: `./ops/test regions`.
//!
//! ```text
//!   wan.rs ─▶ world.rs ─────▶ scene.rs ──────▶ faults.rs
//!   networks  a cluster, by   terminals.rs,    who is killed, cut off, restarted
//!             its own CLI     and the checks
//! ```

mod agents;
pub mod faults;
mod layout;
mod scene;
mod terminals;
mod wan;
mod world;

pub use scene::{RegionFigures, SceneReport, play};
pub use world::{Plan, World};

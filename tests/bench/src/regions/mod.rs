//! Fault injection tests on one machine, with three simulated regions 30, 80 and 150 ms apart: `./ops/test regions`.
//!
//! ```text
//!   wan.rs ─▶ world.rs ─────▶ scene.rs ──────▶ faults.rs
//!   networks  cluster setup   terminals.rs,    kills, partitions, restarts
//!             through the CLI and the checks
//! ```

mod agents;
pub mod faults;
mod layout;
mod scene;
mod terminals;
mod wan;
mod world;

pub(crate) use agents::production_config;
pub use scene::{RegionFigures, SceneReport, play};
pub(crate) use world::succeed;
pub use world::{Plan, World};

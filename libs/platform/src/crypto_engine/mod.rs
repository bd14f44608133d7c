//! The P-384 implementation for nodes. Terminals use the pure Rust one in `events`; a node links aws-lc, which takes a
//! fraction of the time (see docs/internals/benchmarks.md). `tests/node/p384_engines.rs` checks that both give the same results.

mod aws_lc;

pub use aws_lc::AwsLcEngine;
pub use events::keyring::engine::{P384Engine, PureEngine};

use std::sync::Arc;

/// Returns the engine that nodes use, already warmed up.
#[must_use]
pub fn node_engine() -> Arc<dyn P384Engine> {
    let engine = AwsLcEngine::default();
    engine.warm_up();
    Arc::new(engine)
}

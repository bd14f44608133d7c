//! In-memory test fixtures: a factory, a model cluster, terminals and a network.

pub mod checker;
pub mod cluster;
pub mod factory;
pub mod rng;
pub mod sim;
pub mod terminal;

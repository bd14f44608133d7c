//! The real API and a real authorizer around a simulated fleet, in virtual time.

mod api;
mod edge;

pub use api::NodeApi;
pub use edge::{Edge, network_digest};

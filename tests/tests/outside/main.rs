//! muster with programs of others that a machine may lack: a browser, Prometheus. `./ops/test outside` runs it.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod browser;
mod console;
mod desk;
mod flood;
mod glewlwyd;
mod prometheus;
mod steering;

//! Integration tests with third-party programs that may not be installed, such as a browser and Prometheus. Run them
//! with `./ops/test outside`.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod browser;
mod console;
mod desk;
mod flood;
mod glewlwyd;
mod prometheus;
mod steering;

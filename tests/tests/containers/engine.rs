//! The Docker client of testcontainers, for what the crate does not wrap.

use testcontainers::bollard::Docker;
use testcontainers::core::client::docker_client_instance;

pub async fn client() -> Docker {
    docker_client_instance().await.unwrap()
}

/// Marks every container and network of one run, so that `./ops/test` can remove what a killed test has left.
pub fn run_label() -> (String, String) {
    ("muster.test-run".to_owned(), image_tag())
}

/// The tag of the images, which `./ops/test` builds for each run.
pub fn image_tag() -> String {
    std::env::var("MUSTER_IMAGE_TAG").unwrap_or_else(|_| "test".to_owned())
}

/// For destructors, which cannot await.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work))
}

//! Containers of the locally built images.

use super::engine::{block_on, client, image_tag, run_label};
use std::ops::Deref;
use testcontainers::bollard::models::HealthStatusEnum;
use testcontainers::bollard::query_parameters::InspectImageOptions;
use testcontainers::core::{CmdWaitFor, ExecCommand};
use testcontainers::runners::AsyncRunner as _;
use testcontainers::{ContainerAsync, ContainerRequest, GenericImage, ImageExt as _};

pub type Request = ContainerRequest<GenericImage>;

pub fn image(name: &str) -> Request {
    GenericImage::new(name, &image_tag())
        .with_labels([run_label()])
        // Tests connect to the containers' own addresses.
        .with_host_config_modifier(|host| host.publish_all_ports = Some(false))
}

/// Dropping it removes the container. A failed test prints its log first.
pub struct Container {
    name: String,
    inner: ContainerAsync<GenericImage>,
}

impl Container {
    pub async fn run(name: &str, request: Request) -> Self {
        // testcontainers would pull a missing image from a public registry.
        let image = request.descriptor();
        let found = client().await.inspect_image(&image, None::<InspectImageOptions>).await;
        found.unwrap_or_else(|error| panic!("{error}; `./ops/test containers` builds {image}"));
        Container { name: name.to_owned(), inner: request.with_container_name(name).start().await.unwrap() }
    }

    /// Runs a program in the container. Returns its standard output, or its standard error if it fails.
    pub async fn execute(&self, command: &[&str]) -> Result<String, String> {
        let command = ExecCommand::new(command.iter().copied()).with_cmd_ready_condition(CmdWaitFor::exit());
        let mut result = self.exec(command).await.map_err(|error| error.to_string())?;
        match result.exit_code().await.unwrap() {
            Some(0) => Ok(text(&result.stdout_to_vec().await.unwrap())),
            _ => Err(text(&result.stderr_to_vec().await.unwrap())),
        }
    }

    /// What its program has written to standard output.
    pub async fn output(&self) -> String {
        text(&self.stdout_to_vec().await.unwrap())
    }

    /// What its program has written to standard error.
    pub async fn messages(&self) -> String {
        text(&self.stderr_to_vec().await.unwrap_or_default())
    }

    /// Sends SIGKILL.
    pub async fn kill(&self) {
        client().await.kill_container(self.id(), None).await.unwrap();
    }

    /// Sends SIGTERM, and returns the program's exit status.
    pub async fn terminate(&self) -> i64 {
        self.stop_with_timeout(Some(20)).await.unwrap();
        self.exit_code().await.unwrap().unwrap()
    }

    /// The result of the image's own health check.
    pub async fn is_healthy(&self) -> bool {
        let found = client().await.inspect_container(self.id(), None).await.unwrap();
        found.state.unwrap().health.unwrap().status == Some(HealthStatusEnum::HEALTHY)
    }
}

impl Deref for Container {
    type Target = ContainerAsync<GenericImage>;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.name, block_on(self.messages()));
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

//! A `muster authorizer` child process on loopback.

use super::http_client;
use crate::children::{Child, spawn};
use crate::ports;
use crate::wait;
use anyhow::{Context as _, Result, ensure};
use nodes_client::files::write_public;
use ops_present::dirs::create_dir;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const READY_WITHIN: Duration = Duration::from_mins(2);
const STOP_WITHIN: Duration = Duration::from_secs(15);

/// Killed when dropped. Start it from the main thread: see [`spawn`].
pub struct AuthorizerProcess {
    muster: PathBuf,
    dir: PathBuf,
    address: SocketAddr,
    http: reqwest::Client,
    /// `None` while the process is not running.
    process: Option<Child>,
}

impl AuthorizerProcess {
    /// Starts an authorizer on a free port, and waits until it is ready. `dir` gets its settings, state and log.
    /// `settings` is TOML without `context`, `listen` and `state_dir`.
    pub async fn start(muster: &Path, context: &Path, dir: &Path, settings: &str) -> Result<Self> {
        create_dir(dir)?;
        let address = *ports::free(1)?.first().context("no free port")?;
        let context = std::path::absolute(context).context("finding the working directory")?;
        let context = toml::Value::from(context.display().to_string());
        let (muster, dir, http) = (muster.to_owned(), dir.to_owned(), http_client()?);
        let mut authorizer = AuthorizerProcess { muster, dir, address, http, process: None };
        let text =
            format!("context = {context}\nlisten = \"{address}\"\nstate_dir = \"state\"\n{settings}\n");
        write_public(&authorizer.config(), text.as_bytes())?;
        authorizer.restart().await?;
        Ok(authorizer)
    }

    /// Kills the process if it runs, starts it with the same port and state, and waits until it is ready.
    pub async fn restart(&mut self) -> Result<()> {
        self.process = None;
        let mut command = Command::new(&self.muster);
        command.arg("authorizer").arg("--config").arg(self.config());
        self.process = Some(spawn("the authorizer", command, &self.log())?);
        let what = format!("the authorizer is ready; see {}", self.log().display());
        wait::answer(&what, READY_WITHIN, async || {
            self.still_running()?;
            Ok(self.is_ready().await.then_some(()))
        })
        .await
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.take_process()?.kill()
    }

    /// Sends SIGTERM, and waits for the exit.
    pub async fn stop(&mut self) -> Result<()> {
        let status = self.take_process()?.stop(STOP_WITHIN).await?;
        ensure!(status.success(), "the authorizer exited with {status}; see {}", self.log().display());
        Ok(())
    }

    /// Returns an error with the tail of the log if the process has exited unexpectedly.
    pub fn still_running(&mut self) -> Result<()> {
        self.process.as_mut().map_or(Ok(()), Child::still_running)
    }

    pub fn process(&self) -> Result<&Child> {
        self.process.as_ref().context("the authorizer is not running")
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Without a trailing slash.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.dir.join("authorizer.toml")
    }

    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.dir.join("authorizer.log")
    }

    pub async fn is_ready(&self) -> bool {
        let response = self.http.get(format!("{}/health/ready", self.url())).send().await;
        response.is_ok_and(|response| response.status().is_success())
    }

    fn take_process(&mut self) -> Result<Child> {
        self.process.take().context("the authorizer is not running")
    }
}

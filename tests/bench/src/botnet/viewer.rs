//! ffmpeg plays an HLS stream in real time, through the local proxy of a real `muster-agent`.

use super::BotnetPlan;
use super::servers::Servers;
use crate::regions::{production_config, succeed};
use anyhow::{Result, ensure};
use nodes_client::files::write_secret;
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::REGION;
use ops_demo::factory::BurnedTerminal;
use ops_demo::service::Identity;
use ops_demo::wait;
use ops_present::dirs::{close_dir, create_dir};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_mins(1);

#[derive(Serialize)]
pub struct Playback {
    pub frames: usize,
    pub frames_lost: usize,
}

pub struct Viewer {
    dir: PathBuf,
    url: String,
    _processes: [Child; 2],
    /// The path of a socket must be short.
    _socket_dir: TempDir,
}

impl Viewer {
    /// Encodes a film as long as the attack, and activates the terminal. Returns `None` without ffmpeg.
    pub async fn prepare(
        plan: &BotnetPlan,
        servers: &Servers,
        terminal: &BurnedTerminal,
        firmware: &Path,
        code: &str,
    ) -> Result<Option<Self>> {
        if ffmpeg().arg("-version").output().is_err() {
            return Ok(None);
        }
        let dir = terminal.dir.clone();
        let playlist = servers.film_dir.join("film.m3u8");
        create_dir(&servers.film_dir)?;
        let source = format!("testsrc2=duration={}:size=160x120", plan.attack.as_secs());
        let encoding = "-pix_fmt yuv420p -c:v mpeg2video -g 25 -hls_time 2 -hls_playlist_type vod".split(' ');
        succeed(ffmpeg().args(["-f", "lavfi", "-i", &source]).args(encoding).arg(&playlist))?;
        succeed(ffmpeg().arg("-i").arg(&playlist).args(["-f", "framemd5"]).arg(dir.join("expected")))?;

        let socket_dir = tempfile::tempdir()?;
        let socket = socket_dir.path().join("agent.sock");
        let config = format!(
            "{}\n[license]\nsocket = {}\napps = {{ player = [{}] }}\n",
            toml::to_string(&production_config(&servers.cluster_dir, REGION, terminal, firmware)?)?,
            toml::Value::from(socket.display().to_string()),
            rustix::process::getuid().as_raw(),
        );
        write_secret(&dir.join("agent.toml"), config.as_bytes())?;
        write_secret(&dir.join("code"), code.as_bytes())?;
        create_dir(&dir.join("state"))?;
        close_dir(&dir.join("state"))?;
        let command = |arguments: &[&str]| {
            let mut command = Command::new(&plan.programs.agent);
            command.current_dir(&dir).args(["--config", "agent.toml"]).args(arguments);
            command
        };
        succeed(&mut command(&["activate", "--code-file", "code"]))?;
        let mut agent = spawn("the agent", command(&["run"]), &dir.join("agent.log"))?;
        wait::answer("the agent has a license token", PATIENCE, async || {
            agent.still_running()?;
            Ok(Identity::Agent(socket.clone()).session_request([0; 32]).await.ok())
        })
        .await?;
        let site = format!("http://{}", servers.nginx.address);
        let proxy = command(&["proxy", "--url", &site, "--listen", "127.0.0.1:0", "--url-file", "url"]);
        let mut proxy = spawn("the local proxy", proxy, &dir.join("proxy.log"))?;
        let url = wait::answer("the local proxy listens", PATIENCE, async || {
            proxy.still_running()?;
            Ok(read_to_string(dir.join("url")).ok().filter(|url| !url.is_empty()))
        })
        .await?;
        let url = format!("{}/film/film.m3u8", url.trim());
        Ok(Some(Viewer { dir, url, _processes: [agent, proxy], _socket_dir: socket_dir }))
    }

    pub fn play(&self) -> Result<Child> {
        let mut command = ffmpeg();
        command
            .args(["-re", "-i", &self.url, "-flush_packets", "1", "-f", "framemd5"])
            .arg(self.dir.join("played"));
        spawn("ffmpeg", command, &self.dir.join("ffmpeg.log"))
    }

    /// Compares checksums, because ffmpeg skips a failed segment and still exits with status 0.
    pub async fn result(&self, mut player: Child) -> Result<Playback> {
        wait::poll(PATIENCE, wait::POLL, async || Ok(player.still_running().err())).await?;
        let expected = read_to_string(self.dir.join("expected"))?;
        let playback = compare(&expected, &read_to_string(self.dir.join("played")).unwrap_or_default());
        ensure!(playback.frames > 0, "the film has no frames");
        Ok(playback)
    }
}

fn ffmpeg() -> Command {
    let mut command = Command::new("ffmpeg");
    command.env_remove("http_proxy").args(["-nostdin", "-v", "error"]);
    command
}

/// Every frame shows its number, so no two have the same checksum.
fn compare(expected: &str, played: &str) -> Playback {
    fn checksums(text: &str) -> BTreeSet<&str> {
        text.lines().filter_map(|line| line.strip_prefix("0,")?.rsplit(' ').next()).collect()
    }
    let expected = checksums(expected);
    Playback { frames: expected.len(), frames_lost: expected.difference(&checksums(played)).count() }
}

#[cfg(test)]
mod tests {
    #[test]
    fn missing_and_damaged_frames_are_lost() {
        let playback = super::compare("#tb 0: 1/25\n0, 0, aa\n0, 1, bb\n0, 2, cc\n", "0, 0, aa\n0, 2, cd\n");
        assert_eq!((playback.frames, playback.frames_lost), (3, 2));
    }
}

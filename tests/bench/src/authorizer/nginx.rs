//! nginx with the shipped configuration, in front of a service that costs almost nothing.

use anyhow::{Context as _, Result, ensure};
use nodes_client::files::write_public;
use ops_demo::children::{Child, spawn};
use ops_demo::{ports, wait};
use ops_present::dirs::create_dir;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const SERVICE_PATH: &str = "/live/segment.ts";
const HTTP_SNIPPET: &str = include_str!("../../../../ops/deploy/proxies/nginx/muster-http.conf");
const SERVER_SNIPPET: &str = include_str!("../../../../ops/deploy/proxies/nginx/muster-server.conf");
const RELAY_SNIPPET: &str = include_str!("../../../../ops/deploy/proxies/nginx/muster-relay.conf");
const SNIPPET_UPSTREAM: &str = "127.0.0.1:7600";
const SNIPPET_RELAY: &str = "127.0.0.1:7601";
const READY_WITHIN: Duration = Duration::from_mins(1);

pub struct NginxProgram {
    path: PathBuf,
    pub version: String,
}

/// Independent processes on one port. Unlike the workers of a master process, they end with this program.
pub struct Nginx {
    pub address: SocketAddr,
    processes: Vec<Child>,
}

impl NginxProgram {
    /// Also looks in /usr/sbin, which is often not in `PATH`.
    pub fn find(program: &Path) -> Option<Self> {
        [program.to_owned(), Path::new("/usr/sbin").join(program)].into_iter().find_map(|path| {
            let printed = String::from_utf8(Command::new(&path).arg("-v").output().ok()?.stderr).ok()?;
            Some(NginxProgram { version: printed.split_whitespace().nth(2)?.to_owned(), path })
        })
    }

    /// Starts an nginx that asks the auth endpoint at `endpoint` about every request.
    pub async fn start(&self, dir: &Path, endpoint: SocketAddr) -> Result<Nginx> {
        self.start_with(dir, super::cores(), |address| protected_site(address, endpoint, "")).await
    }

    /// Starts `count` processes. `site` returns the contents of the `http` block for a listen address.
    pub async fn start_with(
        &self,
        dir: &Path,
        count: usize,
        site: impl Fn(SocketAddr) -> Result<String>,
    ) -> Result<Nginx> {
        let (dir, mut processes) = (std::path::absolute(dir)?, Vec::new());
        let address = *ports::free(1)?.first().context("no free port")?;
        for number in 0..count {
            let dir = dir.join(number.to_string());
            create_dir(&dir)?;
            write_public(&dir.join("nginx.conf"), config(&site(address)?).as_bytes())?;
            let mut command = Command::new(&self.path);
            command.arg("-p").arg(&dir).args(["-c", "nginx.conf"]);
            let mut process = spawn("nginx", command, &dir.join("nginx.log"))?;
            // Each process writes this file after it has begun to listen.
            let listens = || process.still_running().map(|()| dir.join("nginx.pid").exists());
            wait::until("nginx listens", READY_WITHIN, listens).await?;
            processes.push(process);
        }
        Ok(Nginx { address, processes })
    }
}

impl Nginx {
    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Child::pid).collect()
    }
}

/// There is no TLS, no access log and no origin, since each of them would hide the cost of the check.
pub fn protected_site(address: SocketAddr, endpoint: SocketAddr, more_locations: &str) -> Result<String> {
    ensure!(HTTP_SNIPPET.contains(SNIPPET_UPSTREAM), "muster-http.conf does not name {SNIPPET_UPSTREAM}");
    let http_snippet = HTTP_SNIPPET.replace(SNIPPET_UPSTREAM, &endpoint.to_string());
    Ok(format!(
        "{http_snippet}
server {{
listen {address} reuseport;
set_real_ip_from 127.0.0.1; real_ip_header X-Forwarded-For;
{SERVER_SNIPPET}
location / {{ empty_gif; }}
{more_locations}
}}"
    ))
}

/// A protected site that passes the path prefixes in `relayed` to the relay at `relay`.
pub fn relayed_site(
    address: SocketAddr,
    endpoint: SocketAddr,
    relay: SocketAddr,
    relayed: &[&str],
) -> Result<String> {
    ensure!(HTTP_SNIPPET.contains(SNIPPET_RELAY), "muster-http.conf does not name {SNIPPET_RELAY}");
    let locations: Vec<_> =
        relayed.iter().map(|prefix| format!("location ^~ {prefix} {{\n{RELAY_SNIPPET}}}")).collect();
    Ok(protected_site(address, endpoint, &locations.join("\n"))?.replace(SNIPPET_RELAY, &relay.to_string()))
}

fn config(site: &str) -> String {
    let temp_paths =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|of| format!("{of}_temp_path temp;"));
    format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr;
events {{ worker_connections 5000; }}
http {{
{}
access_log off; keepalive_requests 100000000;
{site}
}}
",
        temp_paths.join(" ")
    )
}

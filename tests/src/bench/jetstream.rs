//! (b) JetStream on three servers, each message on the files of a majority: with its default, which syncs them every
//! two minutes, and with `sync_interval: always`, which promises what muster promises.

use super::Plan;
use super::echo::connect;
use super::load::{Pace, WORKERS, Worker, alike, open, send};
use super::processes::CpuMark;
use super::report::Measurement;
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use control::nats::server_command;
use events::envelope::heartbeat::HEARTBEAT_BYTES;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use testbed::children::{Child, spawn};
use testbed::ports;

const SUBJECT: &str = "beats";
const STREAM: &str = "BEATS";
const INBOX: &str = "acks";
const SERVERS: usize = 3;

/// Three servers of one cluster.
pub struct Servers {
    clients: Vec<SocketAddr>,
    _running: Vec<Child>,
}

impl Servers {
    /// With `always`, they sync every message before they acknowledge it.
    pub fn start(plan: &Plan, dir: &Path, always: bool) -> Result<Self> {
        let mut clients = ports::free(2 * SERVERS)?;
        let routes = clients.split_off(SERVERS);
        let all: Vec<String> = routes.iter().map(|route| format!("\"nats-route://{route}\"")).collect();
        let sync = if always { "always" } else { "2m" };
        let mut running = Vec::new();
        for number in 0..SERVERS {
            let own = dir.join(format!("{}-{number}", if always { "js-always" } else { "js-default" }));
            std::fs::create_dir_all(&own).context("a folder for JetStream")?;
            let text = format!(
                "listen: \"{}\"\nserver_name: \"{}\"\nmax_pending: 67108864\n\
                 jetstream {{ store_dir: \"{}\", sync_interval: {sync} }}\n\
                 cluster {{ name: \"bench\", listen: \"{}\", routes: [{}] }}\n",
                clients[number],
                server_name(number),
                std::path::absolute(&own).context("an absolute path")?.display(),
                routes[number],
                all.join(", "),
            );
            let config = own.join("nats.conf");
            std::fs::write(&config, text).context("nats.conf")?;
            let command = server_command(&plan.nats_server, &config);
            running.push(spawn("a server of JetStream", command, &own.join("nats.log"))?);
        }
        Ok(Servers { clients, _running: running })
    }

    /// Creates a stream of three replicas as soon as the servers agree on a leader among them; returns the URL of the
    /// server that leads it.
    pub async fn create_stream(&self, name: &str, subjects: &str, acknowledges: bool) -> Result<String> {
        let client = connect(&format!("nats://{}", self.clients[0])).await?;
        let config = json!({
            "name": name, "subjects": [subjects], "storage": "file", "num_replicas": SERVERS, "no_ack": !acknowledges,
        });
        let create = Bytes::from(config.to_string());
        let mut said = String::new();
        for _ in 0..300 {
            let created = client.request(format!("$JS.API.STREAM.CREATE.{name}"), create.clone()).await;
            if let Ok(answer) = created {
                said = String::from_utf8_lossy(&answer.payload).into_owned();
                let leader = leader_of(&said);
                let leads = |number: &usize| leader.as_ref() == Some(&server_name(*number));
                if let Some(leader) = (0..SERVERS).find(leads) {
                    return Ok(format!("nats://{}", self.clients[leader]));
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        bail!("JetStream made no stream of {SERVERS} replicas within 30 s; it said: {said}")
    }
}

/// A stream, and connections to the server that leads it.
pub struct JetStream {
    workers: Vec<Worker>,
}

impl JetStream {
    pub async fn open(servers: &Servers, plan: &Plan) -> Result<Self> {
        let url = servers.create_stream(STREAM, SUBJECT, true).await?;
        let inbox = |worker, connection| format!("{INBOX}.{worker}.{connection}.*");
        Ok(JetStream { workers: open(plan.connections, |_| connect(&url), inbox).await? })
    }

    pub async fn measure(&mut self, plan: &Plan, window: usize) -> Result<Measurement> {
        let payload = Bytes::from(vec![7; HEARTBEAT_BYTES]);
        let count = plan.requests_max / WORKERS;
        let list = |worker| alike(worker, plan.connections, (SUBJECT, INBOX), &payload, count);
        let lists: Vec<_> = (0..WORKERS).map(list).collect();
        let mark = CpuMark::now();
        let pace = Pace::Window(window, plan.measure_for);
        let (workers, sent) = send(std::mem::take(&mut self.workers), &lists, pace).await?;
        let cpu = mark.cores_since();
        self.workers = workers;
        Ok(Measurement::of(&sent, cpu, |answer| answer.starts_with(b"{\"stream\":")))
    }
}

fn server_name(number: usize) -> String {
    format!("s{number}")
}

/// The name of the server that leads a stream or a consumer, from JetStream's information about it.
pub fn leader_of(info: &str) -> Option<String> {
    let info: Value = serde_json::from_str(info).ok()?;
    info["cluster"]["leader"].as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_read_from_the_streams_information() {
        assert_eq!(leader_of(r#"{"cluster":{"leader":"s2"}}"#), Some("s2".to_owned()));
        assert_eq!(leader_of(r#"{"error":{"code":503}}"#), None);
    }
}

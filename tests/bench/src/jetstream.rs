//! Baseline (b): JetStream on three servers, with each message in the file storage of a majority. It runs with the
//! default fsync interval of two minutes, and with `sync_interval: always`, which matches muster's durability
//! guarantee.

use super::Plan;
use super::plain_load::PlainLoad;
use super::servers::{ask_jetstream, connect, is_stored, tls};
use anyhow::{Context as _, Result};
use ops_demo::children::Child;
use ops_demo::cluster::nats::spawn_server;
use ops_demo::ports;
use ops_demo::wait;
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SUBJECT: &str = "beats";
const STREAM: &str = "BEATS";
const SERVERS: usize = 3;

/// Three servers of one cluster.
pub struct Servers {
    clients: Vec<SocketAddr>,
    authority: Option<PathBuf>,
    _running: Vec<Child>,
}

impl Servers {
    /// With `always`, they sync every message before they acknowledge it.
    pub fn start(plan: &Plan, dir: &Path, always: bool) -> Result<Self> {
        let mut clients = ports::free(2 * SERVERS)?;
        let routes = clients.split_off(SERVERS);
        let all: Vec<String> = routes.iter().map(|route| format!("\"nats-route://{route}\"")).collect();
        let sync = if always { "always" } else { "2m" };
        let (tls, authority) = tls(plan, &dir.join("js-tls"))?;
        let mut running = Vec::new();
        for number in 0..SERVERS {
            let own = dir.join(format!("{}-{number}", if always { "js-always" } else { "js-default" }));

            let text = format!(
                "listen: \"{}\"\nserver_name: \"{}\"\nmax_pending: 67108864\n{tls}\
                 jetstream {{ store_dir: \"{}\", sync_interval: {sync} }}\n\
                 cluster {{ name: \"bench\", listen: \"{}\", routes: [{}] }}\n",
                clients[number],
                server_name(number),
                std::path::absolute(&own).context("an absolute path")?.display(),
                routes[number],
                all.join(", "),
            );
            running.push(spawn_server(&plan.nats_server, &own, &text)?);
        }
        Ok(Servers { clients, authority, _running: running })
    }

    /// Creates a stream of three replicas as soon as the servers agree on a leader among them; returns the URL of the
    /// server that leads it.
    pub async fn create_stream(&self, name: &str, subjects: &str, acknowledges: bool) -> Result<String> {
        let client = connect(&format!("nats://{}", self.clients[0])).await?;
        let config = json!({
            "name": name, "subjects": [subjects], "storage": "file", "num_replicas": SERVERS, "no_ack": !acknowledges,
        });
        let create = async || {
            let info = ask_jetstream(&client, &format!("STREAM.CREATE.{name}"), config.to_string())
                .await
                .unwrap_or_default();
            Ok((0..SERVERS).find(|number| info["cluster"]["leader"] == server_name(*number)))
        };
        let leader =
            wait::answer("JetStream has a stream of three replicas", Duration::from_secs(30), create).await?;
        Ok(format!("nats://{}", self.clients[leader]))
    }

    /// A stream, and connections to the server that leads it.
    pub async fn load(&self, plan: &Plan) -> Result<PlainLoad> {
        let url = self.create_stream(STREAM, SUBJECT, true).await?;
        PlainLoad::open(&url, self.authority.as_deref(), plan, SUBJECT, is_stored).await
    }
}

fn server_name(number: usize) -> String {
    format!("s{number}")
}

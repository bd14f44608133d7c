//! Runs `muster-agent` processes configured as in production: with their region's `terminals.toml` and the credentials
//! provisioned at the factory.

use super::scene::Verdict;
use super::wan::Region;
use super::world::{succeed, until};
use anyhow::{Context as _, Result};
use nodes_client::files::{read_text, write_public, write_secret};
use ops_demo::agents::{ReportedEvent, acknowledged, read_events};
use ops_demo::children::{Child, spawn_with_output};
use ops_demo::factory::BurnedTerminal;
use parking_lot::Mutex;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use toml::{Table, Value};

const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A running agent; killed when dropped.
pub struct Agent {
    pub region: &'static str,
    pub child: Child,
    heard: Arc<Mutex<Vec<Verdict>>>,
}

/// The plan of an agent.
pub struct AgentPlan<'a> {
    pub program: &'a Path,
    /// The version's name in reports, if there are several.
    pub version: Option<&'a str>,
    pub region: &'a Region,
    pub terminal: &'a BurnedTerminal,
    pub code: &'a str,
    pub firmware: &'a Path,
    /// The folder of `muster cluster init`.
    pub cluster: &'a Path,
    /// Custom `[nats]` fields, for a version that cannot log in with the factory-provisioned key.
    pub login: Option<Table>,
}

impl Agent {
    /// Starts it and enters its code.
    pub fn start(plan: &AgentPlan<'_>) -> Result<Agent> {
        let (dir, region) = (&plan.terminal.dir, plan.region);
        DirBuilder::new().recursive(true).mode(0o700).create(dir.join("state"))?;
        let config = dir.join("agent.toml");
        write_public(&config, config_text(plan)?.as_bytes())?;
        let (events, log) = (dir.join("events.jsonl"), dir.join("agent.log"));
        let command = || {
            let mut command = region.command(plan.program);
            command.arg("--json").arg("--config").arg(&config);
            command
        };
        let mut run = command();
        run.arg("run");
        let version = plan.version.map_or_else(String::new, |version| format!(", {version}"));
        let name = format!("{}, muster-agent{version}", region.name);
        let mut child = spawn_with_output(&name, run, &events, &log)?;
        // If `activate` ran before the agent asked for a code, it would run in place of the agent.
        until(&format!("{name} asks for a code"), || {
            child.still_running()?;
            Ok(read_events(&read_text(&events)?).contains(&ReportedEvent::CodeNeeded))
        })?;
        let code = dir.join("code.txt");
        write_secret(&code, plan.code.as_bytes())?;
        succeed(command().arg("activate").arg("--code-file").arg(&code))?;
        let heard = Arc::<Mutex<Vec<Verdict>>>::default();
        let (device, listener) = (plan.terminal.device, Arc::downgrade(&heard));
        std::thread::spawn(move || listen(&events, device, &listener));
        Ok(Agent { region: region.name, child, heard })
    }

    /// The verdicts that came within this time.
    #[must_use]
    pub fn heard_between(&self, from: Instant, until: Instant) -> Vec<Verdict> {
        self.heard.lock().iter().filter(|heard| (from..until).contains(&heard.at)).copied().collect()
    }
}

fn config_text(plan: &AgentPlan<'_>) -> Result<String> {
    let mut config = production_config(plan.cluster, plan.region.name, plan.terminal, plan.firmware)?;
    let nats = nats_table(&mut config)?;
    if let Some(login) = &plan.login {
        nats.extend(login.clone());
        // The older release has only one server, and a static user belongs to one server.
        let own =
            nats["url"].as_array().and_then(|urls| urls.first().cloned()).context("a region has a server")?;
        nats.insert("url".to_owned(), own);
        config.insert("source".to_owned(), login["user"].clone());
    }
    Ok(toml::to_string(&config)?)
}

fn nats_table(config: &mut Table) -> Result<&mut Table> {
    config.get_mut("nats").and_then(Value::as_table_mut).context("terminals.toml has no [nats]")
}

/// An agent's settings: the region's `terminals.toml`, and the terminal's files.
pub(crate) fn production_config(
    cluster: &Path,
    region: &str,
    terminal: &BurnedTerminal,
    firmware: &Path,
) -> Result<Table> {
    let text = |path: PathBuf| Value::String(path.display().to_string());
    let given = cluster.join("nats").join(region);
    let mut config: Table = read_text(&given.join("terminals.toml"))?.parse()?;
    nats_table(&mut config)?.insert("ca_file".to_owned(), text(given.join("ca.pem")));
    let files = terminal.components().into_iter();
    let components: Table = files.map(|(kind, file)| (kind.to_string(), text(file))).collect();
    config.extend([
        ("firmware".to_owned(), Value::Integer(1)),
        ("state_dir".to_owned(), Value::String("state".to_owned())),
        ("cluster_file".to_owned(), text(cluster.join("cluster.public.json"))),
        ("lot_firmware_file".to_owned(), text(firmware.to_owned())),
        ("otp".to_owned(), Value::Table([("record".to_owned(), text(terminal.otp()))].into_iter().collect())),
        ("components".to_owned(), Value::Table(components)),
    ]);
    Ok(config)
}

/// Records the agent's events with their times, until the receiver is gone.
fn listen(events: &Path, device: events::ids::DeviceId, heard: &Weak<Mutex<Vec<Verdict>>>) {
    let mut read = 0;
    while let Some(heard) = heard.upgrade() {
        let said = std::fs::read(events).unwrap_or_default();
        // The last line may be incomplete.
        let whole = said.iter().rposition(|byte| *byte == b'\n').map_or(read, |end| end + 1);
        let names = acknowledged(read_events(&String::from_utf8_lossy(&said[read..whole])), device);
        let at = Instant::now();
        heard.lock().extend(names.into_iter().map(|name| Verdict { name, at, after: None }));
        read = whole;
        drop(heard);
        std::thread::sleep(LOOK_EVERY);
    }
}

//! Creates the files of a three-region cluster, with the current commands or with those of an older release.

use super::wan::{Region, Wan};
use super::world::{REGIONS, ROUND_TRIPS, succeed};
use anyhow::{Context as _, Result};
use nodes_client::files::{read_text, write_public};
use std::path::{Path, PathBuf};
use std::process::Command;
use toml::{Table, Value};

/// The arguments for the `muster` commands.
pub struct Layout<'a> {
    pub wan: &'a Wan,
    pub muster: &'a Path,
    /// The program of an older release, which does not create files for regions.
    pub released: Option<&'a Path>,
    /// A folder that does not exist yet.
    pub cluster: &'a Path,
    pub heartbeat_ms: u32,
}

impl Layout<'_> {
    pub fn write(&self) -> Result<()> {
        match self.released {
            None => self.init(self.cluster, &["--auth-callout"]),
            Some(released) => {
                // Use the current `muster` to create the nats-servers' files, because connecting them manually is not
                // part of this test.
                let beside = self.cluster.with_extension("nats");
                self.init(&beside, &[])?;
                self.init_released(released, &beside)?;
                std::fs::rename(beside.join("nats"), self.cluster.join("nats"))?;
                (1..).zip(self.regions()).try_for_each(|(node, region)| self.configure_released(node, region))
            }
        }
    }

    /// Adds a NATS user in a region.
    pub fn add_source(&self, region: &str, name: &str, speaks_for: [&str; 2]) -> Result<PathBuf> {
        let dir = self.cluster.join("nats").join(region);
        let mut add = self.typed(self.muster);
        succeed(add.args(["source", "add", name]).args(speaks_for).arg("--dir").arg(&dir))?;
        Ok(dir.join(format!("{name}.password")))
    }

    /// The cluster's initial regions.
    fn regions(&self) -> impl Iterator<Item = &Region> {
        self.wan.regions.iter().take(REGIONS.len())
    }

    /// Commands with the regions' addresses run in the regions' network.
    fn typed(&self, program: &Path) -> Command {
        self.wan.region(REGIONS[0]).command(program)
    }

    fn init(&self, dir: &Path, more: &[&str]) -> Result<()> {
        let mut init = self.typed(self.muster);
        let heartbeat = self.heartbeat_ms.to_string();
        init.args(["cluster", "init", "--heartbeat", &heartbeat]).args(more).arg("--dir").arg(dir);
        for Region { name, address, .. } in self.regions() {
            init.args(["--host", &format!("{address}@{name}"), "--nats-host", &format!("{address}@{name}")]);
        }
        for (one, other, ms) in ROUND_TRIPS {
            init.args(["--round-trip", &format!("{one}:{other}={ms}")]);
        }
        succeed(&mut init)
    }

    fn init_released(&self, released: &Path, beside: &Path) -> Result<()> {
        let mut init = self.typed(released);
        let heartbeat = self.heartbeat_ms.to_string();
        init.args(["cluster", "init", "--heartbeat", &heartbeat, "--dir"]).arg(self.cluster);
        init.args(["--nats-user", "nodes", "--nats-password-file"]).arg(beside.join("nats.password"));
        init.arg("--nats-ca").arg(beside.join("nats-ca.pem"));
        for Region { name, address, .. } in self.regions() {
            init.args(["--host", &format!("{address}@{name}"), "--nats", &format!("nats://{address}:4222")]);
        }
        succeed(&mut init)
    }

    /// Configures a node of the older release with its own region's NATS server, and with timeouts that suit the
    /// round-trip time.
    fn configure_released(&self, node: usize, region: &Region) -> Result<()> {
        let file = self.cluster.join(format!("nodes/{node}/node.toml"));
        let mut config: Table = read_text(&file)?.parse()?;
        let nats = config.get_mut("nats").and_then(Value::as_table_mut).context("a node has [nats]")?;
        let server = Value::String(format!("nats://{}:4222", region.address));
        nats.insert("urls".to_owned(), Value::Array(vec![server]));
        let timers = [("heartbeat_ms", 250), ("election_ms_min", 1_500), ("election_ms_max", 3_000)];
        let timers: Table =
            timers.map(|(name, ms)| (name.to_owned(), Value::Integer(ms))).into_iter().collect();
        config.insert("raft".to_owned(), Value::Table(timers));
        write_public(&file, toml::to_string(&config)?.as_bytes())
    }
}

//! Several operators at one cluster, each with the real command line.

mod at_once;
mod console;
mod interrupted;
mod link;
mod seeded;
mod two_people;

use crate::support::{CommandOutput, muster};
use link::Link;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tests::TemporaryStage;

const PATIENCE: Duration = Duration::from_secs(90);
const DAY_MILLIS: u64 = 86_400_000;
const NODES: [u64; 3] = [1, 2, 3];
/// The pseudo node ID of the operators, in the pairs of endpoints that identify links.
const OPERATORS: u64 = 0;

/// A cluster with licensed terminals, whose connections can be cut.
struct CuttableCluster {
    staged: TemporaryStage,
    /// Keyed by the calling node and the called node.
    links: BTreeMap<(u64, u64), Link>,
}

impl CuttableCluster {
    async fn open() -> CuttableCluster {
        let mut staged = tests::staged(10).await;
        staged.stage.crowd.stop().await.unwrap();
        let (cluster, mut links) = (&mut staged.stage.cluster, BTreeMap::new());
        for (node, file) in NODES.into_iter().zip(cluster.files.node_configs.clone()) {
            let config = nodes::config::NodeConfig::load(&file).unwrap();
            let mut text = std::fs::read_to_string(&file).unwrap();
            for peer in config.members.iter().filter(|member| member.id != node) {
                let link = Link::to(peer.address.clone()).await;
                text = text.replace(&format!("\"{}\"", peer.address), &format!("\"{}\"", link.address));
                links.insert((node, peer.id), link);
            }
            links.insert((OPERATORS, node), Link::to(config.api.listen.to_string()).await);
            std::fs::write(&file, text).unwrap();
            cluster.kill(node).unwrap();
        }
        cluster.launch().await.unwrap();
        CuttableCluster { staged, links }
    }

    /// An operator whose context has these nodes, in this order.
    fn operator(&self, name: &str, nodes: &[u64]) -> Operator {
        let mut context = self.staged.stage.cluster.context.clone();
        let url = |node: &u64| format!("https://{}", self.links[&(OPERATORS, *node)].address);
        context.apis = nodes.iter().map(url).collect();
        let dir = self.staged.dir.path().to_owned();
        let file = dir.join(format!("{name}.json"));
        context.save(&file).unwrap();
        Operator { dir, context: file.display().to_string() }
    }

    /// Disconnects the node from its peers. Operators can still reach it.
    fn cut_off(&self, node: u64) {
        let of_node = |(from, to): &(u64, u64)| *from != OPERATORS && (*from == node || *to == node);
        self.links.iter().filter(|(ends, _)| of_node(ends)).for_each(|(_, link)| link.cut(true));
    }

    async fn heal(&mut self) {
        self.links.values().for_each(|link| link.cut(false));
        self.staged.stage.cluster.launch().await.unwrap();
    }
}

#[derive(Clone)]
struct Operator {
    dir: PathBuf,
    context: String,
}

impl Operator {
    /// Runs a command whose words have no blanks in them.
    fn run(&self, line: &str) -> CommandOutput {
        muster(&self.dir, &line.split(' ').chain(["--context", &self.context]).collect::<Vec<_>>())
    }

    /// The JSON of a command that must succeed.
    fn json(&self, line: &str) -> Value {
        let ran = self.run(&format!("{line} --json"));
        assert_eq!(ran.code, 0, "{line}: {}{}", ran.stdout, ran.stderr);
        serde_json::from_str(&ran.stdout).unwrap()
    }

    /// Writes a file with one rule of this name, which finds nothing. Returns the file's name.
    fn rule_file(&self, name: &str) -> String {
        let rule = "on = \"fork\"\ngroup_by = \"device\"\ncapacity = 50\nleak_every = \"2h\"\nraises = \"simulator\"\n";
        write(&self.dir, name, &format!("[scenario.{name}]\n{rule}"))
    }

    /// Writes a file with one policy of this name. Returns the file's name.
    fn policy_file(&self, name: &str) -> String {
        write(
            &self.dir,
            name,
            &format!("[policy.{name}]\nwhen = {{ flag = \"clone\" }}\nladder = [{{ notify = true }}]\n"),
        )
    }
}

fn write(dir: &Path, name: &str, text: &str) -> String {
    let file = format!("{name}.toml");
    std::fs::write(dir.join(&file), text).unwrap();
    file
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

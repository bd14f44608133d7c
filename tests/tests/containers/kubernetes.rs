//! Runs the commands of the Kubernetes guide as written, with containers in place of pods.

use super::authorizer::{access_token, restart_and_check};
use super::docker::{self, Container, Network, try_docker};
use super::pod::{Kubelet, Pod};
use std::process::{Child, Command};
use tests::wait::block_until;

/// Stand-ins for the guide's `kubectl` calls: secrets become folders, manifests are collected, and `exec` goes to
/// Docker. `muster` runs from the image, in the pods' network.
const STAND_INS: &str = r#"
registry=registry tag=tag terminals=balancer.example
muster() { docker run --rm --user 0 --network "$NETWORK" --volume "$PWD:$PWD" --workdir "$PWD" \
  --env MUSTER_CONTEXT=cluster/context.json "muster:${MUSTER_IMAGE_TAG:-test}" "$@"; }
kubectl() {
  case $1 in
    create)
      mkdir -p "secrets/$4"
      for from in "${@:5}"; do find "${from#--from-file=}" -maxdepth 1 -type f -exec cp {} "secrets/$4" \; ; done ;;
    apply) { echo ---; cat; } >>applied.yaml ;;
    exec) docker exec -i "$NETWORK-$3-$5" "${@:7}" ;;
    wait | delete) ;;
    *) return 1 ;;
  esac
}
"#;

/// Creates a terminal's files as in the getting-started guide, using the cluster's `terminals.toml`.
const TERMINAL: &str = r#"
muster keys create --dir factory
muster lot create --factory factory --sku BOX-1 --require soc-serial
lot=$(echo factory/lots/*)
muster station create --dir station
muster station certify --factory factory --lot "$lot" --station station/station.pub --quota 1 --until 90d
muster station equip --dir station --firmware "$lot/lot.firmware.json" --cluster cluster/cluster.public.json
mkdir -m 700 state
echo 4f3c2b1a00998877 >soc-serial
muster station burn --dir station --otp otp.bin --component soc-serial=soc-serial
muster station export --dir station --out manifest.bin
muster manifest import manifest.bin --factory-key factory/factory.pub
muster code issue --count 1 --plan basic --out codes.csv
tail -n 1 codes.csv | cut -d , -f 1 >code
cp cluster/nats/*/ca.pem .
cat >agent.toml <<END
firmware = 1
state_dir = "state"
cluster_file = "cluster/cluster.public.json"
lot_firmware_file = "$lot/lot.firmware.json"
otp.record = "otp.bin"
components.soc-serial = "soc-serial"
license = { socket = "state/license.sock", apps.player = [0] }
$(cat cluster/nats/*/terminals.toml)
END
"#;

struct Operator<'a> {
    kubelet: &'a Kubelet,
    /// The guide's `sh` blocks.
    steps: Vec<String>,
}

impl Operator<'_> {
    fn begin(&self, commands: &str) -> Child {
        // Each call is a new shell, which gets the functions that the guide has defined.
        let script =
            format!("{STAND_INS}\ntouch functions\n. ./functions\n{commands}\ndeclare -f >functions");
        let mut shell = Command::new("timeout");
        shell.args(["120", "bash", "-euo", "pipefail", "-c", &script]).current_dir(&self.kubelet.dir);
        shell.env("manifests", tests::root().join("ops/deploy/kubernetes"));
        shell.env("NETWORK", &self.kubelet.network.name).spawn().unwrap()
    }

    fn succeeds(&self, commands: &str) -> bool {
        self.begin(commands).wait().unwrap().success()
    }
}

fn wait_until_ready(pod: &Pod, node: u8) {
    let config = format!("/etc/muster/nodes/{node}/node.toml");
    let health = ["exec", &pod.running.name, "muster", "node", "health", "--config", &config];
    block_until("a node is ready", || try_docker(&health).is_ok());
}

fn wait_until_it_waits(pod: &Pod) {
    block_until("an empty volume is named", || {
        pod.running.messages().contains("no log and no bootstrap file")
    });
    assert_eq!(pod.running.exit_code(), None);
}

#[test]
fn the_guide_creates_a_working_cluster_and_a_node_that_lost_its_volume_never_bootstraps_again() {
    if !rustix::process::geteuid().is_root() {
        eprintln!("SKIPPED: only root can give volumes the owners that they have in Kubernetes");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let network = Network::create(&format!("muster-{}-pods", std::process::id()));
    let kubelet = Kubelet { network, dir: dir.path().to_owned() };
    let guide = std::fs::read_to_string(tests::root().join("ops/deploy/kubernetes/README.md")).unwrap();
    let steps = guide.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap().to_owned());
    let operator = Operator { kubelet: &kubelet, steps: steps.collect() };
    let [files, objects, births, replacement, authorizer] = &operator.steps[..] else {
        panic!("five blocks")
    };
    assert!(operator.succeeds(files) && operator.succeeds(objects));

    // The operator's commands start before the pods do, and nats-server starts last.
    let mut giving = operator.begin(births);
    let waiting = [3, 2, 1].map(|node| kubelet.create(&format!("muster-{node}")));
    let [third, second, first] = waiting.map(|pod| kubelet.go_on(pod));
    assert!(giving.wait().unwrap().success());
    let nats = kubelet.create("nats");
    for (pod, node) in [(&first, 1), (&second, 2), (&third, 3)] {
        wait_until_ready(pod, node);
    }
    assert!(operator.succeeds("test -z \"$(find . -name birth.json)\""), "no birth file is left anywhere");

    assert!(operator.succeeds(TERMINAL));
    let terminal = activated_terminal(&kubelet, &nats);
    assert!(operator.succeeds(authorizer));
    let authorizer = kubelet.create("muster-authorizer");
    let token = access_token(&terminal, &authorizer);

    assert_eq!(docker::stop(&first.running.name), 0);
    drop(first);
    let first = kubelet.go_on(kubelet.create("muster-1"));
    wait_until_ready(&first, 1);

    drop(second);
    std::fs::remove_dir_all(kubelet.volume("muster-2")).unwrap();
    let lost = kubelet.create("muster-2");
    wait_until_it_waits(&lost);
    assert!(!operator.succeeds("give_birth 2"), "the guide left no birth file to give");
    assert!(operator.succeeds("test \"$(ls volumes/muster-2)\" = lost+found"));
    assert_eq!(docker::stop(&lost.running.name), nodes_client::exit::INTERRUPTED, "it ends at SIGTERM");

    let mut replacing = operator.begin(replacement);
    let is_applied = || std::fs::read_to_string(dir.path().join("applied.yaml")).unwrap().ends_with("-4 }\n");
    block_until("the fourth node is applied", is_applied);
    let fourth = kubelet.go_on(kubelet.create("muster-4"));
    assert!(replacing.wait().unwrap().success());
    assert!(
        operator.succeeds("cmp {cluster/nodes/1,secrets/muster-node-1}/node.toml"),
        "the others need no change"
    );
    let members: Vec<_> = guide.lines().filter(|line| line.starts_with("muster member ")).collect();
    assert!(members.len() == 2 && operator.succeeds(&members.join("\n")));
    wait_until_ready(&fourth, 4);
    assert!(operator.succeeds("muster device list | grep -w legitimate"));

    drop((first, third, fourth));
    restart_and_check(&kubelet, authorizer, &token);
}

/// Starts an activated terminal that knows nats-server only by the load balancer's name.
fn activated_terminal(kubelet: &Kubelet, nats: &Pod) -> Container {
    let address = nats.running.address();
    let options = [
        &*format!("--add-host=balancer.example:{address}"),
        &format!("--network={}", kubelet.network.name),
        &format!("--volume={}:/terminal", kubelet.dir.display()),
        "--env=MUSTER_AGENT_CONFIG=/terminal/agent.toml",
        "--user=0",
    ];
    let name = format!("{}-terminal", kubelet.network.name);
    let terminal = Container::run(&name, &options, "muster-agent", &["run"]);
    let activate = ["exec", &name, "muster-agent", "activate", "--code-file", "/terminal/code"];
    block_until("the terminal is activated", || try_docker(&activate).is_ok());
    terminal
}

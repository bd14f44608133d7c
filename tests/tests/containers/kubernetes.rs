//! Runs the commands of the Kubernetes guide as written, with containers in place of pods.

use super::authorizer::{access_token, restart_and_check};
use super::container::{Container, image};
use super::engine::{image_tag, run_label};
use super::network::Network;
use super::pod::{Kubelet, Pod};
use std::process::{Child, Command};
use testcontainers::ImageExt as _;
use testcontainers::core::{Host, Mount};
use tests::wait::until_true;

/// Stand-ins for the guide's `kubectl` calls: secrets become folders, manifests are collected, and `exec` goes to
/// Docker. `muster` runs from the image, in the pods' network.
const STAND_INS: &str = r#"
registry=registry tag=tag terminals=balancer.example
muster() { docker run --rm --pull never --label "$LABEL" --user 0 --network "$NETWORK" --volume "$PWD:$PWD" --workdir "$PWD" \
  --env MUSTER_CONTEXT=cluster/context.json "muster:$IMAGE_TAG" "$@"; }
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
        let (label, run) = run_label();
        shell.env("LABEL", format!("{label}={run}")).env("IMAGE_TAG", image_tag());
        shell.env("NETWORK", &self.kubelet.network.name).spawn().unwrap()
    }

    fn succeeds(&self, commands: &str) -> bool {
        self.begin(commands).wait().unwrap().success()
    }
}

async fn wait_until_ready(pod: &Pod, node: u8) {
    let config = format!("/etc/muster/nodes/{node}/node.toml");
    let health = ["muster", "node", "health", "--config", &config];
    until_true("a node is ready", async || pod.running.execute(&health).await.is_ok()).await;
}

async fn wait_until_it_waits(pod: &Pod) {
    until_true("an empty volume is named", async || {
        pod.running.messages().await.contains("no log and no bootstrap file")
    })
    .await;
    assert_eq!(pod.running.exit_code().await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_guide_creates_a_working_cluster_and_a_node_that_lost_its_volume_never_bootstraps_again() {
    if !rustix::process::geteuid().is_root() {
        testkit::skip("only root can give volumes the owners that they have in Kubernetes");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let network = Network::create(&format!("muster-{}-pods", std::process::id())).await;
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
    let third = kubelet.create("muster-3").await;
    let second = kubelet.create("muster-2").await;
    let first = kubelet.create("muster-1").await;
    let third = kubelet.go_on(third).await;
    let second = kubelet.go_on(second).await;
    let first = kubelet.go_on(first).await;
    assert!(giving.wait().unwrap().success());
    let nats = kubelet.create("nats").await;
    for (pod, node) in [(&first, 1), (&second, 2), (&third, 3)] {
        wait_until_ready(pod, node).await;
    }
    assert!(operator.succeeds("test -z \"$(find . -name birth.json)\""), "no birth file is left anywhere");

    assert!(operator.succeeds(TERMINAL));
    let terminal = activated_terminal(&kubelet, &nats).await;
    assert!(operator.succeeds(authorizer));
    let authorizer = kubelet.create("muster-authorizer").await;
    let token = access_token(&terminal, &authorizer).await;

    assert_eq!(first.running.terminate().await, 0);
    drop(first);
    let first = kubelet.go_on(kubelet.create("muster-1").await).await;
    wait_until_ready(&first, 1).await;

    drop(second);
    std::fs::remove_dir_all(kubelet.volume("muster-2")).unwrap();
    let lost = kubelet.create("muster-2").await;
    wait_until_it_waits(&lost).await;
    assert!(!operator.succeeds("give_birth 2"), "the guide left no birth file to give");
    assert!(operator.succeeds("test \"$(ls volumes/muster-2)\" = lost+found"));
    assert_eq!(
        lost.running.terminate().await,
        i64::from(nodes_client::exit::INTERRUPTED),
        "it ends at SIGTERM"
    );

    let mut replacing = operator.begin(replacement);
    let is_applied =
        async || std::fs::read_to_string(dir.path().join("applied.yaml")).unwrap().ends_with("-4 }\n");
    until_true("the fourth node is applied", is_applied).await;
    let fourth = kubelet.go_on(kubelet.create("muster-4").await).await;
    assert!(replacing.wait().unwrap().success());
    assert!(
        operator.succeeds("cmp {cluster/nodes/1,secrets/muster-node-1}/node.toml"),
        "the others need no change"
    );
    let members: Vec<_> = guide.lines().filter(|line| line.starts_with("muster member ")).collect();
    assert!(members.len() == 2 && operator.succeeds(&members.join("\n")));
    wait_until_ready(&fourth, 4).await;
    assert!(operator.succeeds("muster device list | grep -w legitimate"));

    drop((first, third, fourth));
    restart_and_check(&kubelet, authorizer, &token).await;
}

/// Starts an activated terminal that knows nats-server only by the load balancer's name.
async fn activated_terminal(kubelet: &Kubelet, nats: &Pod) -> Container {
    let address = nats.running.get_bridge_ip_address().await.unwrap();
    let request = image("muster-agent")
        .with_host("balancer.example", Host::Addr(address))
        .with_network(&kubelet.network.name)
        .with_mount(Mount::bind_mount(kubelet.dir.to_str().unwrap(), "/terminal"))
        .with_env_var("MUSTER_AGENT_CONFIG", "/terminal/agent.toml")
        .with_user("0")
        .with_cmd(["run"]);
    let terminal = Container::run(&format!("{}-terminal", kubelet.network.name), request).await;
    let activate = ["muster-agent", "activate", "--code-file", "/terminal/code"];
    until_true("the terminal is activated", async || terminal.execute(&activate).await.is_ok()).await;
    terminal
}

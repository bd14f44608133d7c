//! Checks that the files in `ops/deploy` match the programs that they start.

use nodes::config::NodeConfig;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

fn text(file: &str) -> String {
    std::fs::read_to_string(tests::root().join(file)).unwrap()
}

/// The `HEALTHCHECK` lines of a Dockerfile, one per stage or image.
fn health_checks(file: &str) -> Vec<String> {
    let text = text(file);
    text.lines().filter(|line| line.starts_with("HEALTHCHECK")).map(ToOwned::to_owned).collect()
}

fn timeout_of(check: &str) -> Duration {
    let timeout = check.split("--timeout=").nth(1).and_then(|rest| rest.split('s').next()).unwrap();
    Duration::from_secs(timeout.parse().unwrap())
}

#[test]
fn both_ways_to_build_an_image_give_it_the_same_health_check() {
    let mut conventional = health_checks("Dockerfile");
    let mut own = ["muster", "muster-agent"]
        .map(|image| health_checks(&format!("ops/deploy/images/{image}.Dockerfile")))
        .concat();
    conventional.sort();
    own.sort();
    assert_eq!((conventional.len(), &conventional), (2, &own));
}

/// A status check that only reads flash cannot detect a hung agent.
#[test]
fn the_agent_image_health_check_probes_the_running_agent_with_a_sufficient_timeout() {
    let check = health_checks("ops/deploy/images/muster-agent.Dockerfile").remove(0);
    assert!(check.contains("\"status\", \"--running\""), "{check}");
    assert!(timeout_of(&check) > edge_agent::shell::control::ALIVE_WITHIN, "{check}");
}

/// A node under repair is live but not ready. Killing it for that would keep the repair from ever finishing.
#[test]
fn the_health_check_of_a_nodes_image_has_a_longer_time_limit_than_the_command() {
    let check = health_checks("ops/deploy/images/muster.Dockerfile").remove(0);
    assert!(check.contains("\"--live\""), "{check}");
    assert!(timeout_of(&check) > ops::cli::HEALTH_WITHIN, "{check}");
}

/// systemd sets the directory mode at each start, regardless of what a package created.
#[test]
fn the_units_keep_their_state_from_other_users() {
    for unit in [
        "ops/deploy/systemd/muster-node.service",
        "ops/deploy/systemd/muster-authorizer.service",
        "edge-agent/systemd/muster-agent.service",
    ] {
        assert!(text(unit).contains("\nStateDirectoryMode=0700\n"), "{unit}");
    }
}

#[test]
fn the_service_manager_restarts_a_node_unless_its_disk_failed() {
    let unit = text("ops/deploy/systemd/muster-node.service");
    assert!(unit.contains("\nRestart=always\n"));
    let kept_down = unit.lines().filter(|line| line.starts_with("RestartPreventExitStatus="));
    let only = format!("RestartPreventExitStatus={}", nodes_client::exit::DISK_FAILED);
    assert_eq!(kept_down.collect::<Vec<_>>(), [only.as_str()]);
}

#[test]
fn the_commented_values_of_the_example_authorizer_settings_are_the_defaults() {
    let (dir, example) = (tempfile::tempdir().unwrap(), text("ops/deploy/authorizer.toml"));
    let load = |settings: &str| {
        std::fs::write(dir.path().join("authorizer.toml"), settings).unwrap();
        format!("{:?}", authorizer::Config::load(&dir.path().join("authorizer.toml")).unwrap())
    };
    let is_setting = |line: &&str| line.split(' ').nth(1) == Some("=");
    let uncommented: Vec<_> =
        example.lines().map(|line| line.strip_prefix("# ").filter(is_setting).unwrap_or(line)).collect();
    assert!(uncommented.contains(&"burst = 200"));
    assert_eq!(load(&uncommented.join("\n")), load(&example));
}

/// The operator's token grants full access, so a node has only its digest.
#[test]
fn no_guide_gives_the_operators_token_to_a_node() {
    let compose = text("ops/deploy/compose/compose.yaml");
    assert!(!compose.contains("operator.token"));
    for guide in ["docs/operate/installation.md", "ops/deploy/systemd/muster-node.service"] {
        for line in text(guide).lines().filter(|line| line.contains("operator.token")) {
            assert!(line.contains("Do not store these files on any node"), "{guide}: {line}");
        }
    }
}

/// Escape codes make stored logs hard to search.
#[test]
fn logs_of_containers_and_units_have_no_colours() {
    for (file, wanted) in [
        ("Dockerfile", "NO_COLOR=1\n"),
        ("ops/deploy/images/muster.Dockerfile", "NO_COLOR=1\n"),
        ("ops/deploy/images/muster-agent.Dockerfile", "NO_COLOR=1\n"),
        ("ops/deploy/systemd/muster-node.service", "\nEnvironment=NO_COLOR=1\n"),
        ("edge-agent/systemd/muster-agent.service", "\nEnvironment=NO_COLOR=1\n"),
    ] {
        assert!(text(file).contains(wanted), "{file}");
    }
}

/// A fake `docker` that runs `muster` directly instead of in a container. If the file `broken` exists, the command that
/// it names fails.
const DOCKER: &str = r#"#!/usr/bin/env bash
[[ $1 == image ]] && exit 0
while [[ $1 != muster:* ]]; do
  [[ $1 == --volume ]] && dir="${2%:/state}"
  shift
done
shift
[[ -e broken && $1 == "$(cat broken)" ]] && exit 9
cd "$dir" && exec "$MUSTER" "$@"
"#;

/// A temporary copy of a directory in `ops/deploy/compose`, with a fake `docker`.
struct Compose(tempfile::TempDir);

impl Compose {
    fn new(folder: &str) -> Compose {
        let compose = Compose(tempfile::tempdir().unwrap());
        for file in ["prepare", "compose.yaml"] {
            let from = tests::root().join("ops/deploy/compose").join(folder).join(file);
            std::fs::copy(from, compose.at(file)).unwrap();
        }
        std::fs::create_dir(compose.at("bin")).unwrap();
        std::fs::write(compose.at("bin/docker"), DOCKER).unwrap();
        let executable = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(compose.at("bin/docker"), executable).unwrap();
        compose
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs the script, and returns whether it succeeded and its stderr.
    fn prepare(&self) -> (bool, String) {
        let path = format!("{}:{}", self.at("bin").display(), std::env::var("PATH").unwrap());
        let mut command = std::process::Command::new("bash");
        command.arg(self.at("prepare")).env("PATH", &path).env("MUSTER", tests::muster());
        let ran = command.output().unwrap();
        (ran.status.success(), String::from_utf8_lossy(&ran.stderr).into_owned())
    }
}

#[test]
fn compose_setup_can_be_rerun_after_a_failure_and_never_overwrites_a_cluster() {
    let compose = Compose::new("");
    let at = |name| compose.at(name);
    if std::process::Command::new("openssl").arg("version").output().is_err() {
        testkit::skip("no openssl");
        return;
    }
    std::fs::write(at("broken"), "cluster").unwrap();
    assert!(!compose.prepare().0);
    assert!(!at("state").exists(), "nothing half-made is called the state");
    std::fs::remove_file(at("broken")).unwrap();
    let (done, said) = compose.prepare();
    assert!(done, "{said}");
    let token = std::fs::read(at("state/cluster/operator.token")).unwrap();
    assert!(
        at("state/nats/nats.conf").exists() && at("state/nats-tls/tls.pem").exists() && at(".env").exists()
    );
    assert!(!at("state.new").exists());
    let authorizer = authorizer::Config::load(&at("state/authorizer/authorizer.toml")).unwrap();
    assert!(authorizer.context.unwrap().exists());
    let node = NodeConfig::load(&at("state/cluster/nodes/3/node.toml")).unwrap();
    assert!(node.api.client_authority.unwrap().exists(), "nodes accept the authorizer's certificate");
    let (done, said) = compose.prepare();
    assert!(!done && said.contains("already contains a cluster"), "{said}");
    assert_eq!(std::fs::read(at("state/cluster/operator.token")).unwrap(), token);
}

/// Each region is a separate network, in which the other regions are reached by the names of their links.
#[test]
fn the_three_region_container_setup_has_every_mount_and_hostname_that_it_needs() {
    let compose = Compose::new("regions");
    let (done, said) = compose.prepare();
    assert!(done, "{said}");
    let file: Value =
        serde_saphyr::from_str(&std::fs::read_to_string(compose.at("compose.yaml")).unwrap()).unwrap();
    let services = file["services"].as_object().unwrap();
    let is_known = |network: &str, host: &str| {
        services.iter().any(|(service, what)| match &what["networks"][network] {
            Value::Null => false,
            place => {
                service == host
                    || place["aliases"].as_array().is_some_and(|names| names.contains(&json!(host)))
            }
        })
    };
    for (service, what) in services {
        for mount in what["volumes"].as_array().into_iter().flatten() {
            let from = mount.as_str().unwrap().split(':').next().unwrap();
            assert!(compose.at(from).exists(), "{service}: {from}");
        }
        let networks = what["networks"].as_object();
        for word in what["command"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            if let Some((host, _)) = word.split_once('=').and_then(|(_, to)| to.split_once(':')) {
                assert!(networks.unwrap().keys().any(|network| is_known(network, host)), "{service}: {host}");
            }
        }
    }
    for node in 1..=3 {
        let config = NodeConfig::load(&compose.at(&format!("state/cluster/nodes/{node}/node.toml"))).unwrap();
        let servers = config.nats.urls.iter().chain(&config.nats.far_urls);
        let hosts = servers.map(|url| url.trim_start_matches("nats://"));
        let hosts: Vec<&str> = hosts.chain(config.members.iter().map(|member| &*member.address)).collect();
        assert_eq!(hosts.len(), 6, "three servers and three members");
        for host in hosts.iter().filter_map(|address| address.split(':').next()) {
            assert!(is_known(config.region.as_str(), host), "node {node} does not find {host}");
        }
    }
}

#[test]
fn the_release_workflow_installs_the_targets_that_it_packages() {
    let (workflow, package) = (text(".github/workflows/release.yml"), text("ops/package"));
    let triples: Vec<_> = workflow.lines().filter_map(|line| line.trim().strip_prefix("triple: ")).collect();
    assert!(!triples.is_empty() && workflow.contains("rustup target add"));
    for triple in triples {
        assert!(package.contains(&format!("triple={triple} ")), "{triple}");
    }
}

//! Checks that the manifests in `ops/deploy/kubernetes` are valid for the Kubernetes API and match the program that
//! they start.

use serde_json::{Value, json};

const FOLDER: &str = "ops/deploy/kubernetes";
const MANIFESTS: [&str; 4] = ["authorizer.yaml", "node.yaml", "nats.yaml", "policies.yaml"];

fn text(file: &str) -> String {
    std::fs::read_to_string(tests::root().join(FOLDER).join(file)).unwrap()
}

/// Every object of a file, for node 1.
fn objects(file: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(&text(file).replace("NODE", "1")).unwrap()
}

/// The reasons why Kubernetes would reject an object.
fn faults(object: &Value) -> Vec<String> {
    let mut schema: Value = serde_json::from_str(&text("schemas.json")).unwrap();
    let kind = object["kind"].as_str().unwrap_or_default().to_owned();
    let place = schema["kinds"][&kind].clone();
    assert!(place.is_string(), "schemas.json does not know the kind `{kind}`");
    schema["$ref"] = place;
    let validator = jsonschema::validator_for(&schema).unwrap();
    validator.iter_errors(object).map(|error| format!("{}: {error}", error.instance_path())).collect()
}

fn all() -> Vec<(&'static str, Value)> {
    MANIFESTS
        .into_iter()
        .flat_map(|file| objects(file).into_iter().map(move |object| (file, object)))
        .collect()
}

#[test]
fn every_manifest_is_valid_for_the_kubernetes_api() {
    for (file, object) in all() {
        assert_eq!(
            faults(&object),
            Vec::<String>::new(),
            "{file}: {} {}",
            object["kind"],
            object["metadata"]["name"]
        );
    }
}

#[test]
fn a_field_unknown_to_kubernetes_is_detected() {
    let mut set = objects("node.yaml").pop().unwrap();
    set["spec"]["template"]["spec"]["containers"][0]["readynessProbe"] = json!({});
    assert!(!faults(&set).is_empty());
}

#[test]
fn no_container_has_more_privileges_than_it_needs() {
    let templates = all()
        .into_iter()
        .filter_map(|(file, object)| Some((file, object.pointer("/spec/template/spec")?.clone())));
    for (file, pod) in templates {
        assert_eq!(pod["automountServiceAccountToken"], json!(false), "{file}");
        assert_eq!(pod["securityContext"]["runAsNonRoot"], json!(true), "{file}");
        for container in ["initContainers", "containers"].iter().filter_map(|it| pod[it].as_array()).flatten()
        {
            let context = &container["securityContext"];
            assert_eq!(context["readOnlyRootFilesystem"], json!(true), "{file}");
            assert_eq!(context["capabilities"]["drop"], json!(["ALL"]), "{file}");
        }
    }
}

/// A node that is repairing its log is live but not ready.
#[test]
fn kubernetes_restarts_a_node_only_if_it_is_not_live_and_uses_it_only_if_it_is_ready() {
    let set = objects("node.yaml").pop().unwrap();
    let node = &set["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(node["livenessProbe"]["httpGet"]["path"], json!("/health/live"));
    assert_eq!(node["readinessProbe"]["httpGet"]["path"], json!("/health/ready"));
    let waits = node["livenessProbe"]["timeoutSeconds"].as_u64().unwrap();
    assert!(waits > ops::cli::HEALTH_WITHIN.as_secs());
}

#[test]
fn the_load_balancer_preserves_terminal_addresses() {
    assert_eq!(objects("nats.yaml")[0]["spec"]["externalTrafficPolicy"], json!("Local"));
}

#[test]
fn the_network_policies_let_prometheus_in_and_let_nodes_call_anybody() {
    let policies = objects("policies.yaml").split_off(1);
    assert!(policies.iter().all(|policy| policy["spec"]["policyTypes"] == json!(["Ingress"])));
    let from_any_pod = json!({ "from": [{ "namespaceSelector": {} }], "ports": [{ "port": 7500 }] });
    assert!(policies[0]["spec"]["ingress"].as_array().unwrap().contains(&from_any_pod));
}

#[test]
fn a_node_accepts_its_bootstrap_file_in_any_encoding_only_before_it_has_a_log() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    ops_present::dirs::close_dir(dir.path()).unwrap();
    crate::support::muster_json(dir.path(), &["cluster", "init", "--dir", ".", "--nats-host", "nats"]);
    let [own, other] =
        [1, 2].map(|n| std::fs::read_to_string(at(&format!("nodes/{n}/data/birth.json"))).unwrap());
    std::fs::remove_dir_all(at("nodes/1/data")).unwrap();
    let give = |text: &str| {
        std::fs::write(at("input"), text).unwrap();
        let mut birth = std::process::Command::new(tests::muster());
        birth.args(["node", "bootstrap", "--config"]).arg(at("nodes/1/node.toml"));
        let code = birth.stdin(std::fs::File::open(at("input")).unwrap()).output().unwrap().status.code();
        (code.unwrap(), std::fs::read_to_string(at("nodes/1/data/birth.json")).ok())
    };
    for wrong in [&other, "", &own[..own.len() / 2]] {
        assert_eq!(give(wrong), (nodes_client::exit::USAGE, None), "{wrong}");
    }
    assert_eq!(give(&format!("\u{feff}{}", own.replace('\n', "\r\n"))), (0, Some(own.clone())));
    assert_eq!(give(&own), (0, Some(own.clone())), "a retry is harmless");
    std::fs::create_dir(at("nodes/1/data/log")).unwrap();
    std::fs::rename(at("nodes/1/data/birth.json"), at("nodes/1/data/log/segment-0000000000000001.log"))
        .unwrap();
    assert_eq!(give(&own), (nodes_client::exit::REFUSED, None));
}

//! Gives the node and the CLI large malformed input, under a memory cap.

use crate::support::{muster, ran};
use events::ids::{DeviceId, FlagId, LicenseId, RolloutId, StationId};
use nodes::config::TokenDigest;
use serde_json::Value;
use std::process::Command;
use std::time::Duration;
use tests_lab::generated::cluster::GeneratedCluster;

/// The body limits that routes have.
const LIMITS: [usize; 3] = [64 << 10, 2 << 20, 64 << 20];
const AUTHORIZER: &str = "the-token-of-an-authorizer-0123456789";

fn path_with_id(path: &str, operation: &Value) -> String {
    let parameter = &operation["parameters"][0];
    let id = match parameter["schema"]["$ref"].as_str().and_then(|name| name.rsplit('/').next()) {
        Some("DeviceId") => DeviceId::from_bytes([1; 16]).to_string(),
        Some("LicenseId") => LicenseId::from_bytes([1; 16]).to_string(),
        Some("RolloutId") => RolloutId::from_bytes([1; 16]).to_string(),
        Some("FlagId") => FlagId::from_bytes([1; 8]).to_string(),
        Some("StationId") => StationId::from_bytes([1; 4]).to_string(),
        Some("SourceId") => "home.fleet".to_owned(),
        Some("CaseNumber") => events::case_number::CaseNumber::of(0).to_string(),
        _ => "1".to_owned(),
    };
    path.replace(&format!("{{{}}}", parameter["name"].as_str().unwrap_or_default()), &id)
}

/// Well-formed JSON of exactly `size` bytes, whose list holds the items that take the most memory when they are parsed.
fn bodies(field: &str, size: usize) -> impl Iterator<Item = String> {
    [("", r#"{"a":0},"#, "0"), ("", r#""","#, "0"), ("\"", "\u{7f}", "\"")].into_iter().map(
        move |(first, item, last)| {
            let body = format!(
                r#"{{"{field}":[{first}{}{last}],"by":null}}"#,
                item.repeat((size - 64) / item.len())
            );
            let padding = " ".repeat(size - body.len());
            body + &padding
        },
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_refuses_its_largest_malformed_body_and_a_larger_one() {
    let dir = tempfile::tempdir().unwrap();
    let login = format!(
        "\n[[api.tokens]]\nname = 'edge'\nrole = 'authorizer'\nsha256 = '{}'\n",
        TokenDigest::of(AUTHORIZER)
    );
    let cluster =
        GeneratedCluster::lay_out(&tests::muster(), dir.path(), "--devices 5 --heartbeats 5", |text| {
            text + &login
        })
        .unwrap();
    let mut node = cluster.start(&tests::muster(), Duration::from_mins(2)).await.unwrap();
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let used_kib: usize =
        status.split_once("VmData:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap();
    let cap = [format!("--pid={}", node.pid()), format!("--data={}", (used_kib << 10) + 10 * LIMITS[2])];
    assert!(Command::new("prlimit").args(cap).status().unwrap().success());

    let read = |name| std::fs::read_to_string(cluster.context_file.with_file_name(name)).unwrap();
    let context: Value = serde_json::from_str(&read("context.json")).unwrap();
    let url = context["apis"][0].as_str().unwrap();
    let authority = reqwest::Certificate::from_pem(read("ca.pem").as_bytes()).unwrap();
    let http = reqwest::Client::builder()
        .tls_backend_rustls()
        .tls_certs_only([authority])
        .no_proxy()
        .http1_only()
        .build()
        .unwrap();
    let admin = read("operator.token");
    let get = async |path| http.get(format!("{url}{path}")).bearer_auth(admin.trim()).send().await.unwrap();
    let has_billing = async || {
        Ok((get("/v1/status").await.json::<Value>().await?["level_in_force"].as_u64() >= Some(13))
            .then_some(()))
    };
    ops_demo::wait::answer("the feature level", Duration::from_mins(2), has_billing).await.unwrap();
    let document: Value = get("/v1/openapi.json").await.json().await.unwrap();
    let mut routes = 0;
    for (path, operations) in document["paths"].as_object().unwrap() {
        let Some(schema) =
            operations["post"]["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str()
        else {
            continue;
        };
        let mut fields =
            document.pointer(&schema[1..]).unwrap()["properties"].as_object().into_iter().flatten();
        let field = fields.find(|(_, field)| field["type"] == "array").map_or("reason", |(name, _)| name);
        let is_report = ["/v1/authorizer/usage", "/v1/authorizer/status"].contains(&path.as_str());
        let post = async |body: String| {
            let request = http.post(format!("{url}{}", path_with_id(path, &operations["post"])));
            let response = request
                .bearer_auth(if is_report { AUTHORIZER } else { admin.trim() })
                .body(body)
                .send()
                .await;
            let response = response.unwrap_or_else(|error| panic!("{path}: {error:?}\n{}", node.log()));
            (response.status().as_u16(), response.json::<Value>().await.unwrap())
        };
        let mut limits = LIMITS.into_iter();
        let limit = loop {
            let size = limits.next().unwrap_or_else(|| panic!("{path} has no body limit"));
            if post(",".repeat(size + 1)).await.0 == 413 {
                break size;
            }
        };
        for body in bodies(field, limit) {
            let (status, refusal) = post(body).await;
            assert_eq!(status, 422, "{path}: {}", refusal["code"]);
            assert!(path != "/v2/payments" || refusal["rows"][0] == 0, "{refusal}");
        }
        routes += 1;
    }
    assert!(routes > 80, "{routes} routes");
    assert_eq!(get("/v1/devices").await.status(), 200);
    node.still_running().unwrap();
}

#[test]
fn a_large_file_that_is_not_a_list_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(
        muster(dir.path(), &["cluster", "init", "--dir", "c", "--nats", "nats://127.0.0.1:1"]).code,
        0
    );
    let header = "customer,plan,ends,device,label,code,reason\n";
    for (header, junk) in [("", "x\n"), ("", "x,"), (header, "x,x,x,x,x,x,x\n")] {
        std::fs::write(dir.path().join("junk"), header.to_owned() + &junk.repeat((20 << 20) / junk.len()))
            .unwrap();
        for command in [
            "license import --reason test",
            "device retire --yes --reason test --list",
            "device label --list",
            "code void --list",
        ] {
            let mut capped = Command::new("prlimit");
            // Each thread's stack counts toward the cap.
            capped.env("TOKIO_WORKER_THREADS", "2").arg(format!("--data={}", 160 << 20)).arg(tests::muster());
            capped.args(format!("--context c/context.json {command} junk").split(' '));
            let output = ran(capped.current_dir(dir.path()).output().unwrap());
            assert!(
                output.code == 2 && output.stderr.contains("junk"),
                "{command}, {junk:?}: {}",
                output.stderr
            );
        }
    }
}

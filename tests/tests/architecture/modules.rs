//! Which module of a crate may import which.

use super::*;

const PROJECTOR_LAYERS: &[&str] =
    &["parallel", "text", "vocabulary", "rules", "state", "apply", "history", "view"];

/// The top-level modules of a crate: each may import those before it.
const MODULES_IN_ORDER: [(&str, &[&str]); 7] = [
    ("authorizer", &["config", "decision", "cluster", "server"]),
    ("projector", PROJECTOR_LAYERS),
    (
        "nodes",
        &[
            "clock",
            "entropy",
            "reloadable",
            "dial",
            "rare_log",
            "connection_limiter",
            "crypto_engine",
            "tls",
            "certificate_ends",
            "feed",
            "config",
            "troubles",
            "storage",
            "telemetry",
            "clock_guard",
            "applied_tree",
            "shared_projector",
            "raft_types",
            "raft_format",
            "peers",
            "raft",
            "history",
            "proposer",
            "leader",
            "webhooks",
            "bus",
            "gate",
            "egress",
            "ingress",
            "api",
            "node",
        ],
    ),
    (
        "edge-agent",
        &[
            "machine",
            "platform",
            "hooks",
            "hardware_key",
            "license",
            "update",
            "access",
            "shell",
            "doctor",
            "cli",
        ],
    ),
    (
        "control",
        &[
            "tls",
            "random",
            "stop",
            "unfinished",
            "exit",
            "output",
            "unknown_kinds",
            "files",
            "times",
            "components",
            "context",
            "api",
            "listing",
            "nats",
            "offline",
            "cluster",
            "views",
            "top",
        ],
    ),
    ("ops", &["spent", "device_list", "scenarios", "honest_fleet", "ocsf", "rollouts", "console", "cli"]),
    (
        "testbed",
        &[
            "wait",
            "children",
            "ports",
            "programs",
            "factory",
            "generated",
            "cluster",
            "agents",
            "fleet",
            "service",
            "attacker",
            "redteam",
            "dev",
        ],
    ),
];

/// The modules of its own crate that a line names.
fn modules_named(line: &str) -> impl Iterator<Item = &str> {
    line.split("crate::").skip(1).map(|rest| {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        &rest[..end]
    })
}

#[test]
fn modules_import_in_one_direction() {
    let mut wrong = Vec::new();
    for (member, order) in MODULES_IN_ORDER {
        let dir = root().join(member).join("src");
        let position = |module: &str| order.iter().position(|name| *name == module);
        for path in sources_of(member).into_iter().filter(|path| !is_for_tests(path)) {
            let inside = path.strip_prefix(&dir).unwrap().with_extension("");
            let own = inside.iter().next().unwrap().to_str().unwrap();
            if ["lib", "main"].contains(&own) {
                continue;
            }
            let Some(at) = position(own) else {
                wrong.push(format!("{}: the order above has no `{own}`", shown(&path)));
                continue;
            };
            let text = std::fs::read_to_string(&path).unwrap();
            for (number, line) in code(&text) {
                let later =
                    modules_named(line).filter(|module| position(module).is_none_or(|there| there > at));
                wrong.extend(later.map(|module| {
                    format!("{}:{}: `{own}` imports `{module}`, which comes later", shown(&path), number + 1)
                }));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The code of one layer of the projector.
fn layer_of_projector(layer: &str) -> String {
    let dir = root().join("projector/src").join(layer);
    let paths =
        sources_of("projector").into_iter().filter(|path| path.starts_with(&dir) && !is_for_tests(path));
    let texts: Vec<_> = paths.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    texts.iter().flat_map(|text| code(text)).flat_map(|(_, line)| [line, "\n"]).collect()
}

/// A method needs no import, so a layer could call one that a higher layer adds to its types.
#[test]
fn no_layer_of_the_projector_calls_a_method_of_a_higher_one() {
    let mut below = String::new();
    for layer in PROJECTOR_LAYERS {
        let text = layer_of_projector(layer);
        for block in text.split("\nimpl ").skip(1).filter_map(|rest| rest.split("\n}").next()) {
            let of = block.split([' ', '<']).next().unwrap();
            let is_lower_type =
                [" {", "<", "("].iter().any(|end| below.contains(&format!("struct {of}{end}")));
            let methods = block.split(" fn ").skip(1).filter_map(|rest| rest.split(['(', '<']).next());
            for method in methods.filter(|_| is_lower_type) {
                let is_called =
                    below.contains(&format!(".{method}(")) && !below.contains(&format!("fn {method}("));
                assert!(!is_called, "`{of}::{method}` of `{layer}` is called below it");
            }
        }
        below += &text;
    }
}

/// Otherwise a new field in an answer would change snapshots and digests.
#[test]
fn no_type_of_the_state_is_part_of_an_answer() {
    let state = layer_of_projector("state");
    assert!(state.contains("struct State {") && !state.contains("ToSchema"));
}

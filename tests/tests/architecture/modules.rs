//! Which module of a crate may import which.

use super::*;
use std::collections::BTreeMap;

const PROJECTOR_LAYERS: &[&str] =
    &["features", "parallel", "text", "vocabulary", "rules", "state", "apply", "history", "view"];

/// The top-level modules of a crate: each may import those before it.
const MODULES_IN_ORDER: [(&str, &[&str]); 8] = [
    ("authorizer", &["config", "decision", "cluster", "server"]),
    ("projector", PROJECTOR_LAYERS),
    (
        "nodes",
        &[
            "supervisor",
            "dial",
            "rare_log",
            "connection_limiter",
            "tls",
            "certificate_ends",
            "feed",
            "config",
            "health_board",
            "authorizers",
            "telemetry",
            "network_databases",
            "clock_guard",
            "applied_tree",
            "state_digests",
            "shared_projector",
            "fence",
            "raft_types",
            "raft_format",
            "peers",
            "raft",
            "history",
            "proposer",
            "leader",
            "webhooks",
            "bus",
            "auth_callout",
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
            "net",
            "hooks",
            "hardware_key",
            "license",
            "update",
            "access",
            "local_proxy",
            "shell",
            "doctor",
            "cli",
        ],
    ),
    (
        "ops/present",
        &[
            "stop",
            "unfinished",
            "interrupt",
            "spent",
            "exit_code",
            "output",
            "progress",
            "dirs",
            "times",
            "moment",
            "components",
            "device_list",
            "rules",
            "impact",
            "honest_fleet",
            "ocsf",
            "uploads",
            "listing",
            "rollouts",
            "views",
            "top",
        ],
    ),
    ("ops/install", &["config", "nats", "cluster", "host", "enrollment"]),
    (
        "ops/demo",
        &[
            "wait", "children", "ports", "programs", "factory", "cluster", "agents", "fleet", "service",
            "attacker", "dev",
        ],
    ),
    ("tests/lab", &["built", "auth_callout", "generated", "simulated", "redteam", "bin"]),
];

/// The identifier at the start of `path`.
fn first_segment(path: &str) -> &str {
    let path = path.trim_start();
    let end = path.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(path.len());
    &path[..end]
}

/// The modules of its own crate that a line names.
fn modules_named(line: &str) -> impl Iterator<Item = &str> {
    line.split("crate::").skip(1).map(first_segment)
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

/// Maps each module to the sibling modules that it imports.
type ImportGraph = BTreeMap<String, BTreeSet<String>>;

/// The first segment of a path such as `a::b`, or of each path in a group such as `{a, b::{c, d}}`.
fn first_segments(paths: &str) -> Vec<&str> {
    let Some(group) = paths.strip_prefix('{') else { return vec![first_segment(paths)] };
    let (mut segments, mut nesting) = (vec![first_segment(group)], 0);
    for (at, character) in group.char_indices() {
        match character {
            '{' => nesting += 1,
            '}' if nesting == 0 => break,
            '}' => nesting -= 1,
            ',' if nesting == 0 => segments.push(first_segment(&group[at + 1..])),
            _ => {}
        }
    }
    segments.retain(|segment| !segment.is_empty());
    segments
}

/// The items of `cli::<group>` that `source` refers to, for a module that is `depth` levels below the group.
fn cli_items_named<'a>(source: &'a str, group: &str, depth: usize) -> BTreeSet<&'a str> {
    let mut items = BTreeSet::new();
    for prefix in [format!("crate::cli::{group}::"), "super::".repeat(depth)] {
        for (at, _) in source.match_indices(prefix.as_str()) {
            if !source[..at].ends_with("::") {
                items.extend(first_segments(&source[at + prefix.len()..]));
            }
        }
    }
    items
}

/// The imports among the top-level modules of `cli::<group>`. Imports of a submodule count for its parent.
fn cli_import_graph(group: &str) -> ImportGraph {
    let dir = root().join("ops/src/cli").join(group);
    let mut graph = ImportGraph::new();
    for path in sources_of("ops") {
        let Ok(inside) = path.strip_prefix(&dir) else { continue };
        let inside = inside.with_extension("");
        let segments: Vec<_> =
            inside.iter().map(|part| part.to_str().unwrap()).filter(|part| *part != "mod").collect();
        if segments.is_empty() || is_for_tests(&inside) {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let source: String = code(&text).flat_map(|(_, line)| [line, "\n"]).collect();
        assert!(group == "commands" || !source.contains("commands::"), "{} imports a command", shown(&path));
        let items = cli_items_named(&source, group, segments.len());
        graph.entry(segments[0].to_owned()).or_default().extend(items.into_iter().map(str::to_owned));
    }
    let modules: BTreeSet<String> = graph.keys().cloned().collect();
    for (module, imports) in &mut graph {
        imports.retain(|import| import != module && modules.contains(import));
    }
    graph
}

/// One cycle of the graph, written as `a -> b -> a`.
fn find_cycle(mut graph: ImportGraph) -> Option<String> {
    // A module that imports nothing is in no cycle. After all of those are removed, every walk runs into a cycle.
    while let Some(leaf) = graph.keys().find(|module| graph[*module].is_empty()).cloned() {
        graph.remove(&leaf);
        for imports in graph.values_mut() {
            imports.remove(&leaf);
        }
    }
    let mut module = graph.keys().next()?.as_str();
    let mut walk: Vec<&str> = Vec::new();
    while !walk.contains(&module) {
        walk.push(module);
        module = graph[module].first().unwrap().as_str();
    }
    let start = walk.iter().position(|visited| *visited == module).unwrap();
    Some(format!("{} -> {module}", walk[start..].join(" -> ")))
}

#[test]
fn cli_modules_have_no_import_cycles() {
    let graphs = ["shared", "commands"].map(cli_import_graph);
    assert!(graphs[0]["answer"].contains("options"), "an import was not found");
    assert!(graphs[1].contains_key("device"), "a command was not found");
    if let Some(cycle) = graphs.into_iter().find_map(find_cycle) {
        panic!("import cycle in ops/src/cli: {cycle}. Move the shared code into a module of its own");
    }
}

#[test]
fn the_cli_check_reads_relative_paths_and_groups() {
    let source =
        "use super::a;\nuse super::super::b::x;\nuse crate::cli::shared::{\n    c::{y, z},\n    d,\n};";
    assert_eq!(cli_items_named(source, "shared", 2), BTreeSet::from(["b", "c", "d"]));
    assert_eq!(cli_items_named("use super::{a, b::x};", "shared", 1), BTreeSet::from(["a", "b"]));
}

#[test]
fn the_cli_check_names_only_the_modules_of_a_cycle() {
    let mut graph = ImportGraph::from([("d".to_owned(), BTreeSet::new())]);
    for (module, import) in [("a", "b"), ("b", "c"), ("c", "d")] {
        graph.entry(module.to_owned()).or_default().insert(import.to_owned());
    }
    assert_eq!(find_cycle(graph.clone()), None);
    graph.get_mut("c").unwrap().insert("b".to_owned());
    assert_eq!(find_cycle(graph).as_deref(), Some("b -> c -> b"));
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

/// Otherwise, adding a field to an API response would change snapshots and digests.
#[test]
fn no_state_type_is_part_of_an_api_response() {
    let state = layer_of_projector("state");
    assert!(state.contains("struct State {") && !state.contains("ToSchema"));
}

//! Enforces the code structure: allowed imports between crates and modules, purity, where versions are declared, and
//! file length.

#![allow(clippy::unwrap_used, reason = "a check that meets an error has failed")]

mod levels;
mod links;
mod lookups;
mod modules;
mod reference;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

const FILE_LINES_MAX: usize = 500;

/// Each crate, with the crates that it may import, directly or through each other. The order is that of the imports.
const CRATES: [(&str, &[&str]); 24] = [
    ("events", &[]),
    ("events/protocol", &["events"]),
    ("libs/fileio", &["events"]),
    ("projector/ledger", &[]),
    ("projector", &["events/protocol", "projector/ledger"]),
    ("tests/kit", &["projector"]),
    ("libs/platform", &["libs/fileio"]),
    ("edge-agent", &["events/protocol", "libs/fileio"]),
    ("provisioning", &["events/protocol", "libs/fileio"]),
    ("nodes/api", &["projector"]),
    ("nodes/storage", &["projector", "libs/platform"]),
    ("nodes/client", &["nodes/api", "libs/platform"]),
    ("nodes", &["nodes/api", "nodes/storage"]),
    ("authorizer", &["nodes/client"]),
    ("ops/simulation", &["nodes", "edge-agent"]),
    ("ops/present", &["nodes/client", "ops/simulation", "provisioning"]),
    ("ops/replay", &["ops/present"]),
    ("ops/console", &["ops/present"]),
    ("ops/install", &["ops/replay", "authorizer"]),
    ("ops/demo", &["ops/install"]),
    ("ops", &["ops/demo", "ops/console"]),
    ("tests/lab", &["ops/demo", "tests/kit"]),
    ("tests/bench", &["tests/lab"]),
    ("tests", &["ops", "tests/bench"]),
];

/// Dependencies that only the tests of a crate have, against the order above.
const FOR_TESTS: [(&str, &str); 2] = [("events", "events/protocol"), ("ops", "tests/lab")];

fn members() -> impl Iterator<Item = &'static str> {
    CRATES.into_iter().map(|(member, _)| member)
}

fn may_import(member: &str, imported: &str) -> bool {
    let (_, below) = CRATES.into_iter().find(|(name, _)| *name == member).unwrap();
    below.iter().any(|next| *next == imported || may_import(next, imported))
}

/// The directory of a dependency, if it is in this workspace.
fn member_named(dependency: &str) -> Option<String> {
    Some(manifest(".")["workspace"]["dependencies"][dependency].get("path")?.as_str()?.to_owned())
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn manifest(member: &str) -> toml::Table {
    let path = root().join(member).join("Cargo.toml");
    std::fs::read_to_string(&path).unwrap().parse().unwrap()
}

/// (section, dependency, its specification) of every dependency that a manifest names.
fn dependencies(manifest: &toml::Table) -> Vec<(String, String, toml::Value)> {
    let mut found = Vec::new();
    let targets = manifest.get("target").and_then(toml::Value::as_table);
    let tables = std::iter::once(manifest)
        .chain(targets.into_iter().flat_map(|t| t.values()).filter_map(toml::Value::as_table));
    for table in tables {
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let entries = table.get(section).and_then(toml::Value::as_table);
            for (name, specification) in entries.into_iter().flatten() {
                found.push((section.to_owned(), name.clone(), specification.clone()));
            }
        }
    }
    found
}

/// All source files of the repository, excluding build output, downloads and runtime data.
fn files() -> Vec<PathBuf> {
    fn walk(dir: &Path, found: &mut Vec<PathBuf>) {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            // `.git` is a file in a worktree.
            if ["target", ".git", ".local", ".dev"].contains(&name.as_str()) {
                continue;
            }
            if path.is_dir() {
                walk(&path, found);
            } else {
                found.push(path);
            }
        }
    }
    let mut found = Vec::new();
    walk(&root(), &mut found);
    found
}

fn sources_of(member: &str) -> Vec<PathBuf> {
    let dir = root().join(member).join("src");
    files()
        .into_iter()
        .filter(|path| path.starts_with(&dir) && path.extension() == Some("rs".as_ref()))
        .collect()
}

/// Modules that are compiled for tests only.
fn is_for_tests(path: &Path) -> bool {
    path.components()
        .any(|part| ["tests", "tests.rs", "fixtures.rs"].iter().any(|name| part.as_os_str() == *name))
}

/// The lines that are compiled into a program, with their indices. Excludes comments and everything from the tests
/// onward.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let begins_tests =
        |line: &str| ["mod tests {", "mod fixtures {", "mod strategies {"].iter().any(|m| line.ends_with(m));
    let lines = text.lines().enumerate().take_while(move |(_, line)| !begins_tests(line));
    lines.filter(|(_, line)| !line.trim_start().starts_with("//"))
}

fn shown(path: &Path) -> String {
    path.strip_prefix(root()).unwrap().display().to_string()
}

#[test]
fn the_workspace_has_these_crates_and_no_others() {
    let workspace: toml::Table = std::fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    let members = workspace["workspace"]["members"].as_array().unwrap();
    let members: BTreeSet<_> = members.iter().map(|m| m.as_str().unwrap()).collect();
    assert_eq!(members, self::members().collect());
}

#[test]
fn crates_import_in_one_direction() {
    let mut wrong = Vec::new();
    for member in members() {
        for (section, name, _) in dependencies(&manifest(member)) {
            let Some(imported) = member_named(&name) else { continue };
            let is_for_tests = imported == "tests/kit" || FOR_TESTS.contains(&(member, &imported));
            if !(may_import(member, &imported) || section == "dev-dependencies" && is_for_tests) {
                wrong.push(format!("{member} [{section}] imports {name}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_version_is_required_in_the_workspace_and_allows_patch_releases() {
    let mut wrong = Vec::new();
    for member in members() {
        for (section, name, specification) in dependencies(&manifest(member)) {
            let inherited = specification.get("workspace").and_then(toml::Value::as_bool) == Some(true);
            if !inherited || specification.get("version").is_some() {
                wrong.push(format!("{member} [{section}] {name} does not say `workspace = true`"));
            }
        }
    }
    let workspace: toml::Table = std::fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    for (name, specification) in workspace["workspace"]["dependencies"].as_table().unwrap() {
        let version =
            specification.as_str().or_else(|| specification.get("version").and_then(toml::Value::as_str));
        match version {
            Some(version) if version.starts_with(|first: char| first.is_ascii_digit()) => {}
            None if member_named(name).is_some() => {}
            other => wrong.push(format!("{name} has no ordinary requirement: {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn pure_crates_depend_on_no_runtime_or_network() {
    const IMPURE: [&str; 12] = [
        "tokio",
        "async-std",
        "smol",
        "mio",
        "socket2",
        "hyper",
        "reqwest",
        "async-nats",
        "openraft",
        "chrono",
        "tempfile",
        "futures",
    ];
    for member in ["events", "protocol", "projector"] {
        let arguments = ["tree", "--locked", "--package", member, "--edges", "normal", "--prefix", "none"];
        let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let tree = String::from_utf8(output.stdout).unwrap();
        let below: BTreeSet<_> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
        assert!(below.contains("rkyv"), "the tree was read:\n{tree}");
        let found: Vec<_> = IMPURE.iter().filter(|name| below.contains(*name)).collect();
        assert!(found.is_empty(), "{member} depends on {found:?}");
    }
}

#[test]
fn pure_crates_use_no_clock_file_network_or_entropy() {
    const IMPURE: [&str; 11] = [
        "std::fs",
        "std::net",
        "std::env",
        "std::thread",
        "std::process",
        "SystemTime",
        "Instant::now",
        "HashMap",
        "HashSet",
        "getrandom",
        "OsRng",
    ];
    let mut wrong = Vec::new();
    for path in ["events", "events/protocol", "projector", "projector/ledger"]
        .into_iter()
        .flat_map(sources_of)
        .filter(|path| !is_for_tests(path))
    {
        let text = std::fs::read_to_string(&path).unwrap();
        for (number, line) in code(&text) {
            if let Some(what) = IMPURE.iter().find(|what| line.contains(**what)) {
                wrong.push(format!("{}:{} names {what}", shown(&path), number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_source_file_is_longer_than_five_hundred_lines() {
    let mut wrong = Vec::new();
    for path in files().into_iter().filter(|path| path.extension() == Some("rs".as_ref())) {
        let lines = std::fs::read_to_string(&path).unwrap().lines().count();
        // A table is easier to read in one piece.
        if lines > FILE_LINES_MAX && !path.ends_with("nodes/api/src/endpoints.rs") {
            wrong.push(format!("{} has {lines} lines", shown(&path)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_file_contains_a_path_of_a_developer_machine() {
    let machine_paths =
        [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/"), concat!("/Us", "ers/")];
    let mut wrong = Vec::new();
    for path in files() {
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        for (number, line) in text.lines().enumerate() {
            if machine_paths.iter().any(|machine| line.contains(machine)) {
                wrong.push(format!("{}:{}: {line}", shown(&path), number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_source_file_has_unfinished_work_markers() {
    let marks = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X:"), concat!("HA", "CK:")];
    let mut wrong = Vec::new();
    for path in files().into_iter().filter(|path| path.extension() == Some("rs".as_ref())) {
        let text = std::fs::read_to_string(&path).unwrap();
        for (number, line) in text.lines().enumerate() {
            if marks.iter().any(|mark| line.contains(mark)) {
                wrong.push(format!("{}:{}: {line}", shown(&path), number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_test_reports_its_skip_instead_of_printing_it() {
    let sources = files().into_iter().filter(|path| path.extension() == Some("rs".as_ref()));
    let prints = |path: &PathBuf| {
        std::fs::read_to_string(path).unwrap().to_lowercase().contains(concat!("ln!(\"", "skip"))
    };
    assert_eq!(Vec::from_iter(sources.filter(prints)), [] as [PathBuf; 0], "use `testkit::skip`");
}

/// The number of protocol rules in docs/internals/protocol.md. Each has a test named after its number.
const PROTOCOL_RULES: u32 = 25;

#[test]
fn every_rule_of_the_protocol_has_a_test_named_after_it() {
    let sources = files().into_iter().filter(|path| path.extension() == Some("rs".as_ref()));
    let all: String = sources.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let untested: Vec<_> =
        (1..=PROTOCOL_RULES).filter(|rule| !all.contains(&format!("fn rule_{rule}_"))).collect();
    assert!(untested.is_empty(), "rules without a test named rule_<number>_…: {untested:?}");
}

/// Packages that users install have the name of their program.
fn package(member: &str) -> &str {
    match member {
        "ops" => "muster",
        "edge-agent" => "muster-agent",
        other => other,
    }
}

/// The packages that are linked into a program of `member` on this platform.
fn linked_into(member: &str) -> String {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--offline",
            "--edges",
            "normal,build",
            "--prefix",
            "none",
            "--package",
            package(member),
        ])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_authorizer_links_neither_the_server_nor_the_command_line() {
    let [authorizer, command_line] = ["authorizer", "ops"].map(linked_into);
    for package in
        ["nodes", "nodes-storage", "ops-present", "provisioning", "openraft", "tonic", "parquet", "ratatui"]
    {
        let is_in = |tree: &str| tree.lines().any(|line| line.split(' ').next() == Some(package));
        assert!(is_in(&command_line), "`muster` links {package}, or this check sees nothing");
        assert!(!is_in(&authorizer), "the authorizer links {package}");
    }
}

#[test]
fn customers_install_no_test_code() {
    let is_test_code =
        |line: &str| ["testkit ", "muster-lab ", "muster-bench "].iter().any(|name| line.starts_with(name));
    assert!(linked_into("tests").lines().any(is_test_code), "the tests link it, or this check sees nothing");
    for member in ["ops", "edge-agent"] {
        assert_eq!(linked_into(member).lines().find(|line| is_test_code(line)), None);
    }
}

#[test]
fn the_agent_stays_on_pure_rust_arithmetic() {
    let has_aws_lc = |member| linked_into(member).lines().any(|line| line.starts_with("aws-lc"));
    assert!(has_aws_lc("nodes"), "nodes link it, or this check sees nothing");
    for member in ["events", "projector", "edge-agent", "provisioning"] {
        assert!(!has_aws_lc(member), "{member} must not link aws-lc");
    }
}

#[test]
fn only_tasks_for_one_connection_or_request_bypass_the_supervisor() {
    let allowed = [
        ("nodes/src/supervisor.rs", 1),
        ("nodes/src/api/log/live.rs", 1),
        ("nodes/src/api/http/unread_body.rs", 1),
        ("nodes/src/bus/relay.rs", 1),
        ("nodes/src/leader/transfer.rs", 1),
        ("nodes/src/peers/client.rs", 1),
        ("nodes/src/peers/line.rs", 1),
        ("nodes/src/peers/server.rs", 2),
        ("nodes/src/peers/watch.rs", 1),
    ];
    for path in sources_of("nodes").into_iter().filter(|path| !is_for_tests(path)) {
        let text = std::fs::read_to_string(&path).unwrap();
        let spawns = code(&text).filter(|(_, line)| line.contains("::spawn(")).count();
        let expected = allowed.iter().find(|(file, _)| *file == shown(&path)).map_or(0, |(_, count)| *count);
        assert_eq!(spawns, expected, "{}: start a long-lived task with `Supervisor::spawn`", shown(&path));
    }
}

#[test]
fn no_client_spells_out_a_route() {
    let sources = members()
        .filter(|member| may_import(member, "nodes/client") && !["tests", "tests/bench"].contains(member))
        .chain(["nodes/client"])
        .flat_map(sources_of);
    for path in sources.filter(|path| !is_for_tests(path)) {
        let text = std::fs::read_to_string(&path).unwrap();
        let route = code(&text).find(|(_, line)| line.contains("\"/v1/") || line.contains("\"/v2/"));
        assert_eq!(route, None, "{}: use nodes_api::endpoints", shown(&path));
    }
}

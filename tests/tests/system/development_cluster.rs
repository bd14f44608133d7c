//! `muster dev`: its suggested commands work, and it never leaves a process behind, whatever ends it.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_mins(1);

/// Starts `muster dev` in `dir/run` and waits until it says that the cluster is up.
fn up(dir: &Path) -> Child {
    up_with(dir, &[])
}

/// The same with more arguments.
pub(crate) fn up_with(dir: &Path, more: &[&str]) -> Child {
    up_by(dir, &[&["--dir", "run"], more].concat())
}

fn up_by(dir: &Path, arguments: &[&str]) -> Child {
    up_with_hints(dir, arguments).0
}

/// Also returns the lines that suggest commands.
fn up_with_hints(dir: &Path, arguments: &[&str]) -> (Child, Vec<String>) {
    let programs = tests::programs();
    let mut command = Command::new(programs.muster);
    command.args(["dev", "--devices", "10"]).args(arguments).current_dir(dir);
    command.env("MUSTER_NATS_SERVER", programs.nats_server);
    wait_until_up(command)
}

fn wait_until_up(mut command: Command) -> (Child, Vec<String>) {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let up = lines.by_ref().map_while(Result::ok).any(|line| line.starts_with("The cluster is up"));
    assert!(up, "muster dev ended before its cluster was up");
    let hints = lines.by_ref().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    // Drain the pipe, because the child keeps writing to it.
    std::thread::spawn(move || lines.for_each(drop));
    (child, hints)
}

/// Processes that name `dir` on their command line.
fn processes_of(dir: &Path) -> Vec<String> {
    let dir = dir.canonicalize().unwrap().display().to_string();
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().filter_map(Result::ok) {
        let Ok(line) = std::fs::read(entry.path().join("cmdline")) else { continue };
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        if line.contains(&dir) {
            found.push(line);
        }
    }
    found
}

fn wait_until_gone(dir: &Path) {
    let deadline = Instant::now() + PATIENCE;
    while !processes_of(dir).is_empty() {
        assert!(Instant::now() < deadline, "left behind: {:#?}", processes_of(dir));
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_killed_development_cluster_leaves_no_process_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut child = up(dir.path());
    // nats-server, three nodes, three agents, the authorizer.
    assert_eq!(processes_of(dir.path()).len(), 8, "{:#?}", processes_of(dir.path()));
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until_gone(dir.path());
}

#[test]
fn commands_keep_using_the_first_development_cluster_when_a_second_starts_in_the_same_folder() {
    let dir = tempfile::tempdir().unwrap();
    let cluster =
        || crate::support::muster_json(dir.path(), &["status"])["nodes"][0]["status"]["cluster"].clone();
    let mut first = up_by(dir.path(), &["--nodes", "1"]);
    let of_first = cluster();
    let issues = crate::support::muster_json(dir.path(), &["status"])["troubles"].to_string();
    assert!(!issues.contains(nodes_api::health_issues::NO_BACKUP.code), "{issues}");
    let mut second = up_by(dir.path(), &["--nodes", "1"]);
    assert_eq!(cluster(), of_first);
    for child in [&mut first, &mut second] {
        child.kill().unwrap();
        child.wait().unwrap();
    }
    wait_until_gone(dir.path());
    let mut third = up_by(dir.path(), &["--nodes", "1"]);
    assert_ne!(cluster(), of_first);
    third.kill().unwrap();
    third.wait().unwrap();
    wait_until_gone(dir.path());
}

#[test]
fn an_interrupted_development_cluster_shuts_down_cleanly_and_its_logs_are_intact() {
    let dir = tempfile::tempdir().unwrap();
    let mut child = up(dir.path());
    let interrupted = Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(interrupted.success());
    assert!(child.wait().unwrap().success());
    wait_until_gone(dir.path());
    for node in 1..=3 {
        let data = format!("run/cluster/nodes/{node}/data");
        let verify = ["log", "verify", "--data", &data, "--context", "run/context.json"];
        let report = crate::support::muster_json(dir.path(), &verify);
        assert_eq!((&report["ok"], &report["torn_tail_bytes"]), (&true.into(), &0.into()), "{report}");
    }
}

#[test]
fn the_suggested_commands_call_the_demo_service_and_show_a_revocation() {
    let dir = tempfile::tempdir().unwrap();
    // This path needs quotes in a shell.
    let (mut child, hints) = up_with_hints(dir.path(), &["--nodes", "1", "--dir", "Kim's run"]);
    let about_service = hints.iter().skip_while(|line| !line.contains("demo service"));
    let commands = about_service.filter(|line| line.starts_with("  ") && !line.contains("--once"));
    let script = commands.fold("set -e".to_owned(), |script, line| format!("{script}\n{line}"));
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).current_dir(dir.path()).env("XDG_RUNTIME_DIR", dir.path());
    let ran = crate::support::ran(shell.output().unwrap());
    assert!(Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success());
    assert!(child.wait().unwrap().success());

    assert_eq!(ran.code, 0, "{script}\n{}{}", ran.stdout, ran.stderr);
    let statuses: Vec<_> = ran.stdout.split("HTTP/1.1 ").skip(1).map(|response| &response[..3]).collect();
    assert_eq!(statuses, ["401", "200", "403"], "{}", ran.stdout);
    assert!(
        ran.stdout.contains("serves /live to dev_") && ran.stdout.contains("muster-reason: revoked"),
        "{}",
        ran.stdout
    );
}

#[test]
fn the_demo_needs_only_one_binary_and_ends_with_the_owner_playing() {
    let dir = tempfile::tempdir().unwrap();
    let (programs, alone) = (tests::programs(), dir.path().join("muster"));
    std::fs::copy(&programs.muster, &alone).unwrap();
    let mut command = Command::new(alone);
    command
        .args(["dev", "--demo", "--devices", "10", "--nodes", "1", "--dir", "run"])
        .current_dir(dir.path());
    command.env("PATH", "").env("MUSTER_NATS_SERVER", programs.nats_server);
    command.stderr(Stdio::piped());
    let (mut child, hints) = wait_until_up(command);
    let mut story = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    let ending = story.find(|line| line.contains("done:") || line.contains("FAILED"));
    let show = |line: &str| {
        let arguments: Vec<_> = line.split(' ').chain(["--context", "run/context.json"]).collect();
        crate::support::muster(dir.path(), &arguments).stdout
    };
    let (order, label, flags, cases) =
        (show("find order-1001"), show("find SN-0007"), show("flag list"), show("case list --json"));
    let (plans, customer, rollouts) =
        (show("plan list"), show("find ada@example.com"), show("rollout status"));
    let overview: serde_json::Value = serde_json::from_str(&show("status --watch --json")).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until_gone(dir.path());

    assert!(ending.as_ref().is_some_and(|line| line.contains("done:")), "{ending:?}");
    assert_eq!(overview["legitimacy"]["restricted"].as_u64().unwrap_or(0), 0, "{overview}");
    assert!(plans.contains("premium") && customer.contains("lic_"), "{plans}\n{customer}");
    assert!(rollouts.contains("rol_"), "{rollouts}");
    assert!(hints.iter().any(|line| line.contains("run/muster-agent --config")), "{hints:#?}");
    assert!(order.contains("order 1001") && label.contains("SN 0007"), "{order}\n{label}");
    assert!(flags.contains("clone") && cases.contains("clone"), "{flags}\n{cases}");
}

/// Presses keys on a TTY of 80×24, each time after waiting for a text. Exits with the command's status.
const ON_A_TTY: &str = r#"
import fcntl, os, pty, signal, struct, sys, termios
pid, tty = pty.fork()
if pid == 0:
    os.execv(sys.argv[1], sys.argv[1:])
signal.alarm(120)
fcntl.ioctl(tty, termios.TIOCSWINSZ, struct.pack("4H", 24, 80, 0, 0))
for text, keys in [(b"paying", b"\t"), (b"overview", b"\t"), (b"heartbeats/s", b"q"), (b"stopped", b"")]:
    seen = b""
    while text not in seen:
        seen += os.read(tty, 4096)
    os.write(tty, keys)
assert b"\x1b[?1049l" in seen.split(b"stopped")[0], "the last messages are on the normal screen"
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;

#[test]
fn tab_shows_each_page_of_the_demo_and_q_quits() {
    let dir = tempfile::tempdir().unwrap();
    let programs = tests::programs();
    let mut command = Command::new("python3");
    command.args(["-c", ON_A_TTY]).arg(programs.muster).current_dir(dir.path());
    command.args(["dev", "--demo", "--devices", "10", "--nodes", "1"]);
    command.env("TERM", "xterm").env("MUSTER_NATS_SERVER", programs.nats_server);
    assert!(command.status().unwrap().success());
    wait_until_gone(dir.path());
}

//! Tests that concurrent operators, and operators on a partitioned node, lose no changes and get the information that
//! they need.

use super::{CuttableCluster, DAY_MILLIS, OPERATORS, Operator, console, interrupted, text};
use crate::support::{muster, muster_json};
use std::fs::File;
use std::io::Write as _;
use std::os::fd::FromRawFd as _;
use std::process::Command;
use tests::wait::block_until;

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_operators_lose_no_change() {
    let office = CuttableCluster::open().await;
    let (kim, lee) = (office.operator("kim", &[1, 2, 3]), office.operator("lee", &[2, 3]));
    renewals_add_up(&kim, &lee);
    a_preview_is_shown_again(&kim, &lee);
    interrupted::each_command_says_how_to_go_on(&kim).await;
}

/// Each preview simulates a fleet, which is too slow to share the time limit of the test above.
#[tokio::test(flavor = "multi_thread")]
async fn an_edit_in_the_console_loses_no_concurrent_change() {
    let office = CuttableCluster::open().await;
    let (kim, lee) = (office.operator("kim", &[1, 2, 3]), office.operator("lee", &[2, 3]));
    kim.json(&format!("rule add {} --skip-tests", kim.rule_file("his")));
    let browser = console::Browser::behind_a_forwarded_port(&kim).await;
    browser.an_edit_does_not_undo_the_rules_of_another(&lee);
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_never_mistake_stale_state_for_current() {
    let mut office = CuttableCluster::open().await;
    let (kim, lee) = (office.operator("kim", &[1, 2, 3]), office.operator("lee", &[2, 3]));
    let browser = console::Browser::behind_a_forwarded_port(&kim).await;
    let device = text(&kim.json("license list")[0]["device"]);
    let is_restricted = |stdout: &str| stdout.contains(&device);
    let restricted = "device list --legitimacy restricted";
    office.cut_off(1);
    block_until("a leader", || lee.run(&format!("device restrict {device} --reason stolen")).code == 0);
    block_until("a node with a quorum", || {
        let ran = kim.run(restricted);
        assert!(is_restricted(&ran.stdout) || ran.stderr.contains("no node with a quorum"), "{}", ran.stdout);
        is_restricted(&ran.stdout) && ran.stderr.is_empty()
    });
    assert_eq!(kim.json("status --watch")["legitimacy"]["restricted"], 1);
    block_until("a current page", || is_restricted(&browser.get("/device?legitimacy=restricted")));

    [2, 3].iter().for_each(|node| office.links[&(OPERATORS, *node)].cut(true));
    let ran = kim.run(restricted);
    assert!(ran.code == 0 && !is_restricted(&ran.stdout), "{}{}", ran.stdout, ran.stderr);
    assert!(ran.stderr.contains("no node with a quorum") && ran.stderr.contains("s old"), "{}", ran.stderr);
    block_until("a page that says its age", || browser.get("/device").contains("may be missing changes"));
    let top = office.operator("alone", &[1]).json("status --watch");
    assert!(
        top["troubles"].as_array().unwrap().iter().any(|it| text(&it["what"]).contains("s old")),
        "{top}"
    );
    office.heal().await;
}

/// Runs each command in a thread of its own.
fn at_once<T: Send>(commands: impl Iterator<Item = impl FnOnce() -> T + Send>) -> Vec<T> {
    std::thread::scope(|scope| {
        let running: Vec<_> = commands.map(|command| scope.spawn(command)).collect();
        running.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

fn renewals_add_up(kim: &Operator, lee: &Operator) {
    let before = &kim.json("license list")[0];
    let license = &text(&before["license"]);
    let payments = [(kim, 30), (lee, 30), (kim, 30), (lee, 7), (kim, 90), (lee, 30)].into_iter().enumerate();
    let pay = |(number, (who, days)): (usize, (&Operator, u64))| {
        who.json(&format!("license pay {license} --reference {number} --credit {days}d --reason paid"))
    };
    let answers = at_once(payments.map(|payment| move || pay(payment)));
    assert!(answers.iter().all(|done| done["duplicate"] == false), "{answers:?}");
    let after = kim.json(&format!("license statement {license}"));
    assert_eq!(after["term"]["ends"], before["expires"].as_u64().unwrap() + 217 * DAY_MILLIS, "{after}");
}

fn a_preview_is_shown_again(kim: &Operator, lee: &Operator) {
    let hers = format!("policy adopt {} --reason tried --by lee --skip-tests", lee.policy_file("hers"));
    let shown = answer_twice(
        kim,
        &format!("policy adopt {} --reason tried --skip-tests", kim.policy_file("his")),
        "no",
        || {
            lee.json(&hers);
        },
    );
    assert!(shown.contains("for lee") && shown.contains("removed  hers"), "{shown}");
    assert!(kim.run("policy show").stdout.contains("[policy.hers]"));

    for name in ["his", "old"] {
        kim.json(&format!("rule add {} --skip-tests", kim.rule_file(name)));
    }
    let preview = lee.run(&format!("rule add {} --dry-run", lee.rule_file("hers"))).stdout;
    assert!(preview.contains("tested on history from") && !preview.contains("--dry-run"), "{preview}");
    let hers = format!("rule add {} --skip-tests", lee.rule_file("hers"));
    answer_twice(kim, "rule remove old", "yes", || {
        lee.json(&hers);
    });
    let in_force = kim.run("rule show").stdout;
    assert!(in_force.contains("[rule.hers]") && !in_force.contains("[rule.old]"), "{in_force}");
}

/// Runs a command in a pseudo-terminal. `meanwhile` runs before the first prompt is confirmed. Returns all output.
fn answer_twice(who: &Operator, line: &str, second: &str, meanwhile: impl FnOnce()) -> String {
    let ((mut keyboard, terminal), screen) = (terminal(), who.dir.join("screen"));
    let (mut command, file) = (Command::new(tests::muster()), File::create(&screen).unwrap());
    command.args(line.split(' ')).args(["--context", &who.context]).current_dir(&who.dir);
    let mut running = command.stdin(terminal).stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
    let shown = || std::fs::read_to_string(&screen).unwrap();
    let mut wait_for_question = |number: usize| {
        block_until("a question", || {
            assert!(running.try_wait().unwrap().is_none(), "it did not ask:\n{}", shown());
            shown().matches("[y/N]").count() == number
        });
    };
    wait_for_question(1);
    meanwhile();
    writeln!(keyboard, "yes").unwrap();
    wait_for_question(2);
    writeln!(keyboard, "{second}").unwrap();
    assert!(running.wait().unwrap().success(), "{}", shown());
    shown()
}

/// Both ends of a new pseudo-terminal.
#[allow(unsafe_code, reason = "openpty(3) has no safe form in std")]
fn terminal() -> (File, File) {
    use std::ptr::null_mut;
    let (mut keyboard, mut terminal) = (0, 0);
    // SAFETY: it writes two descriptors, which nobody else owns; name and settings may be null.
    unsafe {
        assert_eq!(
            libc::openpty(&raw mut keyboard, &raw mut terminal, null_mut(), null_mut(), null_mut()),
            0
        );
        (File::from_raw_fd(keyboard), File::from_raw_fd(terminal))
    }
}

#[test]
fn commands_that_change_one_file_concurrently_keep_each_others_changes() {
    let dir = tempfile::tempdir().unwrap();
    let done = |line: &str| muster_json(dir.path(), &line.split(' ').collect::<Vec<_>>());
    let all_done = |lines: Vec<String>| at_once(lines.into_iter().map(|line| move || done(&line)));
    done("source init --dir sources --region eu --listen 127.0.0.1:4222");
    all_done(
        (0..8).map(|shop| format!("source add shop-{shop} --token shop-{shop} --dir sources")).collect(),
    );
    assert_eq!(done("source list --dir sources").as_array().unwrap().len(), 8);

    done("cluster init --dir c --nodes 1 --nats nats://127.0.0.1:1");
    let purposes = ["device", "session", "segment"];
    all_done(
        purposes.map(|purpose| format!("keys stage --purpose {purpose} --keyring c/keyring.json")).to_vec(),
    );
    for purpose in purposes {
        let promoted =
            muster(dir.path(), &["keys", "promote", "--purpose", purpose, "--keyring", "c/keyring.json"]);
        assert_eq!(promoted.code, 0, "the staged key is lost: {}", promoted.stderr);
    }
}

//! Tests device lists as command input: they select the right devices, harmful actions need confirmation, and unknown
//! items create no log entry.

use crate::support::{CommandOutput, muster, muster_json};
use events::ids::DeviceId;
use serde_json::Value;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::FromRawFd as _;
use std::path::Path;
use std::process::Command;
use std::ptr::{null, null_mut};

/// Opens a pseudo-terminal and types `answer` into it. Returns the user's end and the program's end.
#[allow(unsafe_code, reason = "openpty has no safe form")]
fn terminal(answer: &str) -> (File, File) {
    let (mut keyboard, mut input) = (0, 0);
    // SAFETY: the two pointers are valid, the others may be null, and nothing else owns the two new descriptors.
    let (mut keyboard, input) = unsafe {
        assert_eq!(libc::openpty(&raw mut keyboard, &raw mut input, null_mut(), null(), null()), 0);
        (File::from_raw_fd(keyboard), File::from_raw_fd(input))
    };
    writeln!(keyboard, "{answer}").unwrap();
    (keyboard, input)
}

/// Runs `muster` with a terminal as its input, at which somebody types `answer`. Returns its exit code and stderr.
fn at_a_terminal(dir: &Path, arguments: &[&str], answer: &str) -> (Option<i32>, String) {
    let (_keyboard, input) = terminal(answer);
    let output =
        Command::new(tests::muster()).args(arguments).current_dir(dir).stdin(input).output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

/// The same, with its output on that terminal too. Returns its exit code and the screen, which must fit the terminal's buffer.
pub fn in_a_terminal(dir: &Path, arguments: &[&str], answer: &str) -> (Option<i32>, String) {
    const END: &str = "the command has ended";
    let (screen, mut own) = terminal(answer);
    let side = || own.try_clone().unwrap();
    let mut command = Command::new(tests::muster());
    let status =
        command.args(arguments).current_dir(dir).stdin(side()).stdout(side()).stderr(side()).status();
    writeln!(own, "{END}").unwrap();
    let lines = BufReader::new(screen).lines().map(Result::unwrap).take_while(|line| !line.ends_with(END));
    (status.unwrap().code(), lines.collect::<Vec<_>>().join("\n"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_changes_the_listed_devices_and_unknown_ones_leave_nothing_in_the_log() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let (stage, dir) = (&staged.stage, staged.dir.path());
    let context = stage.context_file.display().to_string();
    let context = ["--context", context.as_str()];
    let run = |arguments: &[&str]| -> CommandOutput { muster(dir, &[&context[..], arguments].concat()) };
    let save =
        |text: &str| provisioning::files::replace_secret(&dir.join("list.csv"), text.as_bytes()).unwrap();
    let ids: Vec<String> = stage.devices().map(|device| device.to_string()).collect();
    let is_revoked = |at: usize| {
        let shown = muster_json(dir, &[&context[..], &["device", "show", &ids[at]]].concat());
        shown["summary"]["legitimacy"] == "revoked"
    };

    let revoke = [&context[..], &["device", "revoke", "--list", "list.csv", "--reason", "stolen"]].concat();
    save(&format!("{},{}\n", ids[0], ids[1]));
    let two = muster(dir, &revoke);
    assert!(two.code == 2 && two.stderr.contains("line 1 contains several devices"), "{}", two.stderr);
    save(&format!(
        "ticket,replacement,device,note\n#4711,{},{},\"lost\nin May\"\n7,,{},\n",
        ids[0], ids[1], ids[2]
    ));
    let (code, asked) = at_a_terminal(dir, &revoke, "n");
    assert!(code == Some(1) && asked.contains("lists 2 devices"), "{asked}");
    assert_eq!([0, 1, 2].map(is_revoked), [false; 3]);
    assert_eq!(at_a_terminal(dir, &revoke, "y").0, Some(0));
    assert_eq!([0, 1, 2].map(is_revoked), [false, true, true]);
    for unasked in ["--yes", "--json"] {
        assert_eq!(at_a_terminal(dir, &[&revoke[..], &[unasked]].concat(), "n"), (Some(0), String::new()));
    }

    let strangers = (1..=1_200_u128).map(|number| DeviceId::from_bytes(number.to_be_bytes()));
    let rows: String = strangers.map(|device| format!("{device},SN 1\n")).collect();
    save(&format!("device,label\n{rows}"));
    let orders = run(&["device", "notify", "--list", "list.csv", "--reason", "unknown"]);
    assert!(orders.code == 4 && orders.stderr.contains("250 of 1,200 rows"), "{}", orders.stderr);
    let group = run(&["rollout", "group", "lab", "--add-file", "list.csv"]);
    assert!(group.code == 4 && group.stderr.contains("1200 of 1200 devices"), "{}", group.stderr);
    save(&format!("device,label\n{rows}{},SN 2\n{},{}\n", ids[3], ids[4], "x".repeat(65)));
    let labels = run(&["device", "label", "--list", "list.csv"]);
    let refused = "\nlines 2-1201: the device is unknown\nline 1203: it has more than 64 characters\n";
    assert!(
        labels.stdout.starts_with("1 label updated") && labels.stdout.ends_with(refused),
        "{}",
        labels.stdout
    );
    assert!(labels.code == 4 && labels.stderr.contains("of 1,202 rows"), "{}", labels.stderr);

    save(&format!("device,label\n{}", rows.replace("SN 1", "")));
    let (code, asked) =
        at_a_terminal(dir, &[&context[..], &["device", "label", "--list", "list.csv"]].concat(), "");
    assert!(code == Some(1) && asked.contains("Erase the labels of 1,200 units?"), "{asked}");

    let issue = ["code", "issue", "--count", "5000", "--out", "many.csv"];
    assert_eq!(muster_json(dir, &[&context[..], &issue[..]].concat())["count"], 5_000);
    let last = provisioning::codes::read_codes(&dir.join("many.csv")).unwrap().pop().unwrap();
    let rng = &mut platform::entropy::EntropyRng(&platform::entropy::OsEntropy);
    let stranger = events::license::code::ActivationCode::generate(rng);
    save(&format!("code,reference,reason\n{stranger},order 7,lost\n{last},order 7,lost\n"));
    for (verb, done) in [("reference", "1 reference updated"), ("void", "voided 1 code")] {
        let ran = run(&["code", verb, "--list", "list.csv"]);
        let names_it =
            ran.stdout.lines().any(|line| line.starts_with("line 2: ") && line.contains("unknown"));
        assert!(ran.code == 4 && ran.stdout.starts_with(done) && names_it, "{}{}", ran.stdout, ran.stderr);
    }

    let data =
        stage.cluster.data_directory(stage.cluster.ids().next().unwrap()).unwrap().display().to_string();
    let exported = run(&["replay", "export", "--data", &data]);
    let events: Vec<Value> =
        exported.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(events.iter().any(|event| event["kind"] == "UnitsLabelled"), "{}", exported.stderr);
    let declined = events.iter().find(|event| event["outcome"].as_str().unwrap().contains("unknown"));
    assert_eq!(declined, None);
}

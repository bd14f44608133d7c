//! Tests that an operator can restore service to many terminals with one command, and restrict the terminals in a list.

use crate::support::{CommandOutput, muster};
use serde_json::Value;
use tests::attacked::AttackedCluster;

#[tokio::test(flavor = "multi_thread")]
async fn one_command_undoes_automated_actions_on_many_devices_and_a_list_is_applied_in_bulk() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 60, 30).await.unwrap();
    let context = cluster.context_file.display().to_string();
    let run = |arguments: &[&str]| -> CommandOutput {
        muster(dir.path(), &[&["--context", &context], arguments].concat())
    };
    let count = |arguments: &[&str]| -> usize {
        let ran = run(&[arguments, &["--json"]].concat());
        serde_json::from_str::<Vec<Value>>(&ran.stdout).unwrap().len()
    };
    let restricted = || count(&["device", "list", "--legitimacy", "restricted"]);
    let taken = restricted();
    assert!(taken > 0);

    // The flags are more than an hour old, and the restrictions are new.
    let report = run(&["flag", "report", "--since", "30m"]).stdout;
    assert!(report.contains(&format!("restrict in {taken} cases")), "{report}");

    let of_clones = ["--kind", "clone", "--since", "1h"];
    assert_eq!(count(&[&["case", "list"], &of_clones[..]].concat()), taken);
    assert_eq!(count(&["case", "list", "--policy", "another"]), 0);
    assert_eq!(["clone", "another"].map(|rule| count(&["case", "list", "--rule", rule])), [taken, 0]);
    let nothing_named = run(&["case", "decide", "--reverse", "--reason", "a wrong rule"]);
    assert!(nothing_named.code == 2 && nothing_named.stderr.contains("--kind"), "{}", nothing_named.stderr);
    let reverse = ["case", "decide", "--reverse", "--reason", "a wrong rule"];
    let reversed = run(&[&reverse[..], &of_clones[..]].concat());
    assert!(reversed.stdout.starts_with(&format!("{taken} cases reversed")), "{}", reversed.stdout);
    assert_eq!((reversed.code, restricted()), (0, 0));
    let again = run(&[&reverse[..], &of_clones[..]].concat());
    assert_eq!((again.code, again.stdout.as_str()), (0, "no matching case is awaiting a decision\n"));

    let open = count(&["flag", "list", "--rule", "clone"]);
    let clear = ["flag", "clear", "--rule", "clone", "--reason", "a wrong rule"];
    let cleared = run(&clear);
    assert_eq!((cleared.code, cleared.stdout), (0, format!("{open} flags cleared\n")), "{}", cleared.stderr);
    assert_eq!(run(&clear).stdout, "there is no such open flag\n");

    let devices = run(&["device", "list", "--limit", "20"]).stdout;
    assert!(
        devices.ends_with("20 devices; there may be more, but --limit ends the list here\n"),
        "{devices}"
    );
    std::fs::write(dir.path().join("stolen.txt"), devices.lines().collect::<Vec<_>>().join("\r\n")).unwrap();
    let list = ["--list", "stolen.txt", "--reason", "a stolen truck"];
    let ordered = run(&[&["device", "restrict"], &list[..]].concat());
    assert_eq!(
        (ordered.code, ordered.stdout.as_str()),
        (0, "restrict issued for 20 devices\n"),
        "{}",
        ordered.stderr
    );
    assert_eq!(restricted(), 20);
    let back = run(&[&["device", "reinstate"], &list[..]].concat());
    assert_eq!((back.code, restricted()), (0, 0), "{}", back.stderr);
    let again = run(&[&["device", "reinstate"], &list[..]].concat());
    let unchanged = "reinstate was already applied to 20 devices, so nothing changed\n";
    assert_eq!((again.code, again.stdout.as_str()), (0, unchanged), "{}", again.stderr);

    let report = run(&["flag", "report"]).stdout;
    for line in [
        "found         clone: 30 flags on 30 devices, ".to_owned(),
        format!("  automation  restrict in {taken} cases: 0 in force, {taken} reversed by operators"),
        "command       restrict for 20 devices, ".to_owned(),
    ] {
        assert!(report.contains(&line), "{line}\n{report}");
    }

    // Two lists with one reason, from cron, where USER is empty.
    let ids: Vec<_> = devices.split_whitespace().filter(|word| word.starts_with("dev_")).collect();
    for list in ids.chunks(6).take(2) {
        std::fs::write(dir.path().join("list.txt"), list.join("\n")).unwrap();
        let mut revoke = std::process::Command::new(tests::muster());
        revoke
            .args(["--context", &context])
            .args("device revoke --list list.txt --reason twice --yes".split(' '));
        assert!(revoke.env("USER", "").current_dir(dir.path()).status().unwrap().success());
    }
    assert_eq!(run(&["bulk-change", "list"]).stdout.matches("twice").count(), 2);

    // A month may end while the test runs.
    let month: serde_json::Value =
        serde_json::from_str(&run(&["flag", "report", "--month", "this", "--json"]).stdout).unwrap();
    let clones = month["by_rule"].as_array().unwrap().iter().find(|row| row["name"] == "clone").unwrap();
    let sum =
        |field: &str| clones["total"][field].as_u64().unwrap() + clones["before"][field].as_u64().unwrap();
    assert_eq!((sum("found"), sum("honest_hit_now")), (30, 0), "{month}");
    assert!(sum("honest_hit") >= taken as u64, "{month}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_report_includes_older_flags_that_await_approval_or_were_acted_on() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 60, 30).await.unwrap();
    let context = cluster.context_file.display().to_string();
    let run = |line: &str| -> Value {
        let words: Vec<_> =
            ["--context", context.as_str(), "--json"].into_iter().chain(line.split(' ')).collect();
        let ran = muster(dir.path(), &words);
        assert_eq!(ran.code, 0, "{line}: {}", ran.stdout);
        serde_json::from_str(&ran.stdout).unwrap()
    };
    let next_index =
        async || cluster.api.get::<Value>("/v1/status").await.unwrap()["applied"].as_u64().unwrap() + 1;
    let clones = |since: u64| {
        let report = run(&format!("flag report --since {since}"));
        report["found_by_rule"]
            .as_array()
            .unwrap()
            .iter()
            .find(|found| found["rule_name"] == "clone")
            .cloned()
            .unwrap_or_default()
    };
    let policy =
        "[policy.clone]\nwhen = { flag = \"clone\" }\nsteps = [{ restrict = \"1h\", approvals = 1 }]\n";
    std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
    run("policy adopt policy.toml --skip-tests --reason test");
    let waiting = || run("case list --needs-approval")[0]["case"].as_str().map(ToOwned::to_owned);
    let case = tests::wait::until("a request for approval", waiting).await;

    let since = next_index().await;
    let before = clones(since);
    assert!(before["asks"].as_u64() > Some(0) && before["earlier"] == before["findings"], "{before}");
    let restricted = |found: &Value| found["taken"]["restrict"]["cases"].as_u64().unwrap_or(0);
    let is_listed = || run("approval list").as_array().unwrap().iter().any(|it| it["id"] == case.as_str());
    assert!(is_listed());
    let is_explained = |it: &Value| it["id"] == case.as_str() && it["effect"].is_string();
    assert!(run("approval list").as_array().unwrap().iter().any(is_explained));
    run(&format!("approval approve {case} --reason test"));
    assert!(!is_listed());
    tests::wait::until("the approved step", || {
        (restricted(&clones(since)) > restricted(&before)).then_some(())
    })
    .await;

    let since = next_index().await;
    run(&format!("case decide {case} --reverse --reason test"));
    assert_eq!(clones(since)["taken"]["restrict"]["reversed"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_settles_the_flags_cases_and_held_steps_of_a_rule() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 60, 30).await.unwrap();
    let context = cluster.context_file.display().to_string();
    let run = |line: &str| {
        let words: Vec<_> =
            ["--context", context.as_str(), "--json"].into_iter().chain(line.split(' ')).collect();
        muster(dir.path(), &words)
    };
    let count = |line| serde_json::from_str::<Vec<Value>>(&run(line).stdout).unwrap().len();
    let counts = || ["flag list --rule clone", "case list", "approval list"].map(count);
    let policy = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"1h\" }]\n";
    std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
    assert_eq!(run("policy adopt policy.toml --skip-tests --beyond-breaker --reason test").code, 0);
    assert_eq!(run("case decide --rule clones --reverse --reason test").code, 4);
    for write in [
        "case decide --all --reverse",
        "case decide --rule clone --uphold",
        "flag clear --rule clone",
        "approval approve --all-held",
    ] {
        assert_eq!(run(&format!("{write} --dry-run --reason test")).code, 0, "{write}");
    }
    assert_eq!(counts(), [30, 10, 20]);
    let held = serde_json::from_str::<Value>(&run("approval list").stdout).unwrap()[0]["id"].take();
    assert_eq!(run(&format!("approval reject {} --reason test", held.as_str().unwrap())).code, 0);
    assert_eq!(counts(), [29, 10, 19]);
    let upheld = serde_json::from_str::<Value>(&run("case list").stdout).unwrap()[0].clone();
    let field = |name: &str| upheld[name].as_str().unwrap();
    assert_eq!(run(&format!("case decide {} --uphold --reason test", field("case"))).code, 0);
    assert_eq!((run("case decide --rule clone --reverse --reason test").code, counts()), (4, [1, 1, 0]));
    assert_eq!(run(&format!("device reinstate {} --reason test", field("device"))).code, 0);
    for _ in 0..2 {
        assert_eq!((run("case decide --rule clone --reverse --reason test").code, counts()), (0, [0; 3]));
    }
}

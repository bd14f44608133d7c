//! What each release stored still opens: its configuration, log, backup, station, OTP records and agent state.

use super::stored::{RestartedNode, unpack};
use super::{lines_of, releases_with};
use crate::recovery::runbook;
use serde_json::Value;
use std::collections::BTreeSet;

/// Together, these read every kind of stored file.
const COMMANDS: [&str; 10] = [
    "muster node --check --config cluster/nodes/1/node.toml",
    "muster log verify --data cluster/nodes/1/data",
    "muster log check head.checkpoint --key cluster/cluster.public.json",
    "muster policy check policies.toml",
    "muster source add shop-7 --token shop-7 --dir nats",
    "muster station verify --dir station --otp terminal/otp.bin --component soc-serial=terminal/soc-serial",
    "muster station burn --dir station --otp next/otp.bin --component soc-serial=next/soc-serial",
    "muster station export --dir station --out next.bin",
    "muster manifest import manifest.bin next.bin --factory-key factory/factory.pub",
    "muster-agent --config terminal/agent.toml boot-check",
];

#[tokio::test(flavor = "multi_thread")]
async fn todays_programs_continue_from_the_files_of_each_release() {
    for release in releases_with("files") {
        let stored = RestartedNode::start(&release).await;
        let run = |line: &str| {
            let words = Vec::from_iter(line.split(' '));
            let ran = stored.run(&tests::muster().with_file_name(words[0]), &words[1..], "");
            assert_eq!(ran.code, 0, "{}: {line}\n{}{}", release.display(), ran.stdout, ran.stderr);
            ran.stdout
        };
        for line in COMMANDS {
            run(line);
        }
        let agent: Value =
            serde_json::from_str(&run("muster-agent --config terminal/agent.toml status --json")).unwrap();
        assert_eq!(agent["state"]["licensed"], true, "{}: {agent}", release.display());
        stored.stop().await;
    }
}

#[test]
fn the_runbook_restores_a_backup_of_each_release() {
    for release in releases_with("backups") {
        let (dir, _) = unpack(&release);
        let Some(mut shell) = runbook::shell_in(dir.path()) else { return };
        shell.run("rm -r cluster/nodes/1/data; nats-server --config nats/nats.conf >nats.log 2>&1 &");
        let variables = format!("remote='{}' hosts=127.0.0.4", release.join("backups").display());
        runbook::follow(&mut shell, &variables, false);

        let tables =
            [("devices", "device", "device list", "device"), ("flags", "flag", "flag list --all", "id")];
        for (table, column, list, field) in tables {
            let ids = |rows: Vec<Value>, id: &str| {
                BTreeSet::from_iter(rows.iter().map(|row| row[id].as_str().unwrap().to_owned()))
            };
            let restored = serde_json::from_str(&shell.run(&format!("muster {list} --json 2>/dev/null")));
            let recorded = lines_of(release.join(format!("judged/{table}.jsonl")));
            assert_eq!(ids(restored.unwrap(), field), ids(recorded, column), "{}", release.display());
        }
    }
}

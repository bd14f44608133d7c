//! Follows docs/operate/recovery.md on one machine. `tests/outside/production` runs the commands that need other hosts.

use super::site::{Shared, free_ports};
use crate::shell::{Shell, blocks};
use serde_json::Value;

/// Recovers the cluster in the shell's directory `cluster`, and returns the output. The old nodes must be stopped.
pub fn follow(shell: &mut Shell, variables: &str, repeats_changes: bool) -> String {
    shell.run(&format!(
        "survivors= factory_key=recent/factory/factory.pub {variables}
        export MUSTER_CONTEXT=$PWD/cluster/context.json RCLONE_CONFIG=/dev/null
        mkdir stored; mv cluster stored"
    ));
    let blocks = blocks("docs/operate/recovery.md", "sh");
    let steps = blocks[1..].iter().filter(|block| repeats_changes || !block.contains("recent/"));
    steps.flat_map(|block| block.lines()).map(|line| shell.run(&on_one_machine(line))).collect()
}

fn on_one_machine(line: &str) -> String {
    let each_node = "for config in cluster/nodes/*/node.toml; do";
    if let Some((_, options)) = line.split_once("sudo muster backup restore") {
        format!(
            "{each_node} muster backup restore --config $config {options}
            {each_node} muster node --config $config >>${{config%.toml}}.log 2>&1 & done"
        )
    } else if line.contains("muster-backup") {
        "muster backup create --config $(ls cluster/nodes/*/node.toml | head -n 1) --to new-backups"
            .to_owned()
    } else if ["vault:", "--deploy", "scp "].iter().any(|word| line.contains(word)) {
        ":".to_owned()
    } else {
        line.replace("backup replace", &format!("backup replace {}", free_ports()))
            .replace(r#"ssh "$host" sudo tar c -C /var/lib/muster"#, r#"tar c -C "$host""#)
    }
}

/// A shell in this directory, or `None` without rclone.
pub fn shell_in(dir: &std::path::Path) -> Option<Shell> {
    let mut shell = Shell::start();
    if !shell.run(&format!("cd '{}'; type rclone >/dev/null || echo missing", dir.display())).is_empty() {
        testkit::skip("rclone is missing, so the runbook was not tested (Debian: rclone)");
        return None;
    }
    Some(shell)
}

async fn recover_with_a_surviving_disk(nodes: u64, hosts: &str) {
    let (shared, mut site) = Shared::start(nodes, &tests::programs()).await;
    let Some(mut shell) = shell_in(&site.path("")) else { return };
    let device = shared.staged.stage.devices().next().unwrap();
    site.json("token create --name leaked --role admin --for 9d --reason test --out leaked");
    site.json(&site.backup("off-site"));
    site.sell("late").await;
    site.json(&format!("device revoke {device} --yes --reason test"));
    site.json("token revoke leaked --reason test");
    let last = site.applied().await;
    site.until("the commit is recorded", |all| all.iter().all(|it| it.applied > last + 1)).await;
    site.cut_power();
    shell.run(&format!(
        "mkdir -p old-host/nodes/{nodes}; mv cluster/nodes/{nodes}/data old-host/nodes/{nodes}; rm -rf cluster/nodes/*/data"
    ));

    follow(&mut shell, &format!("remote=$PWD/off-site hosts='{hosts}' survivors=old-host"), false);
    assert!(site.has_sale("late"));
    assert_eq!(site.json(&format!("device show {device}"))["summary"]["legitimacy"], "revoked");
    let with_leaked_token = shell.run(
        "cp leaked/*token cluster/leaked.token
        sed s/operator.token/leaked.token/ cluster/context.json >cluster/leaked.json
        muster access show --json --context cluster/leaked.json 2>/dev/null || true",
    );
    assert_eq!(
        serde_json::from_str::<Value>(&with_leaked_token).unwrap()["exit_code"],
        4,
        "{with_leaked_token}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_recover_every_change_from_one_surviving_disk() {
    recover_with_a_surviving_disk(3, "127.0.0.4 127.0.0.5 127.0.0.6").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_recovers_every_change_from_its_surviving_disk() {
    recover_with_a_surviving_disk(1, "127.0.0.4").await;
}

//! Backups and their uploads never contain the keyring.

use crate::shell::{Shell, blocks};

#[test]
fn a_keyring_inside_a_directory_that_is_backed_up_is_left_out() {
    let (mut shell, [nats, peers, api]) = (Shell::start(), crate::support::ports_of_a_small_cluster());
    let cluster = blocks("docs/operate/single-host.md", "sh")[0]
        .replace("127.0.0.1:4222", &format!("127.0.0.1:{nats}"))
        .replace("--nodes 1", &format!("--nodes 1 --peers-port {peers} --api-port {api}"))
        .replace(
            "muster node --config",
            "printf '[retention]\\narchive_directory = \"%s\"\\n' \"$PWD/archive\" >>cluster/nodes/1/node.toml
            mkdir archive
            muster node --config",
        );
    shell.run(&cluster);
    let upload = if shell.run("command -v rclone || :").is_empty() {
        testkit::skip("rclone is missing");
        String::new()
    } else {
        format!("--upload '{}'", tests::root().join("ops/deploy/backup/upload-rclone").display())
    };
    shell.run(&format!(
        r#"export MUSTER_BACKUP_REMOTE=$PWD/remote
        mkdir remote
        grep -Eo '[A-Za-z0-9+/]{{40,}}' cluster/keyring.json >secrets
        back_up() {{ muster backup create --config cluster/nodes/1/node.toml --to backups {upload}; }}
        until [ -n "$(find archive -type f)" ]; do sleep 0.1; done"#
    ));
    let leaks = "back_up >backup.log 2>&1; grep -rlFf secrets backups remote || :";
    assert_eq!(shell.run(leaks), "");

    shell.run(
        r#"data=cluster/nodes/1/data
        cp cluster/keyring.json $data/before-rotation
        ln -s "$PWD/cluster/keyring.json" $data/link.json
        echo kept >$data/notes
        archive=$(dirname "$(find archive -type f | head -n 1)")
        cp cluster/keyring.json "$archive"
        sed -i "s|^keyring = .*|keyring = \"$PWD/$archive/keyring.json\"|" cluster/nodes/1/node.toml"#,
    );
    assert_eq!(shell.run(leaks), "");
    shell.run("grep -qx kept backups/node-1/*/data/notes");
}

//! The upload script, with an rclone that reports success although it has dropped or changed an object.

use crate::shell::Shell;

/// `backup INDEX [CLUSTER [GENERATION]]` makes the folder of a backup, with a clock that runs backward.
/// The variable `FAULT` is a command that runs after each `rclone copy`.
const SET_UP: &str = r#"
export MUSTER_BACKUP_REMOTE=$PWD/remote RCLONE_CONFIG=/dev/null
mkdir bin
printf '#!/bin/sh\n%s "$@" || exit\n[ "$1" != copy ] || sh -c "${FAULT:-}" 2>/dev/null || true\n' "$(command -v rclone)" >bin/rclone
chmod +x bin/rclone
PATH=$PWD/bin:$PATH
backup() (
  mkdir -p "node-1/$1/data" && cd "node-1/$1"
  echo same >data/old; echo "$1" >data/new; echo "$1" >"data/only-$1"
  sha256sum data/* >SHA256SUMS
  printf '{\n  "cluster": "clu_%s",\n  "taken_at": %s,\n  "last_index": %s,\n  "generation": %s\n}\n' "${2:-a}" "$((9 - $1))" "$1" "${3:-1}" >backup.json
)
"#;

#[test]
fn an_upload_that_is_incomplete_fails_and_leaves_the_other_copy_intact() {
    let mut shell = Shell::start();
    if !shell.run("type rclone >/dev/null || echo missing").is_empty() {
        return;
    }
    shell.run(SET_UP);
    shell.run(&format!("upload='{}'", tests::root().join("ops/deploy/backup/upload-rclone").display()));
    shell.run(r#"for n in 1 2; do backup $n; "$upload" node-1/$n; done; backup 3; backup 4 other"#);
    for fault in ["rm $PWD/remote/node-1/a/data/new", "echo 9 >$PWD/remote/node-1/a/data/new"] {
        let output = shell.run(&format!(r#"FAULT="{fault}" "$upload" node-1/3 || echo failed"#));
        assert!(output.ends_with("failed\n"), "{fault}: {output}");
        shell.run("test ! -e remote/node-1/a/backup.json; diff -r node-1/2 remote/node-1/b");
    }
    shell.run(r#""$upload" node-1/3; diff -r node-1/3 remote/node-1/a"#);
    assert!(shell.run(r#""$upload" node-1/4 || true"#).contains("backups of the cluster clu_a"));

    // The timer of a replaced node with the same ID does not overwrite the restored history.
    shell.run(r#"backup 5 a 77; "$upload" node-1/5; for n in 6 7; do backup $n; "$upload" node-1/$n; done"#);
    shell.run("diff -r node-1/5 remote/node-1/a-77; diff -r node-1/6 remote/node-1/b; diff -r node-1/7 remote/node-1/a");
    for remote in ["offsite/backups", "./a:b", ":local:backups"] {
        let upload = format!(r#"MUSTER_BACKUP_REMOTE={remote} "$upload" node-1/7 2>/dev/null || echo $?"#);
        assert_eq!(shell.run(&upload), "2\n", "{remote}");
    }
}

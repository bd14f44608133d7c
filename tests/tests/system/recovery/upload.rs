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

    // A restored history takes over `a` and `b`, and the backups that it replaces are kept.
    shell.run(r#"for n in 5 6; do backup $n a 77; "$upload" node-1/$n; done"#);
    let expect = |shell: &mut Shell, slots: &[(&str, u8)]| {
        for (slot, index) in slots {
            shell.run(&format!("diff -r node-1/{index} remote/node-1/{slot}"));
        }
    };
    expect(&mut shell, &[("a", 5), ("b", 6), ("a-77", 5), ("b-77", 6), ("a-1", 3), ("b-1", 2)]);

    // The timer of a replaced node with the same ID overwrites only its own history.
    shell.run(r#"backup 7; "$upload" node-1/7"#);
    expect(&mut shell, &[("a", 5), ("b", 6), ("a-77", 5), ("b-77", 6), ("a-1", 3), ("b-1", 7)]);

    // A single history needs no extra copies.
    shell.run(r#"rm -r remote/node-1/?-*; backup 8 a 77; "$upload" node-1/8"#);
    expect(&mut shell, &[("a", 8), ("b", 6)]);
    assert_eq!(shell.run("ls remote/node-1"), "a\nb\n");

    for remote in ["offsite/backups", "./a:b", ":local:backups"] {
        let upload = format!(r#"MUSTER_BACKUP_REMOTE={remote} "$upload" node-1/7 2>/dev/null || echo $?"#);
        assert_eq!(shell.run(&upload), "2\n", "{remote}");
    }
}

//! Checks that the systemd files provide what the agent needs, and that systemd accepts them, if it is installed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("systemd").join(name)
}

fn text(name: &str) -> String {
    std::fs::read_to_string(file(name)).unwrap()
}

/// Maps each section and key to its last value. All other lines must be comments or blank.
fn parsed(unit: &str) -> BTreeMap<(String, String), String> {
    let (mut section, mut settings) = (String::new(), BTreeMap::new());
    for line in unit.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            name.clone_into(&mut section);
        } else {
            let (key, value) =
                line.split_once('=').unwrap_or_else(|| panic!("neither key nor section: {line}"));
            assert!(!section.is_empty() && key.chars().all(char::is_alphanumeric), "{line}");
            settings.insert((section.clone(), key.to_owned()), value.to_owned());
        }
    }
    settings
}

#[test]
fn the_unit_supervises_and_sandboxes_the_agent() {
    let settings = parsed(&text("muster-agent.service"));
    let service = |key: &str| settings.get(&("Service".to_owned(), key.to_owned())).map(String::as_str);
    for (key, value) in [
        ("Type", "notify"),
        ("WatchdogSec", "60"),
        ("Restart", "always"),
        ("User", "muster"),
        ("StateDirectoryMode", "0700"),
        // `standing_file` keeps the last service mode available while the agent is stopped.
        ("RuntimeDirectoryPreserve", "yes"),
        ("NoNewPrivileges", "yes"),
        ("ProtectSystem", "strict"),
        ("CapabilityBoundingSet", ""),
        ("LimitCORE", "0"),
    ] {
        assert_eq!(service(key), Some(value), "{key}");
    }
    assert!(service("ExecStart").unwrap().ends_with(" run"));
    let after = &settings[&("Unit".to_owned(), "After".to_owned())];
    assert!(
        !after.contains("time-sync") && !after.contains("online"),
        "an offline terminal would wait: {after}"
    );
}

#[test]
fn user_and_directories_match_the_unit() {
    assert!(text("muster-agent.sysusers.conf").contains("\nu muster 873 "));
    let tmpfiles = text("muster-agent.tmpfiles.conf");
    for line in ["d /var/lib/muster 0700 muster muster -", "d /run/muster 0755 muster muster -"] {
        assert!(tmpfiles.lines().any(|found| found == line), "{line}");
    }
    for line in tmpfiles.lines().filter(|line| !line.starts_with('#')) {
        assert_eq!(line.split(' ').count(), 6, "type, path, mode, user, group, age: {line}");
    }
}

#[test]
fn hooks_and_restart_units_use_the_same_trigger_file() {
    let path = parsed(&text("muster-restart.path"));
    let wanted = &path[&("Path".to_owned(), "PathExists".to_owned())];
    assert_eq!(path[&("Path".to_owned(), "Unit".to_owned())], "muster-restart.service");
    assert!(text("muster-restart.service").contains(&format!("rm -f {wanted}\n")));
    for hook in HOOKS {
        assert!(
            std::fs::read_to_string(example(hook)).unwrap().contains(&format!("touch {wanted} ||")),
            "{hook}"
        );
    }
}

const HOOKS: [&str; 2] = ["rauc.sh", "swupdate.sh"];

fn example(hook: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/update").join(hook)
}

/// Runs a hook with only the environment that the agent provides, and with a mock installer.
fn run(hook: &str, installer: &str) -> std::process::ExitStatus {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    let stub = |name: &str, script: &str| {
        let file = folder.path().join(name);
        std::fs::write(&file, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    };
    stub("cat", "case $1 in /sys/dev/block/[0-9]*:[0-9]*/partition) echo 2; esac");
    stub("touch", "exit 1");
    stub("rauc", installer);
    stub("swupdate-client", installer);
    let path = format!("{}:/usr/bin:/bin", folder.path().display());
    let artifact = folder.path().join("artifact");
    std::fs::write(&artifact, "an image").unwrap();
    std::fs::set_permissions(&artifact, std::fs::Permissions::from_mode(0o600)).unwrap();
    let mut command = Command::new("/bin/sh");
    command.arg(example(hook)).env_clear().env("PATH", path).env("MUSTER_UPDATE_FILE", artifact);
    command.status().unwrap()
}

#[test]
fn the_example_hooks_pass_the_shell_syntax_check() {
    for hook in HOOKS {
        assert!(Command::new("sh").arg("-n").arg(example(hook)).status().unwrap().success(), "{hook}");
    }
}

#[test]
fn an_example_hook_fails_if_its_installer_fails_but_not_if_the_restart_request_fails() {
    for hook in HOOKS {
        assert!(run(hook, "exit 0").success(), "{hook}: installed is installed");
        assert!(!run(hook, "exit 1").success(), "{hook}");
    }
}

#[test]
fn the_mender_example_of_the_docs_commits_only_after_the_reboot() {
    use std::os::unix::fs::PermissionsExt;
    let (folder, docs) = (tempfile::tempdir().unwrap(), include_str!("../../../docs/terminals/updates.md"));
    let (stub, run_folder) = (folder.path().join("mender-update"), folder.path().to_str().unwrap());
    std::fs::write(&stub, "#!/bin/sh\necho \"$1\"\nexit \"$STATUS\"\n").unwrap();
    std::fs::set_permissions(&stub, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_muster-agent"), folder.path().join("muster-agent"))
        .unwrap();
    let run = |key: &str, status: &str| {
        let line = docs.lines().find(|line| line.starts_with(key) && line.contains("mender.sh")).unwrap();
        let table: toml::Table = line.parse().unwrap();
        let mut command = Command::new(example("mender.sh"));
        command
            .args([table[key][1].as_str().unwrap(), run_folder, run_folder, "/dev/null"])
            .env("MUSTER_UPDATE_URL", "image")
            .env("PATH", format!("{run_folder}:/usr/bin:/bin"))
            .env("STATUS", status);
        let output = command.output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };
    let restart = folder.path().join("restart-wanted");
    assert!(!run("mender", "1").0 && !restart.exists());
    assert!(run("mender", "0").0 && restart.exists());
    assert_eq!(run("full", "0"), (true, String::new()));
    // A reboot empties /run.
    std::fs::remove_file(folder.path().join("mender-installed")).unwrap();
    assert_eq!(run("full", "0"), (true, "commit\n".to_owned()));
    assert!(run("full", "2").0 && !run("full", "1").0);
}

/// RAUC changes the bundle's owner to root, and keeps its group permissions.
#[test]
fn the_agent_can_still_read_a_bundle_after_rauc_took_it() {
    assert!(run("rauc.sh", r#"[ "$1" = install ] && [ "$(stat -L -c %a "$2")" = 640 ]"#).success());
}

#[test]
fn swupdate_targets_the_inactive_copy_and_uses_a_shared_temporary_directory() {
    assert!(run("swupdate.sh", r#"[ "$*" = "-v -e stable,copy-b $MUSTER_UPDATE_FILE" ]"#).success());
    assert!(run("swupdate.sh", r#"[ "$TMPDIR" = /run/swupdate ]"#).success());
}

#[test]
fn systemd_verifies_the_unit() {
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        testkit::skip("systemd-analyze is not installed; the unit was parsed only");
        return;
    }
    // The binary has a different path here than on a terminal.
    let folder = tempfile::tempdir().unwrap();
    let copy = |name: &str| {
        let path = folder.path().join(name);
        std::fs::write(
            &path,
            text(name).replace("/usr/bin/muster-agent", env!("CARGO_BIN_EXE_muster-agent")),
        )
        .unwrap();
        path
    };
    let units = [
        copy("muster-agent.service"),
        copy("muster-proxy@.service"),
        file("muster-restart.path"),
        file("muster-restart.service"),
    ];
    let verified = Command::new("systemd-analyze").args(["verify", "--man=no"]).args(units).output().unwrap();
    let said = String::from_utf8_lossy(&verified.stderr).into_owned();
    let about_us: Vec<_> = said.lines().filter(|line| line.contains("muster-")).collect();
    assert!(about_us.is_empty(), "{about_us:#?}");
    assert!(verified.status.success(), "{said}");
}

//! `get-nats-server` against a mirror in a folder. PyPI is an empty index.

use sha2::{Digest as _, Sha256};
use std::process::Command;

#[test]
fn only_the_pinned_release_is_installed_and_the_wheel_is_tried_only_on_request() {
    if Command::new("curl").arg("--version").output().is_err() {
        eprintln!("SKIPPED: no curl");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let script = std::fs::read_to_string(tests::root().join("ops/lib/get-nats-server")).unwrap();
    let after = |text: &str| script.split_once(text).unwrap().1.split_whitespace().next().unwrap();
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let (version, pinned) = (after("readonly version="), after(&format!("arch={arch} sum=")));
    let bash = |script: &str, flags: &[&str]| {
        let mut bash = Command::new("bash");
        bash.args(["-ec", script, "get-nats-server"]).args(flags).arg("bin/nats-server");
        bash.env("MUSTER_NATS_RELEASES", format!("file://{}", dir.path().display())).env("PIP_NO_INDEX", "1");
        let ran = bash.current_dir(dir.path()).output().unwrap();
        (ran.status.success(), String::from_utf8_lossy(&ran.stderr).into_owned())
    };
    let refused = |flags: &[&str]| {
        let (done, said) = bash(&script, flags);
        assert!(!done && std::fs::read_dir(dir.path().join("bin")).unwrap().count() == 0, "{said}");
        said
    };
    assert!(!refused(&[]).contains("PyPI"));
    assert!(refused(&["--or-wheel"]).contains("trying PyPI"));

    let name = format!("nats-server-v{version}-linux-{arch}");
    let archive = format!("v{version}/{name}.tar.gz");
    let pack = format!("mkdir v{version} {name}; cp /bin/true {name}/nats-server; tar czf {archive} {name}");
    assert!(bash(&pack, &[]).0);
    let sum =
        data_encoding::HEXLOWER.encode(&Sha256::digest(std::fs::read(dir.path().join(archive)).unwrap()));
    let said = refused(&["--or-wheel"]);
    assert!(said.contains(&format!("SHA-256 {sum}, and not {pinned}")) && !said.contains("PyPI"), "{said}");

    let (done, said) = bash(&script.replace(pinned, &sum), &[]);
    assert!(done && said.contains("from the official release"), "{said}");
    assert!(Command::new(dir.path().join("bin/nats-server")).status().unwrap().success());
}

//! Gives a host what the package would, if it has only the binary. The paths are those of the package, which can
//! therefore replace these files later.

use super::step::{output_of, systemctl};
use anyhow::{Context as _, Result};
use std::path::Path;
use std::process::Command;

const PROGRAM: &str = "/usr/bin/muster";
const UNITS_DIR: &str = "/usr/lib/systemd/system";
const NODE_UNIT: &str = "muster-node.service";

macro_rules! embedded {
    ($folder:literal: $($name:literal),+) => { [$(($name, include_str!(concat!("../../../", $folder, "/", $name)))),+] };
}

/// The node's unit is last, because it marks a complete installation.
const UNITS: [(&str, &str); 8] = embedded!("deploy/systemd":
    "muster-authorizer.service", "muster-backup.service", "muster-backup.timer", "muster-console.service",
    "muster-nats-logins.service", "muster-nats.service", "nftables.service.d/muster.conf", "muster-node.service"
);
const SCRIPTS: [(&str, &str); 4] = [
    ("get-nats-server", include_str!("../../../lib/get-nats-server")),
    ("load-login-rules", include_str!("../../../deploy/load-login-rules")),
    ("run-nats-server", include_str!("../../../deploy/run-nats-server")),
    ("upload-rclone", include_str!("../../../deploy/backup/upload-rclone")),
];

/// Whether systemd is running, and has no unit for a node.
pub fn lacks_package() -> bool {
    Path::new("/run/systemd/system").is_dir() && systemctl(None, &["cat", NODE_UNIT]).is_err()
}

/// Installs this binary, the scripts, the users and the units.
pub fn install_package_files() -> Result<()> {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    write(PROGRAM.as_ref(), &std::fs::read("/proc/self/exe")?, 0o755)?;
    for (name, text) in SCRIPTS {
        write(&Path::new("/usr/share/muster").join(name), text.as_bytes(), 0o755)?;
    }
    for (tool, text, options) in [
        ("sysusers", include_str!("../../../deploy/systemd/muster.sysusers.conf"), &[][..]),
        ("tmpfiles", include_str!("../../../deploy/systemd/muster.tmpfiles.conf"), &["--create"]),
    ] {
        write(format!("/usr/lib/{tool}.d/muster.conf").as_ref(), text.as_bytes(), 0o644)?;
        output_of(Command::new(format!("systemd-{tool}")).args(options).arg("muster.conf"))?;
    }
    for (name, text) in UNITS {
        write(&Path::new(UNITS_DIR).join(name), text.as_bytes(), 0o644)?;
    }
    systemctl(None, &["daemon-reload"]).map(drop)
}

fn write(path: &Path, contents: &[u8], mode: u32) -> Result<()> {
    ops_present::dirs::create_dir(fileio::atomic_file::folder_of(path))?;
    fileio::atomic_file::replace(path, contents, mode).with_context(|| format!("writing {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_of_the_package_is_embedded() {
        let units = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/systemd")).unwrap();
        let names = units.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        for name in names.filter(|name| !name.ends_with(".conf")) {
            assert!(UNITS.iter().any(|(unit, _)| unit.starts_with(&name)), "{name}");
        }
    }
}

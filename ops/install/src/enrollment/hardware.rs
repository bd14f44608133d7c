//! Chooses the components that identify a terminal. All of them are required, so that a copied disk is invalid even on
//! a machine that shares some of the values.

use super::terminal::{Shell, is_plain};
use anyhow::{Context as _, Result, bail, ensure};
use events::identity::fingerprint::{Component, Fingerprint};
use events::vocabulary::shared::ComponentKind;
use ops_present::components::{fingerprint_of, read_values_on};
use provisioning::otp::printable;
use std::collections::BTreeSet;
use std::path::PathBuf;

const SOURCES_MAX: usize = 64;
/// Parts of the values that manufacturers leave in their firmware, without punctuation.
const PLACEHOLDERS: [&str; 8] = [
    "12345678",
    "525400123456",
    "serial",
    "default",
    "filled",
    "unknown",
    "0300020004000500",
    "0002000300040005",
];
/// The addresses of these interfaces are locally administered, but belong to the virtual machine's definition.
const VIRTUAL_BUSES: [&str; 3] = ["virtio", "VMBUS", "vif-"];
const QEMU_PREFIX: &str = "525400";

/// Components, with the kernel's files from which the agent reads them at each start.
pub(super) struct Hardware {
    pub files: Vec<(ComponentKind, PathBuf)>,
    pub fingerprint: Fingerprint,
}

/// Whether this file describes the hardware. The rest of `/proc` changes with each boot, or comes from the disk.
#[must_use]
pub fn is_kernel_file(path: &str) -> bool {
    is_plain(path)
        && !path.contains("..")
        && ["/sys/", "/proc/device-tree/"].iter().any(|root| path.starts_with(root))
}

impl Hardware {
    pub fn read(shell: &Shell, files: Vec<(ComponentKind, PathBuf)>) -> Result<Self> {
        let is_valid = files.iter().all(|(_, file)| file.to_str().is_some_and(is_kernel_file));
        ensure!(is_valid, "a component must be a file in /sys or /proc/device-tree");
        Ok(Hardware { fingerprint: fingerprint_of(&read_values_on(&shell.board, &files)?)?, files })
    }

    /// Reads the files that the operator has named for a new identity.
    pub fn check(shell: &Shell, files: &[(ComponentKind, PathBuf)]) -> Result<Self> {
        for (_, file) in files {
            let path = file.display().to_string();
            let value = shell.read(&path)?.with_context(|| format!("it has no {path}"))?.to_vec();
            let class = if path.ends_with("address") { "wired" } else { "named" };
            let source = Source { class: class.to_owned(), path, value };
            if let Some(flaw) = source.describe_flaw() {
                bail!("{flaw}, so it cannot identify the machine");
            }
        }
        Hardware::read(shell, files.to_vec())
    }

    pub fn detect(shell: &Shell) -> Result<Self> {
        let sources = shell.pairs("list_sources")?.into_iter().filter(|(_, path)| is_kernel_file(path));
        let read = |(class, path): (String, String)| {
            let value = shell.read(&path).ok().flatten()?.to_vec();
            Some(Source { class, path, value })
        };
        Hardware::read(shell, choose(&Vec::from_iter(sources.take(SOURCES_MAX).filter_map(read)))?)
    }
}

/// A line of `list_sources` in `terminal.sh`, with the file's contents.
struct Source {
    class: String,
    path: String,
    value: Vec<u8>,
}

impl Source {
    fn describe_flaw(&self) -> Option<String> {
        Some(format!(
            "{} is {} ({:?})",
            self.path,
            self.flaw()?,
            printable(&String::from_utf8_lossy(&self.value))
        ))
    }

    fn flaw(&self) -> Option<&'static str> {
        let value = String::from_utf8_lossy(&self.value)
            .to_ascii_lowercase()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "");
        let is_virtual =
            VIRTUAL_BUSES.iter().any(|bus| self.path.contains(bus)) || value.starts_with(QEMU_PREFIX);
        let is_local = value
            .get(..2)
            .and_then(|byte| u8::from_str_radix(byte, 16).ok())
            .is_some_and(|byte| byte & 2 != 0);
        if self.class == "assigned" || matches!(&*self.class, "wired" | "wireless") && is_local && !is_virtual
        {
            return Some("a random or configured address");
        }
        let digits = value.replace(|c: char| !c.is_ascii_digit(), "");
        let is_placeholder = value.len() < 5
            || BTreeSet::from_iter(value.bytes()).len() < 3
            || digits.is_empty()
            // Such as `SN-123456`.
            || digits.len() >= 5 && value.len() <= digits.len() + 3 && "01234567890".contains(&digits)
            || PLACEHOLDERS.iter().any(|part| value.contains(part));
        let is_too_long = Component::new(ComponentKind::VendorDefined, &self.value).is_err();
        is_placeholder.then_some("a placeholder").or(is_too_long.then_some("too long"))
    }
}

fn choose(sources: &[Source]) -> Result<Vec<(ComponentKind, PathBuf)>> {
    let first = |class: &str, kind| {
        let usable = sources.iter().find(|source| source.class == class && source.flaw().is_none())?;
        Some((kind, PathBuf::from(&usable.path)))
    };
    if let Some(chip) = first("soc", ComponentKind::SocSerial) {
        return Ok(vec![chip]);
    }
    let soldered = [first("serial", ComponentKind::BoardSerial), first("emmc", ComponentKind::EmmcCid)];
    let mut chosen = Vec::from_iter(soldered.into_iter().flatten());
    // A wireless card is often replaceable, so it counts only if nothing better tells the machines of one model apart.
    let wireless = first("wireless", ComponentKind::MacAddress).filter(|_| chosen.is_empty());
    chosen.extend(first("wired", ComponentKind::MacAddress).or(wireless));
    chosen.extend(first("uuid", ComponentKind::VendorDefined));
    if chosen.is_empty() {
        let flaws = sources.iter().filter_map(Source::describe_flaw).map(|flaw| flaw + "; ");
        bail!(
            "it has no unique and stable hardware value: {}set a serial number or UUID in its firmware, or tie it to its \
             disk, as in --component vendor-defined=/sys/block/nvme0n1/device/serial",
            String::from_iter(flaws)
        );
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each source's path is its position.
    fn chosen(sources: &[(&str, &str)]) -> Option<Vec<usize>> {
        let source = |(at, (class, value)): (usize, &(&str, &str))| Source {
            class: (*class).to_owned(),
            path: at.to_string(),
            value: format!("{value}\n").into_bytes(),
        };
        let files = choose(&Vec::from_iter(sources.iter().enumerate().map(source))).ok()?;
        Some(files.iter().map(|(_, path)| path.to_str().unwrap().parse().unwrap()).collect())
    }

    #[test]
    fn placeholders_and_random_addresses_identify_nothing() {
        for source in [
            ("serial", "To Be Filled By O.E.M."),
            ("serial", "Default string"),
            ("serial", "Type2 - Board Serial Number"),
            ("serial", "BSS-0123456789"),
            ("serial", "SN-123456"),
            ("serial", "0"),
            ("serial", ""),
            ("soc", "0000000000000000\0"),
            ("uuid", "03000200-0400-0500-0006-000700080009"),
            ("uuid", "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF"),
            ("wired", "52:54:00:12:34:56"),
            ("wired", "da:a1:19:5c:27:f0"),
            ("assigned", "00:1b:21:5c:27:f0"),
        ] {
            assert_eq!(chosen(&[source]), None, "{source:?}");
        }
    }

    #[test]
    fn a_chip_needs_no_other_component_and_a_pc_uses_all_that_are_fixed() {
        let (wired, wireless) = (("wired", "00:1b:21:5c:27:f0"), ("wireless", "a4:c3:f0:85:1d:72"));
        let (serial, uuid) = (("serial", "PF2KQ7X9"), ("uuid", "4c4c4544-0042-3510-8052-b4c04f564433"));
        assert_eq!(chosen(&[wired, ("soc", "10000000c3a7f1d2\0")]), Some(vec![1]));
        assert_eq!(chosen(&[("serial", "None"), serial, wireless, wired, uuid]), Some(vec![1, 3, 4]));
        assert_eq!(chosen(&[serial, wireless]), Some(vec![0]));
        for serial in ["S4EWNX0R123456K", "PF123456AB", "CZC1234567XK"] {
            assert_eq!(chosen(&[("serial", serial)]), Some(vec![0]), "{serial}");
        }
        assert_eq!(chosen(&[wireless, uuid]), Some(vec![0, 1]));
        assert_eq!(chosen(&[("wired", "52:54:00:9e:41:c7")]), Some(vec![0]));
    }
}

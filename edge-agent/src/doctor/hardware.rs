//! Checks the OTP source and the fingerprint components, and runs the boot check on them.

use super::finding::FindingCode::{
    BootCheckFull, BootCheckRestricted, BootCheckUnread, ComponentDiffers, ComponentPathUnstable,
    ComponentUnreadable, ComponentsRead, FuseSecretUnreadable, OtpBlank, OtpFound, OtpIsFile, OtpUnreadable,
};
use super::finding::{Level, Report};
use crate::machine::{BootCheck, HardwareSource, boot_check};
use crate::shell::config::{Config, ProfileName};
use crate::shell::hardware;
use events::identity::fingerprint::Component;
use events::identity::lot::LotFirmware;
use std::path::Path;

pub fn examine(config: &Config, firmware: &LotFirmware, report: &mut Report) -> Option<BootCheck> {
    let mut unread = Vec::new();
    let record = otp(config, report);
    if record.is_none() {
        unread.push(HardwareSource::Record);
    }
    let fuse_secret = match hardware::read_fuse_secret(config) {
        Ok(secret) => secret,
        Err(error) => {
            report.add(FuseSecretUnreadable, error);
            return None;
        }
    };
    let components = components(config, firmware, &mut unread, report);
    let check = boot_check(record.as_deref(), firmware, fuse_secret.as_ref(), components)
        .with_unread(unread, &firmware.policy);
    let found = check.report();
    match check.is_full() {
        true => {
            report.add(BootCheckFull, check.device().map_or_else(String::new, |device| device.to_string()))
        }
        false => {
            let reason = found.reason.map_or("", |reason| reason.as_str());
            let code = if check.awaits_hardware() { BootCheckUnread } else { BootCheckRestricted };
            // Some explanations begin with the reason.
            let explained = found.explained.strip_prefix(&format!("{reason}: ")).unwrap_or(&found.explained);
            report.add(code, format!("{reason}: {explained}"));
        }
    }
    if check.is_full() && !found.mismatched.is_empty() {
        let names: Vec<_> = found.mismatched.iter().map(|kind| kind.as_str()).collect();
        report.add(ComponentDiffers, names.join(", "));
    }
    Some(check)
}

fn otp(config: &Config, report: &mut Report) -> Option<Vec<u8>> {
    let source = &config.otp.record;
    let record = match hardware::try_read_record(config) {
        Ok(record) => record,
        Err(error) => {
            let others = nvmem_nodes();
            let hint = if others.is_empty() { String::new() } else { format!("; this board has {others}") };
            report.add(OtpUnreadable, format!("`{}`: {error}{hint}", source.display()));
            return None;
        }
    };
    let about = format!("`{}` from byte {}, {} bytes", source.display(), config.otp.offset, record.len());
    if record.iter().all(|byte| *byte == 0) || record.iter().all(|byte| *byte == 0xff) {
        report.add(OtpBlank, &about);
    } else {
        report.add(OtpFound, &about);
    }
    // The `seed` profile keeps its record in ordinary storage, so only its secret must be in fuses.
    let secret = config.otp.fuse_secret.as_ref().filter(|_| config.otp.profile == ProfileName::Seed);
    let secret = secret.unwrap_or(source);
    // Opening a flash device returns its ordinary contents, never its OTP region.
    let is_flash = secret.parent() == Some(Path::new("/dev"));
    let is_of_kernel = secret.canonicalize().is_ok_and(|real| real.starts_with("/sys"));
    if !is_of_kernel && (secret.is_file() || is_flash) {
        report.add(OtpIsFile, format!("`{}`", secret.display()));
    }
    Some(record)
}

/// Lists the kernel's nvmem nodes, as a hint when the config has the wrong one.
fn nvmem_nodes() -> String {
    let Ok(entries) = std::fs::read_dir(Path::new("/sys/bus/nvmem/devices")) else { return String::new() };
    let mut nodes: Vec<_> =
        entries.flatten().map(|entry| entry.path().join("nvmem").display().to_string()).collect();
    nodes.sort();
    nodes.join(", ")
}

fn components(
    config: &Config,
    firmware: &LotFirmware,
    unread: &mut Vec<HardwareSource>,
    report: &mut Report,
) -> Vec<Component> {
    let mut found = Vec::new();
    for (kind, file) in &config.components {
        if file.to_string_lossy().contains("/block/mmcblk") {
            report.add(ComponentPathUnstable, format!("{kind}, `{}`", file.display()));
        }
        match hardware::read_component(*kind, file) {
            Ok(component) => found.push(component),
            Err(error) => {
                if hardware::is_unread(&error) {
                    unread.push(HardwareSource::Component(*kind));
                }
                let required = firmware.policy.required().contains(kind);
                let level = if required { Level::Problem } else { Level::Warning };
                report.add_as(ComponentUnreadable, level, format!("{kind}, `{}`: {error}", file.display()));
            }
        }
    }
    for kind in firmware.policy.required() {
        if !config.components.contains_key(kind) {
            report.add_as(
                ComponentUnreadable,
                Level::Problem,
                format!("{kind} is required but missing from the config"),
            );
        }
    }
    // The values never leave the terminal, so the result lists only the names.
    let names: Vec<_> = found.iter().map(|component| component.kind().as_str()).collect();
    report.add(ComponentsRead, names.join(", "));
    found
}

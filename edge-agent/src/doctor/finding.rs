//! The check results of `doctor`. Each result ([`Finding`]) has a stable code, a severity level, and advice.

use serde::Serialize;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    Fine,
    /// Works, but needs attention.
    Warning,
    /// Does not work, or is not safe.
    Problem,
}

macro_rules! findings {
    ($($variant:ident = $code:literal, $level:ident, $advice:literal;)+) => {
        /// The stable code of a check result.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingCode { $($variant),+ }

        impl FindingCode {
            pub const ALL: &'static [FindingCode] = &[$(FindingCode::$variant),+];

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(FindingCode::$variant => $code),+ }
            }

            #[must_use]
            pub const fn level(self) -> Level {
                match self { $(FindingCode::$variant => Level::$level),+ }
            }

            /// How to fix the problem; empty if the check passed.
            #[must_use]
            pub const fn advice(self) -> &'static str {
                match self { $(FindingCode::$variant => $advice),+ }
            }
        }
    };
}

findings! {
    ConfigRead = "CONFIG_READ", Fine, "";
    ConfigInvalid = "CONFIG_INVALID", Problem, "correct the line shown; docs/reference/agent-settings.md lists every field";
    PermissionsTooWide = "PERMISSIONS_TOO_WIDE", Problem, "remove the excess permissions (chmod), and make the agent's user or root the owner of the file (chown)";
    ClusterKeysPinned = "CLUSTER_KEYS_PINNED", Fine, "";
    ClusterFileInvalid = "CLUSTER_FILE_INVALID", Problem, "install the cluster file that `muster keys public` writes, and make it readable by the agent's user (mode 0644)";
    ClusterKeyRetired = "CLUSTER_KEY_RETIRED", Warning, "ship the newest cluster file with the next firmware; this terminal can still activate while the nodes keep the retired key";
    ClusterOther = "CLUSTER_OTHER", Problem, "this terminal is pinned to a different cluster than the given file; install the correct cluster file, or pass the correct file to this command";
    TrustBundleRead = "TRUST_BUNDLE_READ", Fine, "";
    TrustOff = "TRUST_OFF", Warning, "list a signer under [trust] keys; until then, only a software update can give this terminal new cluster keys or servers";
    TrustBundleRefused = "TRUST_BUNDLE_REFUSED", Warning, "the terminal keeps its keys and servers; publish a bundle with a higher version, signed by a key in `[trust] keys`, to both the cluster and the URL";
    TrustEndpointsPending = "TRUST_ENDPOINTS_PENDING", Warning, "the terminal falls back to its previous servers until the new ones work; fix the servers, or publish a corrected bundle";
    TrustUrlUnreachable = "TRUST_URL_UNREACHABLE", Warning, "check `[trust] url` and the proxy; without the URL, this terminal cannot learn of new NATS servers or CAs once the old ones are gone";
    LotFirmwareRead = "LOT_FIRMWARE_READ", Fine, "";
    LotFirmwareInvalid = "LOT_FIRMWARE_INVALID", Problem, "install the unmodified lot.firmware.json that `muster lot create` wrote for this terminal's lot, and make it readable by the agent's group (mode 0640, root:muster)";
    LotFirmwareNotKept = "LOT_FIRMWARE_NOT_KEPT", Warning, "an update and a factory reset could take this terminal's identity; put its lot.firmware.json there, or let the agent write to that directory and restart it";
    StationsMissing = "STATIONS_MISSING", Problem, "certify the lot's stations first, then rebuild the firmware";
    OtpFound = "OTP_FOUND", Fine, "";
    OtpIsFile = "OTP_IS_A_FILE", Warning, "anyone who copies this storage gets the terminal's identity, so use it only on boards that were sold \
         without an OTP record. Otherwise, set [otp] to the nvmem node. Do this for an MTD OTP region too, because \
         /dev/mtdN reads ordinary flash";
    OtpUnreadable = "OTP_UNREADABLE", Problem, "set [otp] record to the nvmem node (/sys/bus/nvmem/devices/*/nvmem), load its driver, and make it readable by the agent's user";
    OtpBlank = "OTP_BLANK", Problem, "no OTP record was written at this location; check [otp] offset, or return the unit to its factory station";
    FuseSecretUnreadable = "FUSE_SECRET_UNREADABLE", Problem, "set [otp] fuse_secret to the nvmem node of the fuses and fuse_offset to the first byte of the secret, and make its 32 bytes readable by the agent's user";
    ComponentsRead = "COMPONENTS_READ", Fine, "";
    ComponentUnreadable = "COMPONENT_UNREADABLE", Warning, "set the [components] entry to a file that exists on this board, or find out why the component is missing";
    ComponentPathUnstable = "COMPONENT_PATH_UNSTABLE", Warning, "this number can refer to another card after a reboot unless the device tree has an alias for it; use the controller's path, such as /sys/bus/platform/devices/2194000.mmc/mmc_host/mmc*/mmc*/cid";
    BootCheckFull = "BOOT_CHECK_FULL", Fine, "";
    BootCheckRestricted = "BOOT_CHECK_RESTRICTED", Problem, "if the hardware differs, restore the original component or provision a new unit; if the record is invalid, check [otp] offset and profile, and install the file of this terminal's lot as it was after the station was certified";
    BootCheckUnread = "BOOT_CHECK_UNREAD", Problem, "all readable hardware matches; give the agent's user read access to the items listed above. A running agent retries automatically and reports nothing until it can read them";
    ComponentDiffers = "COMPONENT_DIFFERS", Warning, "the difference is within the lot's threshold, but one more change might restrict the terminal";
    HardwareKeyWorks = "HARDWARE_KEY_WORKS", Fine, "";
    HardwareKeyFailed = "HARDWARE_KEY_FAILED", Problem, "correct [hardware_key] or the permissions of the chip. If the chip is broken, support must unbind the device (`muster device unbind`); a bound device cannot start a session until then";
    HardwareKeyRefused = "HARDWARE_KEY_REFUSED", Problem, "support must bind a replaced chip (`muster device bind --replace --key KEY`), or unbind a failed one (`muster device unbind`); if [hardware_key] is missing or wrong, correct it and restart the agent";
    StateRead = "STATE_READ", Fine, "";
    StateNone = "STATE_NONE", Fine, "";
    StateUnreadable = "STATE_UNREADABLE", Problem, "put the state directory on a writable file system, and make the agent's user its owner (mode 0700)";
    StateOtherOwner = "STATE_OTHER_OWNER", Problem, "another user ran the agent; make the agent's user the owner of the whole state directory (chown -R muster: /var/lib/muster), and run commands as that user (sudo -u muster)";
    StateReadOnly = "STATE_READ_ONLY", Problem, "the agent renews no lease while it cannot write its state; check the directory's mode and attributes, and mount its file system read-write. After an I/O error, check the kernel log and run fsck";
    StateFull = "STATE_FULL", Problem, "the agent keeps its state in reserved space or in memory, but cannot download updates; delete or move other files on this file system";
    StateDamaged = "STATE_DAMAGED", Warning, "one copy of the state is incomplete or unreadable; the agent uses the other copy and replaces the damaged one on its next write. If this happens again, check the flash";
    StateLost = "STATE_LOST", Problem, "both copies of the state are damaged; start the agent, and a licensed device re-keys automatically. Check the flash (kernel log, fsck)";
    StateOtherDevice = "STATE_OTHER_DEVICE", Problem, "this state came from another terminal, through an image or a restored backup; stop the agent, empty the state directory, and remove the state from the image";
    StateCopied = "STATE_COPIED", Problem, "the state files were copied here. If they came from another terminal or an image, stop the agent and empty the state directory. If you moved this terminal's own state, delete the file `home` in that directory";
    StateInSlot = "STATE_IN_SLOT", Problem, "an update would restore an old state, which looks like a clone; put state_dir on a partition that updates do not overwrite";
    StateInImage = "STATE_IN_IMAGE", Warning, "state_dir is on the root file system, which image updates replace; put it on a separate partition";
    StateVolatile = "STATE_VOLATILE", Problem, "state_dir does not survive a power loss; put it on flash or disk";
    AgentRunning = "AGENT_RUNNING", Fine, "";
    AgentNotRunning = "AGENT_NOT_RUNNING", Warning, "start the agent: systemctl start muster-agent, or /etc/init.d/S80muster-agent start";
    NotActivated = "NOT_ACTIVATED", Warning, "redeem an activation code: sudo -u muster muster-agent activate < code.txt";
    ActivationLost = "ACTIVATION_LOST", Problem, "enter the activation code again before the license token expires: sudo -u muster muster-agent activate < code.txt";
    ActivationPending = "ACTIVATION_PENDING", Warning, "an activation request is waiting for a response; bring the terminal online and keep the agent running";
    RestrictedByCluster = "RESTRICTED_BY_CLUSTER", Problem, "the cluster restricted this terminal; ask the cluster's operator for the reason (`muster device explain`)";
    ClockRight = "CLOCK_RIGHT", Fine, "";
    ClockBehind = "CLOCK_BEHIND", Problem, "the clock was set back or its battery failed; set the clock (NTP). Until then, heartbeats report a rollback";
    ClockUnset = "CLOCK_UNSET", Warning, "the clock was never set; set it (NTP). The agent uses the cluster's time, but other programs may reject TLS certificates";
    ClockDiffers = "CLOCK_DIFFERS", Warning, "the clock differs from the time in an unauthenticated ticket; if the terminal is online, set its clock (NTP)";
    TimeZoneUnknown = "TIME_ZONE_UNKNOWN", Warning, "update installation windows are interpreted in UTC; install the time zone files (tzdata), or set TZ to a POSIX rule such as NZST-12NZDT,M9.5.0,M4.1.0/3";
    LicenseHeld = "LICENSE_HELD", Fine, "";
    LicenseNone = "LICENSE_NONE", Warning, "the terminal has no license token, so requests from apps are rejected; a licensed device receives a token with its next session";
    LicenseExpired = "LICENSE_EXPIRED", Problem, "the lease has expired, or the terminal's clock is ahead; bring the terminal online so that the next verdict renews the lease";
    LicenseNotAuthentic = "LICENSE_NOT_AUTHENTIC", Problem, "no pinned license key verifies the token; install the newest cluster file, or add the new key to [license] keys";
    AppsOff = "APPS_OFF", Warning, "list the player's user ID under [license.apps]; until then, no player can get an access token";
    LicenseSocketUnsafe = "LICENSE_SOCKET_UNSAFE", Problem, "make the socket's directory writable only by the agent's user; otherwise another process could impersonate the agent";
    LicenseSocketMissing = "LICENSE_SOCKET_MISSING", Problem, "create the directory (systemd: RuntimeDirectory=muster, RuntimeDirectoryMode=0755)";
    HookUnusable = "HOOK_UNUSABLE", Problem, "install the hook, and make it executable and writable only by its owner";
    UpdateReady = "UPDATE_READY", Fine, "";
    UpdateOff = "UPDATE_OFF", Warning, "in [update], list the public update keys (`muster keys create --update-key`) and an install hook for each kind of artifact; until then, a restricted terminal can be repaired only at its factory station";
    UpdateHookUnusable = "UPDATE_HOOK_UNUSABLE", Problem, "install the hook, and make it executable and writable only by its owner; until then, offers of this kind fail on this terminal";
    UpdateCertificates = "UPDATE_CERTIFICATES", Problem, "set [update] ca_file to the PEM file of the CA that signs the update servers' certificates, or install the system CA certificates (`ca-certificates`); until then, every HTTPS download fails on this terminal";
    UpdateOfferUnreachable = "UPDATE_OFFER_UNREACHABLE", Warning, "check [update] offer_url; a terminal that cannot reach NATS needs it to get updates";
    FileUnwritable = "FILE_UNWRITABLE", Problem, "create the directory and make it writable by the agent's user (systemd: ReadWritePaths, RuntimeDirectory), or omit the field";
    NatsAnswered = "NATS_ANSWERED", Fine, "";
    NatsPasswordUnreadable = "NATS_PASSWORD_UNREADABLE", Problem, "set [nats] password_file to a text file that the agent's user can read";
    NatsUnreachable = "NATS_UNREACHABLE", Problem, "check [nats] url, name resolution, routes and firewalls; the agent retries automatically";
    NatsProxy = "NATS_PROXY", Problem, "check `proxy` or `proxy_file` and its credentials; many proxies allow only port 443, which needs a wss:// entry in [nats] url";
    NatsIntercepted = "NATS_INTERCEPTED", Problem, "log in to the network's captive portal, or have this terminal exempted from it; if there is none, check the host and port in [nats] url";
    NatsLimit = "NATS_LIMIT", Problem, "this is not a problem with the terminal, and the agent retries automatically; if it persists, ask the operator to raise the limit or add a server";
    NatsTls = "NATS_TLS", Problem, "check [nats] ca_file, the server's certificate, and this terminal's clock; a server without TLS needs nats:// and no ca_file. If this happens in only one network, a captive portal or a firewall that inspects TLS is the likely cause";
    NatsRefused = "NATS_REFUSED", Problem, "check [nats] user and password with the operator. Without them, the terminal logs in with its factory-provisioned key: check that its manifest was imported (`muster device show`) and that it is not banned (`muster source bans`)";
    NatsForbidden = "NATS_FORBIDDEN", Problem, "the NATS user can publish only to muster.v1.<region>.up.<source>.> and subscribe only to _INBOX_<device>.>, so region, source and user must match; if there is no user, omit `source`";
    NatsNoNode = "NATS_NO_NODE", Problem, "NATS is reachable, but no muster node is responding through it; ask the operator to check the cluster (`muster status`)";
    NatsSilent = "NATS_SILENT", Problem, "NATS accepted the hello, but no node responded in time; the cluster might have lost its quorum";
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub code: FindingCode,
    pub level: Level,
    /// What the check observed.
    pub about: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub advice: &'static str,
}

/// All results, in the order of the checks.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub findings: Vec<Finding>,
}

impl Report {
    pub(super) fn add(&mut self, code: FindingCode, about: impl fmt::Display) {
        self.add_as(code, code.level(), about);
    }

    pub(super) fn add_as(&mut self, code: FindingCode, level: Level, about: impl fmt::Display) {
        self.findings.push(Finding { code, level, about: about.to_string(), advice: code.advice() });
    }

    #[must_use]
    pub fn count(&self, level: Level) -> usize {
        self.findings.iter().filter(|finding| finding.level == level).count()
    }

    #[must_use]
    pub fn found(&self, code: FindingCode) -> bool {
        self.findings.iter().any(|finding| finding.code == code)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in &self.findings {
            let mark = match finding.level {
                Level::Fine => "ok      ",
                Level::Warning => "warning ",
                Level::Problem => "PROBLEM ",
            };
            writeln!(f, "{mark} {:<24} {}", finding.code.as_str(), finding.about)?;
            if !finding.advice.is_empty() {
                writeln!(f, "         {:<24} -> {}", "", finding.advice)?;
            }
        }
        let (problems, warnings) = (self.count(Level::Problem), self.count(Level::Warning));
        writeln!(f, "problems: {problems}, warnings: {warnings}")
    }
}

impl Serialize for FindingCode {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn finding_codes_are_unique_and_every_problem_has_advice() {
        let codes: BTreeSet<_> = FindingCode::ALL.iter().map(|code| code.as_str()).collect();
        assert_eq!(codes.len(), FindingCode::ALL.len());
        for code in FindingCode::ALL {
            assert_eq!(code.advice().is_empty(), code.level() == Level::Fine, "{}", code.as_str());
        }
    }
}

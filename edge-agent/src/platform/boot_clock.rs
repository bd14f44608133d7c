//! A clock that is shared by all processes, cannot be set, and keeps counting during suspend.

use std::fs::read_to_string;
use std::io;

const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";
pub const UPTIME_FILE: &str = "/proc/uptime";

/// Two readings are comparable only if they have the same `boot_id`.
#[derive(Clone, Debug)]
pub struct BootTime {
    pub boot_id: String,
    pub millis: u64,
}

impl BootTime {
    pub fn now() -> io::Result<Self> {
        // Seconds with two decimals.
        let uptime = read_to_string(UPTIME_FILE)?.replace('.', "");
        let hundredths: Option<u64> = uptime.split(' ').next().and_then(|text| text.parse().ok());
        let millis = hundredths.ok_or(io::ErrorKind::InvalidData)? * 10;
        Ok(BootTime { boot_id: read_to_string(BOOT_ID_FILE)?.trim().to_owned(), millis })
    }
}

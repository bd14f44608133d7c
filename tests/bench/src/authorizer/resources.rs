//! CPU time and memory of single processes.

use anyhow::{Context as _, Result, ensure};

/// The CPU time that these processes have used, in user and kernel mode. `/proc/PID/stat` has only hundredths of a
/// second, which is too coarse for short rounds.
#[allow(unsafe_code, reason = "the CPU clock of another process has no safe form")]
pub fn cpu_seconds(pids: &[u32]) -> Result<f64> {
    let of_process = |pid: &u32| {
        let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
        // SAFETY: both calls write only to the local variables that they are given.
        let is_read = unsafe {
            libc::clock_getcpuclockid(pid.cast_signed(), &raw mut clock) == 0
                && libc::clock_gettime(clock, &raw mut time) == 0
        };
        ensure!(is_read, "cannot read the CPU time of process {pid}");
        Ok(time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
    };
    pids.iter().map(of_process).sum()
}

/// A field of `/proc/PID/status`, such as `VmRSS`, in millions of bytes.
pub fn megabytes(pid: u32, field: &str) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1));
    let kib = value.and_then(|kib| kib.parse::<f64>().ok());
    Ok(kib.with_context(|| format!("cannot read {field} of process {pid}"))? * 1024.0 / 1e6)
}

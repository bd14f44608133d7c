//! Measures the time, memory and read I/O of a process, using the kernel's counters.

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::time::Instant;

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Cost {
    pub seconds: f64,
    /// The peak of resident memory.
    pub memory_bytes: u64,
    /// Bytes read from files, including reads served by the page cache.
    pub read_bytes: u64,
}

impl Cost {
    /// Runs a command to its end, and drops its output.
    #[allow(clippy::zombie_processes, reason = "`reap` waits for it")]
    pub fn of_command(command: &mut Command) -> Result<Cost> {
        // The kernel adds a child's read count to its parent's once the parent has waited for the child.
        let (read_before, began) = (read_bytes(std::process::id())?, Instant::now());
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let mut errors = String::new();
        child.stderr.take().context("a piped output")?.read_to_string(&mut errors)?;
        let (status, memory_bytes) = reap(child.id())?;
        let seconds = began.elapsed().as_secs_f64();
        ensure!(status == 0, "{}", errors.trim());
        Ok(Cost { seconds, memory_bytes, read_bytes: read_bytes(std::process::id())? - read_before })
    }

    /// The cost so far of a running process that started at `began`.
    pub fn of_process(pid: u32, began: Instant) -> Result<Cost> {
        let seconds = began.elapsed().as_secs_f64();
        Ok(Cost {
            seconds,
            memory_bytes: counter(pid, "status", "VmHWM:")? * 1024,
            read_bytes: read_bytes(pid)?,
        })
    }

    /// Time, memory and bytes read, each as a multiple of another cost.
    #[must_use]
    pub fn ratios_to(self, other: Cost) -> [f64; 3] {
        let of = |cost: Cost| [cost.seconds, cost.memory_bytes as f64, cost.read_bytes as f64];
        std::array::from_fn(|at| of(self)[at] / of(other)[at])
    }
}

impl std::fmt::Display for Cost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [memory, read] = [self.memory_bytes, self.read_bytes].map(|bytes| bytes as f64 / 1e6);
        write!(f, "{:.2} s, {memory:.0} MB, {read:.1} MB read", self.seconds)
    }
}

/// What a process has read since its start.
pub fn read_bytes(pid: u32) -> Result<u64> {
    counter(pid, "io", "rchar:")
}

fn counter(pid: u32, file: &str, name: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/{file}");
    let text = std::fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    let number =
        text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("{path} has no {name}"))
}

/// Waits for a child. Returns its wait status and the peak of its memory.
#[allow(unsafe_code, reason = "wait4(2) has no safe form in the libraries at hand")]
fn reap(pid: u32) -> Result<(i32, u64)> {
    // SAFETY: `rusage` has only integers, for which zero is valid.
    let (mut status, mut usage) = (0, unsafe { std::mem::zeroed::<libc::rusage>() });
    // SAFETY: both pointers are valid during the call, and nobody else waits for this child.
    let reaped = unsafe { libc::wait4(pid.cast_signed(), &raw mut status, 0, &raw mut usage) };
    ensure!(reaped > 0, "waiting for a command: {}", std::io::Error::last_os_error());
    Ok((status, u64::try_from(usage.ru_maxrss)? * 1024))
}

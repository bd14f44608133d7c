//! Measures CPU time and memory by process, from the kernel.

use std::collections::BTreeMap;
use std::time::Instant;

/// The kernel counts in hundredths of a second on every platform that muster runs on.
const TICKS_PER_SECOND: f64 = 100.0;
const GENERATOR: &str = "load generator";

/// The CPU time of this process and its children at one moment.
pub struct CpuMark {
    at: Instant,
    seconds: BTreeMap<String, f64>,
}

impl CpuMark {
    #[must_use]
    pub fn now() -> Self {
        CpuMark { at: Instant::now(), seconds: by_name(cpu_seconds) }
    }

    /// The cores used since, by process, without those that used nothing.
    #[must_use]
    pub fn cores_since(&self) -> BTreeMap<String, f64> {
        let elapsed = self.at.elapsed().as_secs_f64();
        let used = by_name(cpu_seconds).into_iter().map(|(name, seconds)| {
            let before = self.seconds.get(&name).copied().unwrap_or(0.0);
            (name, (seconds - before) / elapsed)
        });
        used.filter(|(_, cores)| *cores > 0.0).collect()
    }
}

/// The resident memory of this process's children at one moment.
#[derive(Clone)]
pub struct MemoryMark(BTreeMap<String, f64>);

impl MemoryMark {
    #[must_use]
    pub fn now() -> Self {
        MemoryMark(by_name(resident_kib))
    }

    /// The growth since, in KiB for each of `connections`, by process.
    #[must_use]
    pub fn kib_each(&self, connections: usize) -> BTreeMap<String, f64> {
        let servers = by_name(resident_kib).into_iter().filter(|(name, _)| name != GENERATOR);
        let each = servers.filter_map(|(name, kib)| {
            let grown = kib - self.0.get(&name)?;
            Some((name, grown / connections as f64))
        });
        each.collect()
    }
}

/// The resident memory of this process and its children, by process.
pub fn resident_megabytes() -> BTreeMap<String, f64> {
    by_name(|pid| Some(resident_kib(pid)? * 1024.0 / 1e6))
}

/// The resident memory of the largest node.
pub fn resident_bytes_of_nodes() -> u64 {
    let nodes = by_name(resident_kib).into_iter().filter(|(name, _)| name.starts_with("node "));
    nodes.map(|(_, kib)| kib as u64 * 1024).max().unwrap_or(0)
}

fn by_name(measure: fn(u32) -> Option<f64>) -> BTreeMap<String, f64> {
    let own = std::process::id();
    let mut found = BTreeMap::new();
    let Ok(processes) = std::fs::read_dir("/proc") else { return found };
    for pid in processes.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok()) {
        if pid == own || stat(pid, 1) == Some(f64::from(own)) {
            let name = if pid == own { GENERATOR.to_owned() } else { name_of(pid) };
            *found.entry(name).or_default() += measure(pid).unwrap_or(0.0);
        }
    }
    found
}

/// CPU time in user and kernel mode.
fn cpu_seconds(pid: u32) -> Option<f64> {
    Some((stat(pid, 11)? + stat(pid, 12)?) / TICKS_PER_SECOND)
}

fn resident_kib(pid: u32) -> Option<f64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}

/// A field of `/proc/PID/stat`, counted after the name: 1 is the parent.
fn stat(pid: u32, field: usize) -> Option<f64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in brackets and may contain any character.
    text.rsplit_once(')')?.1.split_whitespace().nth(field)?.parse().ok()
}

/// The program and the directory that distinguishes this instance, such as `node 2` or `nats-server echo`.
fn name_of(pid: u32) -> String {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let line = String::from_utf8_lossy(&line);
    let arguments: Vec<&str> = line.split('\0').filter(|part| !part.is_empty()).collect();
    let program = arguments.first().and_then(|path| path.rsplit('/').next()).unwrap_or("?");
    let folder = arguments.last().and_then(|path| path.rsplit('/').nth(1)).unwrap_or("");
    match program {
        "muster" if arguments.get(1) == Some(&"authorizer") => "authorizer".to_owned(),
        "nginx" | "ffmpeg" | "muster-agent" => program.to_owned(),
        "?" => "exited processes".to_owned(),
        "muster" => format!("node {folder}"),
        "nats-server" => format!("nats-server {folder}"),
        _ if arguments.contains(&"--judge") => "judging consumer".to_owned(),
        _ => "echo responder".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn our_own_memory_is_counted() {
        let used = super::by_name(super::resident_kib);
        assert!(used["load generator"] > 0.0, "{used:?}");
    }
}

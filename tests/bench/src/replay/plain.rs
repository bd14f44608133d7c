//! Measures reading the files without processing them, which is the upper bound for replay throughput.

use anyhow::{Context as _, Result};
use ops_present::spent::Spent;
use std::io::Read as _;
use tests_lab::generated::GeneratedLog;

const AT_ONCE: usize = 256 * 1024;

/// Bytes per second of CPU time.
pub(super) fn measure(log: &GeneratedLog) -> Result<f64> {
    // Reads the files once, to fill the page cache.
    read_all(log)?;
    let started = Spent::mark();
    let bytes = read_all(log)?;
    Ok(bytes as f64 / started.since().cpu_seconds)
}

fn read_all(log: &GeneratedLog) -> Result<u64> {
    let (mut buffer, mut sum) = (vec![0; AT_ONCE], 0);
    let folder = log.data.join("log");
    for entry in std::fs::read_dir(&folder).with_context(|| format!("listing {}", folder.display()))? {
        let mut file = std::fs::File::open(entry?.path()).context("opening a segment")?;
        loop {
            match file.read(&mut buffer).context("reading a segment")? {
                0 => break,
                read => sum += std::hint::black_box(&buffer[..read]).len() as u64,
            }
        }
    }
    Ok(sum)
}

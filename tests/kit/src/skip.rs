//! Reports tests that lack a prerequisite.

use std::io::Write as _;

/// Records that the running test, or a part of it, cannot run here. `./ops/test` lists it, and CI fails unless
/// `.ci/allowed-skips` names the test.
pub fn skip(reason: &str) {
    let line = format!("{}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    match std::env::var_os("MUSTER_SKIPS") {
        Some(file) => {
            std::fs::File::options().append(true).open(file).unwrap().write_all(line.as_bytes()).unwrap()
        }
        None => eprint!("SKIPPED: {line}"),
    }
}

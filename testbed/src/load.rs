//! Whether so much runs on this machine that the development cluster gets too little of it.

use control::output::counted;
use std::num::NonZero;
use std::thread::available_parallelism;

/// Programs per core that want to run; above this a cluster with its terminals hardly goes on.
const BUSY: f64 = 2.0;

/// A line for the error of a wait that took too long, if the machine may be the cause; otherwise nothing.
#[must_use]
pub fn note() -> String {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().and_then(|load| load.parse().ok());
    load.and_then(|load| of(load, available_parallelism().map_or(1, NonZero::get))).unwrap_or_default()
}

#[allow(clippy::cast_precision_loss, reason = "a number of cores")]
fn of(load: f64, cores: usize) -> Option<String> {
    (load > BUSY * cores as f64).then(|| {
        format!(
            "\nThis machine is busy: its load is {load:.0} on {}. Try again when less runs here, or with fewer terminals \
             (--devices)",
            counted(cores, "core")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_machine_with_more_work_than_cores_is_called_busy() {
        assert_eq!(of(3.9, 2), None);
        assert!(of(44.2, 2).unwrap().contains("load is 44 on 2 cores"));
        assert!(of(9.0, 1).unwrap().contains("on 1 core."));
    }
}

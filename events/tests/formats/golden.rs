//! Golden bytes: every released event kind, and a batch, must always decode to the same value.
//!
//! Each file contains one sample in hexadecimal. `MUSTER_WRITE_GOLDEN=1 cargo nextest run -p events golden` writes
//! missing files, but never overwrites one: changed bytes need a new kind with a new number.

#![allow(clippy::disallowed_methods, reason = "a test that keeps its bytes; the library touches no file")]

use crate::samples::samples;
use data_encoding::HEXLOWER;
use events::batch::{Batch, BatchId, HeartbeatRow, access};
use events::ids::{Sequence, Slot};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{Event, Tick};
use std::path::PathBuf;

fn golden_file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

/// Compares with the file; writes it only if it is missing and writing was asked for.
fn assert_golden(name: &str, bytes: &[u8]) {
    let path = golden_file(name);
    if !path.exists() && std::env::var_os("MUSTER_WRITE_GOLDEN").is_some() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, HEXLOWER.encode(bytes) + "\n").unwrap();
    }
    let text = std::fs::read_to_string(&path).unwrap_or_else(|_| {
        panic!("{name} has no golden file; run with MUSTER_WRITE_GOLDEN=1 and commit it")
    });
    let golden = HEXLOWER.decode(text.trim().as_bytes()).unwrap();
    assert!(golden == bytes, "{name}: the bytes changed; give the changed event a new number and an upcast");
}

/// The same for a file of test vectors.
pub fn assert_vectors(name: &str, computed: &serde_json::Value) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("vectors").join(name);
    if !path.exists() && std::env::var_os("MUSTER_WRITE_GOLDEN").is_some() {
        std::fs::write(&path, serde_json::to_string_pretty(computed).unwrap() + "\n").unwrap();
    }
    let kept: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(&path).unwrap()).unwrap();
    assert_eq!(&kept, computed);
}

fn file_name(event: &Event) -> String {
    format!("{:03}-{}.hex", event.kind(), event.name())
}

#[test]
fn every_kind_has_golden_bytes_that_never_change() {
    let mut samples = samples();
    samples.sort_by_key(Event::kind);
    let kinds: Vec<u16> = samples.iter().map(Event::kind).collect();
    assert_eq!(kinds, Event::KINDS, "one sample of each kind");
    for event in &samples {
        assert_golden(&file_name(event), &event.encode().unwrap());
    }
}

#[test]
fn an_event_that_names_a_newer_component_has_the_level_of_that_component() {
    let mut named = 0;
    for event in samples() {
        let json = serde_json::to_string(&event).unwrap();
        for &newer in ComponentKind::ALL {
            let is_named = json.contains(&format!("\"{newer}\""));
            let level = event.level_with(|kind| if kind == newer { 99 } else { 9 });
            assert_eq!(level, if is_named { 99 } else { event.level() }, "{newer} in {json}");
            named += usize::from(is_named);
        }
    }
    assert!(named >= 3, "the samples of lots, units and activations name components");
}

/// Nodes write only the newest version of an event, and only after all members support it.
#[test]
fn events_that_terminals_and_the_emergency_stop_need_during_an_upgrade_keep_the_first_level() {
    let needed = [
        "Tick",
        "DeviceActivated",
        "SessionResumed",
        "HeartbeatObserved",
        "SpoolDrained",
        "RejectionSummary",
        "TamperReported",
        "OperationOrdered",
        "BreakerTripped",
    ];
    for name in needed {
        let at = Event::NAMES.iter().position(|known| *known == name).unwrap();
        assert_eq!(Event::LEVELS[at], 9, "{name}: add an event beside it instead");
    }
}

/// The last release has level 10. It knows the kinds below, and the components up to number 8.
#[test]
fn events_unknown_to_the_last_release_have_a_higher_feature_level() {
    let released = [1..=5, 10..=15, 20..=27, 30..=31, 40..=42, 50..=51, 60..=63, 70..=77, 80..=98, 100..=101];
    for (kind, level) in Event::KINDS.iter().zip(Event::LEVELS) {
        assert_eq!(*level <= 10, released.iter().any(|kinds| kinds.contains(kind)), "event {kind}");
    }
    for &component in ComponentKind::ALL {
        assert_eq!(component.level() <= 10, component as u8 <= 8, "{component}");
        assert!((component as u32) < u16::BITS, "{component} has no bit in a tamper report");
    }
}

#[test]
fn every_golden_file_still_reads_as_its_sample() {
    for event in samples() {
        let text = std::fs::read_to_string(golden_file(&file_name(&event))).unwrap();
        let bytes = HEXLOWER.decode(text.trim().as_bytes()).unwrap();
        assert_eq!(Event::decode(event.kind(), &bytes), Ok(event));
    }
}

#[test]
fn a_batch_has_golden_bytes_that_never_change() {
    let mut batch = Batch::new(BatchId { node: 2, boot: 0x0102_0304_0506_0708, counter: 9 });
    batch.push(&Tick {}.into()).unwrap();
    for slot in 0..2 {
        batch.heartbeats.push(HeartbeatRow {
            slot: Slot(slot),
            epoch_low: 2,
            sequence: Sequence(77),
            digest: 0xdead_beef,
            seen_low: 1234,
            unacked: 1,
            condition: condition::SPOOL_DROPPED,
        });
    }
    let bytes = batch.encode().unwrap();
    assert_golden("batch.hex", &bytes);
    assert_eq!(access(&bytes).unwrap().heartbeats.rows().len(), 2);
}

#[test]
fn no_changed_bit_of_any_event_panics_the_reader() {
    for event in samples() {
        let bytes = event.encode().unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            let _ = Event::decode(event.kind(), &changed);
        }
    }
}

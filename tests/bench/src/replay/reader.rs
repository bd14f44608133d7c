//! Measures reading, checking and decrypting, without the projector.

use anyhow::{Result, ensure};
use events::batch::{access, split_stamp};
use events::keyring::Keyring;
use events::log::frame::FRAME_OVERHEAD_BYTES;
use events::log::record::EntryBody;
use nodes_storage::log_reader::History;
use ops_present::spent::Spent;
use ops_replay::open_log;
use serde::Serialize;
use tests_lab::generated::GeneratedLog;

/// Measurements of the part with heartbeats, per second of CPU time.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ReaderFigures {
    pub heartbeats_per_second: f64,
    pub bytes_per_second: f64,
    pub bytes_per_heartbeat: f64,
}

pub(super) fn measure(log: &GeneratedLog, keyring: &Keyring) -> Result<ReaderFigures> {
    let (mut began, mut bytes, mut sample) = (None, 0, 0);
    for history in open_log(&log.data, keyring)? {
        let History::Entry(held) = history? else { continue };
        if held.entry.at.index < log.beats_from {
            continue;
        }
        began.get_or_insert_with(Spent::mark);
        let body = held.entry.body.bytes();
        // Each entry has a commit mark after it, which is a frame without a body.
        bytes += body.len() + 2 * FRAME_OVERHEAD_BYTES;
        if held.entry.at.index == log.beats_from
            && let EntryBody::Batch(payload) = &held.entry.body
        {
            sample = access(split_stamp(payload)?.1)?.heartbeats.len();
        }
    }
    ensure!(sample > 0, "entry {} holds no heartbeats", log.beats_from);
    let seconds = began.map_or(f64::NAN, |began| began.since().cpu_seconds);
    Ok(ReaderFigures {
        heartbeats_per_second: log.heartbeats as f64 / seconds,
        bytes_per_second: bytes as f64 / seconds,
        bytes_per_heartbeat: bytes as f64 / log.heartbeats as f64,
    })
}

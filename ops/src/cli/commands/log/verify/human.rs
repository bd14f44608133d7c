//! Prints the result of `muster log verify` for display.

use super::{Folder, VerifyReport};
use ops_present::output::counted;

pub(super) fn human(report: &VerifyReport) -> String {
    let heading = |fault| match report.nodes.iter().find(|node| node.fault().as_ref() == Some(fault)) {
        Some(node) if node.differs_at.is_some() => "A NODE'S STATE DIFFERS FROM THE LOG",
        Some(_) => "A NODE WAS NOT COMPARED",
        None if report.mixed.contains(fault) => "THE ARCHIVE IS MIXED",
        None => "THE LOG IS DAMAGED",
    };
    let mut text = match report.archived_through {
        _ if !report.faults.is_empty() => {
            report.faults.iter().map(|fault| format!("{}: {fault}\n", heading(fault))).collect()
        }
        Some(through) => format!("The log is intact from entry {} on.\n", through + 1),
        None => match report.checked_from {
            Some(from) => format!("The log is intact from entry {from} on, and continues the checkpoint.\n"),
            None => "The log is intact.\n".to_owned(),
        },
    };
    if let Some(last) = report.expired_through {
        text.push_str(&format!("Entries 0 to {last} have expired.\n"));
    }
    if let Some(unchecked) = &report.unchecked {
        text.push_str(&format!("{unchecked}\n"));
    }
    for fault in &report.snapshot_faults {
        text.push_str(&format!("A SNAPSHOT IS DAMAGED: {fault}\n"));
    }
    if let Some((size, root)) = &report.tree {
        text.push_str(&format!("Merkle root {root} over {size} entries\n"));
    }
    let held: Vec<_> = report.heads.iter().filter(|head| head.holds).collect();
    if let Some(last) = held.iter().max_by_key(|head| head.size) {
        text.push_str(&format!(
            "{}, the largest with {} entries ({})\n",
            counted(held.len(), "valid signed checkpoint"),
            last.size,
            last.from
        ));
    }
    for head in report.heads.iter().filter(|head| head.unknown) {
        let why = head.why.as_deref().unwrap_or_default();
        text.push_str(&format!("the checkpoint of {} entries in {}: {why}\n", head.size, head.from));
    }
    for node in report.nodes.iter().filter(|node| node.why.is_none()) {
        let number = node.node.unwrap_or_default();
        text.push_str(&format!("node {number}: matches the log up to entry {}\n", node.through));
    }
    std::iter::once(&report.folder)
        .chain(&report.others)
        .for_each(|folder| text.push_str(&human_folder(folder)));
    text.trim_end().to_owned()
}

fn human_folder(folder: &Folder) -> String {
    let range = match (folder.first, folder.last) {
        (Some(first), Some(last)) => format!("log index {first} to {last}"),
        _ => "empty".to_owned(),
    };
    let gaps: Vec<_> = folder.gaps.iter().map(|(from, through)| format!("{from} to {through}")).collect();
    let tail = match &folder.torn_tail {
        Some(place) => format!(
            "\n  incomplete end: {} bytes, {place} (a running node may be writing them)",
            folder.torn_tail_bytes
        ),
        None => String::new(),
    };
    let unknown: Vec<_> =
        folder.unknown.iter().map(|(kind, count)| format!("{count} of kind {kind}")).collect();
    let unknown = match unknown.is_empty() {
        true => String::new(),
        false => format!(
            "\n  events of kinds that this version does not know, whose content was not checked: {}; a newer muster wrote \
             them",
            unknown.join(", ")
        ),
    };
    format!(
        "{}: {}, {}, {} bytes, {}: {} committed entries, {range}; {} more not known \
         to be committed; gaps: {}{tail}{unknown}\n",
        folder.data.display(),
        counted(folder.segments, "segment"),
        counted(folder.frames, "frame"),
        folder.bytes,
        counted(folder.snapshots, "snapshot"),
        folder.entries,
        folder.uncommitted,
        if gaps.is_empty() { "none".to_owned() } else { gaps.join(", ") },
    )
}

//! Reads lists of devices from a file: one ID per line, or a table that contains IDs.

use crate::output::lines_in_words;
use anyhow::{Error, Result};
use events::ids::DeviceId;
use nodes_client::exit::{refusal_details, usage};
use nodes_client::files::read_list;
use nodes_client::stderr::say;
use provisioning::table::{Devices, read_devices};
use std::path::{Path, PathBuf};

/// How many unknown devices an error locates.
const LINES_NAMED_MAX: usize = 5;

/// The devices in a file with their line numbers, in file order.
pub struct DeviceList {
    file: PathBuf,
    devices: Vec<(usize, DeviceId)>,
}

impl DeviceList {
    /// Reads the file with [`read_devices`], and warns about lines with `#` that could be either comments or data.
    pub fn read(file: &Path) -> Result<Self> {
        let name = file.display();
        let read = read_devices(&read_list(file)?).map_err(|why| usage(format!("{name}, {why}")));
        let Devices { rows, comments, doubtful } = read?;
        for (lines, what) in [
            (comments, "skipped as a comment; quote a first cell that begins with `#`"),
            (doubtful, "read as a row; a comment begins with `#` and a space"),
        ] {
            if !lines.is_empty() {
                say(&format!("muster: {name}, {}: {what}", lines_in_words(&lines)));
            }
        }
        match rows.is_empty() {
            true => Err(usage(format!("{name} lists no devices"))),
            false => Ok(DeviceList { file: file.to_owned(), devices: rows }),
        }
    }

    pub fn ids(&self) -> impl Iterator<Item = DeviceId> {
        self.devices.iter().map(|(_, device)| *device)
    }

    /// The devices with their line numbers, in file order.
    pub fn lines(&self) -> impl Iterator<Item = (usize, DeviceId)> {
        self.devices.iter().copied()
    }

    /// Adds line numbers to a refusal of unknown devices. `sent` is the list in the request.
    #[must_use]
    pub fn explain(&self, refused: Error, sent: &[DeviceId]) -> Error {
        let details = refusal_details(&refused).filter(|it| it.reason == "unknown_device");
        let rows = details.into_iter().flat_map(|it| &it.rows).take(LINES_NAMED_MAX);
        let unknown = Vec::from_iter(rows.filter_map(|row| sent.get(*row)));
        let listed = self.devices.iter().filter(|(_, device)| unknown.contains(&device));
        let lines: Vec<_> = listed.map(|(line, device)| format!("{device} is on line {line}")).collect();
        match lines.is_empty() {
            true => refused,
            false => refused.context(format!("{}: {}", self.file.display(), lines.join(", "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit_code::code_of;
    use nodes_client::exit::{ExitError, REFUSED, in_words};

    #[test]
    fn devices_named_in_a_refusal_are_mapped_to_their_input_lines() {
        let [one, other] = [7, 8].map(|byte| DeviceId::from_bytes([byte; 16]));
        let list = DeviceList { file: "lab.txt".into(), devices: vec![(1, one), (4, other)] };
        let message = format!("1 of 2 devices are unknown: {other}");
        let details = serde_json::json!({ "code": "DECLINED", "reason": "unknown_device", "rows": [0], "message": message, "what_to_do": "" });
        let details = Some(serde_json::from_value(details).unwrap());
        let explained = list.explain(
            ExitError { code: REFUSED, message, refusal: None, answered: false, details }.into(),
            &[other, one],
        );
        let said = in_words(&explained);
        assert!(said.starts_with(&format!("lab.txt: {other} is on line 4: 1 of 2")), "{said}");
        assert_eq!(code_of(&explained), REFUSED);
    }
}

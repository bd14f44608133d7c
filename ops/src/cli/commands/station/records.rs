//! `muster station records`: creates identity records for boards that are already sold, from a list of serial numbers.

use super::terminal::parse_kind_and;
use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use events::identity::otp::{OtpRecord, SLOT_BYTES};
use events::vocabulary::shared::ComponentKind;
use nodes_client::exit::usage;
use nodes_client::files::{read_list, write_secret};
use nodes_client::stderr::say;
use ops_present::output::{counted, lines_in_words, shell_word};
use ops_present::progress::Progress;
use ops_present::times::now;
use platform::entropy::{EntropyRng, OsEntropy};
use provisioning::files::secret_folder;
use provisioning::otp::{FileOtp, OtpMemory};
use provisioning::station::{BurnConsent, Memory, Terminal};
use provisioning::table::{self, BoardList, ListedBoard, read_boards};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const INDEX: &str = "devices.csv";
const INDEX_COLUMNS: [&str; 3] = ["device", "label", "file"];

#[derive(Args)]
pub(crate) struct RecordsArguments {
    /// Station directory
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// List of boards: a table with one column per component of the lot, or one serial number per line
    #[arg(long, value_name = "FILE")]
    list: PathBuf,
    /// Output directory (mode 0700) for one secret file per board, and for devices.csv
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Column to read a component from, if the column has a different name; can be repeated
    #[arg(long = "column", value_name = "KIND=NAME", value_parser = parse_kind_and::<String>)]
    columns: Vec<(ComponentKind, String)>,
    /// Use each value exactly as written, even if a board would probably report it differently
    #[arg(long)]
    raw_components: bool,
}

/// Validates the whole list first. After an interruption, running the same command again resumes the work.
pub(super) fn run(global: &Global, arguments: &RecordsArguments) -> Result<()> {
    let RecordsArguments { dir, list, out, columns, raw_components } = arguments;
    let (text, mut station) = (read_list(list)?, super::open(dir)?);
    let BoardList { boards, columns, skipped, repeated } =
        read_boards(&text, &station.firmware().policy, columns, *raw_components)
            .map_err(|why| usage(format!("{}: {why}", list.display())))?;
    let made = boards.iter().filter(|board| station.unit_of(&board.fingerprint).is_none()).count();
    let left = station.quota().saturating_sub(station.ledger().burned());
    if made > left as usize {
        let wanted = counted(made, "new board");
        bail!(
            "the list has {wanted}, but only {left} remain in the station's quota; ask the factory for a larger quota"
        );
    }
    super::warn_about_clock(&station);
    secret_folder(out)?;
    let index_file = out.join(INDEX);
    let mut index = earlier_rows(&index_file)?;
    let (mut progress, mut elsewhere) =
        (Progress::counting(global.format(), false, boards.len() as u64), Vec::new());
    for (done, ListedBoard { line, name, fingerprint }) in boards.iter().enumerate() {
        let mut file = file_name(name);
        let mut slot = FileOtp::new(out.join(&file), SLOT_BYTES);
        let device = if let Some(unit) = station.unit_of(fingerprint) {
            if !OtpRecord::parse(&slot.read()?).is_ok_and(|record| record.digest() == unit.record) {
                elsewhere.push(*line);
                file.clear();
            }
            unit.device
        } else {
            let mut terminal = Terminal { fingerprint, memory: Memory::Full(&mut slot) };
            let rng = &mut EntropyRng(&OsEntropy);
            let burned = station.burn_unit(&mut terminal, BurnConsent::DevelopmentOnly, rng, now());
            burned.with_context(|| format!("{}, line {line}", list.display()))?.device
        };
        index.push([device.to_string(), name.clone(), file]);
        progress.at(done as u64, String::new);
    }
    progress.end();
    write_index(&index_file, index)?;
    if !elsewhere.is_empty() {
        say(&format!(
            "muster: warning: {}: this station already created the record, but it is not in {}. It cannot be created again",
            lines_in_words(&elsewhere),
            out.display()
        ));
    }
    let before = boards.len() - made;
    let earlier =
        if before > 0 { format!(", {} already had one", counted(before, "board")) } else { String::new() };
    let column = |(kind, name): &(ComponentKind, String)| format!("; {kind} is the column `{name}`");
    let lines = |what: &str, lines: &[usize]| {
        (!lines.is_empty()).then(|| format!("; {what}: {}", lines_in_words(lines)))
    };
    let notes = columns
        .iter()
        .map(column)
        .chain(lines("skipped as headers", &skipped))
        .chain(lines("repeated", &repeated));
    let read = format!("read {}{}", counted(boards.len(), "board"), notes.collect::<String>());
    let text = format!(
        "{} in {}{earlier}; {INDEX} lists the devices. Send each board only its own record.\n{read}\n\
         Next: muster station export --dir {} --out …",
        counted(made, "new record"),
        out.display(),
        shell_word(dir)
    );
    let columns: BTreeMap<_, _> = columns.into_iter().map(|(kind, name)| (kind.as_str(), name)).collect();
    let answer = fields! {
        made, before, lines_elsewhere: elsewhere, index: index_file, columns, lines_skipped: skipped, lines_repeated: repeated
    };
    global.answer(answer, &text)
}

/// The rows that earlier runs wrote to the index file.
fn earlier_rows(file: &Path) -> Result<Vec<[String; 3]>> {
    if !file.exists() {
        return Ok(Vec::new());
    }
    let rows = table::read(&read_list(file)?, &INDEX_COLUMNS);
    let rows = rows
        .map_err(|why| usage(format!("{}: {why}; move it away, or choose another --out", file.display())))?;
    Ok(rows.iter().map(|row| [0, 1, 2].map(|column| row.cell(column).to_owned())).collect())
}

/// Writes the index file, keeping only the last row for each device.
fn write_index(file: &Path, rows: Vec<[String; 3]>) -> Result<()> {
    let last: BTreeMap<_, _> = rows.iter().enumerate().map(|(at, [device, ..])| (device, at)).collect();
    let mut index = csv::Writer::from_writer(Vec::new());
    index.write_record(INDEX_COLUMNS)?;
    for (_, row) in rows.iter().enumerate().filter(|(at, [device, ..])| last[device] == *at) {
        index.write_record(row.iter().map(|cell| table::shown(cell).into_owned()))?;
    }
    write_secret(file, &index.into_inner()?)
}

/// `4f3c2b1a.record`. Characters that are unsafe in file names are percent-encoded.
fn file_name(board: &str) -> String {
    let sign = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_:".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    board.bytes().map(sign).collect::<String>() + ".record"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_list_keeps_the_rows_of_the_first_in_the_index() {
        let dir = tempfile::tempdir().unwrap();
        let (file, row) = (dir.path().join(INDEX), |cells: [&str; 3]| cells.map(ToOwned::to_owned));
        write_index(&file, vec![row(["a", "=1", "a.record"]), row(["b", "2", ""])]).unwrap();
        let rows =
            [earlier_rows(&file).unwrap(), vec![row(["b", "2", "b.record"]), row(["c", "3", "c.record"])]];
        write_index(&file, rows.concat()).unwrap();
        let expected = "device,label,file\na,'=1,a.record\nb,2,b.record\nc,3,c.record\n";
        assert_eq!(std::fs::read_to_string(file).unwrap(), expected);
    }

    #[test]
    fn a_serial_number_cannot_name_a_file_outside_the_folder() {
        assert_eq!(file_name("02:00-a_1"), "02:00-a_1.record");
        assert_eq!(file_name("../7%"), "%2E%2E%2F7%25.record");
    }
}

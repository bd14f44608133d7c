//! Reads a list of boards: a table with a column for each component of the lot, or one serial number per line.
//!
//! A record can be decrypted only with the exact value that the board reads. MAC addresses and CIDs are therefore
//! converted to the kernel's notation, and the list is rejected if a spreadsheet or a user seems to have altered any
//! other value.

mod titles;

use super::{Records, Row, SEPARATORS, TableError, find_head, is_comment, name_of, read};
use crate::saved_value::{self, UnlikelyValue};
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint, FingerprintError};
use events::text::{bare, with_plain_signs};
use events::vocabulary::shared::ComponentKind;
use std::collections::{BTreeMap, BTreeSet};
use titles::{is_label, is_outlier, pattern};

/// Common names of the serial number column, as normalized by [`name_of`].
const SERIAL_NAMES: [&str; 10] = [
    "serial_#",
    "serial#",
    "serial",
    "serial_number",
    "serialnumber",
    "serial_no",
    "serial_no.",
    "serial_numbers",
    "sn",
    "s/n",
];

/// A spreadsheet keeps this many digits of a number, and writes zeros for the rest.
const SPREADSHEET_DIGITS: usize = 15;
/// Shorter numbers may be counters, which have no fixed length.
const FIXED_DIGITS_MIN: usize = 6;

/// The boards of a list, and how it was read.
#[derive(Debug, Default)]
pub struct BoardList {
    pub boards: Vec<ListedBoard>,
    /// The column of each component; empty if the list has no header.
    pub columns: Vec<(ComponentKind, String)>,
    /// The lines that were skipped as titles.
    pub skipped: Vec<usize>,
    /// The lines that repeat an earlier board.
    pub repeated: Vec<usize>,
}

/// One board of a list.
#[derive(Debug)]
pub struct ListedBoard {
    pub line: usize,
    /// The value of the lot's first required component. No other board of the list has it.
    pub name: String,
    pub fingerprint: Fingerprint,
}

/// Why a list of boards is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BoardListError {
    #[error(transparent)]
    Table(#[from] TableError),
    #[error("the lot requires `{0}`, but no column has that name: select one with --column {0}=NAME")]
    NoColumn(ComponentKind),
    #[error("the columns `{1}` and `{2}` could both be `{0}`: select one with --column {0}=NAME")]
    SeveralColumns(ComponentKind, String, String),
    #[error(
        "lines {first} and {line} have the same {kind}, which ends in zeros after 15 digits, so a \
         spreadsheet probably rounded them. Export the column as text, or pass --raw-components if these \
         are the real values"
    )]
    Rounded { first: usize, line: usize, kind: ComponentKind },
    #[error(
        "line {line} looks like a title, because it is unlike the values below it. Delete it, or add the header \
         `{kind}` above it if it is a board"
    )]
    Title { line: usize, kind: ComponentKind },
    #[error("the lot does not use `{0}`")]
    NotOfLot(ComponentKind),
    #[error("it contains no boards")]
    Empty,
    #[error("line {line}: {why}")]
    Value { line: usize, why: FingerprintError },
    #[error(
        "line {line}, {kind}: {why}. Write the value as the board reads it, or pass --raw-components if \
         the board reads exactly this"
    )]
    Doubtful { line: usize, kind: ComponentKind, why: Doubt },
    #[error("lines {first} and {line} have the same {kind}, and differ in another component")]
    Twice { first: usize, line: usize, kind: ComponentKind },
}

/// Why a listed value probably differs from the one that the board reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    #[error(transparent)]
    Unlikely(UnlikelyValue),
    #[error("this does not look like a value of that kind")]
    NoValue,
    #[error("a spreadsheet rounded it or added digit separators; export the column as text")]
    Formatted,
    #[error(
        "it is shorter than the others, so a spreadsheet probably removed leading zeros; export the \
         column as text"
    )]
    Shortened,
    #[error("it is in uppercase, but the others are in lowercase")]
    Capitals,
    #[error("the column contains row numbers (1, 2, …); select another with --column")]
    RowNumbers,
}

/// Reads the distinct boards of a list. `columns` maps components to columns with nonstandard names. With `raw`, every
/// value is used exactly as written.
pub fn read_boards(
    text: &str,
    policy: &ComponentPolicy,
    columns: &[(ComponentKind, String)],
    raw: bool,
) -> Result<BoardList, BoardListError> {
    let kinds: Vec<_> = policy.slots().collect();
    if let Some((other, _)) = columns.iter().find(|(kind, _)| !kinds.contains(kind)) {
        return Err(BoardListError::NotOfLot(*other));
    }
    if text.trim().is_empty() {
        return Err(BoardListError::Empty);
    }
    let mut list = BoardList::default();
    let rows = rows(text, &kinds, columns, &mut list)?;
    let mut values = Vec::new();
    for (place, &kind) in kinds.iter().enumerate() {
        let cells = rows.iter().map(|row| row.cell(place));
        let column: Vec<_> = cells.map(|cell| if raw { cell.to_owned() } else { tidy(kind, cell) }).collect();
        let may_have_title = list.columns.is_empty()
            && column.split_first().is_some_and(|(first, others)| is_outlier(first, others));
        match first_doubt(kind, &column) {
            _ if raw => {}
            // A title of another length looks shortened, or makes the values look so. Report the title first.
            None | Some((_, Doubt::Shortened)) if may_have_title => {
                return Err(BoardListError::Title { line: rows[0].line, kind });
            }
            Some((at, why)) => return Err(BoardListError::Doubtful { line: rows[at].line, kind, why }),
            None => {}
        }
        values.push(column);
    }
    let (mut boards, mut seen) = (Vec::<ListedBoard>::new(), BTreeMap::new());
    for (at, Row { line, .. }) in rows.iter().enumerate() {
        let (line, name) = (*line, &values[0][at]);
        let components =
            kinds.iter().zip(&values).map(|(kind, all)| Component::new(*kind, all[at].as_bytes()));
        let fingerprint = components.collect::<Result<_, _>>().and_then(Fingerprint::new);
        let fingerprint = fingerprint.map_err(|why| BoardListError::Value { line, why })?;
        match boards.get(*seen.entry(name).or_insert(boards.len())) {
            None => boards.push(ListedBoard { line, name: name.clone(), fingerprint }),
            Some(first) if !raw && may_be_rounded(name) => {
                return Err(BoardListError::Rounded { first: first.line, line, kind: kinds[0] });
            }
            Some(first) if first.fingerprint == fingerprint => list.repeated.push(line),
            Some(first) => return Err(BoardListError::Twice { first: first.line, line, kind: kinds[0] }),
        }
    }
    // Four such numbers occur by chance in only one list out of ten thousand.
    if !raw && boards.len() >= 4 && boards.iter().all(|board| may_be_rounded(&board.name)) {
        return Err(BoardListError::Doubtful { line: boards[0].line, kind: kinds[0], why: Doubt::Formatted });
    }
    if boards.is_empty() { Err(BoardListError::Empty) } else { Ok(BoardList { boards, ..list }) }
}

/// A row for each board, with a cell for each of `kinds`.
fn rows(
    text: &str,
    kinds: &[ComponentKind],
    columns: &[(ComponentKind, String)],
    list: &mut BoardList,
) -> Result<Vec<Row>, BoardListError> {
    let column = |kind: &ComponentKind| {
        if let Some((_, given)) = columns.iter().find(|(named, _)| named == kind) {
            return Ok(name_of(given));
        }
        let is_there = |name: &String| !matches!(find_head(text, &[name]), Err(TableError::NoHead { .. }));
        let mut found = names_of(*kind, kinds).filter(is_there);
        match (found.next(), found.next()) {
            (Some(one), Some(other)) if one != name_of(kind.as_str()) => {
                Err(BoardListError::SeveralColumns(*kind, one, other))
            }
            (first, _) => first.ok_or(BoardListError::NoColumn(*kind)),
        }
    };
    match kinds.iter().map(column).collect::<Result<Vec<_>, _>>() {
        Ok(names) => {
            let mut rows = read(text, &Vec::from_iter(names.iter().map(String::as_str)))?;
            rows.retain(|row| !is_comment(row.cell(0)));
            list.columns = kinds.iter().copied().zip(names).collect();
            Ok(rows)
        }
        Err(unnamed) if kinds.len() == 1 => one_a_line(text, &mut list.skipped).ok_or(unnamed),
        Err(unnamed) => Err(unnamed),
    }
}

/// The usual names of a component's column. `Serial number` counts only if the lot has one kind of serial number.
fn names_of(kind: ComponentKind, kinds: &[ComponentKind]) -> impl Iterator<Item = String> {
    let is_serial = |kind: &&ComponentKind| kind.as_str().ends_with("-serial");
    let others: &[&str] = match kind {
        ComponentKind::MacAddress => &["mac", "macaddress"],
        ComponentKind::EmmcCid => &["cid"],
        _ if kinds.iter().filter(is_serial).eq([&kind]) => &SERIAL_NAMES,
        _ => &[],
    };
    [kind.as_str()].into_iter().chain(others.iter().copied()).map(name_of)
}

/// Reads one value per line, starting at the first value. Returns `None` if a line has several cells.
fn one_a_line(text: &str, skipped: &mut Vec<usize>) -> Option<Vec<Row>> {
    let lines = || text.lines().filter(|line| !is_comment(line));
    let is_used = |separator: &u8| lines().any(|line| line.as_bytes().contains(separator));
    let mut all = Vec::new();
    for record in Records::new(text, SEPARATORS.into_iter().find(is_used).unwrap_or(SEPARATORS[0])) {
        let mut record = record.ok()?;
        record.cells.retain(|cell| !cell.is_empty());
        match &record.cells[..] {
            _ if is_comment(record.text) => {}
            [_] if all.len() < super::UNCHECKED_ROWS_MAX => {
                all.push(Row { line: record.line, cells: record.cells })
            }
            _ => return None,
        }
    }
    let values = all.iter().map(|row| bare(row.cell(0))).filter(|cell| !is_title(cell) && !is_label(cell));
    let patterns: BTreeSet<_> = values.map(pattern).collect();
    let is_series_of_labels = patterns.is_empty() && all.len() > 1;
    let (mut rows, mut titles) = (Vec::new(), Vec::new());
    for row in all {
        let cell = bare(row.cell(0));
        if is_label(cell) && !is_series_of_labels && !patterns.contains(&pattern(cell)) {
            skipped.push(row.line);
        } else if rows.is_empty() && is_title(row.cell(0)) {
            titles.push(row);
        } else {
            rows.push(row);
        }
    }
    // A serial number without digits looks like a title word, so recognize it by having the same shape as the next
    // value.
    let shape = |row: &Row| {
        (
            row.cell(0).len(),
            row.cell(0).bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit()),
        )
    };
    while let Some(value) =
        titles.pop_if(|title| rows.first().is_some_and(|next| shape(title) == shape(next) && shape(next).1))
    {
        rows.insert(0, value);
    }
    skipped.extend(titles.iter().map(|title| title.line));
    skipped.sort_unstable();
    Some(rows)
}

fn may_be_rounded(value: &str) -> bool {
    let rest = value.get(SPREADSHEET_DIGITS..).filter(|rest| !rest.is_empty() && !value.starts_with('0'));
    value.bytes().all(|byte| byte.is_ascii_digit())
        && rest.is_some_and(|rest| rest.bytes().all(|byte| byte == b'0'))
}

/// Whether the cell contains only words, short numbers and dates, as in `STB-7 sold until 2024-03-01`.
fn is_title(cell: &str) -> bool {
    let has_letters = |text: &str| text.contains(char::is_alphabetic);
    let is_short = |word: &str| word != cell && word.len() <= if has_letters(word) { 6 } else { 10 };
    has_letters(cell) && cell.split_whitespace().all(|word| !is_value(word) || is_short(word))
}

/// Whether it is one word with a digit, or a long hexadecimal number.
fn is_value(text: &str) -> bool {
    let is_number = text.len() >= 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_number
        || (text.contains(|letter: char| letter.is_ascii_digit()) && !text.contains(char::is_whitespace))
}

fn tidy(kind: ComponentKind, cell: &str) -> String {
    let plain = with_plain_signs(bare(cell));
    saved_value::as_kernel_writes(kind, &plain).unwrap_or_else(|| plain.to_string())
}

/// The index of the first suspicious value in a column. Empty values are rejected later.
fn first_doubt(kind: ComponentKind, column: &[String]) -> Option<(usize, Doubt)> {
    if column.len() > 1 && column.iter().zip(1..).all(|(value, row): (_, usize)| *value == row.to_string()) {
        return Some((0, Doubt::RowNumbers));
    }
    let is_decimal = |value: &str| value.bytes().all(|byte| byte.is_ascii_digit());
    let is_usual = |byte: u8| byte.is_ascii_alphanumeric() || b"-_:./".contains(&byte);
    // Spreadsheets do not alter values that contain a letter, so those values show the expected length.
    let mut kept =
        column.iter().filter(|value| !is_decimal(value) || value.starts_with('0')).map(String::len);
    let length = kept.next().filter(|first| kept.all(|other| other == *first));
    // If there are no such values, the longest number gives the expected length.
    let longest = column.iter().map(String::len).max().filter(|longest| *longest >= FIXED_DIGITS_MIN);
    let length = length.or(longest.filter(|_| column.iter().all(|value| is_decimal(value))));
    let is_hexadecimal = column.iter().flat_map(|value| value.bytes()).all(|byte| byte.is_ascii_hexdigit());
    let has_small = is_hexadecimal && column.iter().any(|value| value.contains(char::is_lowercase));
    let doubt = |value: &String| match saved_value::check(kind, value.as_bytes()) {
        _ if value.is_empty() => None,
        _ if is_formatted(value) => Some(Doubt::Formatted),
        Err(why) => Some(Doubt::Unlikely(why)),
        _ if is_decimal(value) && length.is_some_and(|length| value.len() < length) => Some(Doubt::Shortened),
        _ if saved_value::is_hexadecimal(kind) => {
            saved_value::as_kernel_writes(kind, value).is_none().then_some(Doubt::NoValue)
        }
        _ if !is_value(value) || !value.bytes().all(is_usual) => Some(Doubt::NoValue),
        _ => (has_small && value.contains(char::is_uppercase)).then_some(Doubt::Capitals),
    };
    column.iter().enumerate().find_map(|(at, value)| Some((at, doubt(value)?)))
}

/// `1.23457E+15`, `1,234,567` or `1234567.0`
fn is_formatted(value: &str) -> bool {
    value.contains(['.', ',', '+', '\'']) && value.chars().all(|letter| "0123456789.,'Ee+".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ComponentKind::{MacAddress, SocSerial};

    fn serial_only() -> ComponentPolicy {
        ComponentPolicy::new(vec![SocSerial], vec![], 0).unwrap()
    }

    fn with_mac() -> ComponentPolicy {
        ComponentPolicy::new(vec![SocSerial], vec![MacAddress], 0).unwrap()
    }

    fn names(text: &str, policy: &ComponentPolicy) -> Result<Vec<String>, BoardListError> {
        Ok(read_boards(text, policy, &[], false)?.boards.into_iter().map(|board| board.name).collect())
    }

    #[test]
    fn serial_numbers_are_read_with_or_without_a_header_and_deduplicated() {
        for text in [
            "00a1-7\n00b2-8\n",
            "Boards sold in 2024\nSeriennummer\n\n\"00a1\u{2013}7\"\n# returned: 00c3-9\n 00b2-8 \n00a1-7",
            "00a1-7;;\n00b2-8;;\n",
            "Report\nCustomer;Serial No.\nKim;00a1-7\nAli;=\"00b2-8\"\n",
            "serial\n00a1-7\n# a note\n00b2-8\n",
        ] {
            assert_eq!(names(text, &serial_only()).unwrap(), ["00a1-7", "00b2-8"], "{text}");
        }
    }

    #[test]
    fn a_mac_address_gets_the_notation_of_the_kernel_unless_it_is_raw() {
        let mac = |raw| {
            let boards = read_boards("MAC,SN\n02-00-5E-10-00-01,4f3c\n", &with_mac(), &[], raw).unwrap();
            boards.boards[0].fingerprint.find(MacAddress).unwrap().clone()
        };
        assert_eq!(mac(false), Component::new(MacAddress, b"02:00:5e:10:00:01").unwrap());
        assert_eq!(mac(true), Component::new(MacAddress, b"02-00-5E-10-00-01").unwrap());
    }

    #[test]
    fn values_altered_by_a_spreadsheet_or_a_user_are_rejected_with_their_line() {
        for (value, why) in [
            ("1.23457E+15", Doubt::Formatted),
            ("1234", Doubt::Shortened),
            ("00AB12CD", Doubt::Capitals),
            ("Total", Doubt::NoValue),
            ("**00ab12cd**", Doubt::NoValue),
            ("SN: 00ab12cd", Doubt::Unlikely(UnlikelyValue::Labelled)),
        ] {
            let text = format!("00aa11bb\n{value}\n");
            let refused = BoardListError::Doubtful { line: 2, kind: SocSerial, why };
            assert_eq!(names(&text, &serial_only()), Err(refused));
            assert_eq!(read_boards(&text, &serial_only(), &[], true).unwrap().boards[1].name, value);
        }
        assert!(names("SN: 00ab12cd\n00aa11bb\n", &serial_only()).is_err(), "that is no title");
        assert_eq!(names("9\n10\n", &serial_only()).unwrap(), ["9", "10"], "a counter has no fixed length");
    }

    #[test]
    fn numbers_that_a_spreadsheet_rounded_or_shortened_are_refused() {
        let rounded: String = (0..30).map(|at| format!("89012601234567{}0\n", 1 + at / 10)).collect();
        assert_eq!(
            names(&rounded, &serial_only()),
            Err(BoardListError::Rounded { first: 1, line: 2, kind: SocSerial })
        );
        let all_end_in_zero: String = (1..=4).map(|at| format!("89012601234567{at}0\n")).collect();
        assert!(names(&all_end_in_zero, &serial_only()).is_err());
        assert_eq!(names("8901260123456710\n8901260123456711\n", &serial_only()).unwrap().len(), 2);
        let shortened = BoardListError::Doubtful { line: 2, kind: SocSerial, why: Doubt::Shortened };
        assert_eq!(names("1234567020\n34567021\n1234567022\n", &serial_only()), Err(shortened.clone()));
        assert_eq!(names("1234567020\n34567021\n34567022\n", &serial_only()), Err(shortened));
    }

    #[test]
    fn the_reader_reports_skipped_and_merged_lines_and_mistakes_no_serial_number_for_a_title() {
        let list = read_boards("Sold boxes\nJKXWQRS\n7XK2M93\nHKXWQRT\n7XK2M93\n", &serial_only(), &[], true)
            .unwrap();
        assert_eq!((list.boards.len(), list.skipped, list.repeated), (3, vec![1], vec![5]));
        let refused = names("JKXWQRS\n7XK2M93\n", &serial_only());
        std::assert_matches!(refused, Err(BoardListError::Doubtful { line: 1, .. }));
        let columns = read_boards("Customer,S/N\nKim,4f3c\n", &serial_only(), &[], false).unwrap().columns;
        assert_eq!(columns, [(SocSerial, "s/n".to_owned())]);
    }

    #[test]
    fn a_title_with_digits_is_skipped_or_refused_with_its_line() {
        assert_eq!(names("Column1\n", &serial_only()), Err(BoardListError::Empty));
        for values in ["00aa11bb\n00aa11bc\n", "7XK2M93\n8HK2M94\n", "1234567020\n1234567021\n"] {
            let read = |title: &str| read_boards(&format!("{title}\n{values}"), &serial_only(), &[], false);
            for title in ["Column1", "COLUMN1", "Serial1", "Spalte1", "2026-12-29", "29.12.2026", "12/29/26"]
            {
                let list = read(title).unwrap();
                assert_eq!((list.boards.len(), list.skipped), (2, vec![1]), "{title}");
            }
            for title in ["Batch7", "Q4-2026", "29-Dec-26", "export_2026.csv"] {
                assert_eq!(
                    read(title).err(),
                    Some(BoardListError::Title { line: 1, kind: SocSerial }),
                    "{title}"
                );
            }
            assert_eq!(read("soc-serial\nBatch7").unwrap().boards.len(), 3);
        }
        for title in ["20261229", "A1"] {
            let read = names(&format!("{title}\nSN263610001\nSN263610002\n"), &serial_only());
            assert_eq!(read, Err(BoardListError::Title { line: 1, kind: SocSerial }), "{title}");
        }
        assert_eq!(
            names("A1\nSN263610001", &serial_only()),
            Err(BoardListError::Title { line: 1, kind: SocSerial })
        );
        for text in [
            "serial1\nserial2\nserial3",
            "box9\nbox10\nbox11",
            "2024-01-31\n2024-01-32\n2024-01-33",
            "JKXWQR3\n7XK2M93\n8HK2M94",
        ] {
            assert_eq!(names(text, &serial_only()).unwrap().len(), 3, "{text}");
        }
    }

    #[test]
    fn a_column_is_never_guessed() {
        let two = names("S/N,Serial #\n1,4f3c\n", &serial_only());
        std::assert_matches!(two, Err(BoardListError::SeveralColumns(..)));
        let counter = BoardListError::Doubtful { line: 2, kind: SocSerial, why: Doubt::RowNumbers };
        assert_eq!(names("S/N,Unit code\n1,4f3c\n2,4f3d\n", &serial_only()), Err(counter));
        assert_eq!(names("\n", &with_mac()), Err(BoardListError::Empty));
        let text = "Box,Chip\n17,4f3c\n";
        assert_eq!(names(text, &serial_only()), Err(BoardListError::NoColumn(SocSerial)));
        let named = read_boards(text, &serial_only(), &[(SocSerial, "chip".to_owned())], false);
        assert_eq!(named.unwrap().boards[0].name, "4f3c");
        assert_eq!(names("serial\n4f3c\n", &with_mac()), Err(BoardListError::NoColumn(MacAddress)));
    }

    #[test]
    fn one_serial_number_with_two_mac_addresses_is_refused() {
        let text = "sn,mac\n4f3c,02:00:5e:10:00:01\n4f3c,02:00:5e:10:00:02\n";
        assert_eq!(
            names(text, &with_mac()),
            Err(BoardListError::Twice { first: 2, line: 3, kind: SocSerial })
        );
    }
}

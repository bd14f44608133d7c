//! Extracts one device id from each row of a list. A row never yields two.
//!
//! | Above the ids | Id taken from a row |
//! |---|---|
//! | a header with the column `device`, and other columns | the id in that column |
//! | nothing, or another line that mentions devices | its only id |

use super::{
    Header, Record, Records, SEPARATORS, TableError, UNCHECKED_ROWS_MAX, beginning, is_comment, name_of,
};
use events::ids::DeviceId;
use events::text::{bare, is_blank, trim};

/// Common names of the device column.
const NAMES: [&str; 4] = ["device", "device_id", "deviceid", "devices"];
/// The maximum number of lines without an id above the first id.
const TITLE_LINES_MAX: usize = 1_000;

/// The contents of a list.
#[derive(Debug, Default)]
pub struct Devices {
    /// Each device with its line, in the order of the list.
    pub rows: Vec<(usize, DeviceId)>,
    /// Lines that name a device, but are comments.
    pub comments: Vec<usize>,
    /// Lines that were read as rows, but may be meant as comments: `#shelf 4,dev_…`.
    pub doubtful: Vec<usize>,
}

/// Reads a CSV table, a list that `muster` printed, or one id per line. Comments, a title above a header, and the total
/// below a printed list are ignored.
pub fn read_devices(text: &str) -> Result<Devices, TableError> {
    let heads = SEPARATORS.into_iter().filter_map(|separator| find_head(beginning(text), separator));
    let head = heads.max_by_key(|head| (head.line, head.width)).filter(|head| head.width > 1);
    let separator = head.as_ref().map_or_else(|| separator_of(beginning(text)), |head| head.separator);
    let (mut found, mut above, mut rows) = (Devices::default(), Vec::new(), Vec::new());
    for record in Records::new(text, separator) {
        let record = record?;
        let (line, has_id) = (record.line, ids(record.text).next().is_some());
        if head.as_ref().is_some_and(|head| line == head.line) || (!has_id && is_no_row(record.text)) {
            continue;
        }
        if is_left_out(&record, head.as_ref()) {
            found.comments.extend(has_id.then_some(line));
        } else if let Some(head) = &head {
            if line > head.line {
                found.doubtful.extend((is_marked(record.text) && !is_numbered(record.text)).then_some(line));
                found.rows.push((line, in_column(&record, head)?));
            }
        } else if rows.is_empty() && !has_id {
            above.push((line, record.text));
            if above.len() > TITLE_LINES_MAX {
                return Err(TableError::NoId { line: above[0].0 });
            }
        } else if !has_id {
            return Err(TableError::NoId { line });
        } else if rows.len() == UNCHECKED_ROWS_MAX {
            return Err(TableError::TooManyRows);
        } else {
            rows.push((line, without_comment(record.text)));
        }
    }
    let heading = above.last().map(|(_, heading)| heading.to_lowercase());
    if let Some((line, _)) =
        above.first().filter(|_| heading.as_ref().is_some_and(|it| !it.contains("device")))
    {
        return Err(TableError::NoId { line: *line });
    }
    // Space-separated columns are ambiguous, so they are used only when necessary.
    let has_several = rows.iter().any(|(_, row)| ids(row).nth(1).is_some());
    let column = heading.as_deref().filter(|_| has_several).and_then(column_between_blanks);
    for (line, row) in rows {
        let several = TableError::SeveralIds { line };
        let id = match column {
            Some(column) => word_at(row, column).ok_or(several)?,
            None if ids(row).any(|id| Some(id) != ids(row).next()) => return Err(several),
            None => ids(row).next().ok_or(TableError::NoId { line })?,
        };
        found.rows.push((line, parse(id, line)?));
    }
    Ok(found)
}

/// Finds the header: the last line before the first device that contains the device column's name.
fn find_head(text: &str, separator: u8) -> Option<Header> {
    let records = Records::new(text, separator).map_while(Result::ok).filter(|it| !is_comment(it.text));
    let above = records.take_while(|it| is_marked(it.text) || ids(it.text).next().is_none());
    let heads =
        above.filter(|it| ids(it.text).next().is_none()).filter_map(|Record { line, cells, .. }| {
            let is_named = |place: &usize| NAMES.contains(&name_of(without_comment(&cells[*place])).as_str());
            let places: Vec<_> = (0..cells.len()).filter(is_named).collect();
            (!places.is_empty()).then_some(Header { separator, line, places, width: cells.len() })
        });
    heads.last()
}

/// Guesses the separator of a list without a header: the first separator in the first line that contains both a
/// separator and a device.
fn separator_of(text: &str) -> u8 {
    let rows = text.lines().filter(|line| !is_comment(line) && ids(line).next().is_some());
    rows.flat_map(str::bytes).find(|byte| SEPARATORS.contains(byte)).unwrap_or(SEPARATORS[0])
}

fn in_column(Record { line, text, cells }: &Record<'_>, head: &Header) -> Result<DeviceId, TableError> {
    let line = *line;
    let at = |shift: usize| -> Vec<&str> {
        let cells = head.places.iter().filter_map(|place| cells.get(place + shift));
        let mut named: Vec<_> = cells.flat_map(|cell| ids(without_comment(cell))).collect();
        named.dedup();
        named
    };
    // An unquoted separator in a note shifts the cells after it.
    let last = cells.iter().rposition(|cell| !cell.is_empty()).unwrap_or_default();
    let extra = if head.places == [0] { 0 } else { (last + 1).saturating_sub(head.width) };
    if extra > 0 && ids(without_comment(text)).nth(1).is_some() {
        return Err(TableError::Long { line });
    }
    let is_filled = head.places.iter().all(|place| cells.get(*place).is_some_and(|cell| !cell.is_empty()));
    match (&at(0)[..], &at(extra)[..]) {
        ([id], _) => parse(id, line),
        ([], [id]) if is_filled => parse(id, line),
        _ => Err(TableError::NoIdInColumn { line }),
    }
}

/// For a space-separated header: the index of `device`, and the number of words.
fn column_between_blanks(heading: &str) -> Option<(usize, usize)> {
    let words: Vec<_> = words(heading).collect();
    let places: Vec<_> = (0..words.len()).filter(|place| NAMES[..3].contains(&words[*place])).collect();
    (places.len() == 1 && words.len() > 1).then(|| (places[0], words.len()))
}

/// The id in that column of a row.
fn word_at(row: &str, (place, width): (usize, usize)) -> Option<&str> {
    let word = words(row).nth(place).filter(|_| place == 0 || words(row).count() == width)?;
    ids(word).next().filter(|id| *id == word)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_blank).map(bare).filter(|word| !word.is_empty())
}

/// Every token that starts like an id, even if the rest is invalid.
fn ids(text: &str) -> impl Iterator<Item = &str> {
    let is_id = |word: &&str| {
        word.get(..DeviceId::PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(DeviceId::PREFIX))
    };
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(is_id)
}

fn parse(id: &str, line: usize) -> Result<DeviceId, TableError> {
    id.to_ascii_lowercase().parse().map_err(|why| TableError::Id { line, why })
}

fn is_marked(line: &str) -> bool {
    trim(line).starts_with('#')
}

/// `#4711`
fn is_numbered(text: &str) -> bool {
    trim(text).strip_prefix('#').is_some_and(|rest| rest.starts_with(|letter: char| letter.is_ascii_digit()))
}

/// Whether a line that starts with `#` is a comment, rather than a row whose first cell starts with `#`.
fn is_left_out(Record { text, cells, .. }: &Record<'_>, head: Option<&Header>) -> bool {
    let has_id = |cell: &str| ids(cell).next().is_some();
    let is_row = match head {
        Some(head) => head.places != [0] && (is_numbered(text) || has_id(text)),
        None => is_numbered(text) && cells.iter().any(|cell| ids(cell).next() == Some(bare(cell))),
    };
    is_marked(text) && (is_comment(text) || cells.len() < 2 || has_id(&cells[0]) || !is_row)
}

/// Strips a trailing comment. A comment starts at a `#` that is followed by a space, or that is preceded by a space and
/// not followed by a number.
fn without_comment(text: &str) -> &str {
    let begins = |at: &usize| {
        let (before, rest) = text.split_at(*at);
        is_comment(rest) || (before.ends_with(is_blank) && !is_numbered(rest))
    };
    let at = text.match_indices('#').map(|(at, _)| at).find(begins);
    trim(&text[..at.unwrap_or(text.len())])
}

/// Whether a line is not a data row: a line of dashes, a spreadsheet's `sep=;`, or the last line of `muster device
/// list` (`20 devices`, or `1,200 device(s)` in earlier versions).
fn is_no_row(text: &str) -> bool {
    let text = bare(text);
    let counted = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ',');
    let is_sum =
        counted.len() < text.len() && counted.starts_with(is_blank) && trim(counted).starts_with("device");
    is_sum || text.starts_with("sep=") || !text.contains(char::is_alphanumeric)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `A`, `B` and `X` in braces stand for ids.
    fn read(text: &str) -> Result<Devices, TableError> {
        let with = |text: String, letter: char| {
            text.replace(&format!("{{{letter}}}"), &DeviceId::from_bytes([letter as u8; 16]).to_string())
        };
        read_devices(&"ABX".chars().fold(text.to_owned(), with))
    }

    #[track_caller]
    fn assert_is_about_a_and_b(texts: &[&str]) {
        for text in texts {
            let rows = read(text).unwrap_or_else(|why| panic!("{why}\n{text}")).rows;
            let named: String = rows.iter().map(|(_, device)| char::from(device.as_bytes()[0])).collect();
            assert_eq!(named, "AB", "{text}");
        }
    }

    #[test]
    fn a_device_list_is_read_in_common_handwritten_and_exported_formats() {
        assert_is_about_a_and_b(&[
            "{A}\n{B}",
            "Device;Place\n# lab\n{A}\n\n  {B};shelf 4\n",
            "place,device id,was\nshelf 4,\"{A}\",{X}\nshelf 5,\u{201c}{B}\u{201d},\n",
            "device   state\n{A}   legitimate\n{B}   restricted\n2 device(s); there may be more\n",
            "{A}\n{B}\n1,200 devices\n",
            "sep=;\nStolen in Cologne\n\ndevice;place\n{A};shelf 4\n{B};\n",
            "Devices stolen in Cologne\n1. {A}\n- {B} (shelf 4)\n",
            "shelf 4;{A}\nshelf #5;{B}\n",
            "{A}  # replaced by {X}\n{B} #as {X}\n",
            "device\n{A} shelf 4\n{B},shelf 5\n",
            "place device\nshelf 4 {A}\n{B}\n",
            "device type,id\nSTB-7,{A}\nSTB-7,{B}\n",
            "device,device id\nSTB-7,{A}\nSTB-7,{B}\n",
            "note,device\nlost, or stolen,{A}\nlost,{B},\n",
            "| place | device |\n|---|---|\n| shelf 4 | `{A}` |\n| {X} | {B} |\n",
        ]);
    }

    #[test]
    fn only_the_device_column_is_used() {
        assert_is_about_a_and_b(&[
            "replacement,device\n{X},{A}\n,{B}\n",
            "Device list\nreplacement device;Device\n{X};{A}\n{X};{B}\n",
            "note\tdevice\nreplaced by {X}\t{A}\n\t{B}\n",
            "device,note\n{A},lost, replaced by {X}\n{B},\n",
            "#,replacement,device\n1,{X},{A}\n2,{X},{B}\n",
            "replacement  device\n{X}  {A}\n{X}  {B}\n",
            "device  note\n{A}  replaced by {X}\n{B}\n",
        ]);
    }

    #[test]
    fn a_row_may_begin_with_a_number_sign_and_a_quoted_cell_may_have_two_lines() {
        assert_is_about_a_and_b(&[
            "ticket,device\n#4711,{A}\n#INC-7,{B}\n",
            "#4711,{A}\n#4712,{B}\n",
            "ticket,device\n\"# 4711\",{A}\n# 4712,{X}\n#{X}\n#comment, no row\n7,{B}\n",
            "device,note\n{A},\"lost,\nthen replaced by\n{X}\"\n#{X},found\n{B},\n",
            "{A};\"lost\nagain\"\n# the rest;\"of May\n#found, {X}\n{B};\"\"\n",
        ]);
        let list = read("place,device\n#shelf 4,{A}\n# shelf 5,{X}\n#6,\"{B}\"\n").unwrap();
        assert_eq!((list.doubtful, list.comments, list.rows[1].0), (vec![2], vec![3], 4));
    }

    #[test]
    fn a_row_with_an_ambiguous_device_is_rejected_with_its_line() {
        for (text, why) in [
            ("{A}\n{X},{B}\n", "line 2 contains several devices"),
            ("{A} replaced by {X}\n", "line 1 contains several devices"),
            ("{X},#4711,{A}\n", "line 1 contains several devices"),
            ("{X},dev_qe3s\n", "line 1 contains several devices"),
            ("device\n{A} {B}\n", "line 2 contains several devices"),
            ("old device,new device\n{A},{X}\n", "line 2 contains several devices"),
            ("Device list\n{X}, {A}\n", "line 2 contains several devices"),
            ("replacement  device\n{X}  {A}\n{X}\n", "line 3 contains several devices"),
            ("replacement,device\n{X},\n", "line 2: expected exactly one device ID"),
            ("replacement,device\n{X}\n", "line 2: expected exactly one device ID"),
            ("ticket,device\n#4711,SN-7\n", "line 2: expected exactly one device ID"),
            ("device,note\n,replaced by,{X}\n", "line 2: expected exactly one device ID"),
            ("note,device\nreplaced by,{X},{A}\n", "line 2 has more cells"),
            ("device,note\n{A},\"lost\n{B},stolen\n", "line 2: a quoted cell"),
            ("device\n{A}\n{B}x\n", "line 3: expected 26 base32"),
            ("{A}\n\nshelf 4\n", "line 3: expected a device ID"),
            ("shelf 4\nshelf 5\n{A}\n", "line 1: expected a device ID"),
        ] {
            let refused = read(text).unwrap_err().to_string();
            assert!(refused.starts_with(why), "{refused}\n{text}");
        }
    }
}

//! Recognizes titles that contain digits, and could therefore be mistaken for serial numbers.

/// Words that spreadsheets and users number to name a column or a sheet.
const NUMBERED_NAMES: [&str; 12] = [
    "column", "colonne", "colonna", "columna", "coluna", "kolom", "spalte", "field", "sheet", "table",
    "serial", "serials",
];

/// Whether the cell is a date, or a name such as `Column1`.
pub(super) fn is_label(cell: &str) -> bool {
    let name = cell.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let is_numbered = (1..=2).contains(&(cell.len() - name.len()));
    let name = name.trim_end_matches(['_', '-', '.']);
    is_date(cell) || is_numbered && NUMBERED_NAMES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

fn is_date(cell: &str) -> bool {
    let numbers: Result<Vec<u16>, _> = cell.split(['-', '/', '.']).map(str::parse).collect();
    cell.len() <= 10
        && matches!(
            numbers.as_deref(),
            Ok([1990..=2099, 1..=12, 1..=31] | [1..=31, 1..=31, 0..=99 | 1990..=2099])
        )
}

/// The value without its digits. The serial numbers of one series, such as `box-9` and `box-10`, have the same pattern.
pub(super) fn pattern(value: &str) -> String {
    value.replace(|letter: char| letter.is_ascii_digit(), "")
}

/// Whether the first value of a list differs so much from the others that it may be a title, such as `Batch7`.
pub(super) fn is_outlier(first: &str, others: &[String]) -> bool {
    let is_related = |other: &String| other.get(..3) == first.get(..3) || pattern(other) == pattern(first);
    let is_hex = |value: &str| value.bytes().all(|byte| byte.is_ascii_hexdigit());
    if others.is_empty()
        || is_hex(first) && others.iter().any(|other| is_hex(other) || other.len() == first.len())
        || others.iter().any(is_related)
    {
        return false;
    }
    let is_word = first.chars().take_while(char::is_ascii_alphabetic).count() >= 4;
    let has_fixed_length = others.len() > 1 && others.iter().all(|other| other.len() == others[0].len());
    let classes: [fn(char) -> bool; 3] =
        [char::is_lowercase, char::is_uppercase, |sign| !sign.is_alphanumeric()];
    let has_own_class = classes
        .into_iter()
        .any(|class| first.contains(class) && !others.iter().any(|other| other.contains(class)));
    let is_short = others.iter().all(|other| other.len() > 2 * first.len());
    (is_word || is_short || has_fixed_length)
        && (has_own_class || others.iter().all(|other| other.len() != first.len()))
}

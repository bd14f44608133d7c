//! Reads dates with the year last, as spreadsheets save them. One order of day and month applies to the whole column.

use clap::ValueEnum;
use events::text::{bare, with_plain_signs};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum DateOrder {
    /// Day first: 25/06/2027
    Dmy,
    /// Month first: 06/25/2027
    Mdy,
}

impl DateOrder {
    pub(super) fn in_words(self) -> &'static str {
        match self {
            DateOrder::Dmy => "day/month/year",
            DateOrder::Mdy => "month/day/year",
        }
    }
}

/// Why a column is refused, with the line that shows it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DateError {
    Ambiguous(usize),
    ShortYear(usize),
    Conflict(usize, DateOrder),
}

impl std::fmt::Display for DateError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let flag = "pass --date-order dmy (day first) or --date-order mdy (month first), or write dates as 2027-06-25";
        match self {
            DateError::Ambiguous(line) => {
                write!(f, "line {line}: the order of day and month is ambiguous; {flag}")
            }
            DateError::ShortYear(line) => {
                write!(f, "line {line}: a date with a two-digit year is ambiguous; {flag}")
            }
            DateError::Conflict(line, order) => {
                write!(
                    f,
                    "line {line}: the column is read as {}, but this date has the other order",
                    order.in_words()
                )
            }
        }
    }
}

struct Date {
    /// The day and the month, in the order written.
    parts: [u16; 2],
    year: u16,
    /// The order of this date, if it names its month.
    named: Option<DateOrder>,
    /// The time of day, if any.
    time: String,
}

impl Date {
    fn parse(cell: &str) -> Option<Date> {
        let text = with_plain_signs(bare(cell));
        let is_separator = |sign: char| sign.is_whitespace() || "/.-,".contains(sign);
        let mut rest: &str = &text;
        let [first, second, year] = [(); 3].map(|()| {
            let (word, after) = rest.split_once(is_separator).unwrap_or((rest, ""));
            rest = after.trim_start_matches(is_separator);
            word
        });
        let (parts, named) = match (month(first), month(second)) {
            (Some(month), _) => ([month, day(second)?], Some(DateOrder::Mdy)),
            (_, Some(month)) => ([day(first)?, month], Some(DateOrder::Dmy)),
            _ => ([day(first)?, day(second)?], None),
        };
        let year = year.parse().ok().filter(|_| matches!(year.len(), 2 | 4))?;
        let time = from_12_hours(rest).unwrap_or_else(|| rest.to_owned());
        parts.iter().any(|part| *part <= 12).then_some(Date { parts, year, named, time })
    }

    /// The only order in which a numeric date is valid.
    fn required_order(&self) -> Option<DateOrder> {
        match self.parts {
            [13..=31, _] => Some(DateOrder::Dmy),
            [_, 13..=31] => Some(DateOrder::Mdy),
            _ => None,
        }
    }
}

fn month(word: &str) -> Option<u16> {
    let word = word.to_ascii_lowercase();
    (1..).zip(MONTHS).find(|(_, name)| word.len() >= 3 && name.starts_with(&word)).map(|(number, _)| number)
}

fn day(word: &str) -> Option<u16> {
    let number = ["st", "nd", "rd", "th"].into_iter().find_map(|suffix| word.strip_suffix(suffix));
    number.unwrap_or(word).parse().ok().filter(|day| (1..=31).contains(day))
}

/// Converts `2:30 PM` to `14:30`.
fn from_12_hours(time: &str) -> Option<String> {
    let time = time.to_ascii_lowercase();
    let (clock, offset) = time.strip_suffix("am").zip(Some(0)).or(time.strip_suffix("pm").zip(Some(12)))?;
    let (hour, rest) = clock.trim_end().split_once(':')?;
    let hour: u8 = hour.parse().ok().filter(|hour| (1..=12).contains(hour))?;
    Some(format!("{}:{rest}", hour % 12 + offset))
}

/// Rewrites the dates among these numbered cells with the year first, and keeps all other cells. Also returns the order
/// of the numeric dates, if it matters.
pub(super) fn year_first(
    cells: &[(usize, &str)],
    given: Option<DateOrder>,
) -> Result<(Vec<String>, Option<DateOrder>), DateError> {
    let dates: Vec<_> = cells.iter().map(|(_, cell)| Date::parse(cell)).collect();
    let mut numeric = dates.iter().flatten().filter(|date| date.named.is_none());
    let order = numeric.find_map(|date| given.or(date.required_order()));
    let rewrite = |(&(line, cell), date): (&(usize, &str), Option<Date>)| {
        let Some(date) = date else { return Ok(cell.to_owned()) };
        let year = match date.year {
            // `27/06/25` could also start with the year.
            ..100 if given.is_none() => return Err(DateError::ShortYear(line)),
            ..100 => 2000 + date.year,
            year => year,
        };
        let [first, second] = date.parts;
        let (month, day) = match date.named.or(order) {
            None if first != second => return Err(DateError::Ambiguous(line)),
            Some(order) if date.required_order().is_some_and(|required| required != order) => {
                return Err(DateError::Conflict(line, order));
            }
            Some(DateOrder::Dmy) | None => (second, first),
            Some(DateOrder::Mdy) => (first, second),
        };
        Ok(format!("{year}-{month:02}-{day:02} {}", date.time).trim_end().to_owned())
    };
    Ok((cells.iter().zip(dates).map(rewrite).collect::<Result<_, _>>()?, order))
}

#[cfg(test)]
mod tests {
    use super::DateOrder::{Dmy, Mdy};
    use super::*;

    fn read(column: &str, given: Option<DateOrder>) -> Result<(String, Option<DateOrder>), DateError> {
        let cells: Vec<_> = (1..).zip(column.split('|')).collect();
        year_first(&cells, given).map(|(cells, order)| (cells.join("|"), order))
    }

    #[test]
    fn one_order_applies_to_the_whole_column() {
        for (column, given, dates, order) in [
            ("25.06.2027", None, "2027-06-25", Some(Dmy)),
            ("01/02/2028|25/06/2027", None, "2028-02-01|2027-06-25", Some(Dmy)),
            ("01/02/2028|6/25/2027", None, "2028-01-02|2027-06-25", Some(Mdy)),
            ("25 Jun 2027|June 5th, 2027|1/1/2028", None, "2027-06-25|2027-06-05|2028-01-01", None),
            ("6/25/2027 12:30 AM|6/25/2027 2:30 PM", None, "2027-06-25 0:30|2027-06-25 14:30", Some(Mdy)),
            ("01/02/28|25-Jun-27", Some(Mdy), "2028-01-02|2027-06-25", Some(Mdy)),
            ("2027-06-05|never||30d|31.31.2027", Some(Dmy), "2027-06-05|never||30d|31.31.2027", None),
        ] {
            assert_eq!(read(column, given), Ok((dates.to_owned(), order)), "{column}");
        }
    }

    #[test]
    fn the_order_is_never_guessed() {
        assert_eq!(read("25 Jun 2027|01/02/2028", None), Err(DateError::Ambiguous(2)));
        assert_eq!(read("27/06/28", None), Err(DateError::ShortYear(1)));
        assert_eq!(read("25/06/2027|06/25/2027", None), Err(DateError::Conflict(2, Dmy)));
        assert_eq!(read("25/06/2027", Some(Mdy)), Err(DateError::Conflict(1, Mdy)));
    }
}

//! Parses and formats the time windows in which terminals may install an update. The formatted text can be parsed
//! again.
//!
//! ```text
//!   02:00-05:00                  every day; also 2-5, 0200-0500, 10pm-6am
//!   mon-fri 22:00-06:00          days on which it begins; also mon,wed or weekends
//!   sat 1-5; sun 0-24            several
//! ```

use events::text::{is_blank, is_dash, is_quote};
use events::vocabulary::rollout::UpdateWindow;

const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const EVERY_DAY: u8 = 0b111_1111;
const MINUTES_OF_A_DAY: u16 = 1_440;
const NEXT_DAY: &str = "of the next day";
pub const OWN_TIME: &str = "in the terminal's own time";
/// What the commands and the console print after the hours.
const REMARKS: [&str; 4] = [NEXT_DAY, OWN_TIME, "of the terminal's own time", "local time of the device"];

#[derive(Clone, Copy)]
enum Token {
    /// One bit per day of the week.
    Days(u8),
    /// Minutes since midnight.
    Clock(u16),
    To,
}

/// Parses one or more windows. `any` yields no windows.
pub fn read_windows(text: &str) -> Result<Vec<UpdateWindow>, String> {
    let text = text.replace(is_dash, "-").to_lowercase();
    if matches!(text.trim(), "any" | "always") {
        return Ok(Vec::new());
    }
    let text = REMARKS.iter().fold(text, |text, remark| text.replace(remark, " "));
    let windows = tokens(&text.replace("every day", "daily")).and_then(|tokens| windows(&tokens));
    windows.map_err(|why| format!("{why}; expected 02:00-05:00, or \"mon-fri 22:00-06:00\", {OWN_TIME}"))
}

fn windows(mut tokens: &[Token]) -> Result<Vec<UpdateWindow>, String> {
    let (mut windows, mut days) = (Vec::<UpdateWindow>::new(), 0);
    loop {
        tokens = match *tokens {
            [Token::Days(first), Token::To, Token::Days(last), ..] => {
                days |= days_between(first, last).ok_or("a day range needs a first and a last day")?;
                &tokens[3..]
            }
            [Token::Days(some), ..] => {
                days |= some;
                &tokens[1..]
            }
            [Token::Clock(from_minute), Token::To, Token::Clock(until_minute), ..] => {
                if from_minute == until_minute || from_minute == MINUTES_OF_A_DAY {
                    return Err(
                        "a window needs a start time and an end time; a whole day is 00:00-24:00".to_owned()
                    );
                }
                if days == 0 && windows.iter().any(|window| window.days != EVERY_DAY) {
                    return Err("write the days before each window, or `daily`".to_owned());
                }
                let days = Some(std::mem::take(&mut days)).filter(|days| *days != 0).unwrap_or(EVERY_DAY);
                windows.push(UpdateWindow { from_minute, until_minute, days });
                &tokens[3..]
            }
            [] if days == 0 && !windows.is_empty() => return Ok(windows),
            _ => {
                return Err("write a window as its days, then its start time and end time".to_owned());
            }
        };
    }
}

fn days_between(first: u8, last: u8) -> Option<u8> {
    let number = |day: u8| day.is_power_of_two().then_some(day.trailing_zeros());
    let (first, last) = (number(first)?, number(last)?);
    Some((0..=(last + 7 - first) % 7).fold(0, |days, n| days | 1 << ((first + n) % 7)))
}

fn tokens(mut text: &str) -> Result<Vec<Token>, String> {
    let is_between = |letter: char| is_blank(letter) || is_quote(letter) || ",;:.".contains(letter);
    let (mut tokens, mut with_am_or_pm) = (Vec::new(), 0);
    loop {
        text = text.trim_start_matches(is_between);
        let Some(first) = text.chars().next() else { break };
        let length = match first {
            '0'..='9' => text.find(|letter: char| !letter.is_ascii_digit() && !":.".contains(letter)),
            _ if first.is_alphabetic() => text.find(|letter: char| !letter.is_alphabetic()),
            _ => Some(first.len_utf8()),
        };
        let (word, rest) = text.split_at(length.unwrap_or(text.len()));
        text = rest;
        let token = match (word, tokens.last()) {
            ("from" | "on" | "and" | "every", _) => continue,
            ("-" | "to" | "until", _) => Some(Token::To),
            ("daily", _) => Some(Token::Days(EVERY_DAY)),
            ("weekdays", _) => Some(Token::Days(0b001_1111)),
            ("weekend" | "weekends", _) => Some(Token::Days(0b110_0000)),
            ("am" | "pm", Some(&Token::Clock(minute @ 60..780))) => {
                tokens.pop();
                with_am_or_pm += 1;
                Some(Token::Clock(minute % 720 + if word == "pm" { 720 } else { 0 }))
            }
            _ => day(word).map(Token::Days).or_else(|| minute(word.trim_end_matches('.')).map(Token::Clock)),
        };
        tokens.push(token.ok_or_else(|| format!("`{word}` is neither a day nor a time of day"))?);
    }
    // `2-5pm` is ambiguous: it could start at 2 a.m. or 2 p.m.
    let clocks = tokens.iter().filter(|token| matches!(token, Token::Clock(_))).count();
    match with_am_or_pm == 0 || with_am_or_pm == clocks {
        true => Ok(tokens),
        false => Err("write am or pm after each time".to_owned()),
    }
}

/// `mo`, `mon`, `monday` or `mondays`.
fn day(word: &str) -> Option<u8> {
    let is_meant = |day: &&str| word.len() >= 2 && format!("{}s", day.to_lowercase()).starts_with(word);
    DAYS.iter().position(is_meant).map(|number| 1 << number)
}

/// `2`, `2:30`, `02:30:00`, `02.30` or `0230`, in minutes since midnight.
pub fn minute(text: &str) -> Option<u16> {
    let parts: Vec<_> = text.split([':', '.']).collect();
    let (hours, minutes) = match parts[..] {
        [both] if both.len() == 4 => both.split_at_checked(2)?,
        [hours] => (hours, "0"),
        // Reject `2.5`, which could mean half past two.
        [_, minutes] if text.contains('.') && minutes.len() != 2 => return None,
        [hours, minutes] | [hours, minutes, "00"] => (hours, minutes),
        _ => return None,
    };
    let (hours, minutes): (u8, u8) = (hours.parse().ok()?, minutes.parse().ok()?);
    Some(u16::from(hours) * 60 + u16::from(minutes))
        .filter(|minute| minutes < 60 && *minute <= MINUTES_OF_A_DAY)
}

/// `Monday to Friday from 22:00 to 06:00 of the next day`
pub fn windows_text(windows: &[UpdateWindow]) -> String {
    let text = |window: &UpdateWindow| {
        let hours = format!("from {} to {}", clock(window.from_minute), clock(window.until_minute));
        match window.until_minute < window.from_minute {
            true => format!("{} {hours} {NEXT_DAY}", days_text(window.days)),
            false => format!("{} {hours}", days_text(window.days)),
        }
    };
    windows.iter().map(text).collect::<Vec<_>>().join("; ")
}

pub fn clock(minute: u16) -> String {
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

fn days_text(days: u8) -> String {
    if days == EVERY_DAY {
        return "every day".to_owned();
    }
    let numbers: Vec<usize> = (0..7).filter(|day| days & 1 << day != 0).collect();
    let text = |run: &[usize]| match *run {
        [first, _, .., last] => format!("{} to {}", DAYS[first], DAYS[last]),
        _ => run.iter().map(|day| DAYS[*day]).collect::<Vec<_>>().join(", "),
    };
    numbers.chunk_by(|day, next| day + 1 == *next).map(text).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_parse_from_common_formats_and_print_in_words() {
        let nights = "Monday to Friday from 22:00 to 06:00 of the next day";
        for (typed, means) in [
            ("mon-fri 22:00-06:00", nights),
            ("Mon-Fri:22:00-06:00", nights),
            ("mon,tue,wed,thu,fri 22:00-06:00 of the terminal's own time", nights),
            ("Mo \u{2013} Fr 22.00 \u{2013} 06.00", nights),
            ("weekdays 10pm-6am", nights),
            ("mondays to fridays, 2200-0600", nights),
            ("2:30–5", "every day from 02:30 to 05:00"),
            ("12am-12pm", "every day from 00:00 to 12:00"),
            ("mon,wed:2-5", "Monday, Wednesday from 02:00 to 05:00"),
            ("sat-mon:0:00-24:00", "Monday, Saturday, Sunday from 00:00 to 24:00"),
            ("2-5, sun 12-14", "every day from 02:00 to 05:00; Sunday from 12:00 to 14:00"),
            ("any", ""),
        ] {
            assert_eq!(
                read_windows(typed).map(|windows| windows_text(&windows)).as_deref(),
                Ok(means),
                "{typed}"
            );
        }
    }

    #[test]
    fn ambiguous_windows_are_refused() {
        for wrong in [
            "",
            "02:00",
            "mon-fri",
            "05:00-05:00",
            "25:00-26:00",
            "24:00-01:00",
            "1100:00-2",
            "2.5-4",
            "14pm-3",
            "abc:02:00-05:00",
            "month 2-5",
            "mon-wed-fri 2-5",
            "fri 22:00-mon 06:00",
            "2-5 mon",
            "02:00-05:00 UTC",
            "02:00-05:00+01:00",
            "mon-fri 2-5, 13-14",
            "10-6pm",
        ] {
            assert!(read_windows(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn every_printed_window_parses_back() {
        for days in 1..=EVERY_DAY {
            let windows = [(1_320, 360, days), (0, 1_440, EVERY_DAY), (90, 0, days)]
                .map(|(from_minute, until_minute, days)| UpdateWindow { from_minute, until_minute, days });
            assert_eq!(read_windows(&windows_text(&windows)), Ok(windows.to_vec()));
        }
    }
}

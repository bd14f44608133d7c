//! Reads the phases of a rollout, such as `1%:24h, 100%:0h`.

use crate::times::{self, Unit};
use events::vocabulary::update::RolloutPhase;

/// The value of `--phase`: one phase, or several separated by spaces or commas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phases(pub Vec<RolloutPhase>);

pub fn parse_phases(text: &str) -> Result<Phases, String> {
    // A word with a colon starts a phase. Other words are part of its duration, as in `1%:1 hour 30 minutes`.
    let mut phases = Vec::<String>::new();
    for word in text.replace(" %", "%").split([' ', ',']).filter(|word| !word.is_empty()) {
        match phases.last_mut().filter(|_| !word.contains(':')) {
            Some(phase) => phase.extend([" ", word]),
            None => phases.push(word.to_owned()),
        }
    }
    let phases = phases.iter().map(|phase| parse_phase(phase)).collect::<Result<Vec<_>, _>>()?;
    if phases.is_empty() { parse_phase(text).map(|phase| Phases(vec![phase])) } else { Ok(Phases(phases)) }
}

fn parse_phase(text: &str) -> Result<RolloutPhase, String> {
    const EXPECTED: &str = "expected PERMILLE:DURATION, for example 10:24h, or 1%:24h";
    let (part, lasts) = text.split_once(':').ok_or(EXPECTED)?;
    let permille = parse_permille(part).ok();
    let permille = permille.filter(|permille| (1..=1000).contains(permille)).ok_or(EXPECTED)?;
    let lasts = lasts.trim();
    // A number without a unit would be ambiguous: hours or seconds.
    let has_unit = lasts == "0" || !lasts.bytes().all(|byte| byte.is_ascii_digit());
    let lasts = times::span(lasts, Unit::Seconds).map_err(|error| format!("{EXPECTED}: {error}"))?;
    let seconds = u32::try_from(lasts).ok().filter(|_| has_unit).ok_or(EXPECTED)?;
    Ok(RolloutPhase { permille, seconds })
}

/// `950` or `95%`.
pub fn parse_permille(text: &str) -> Result<u16, &'static str> {
    let permille = text
        .strip_suffix('%')
        .map_or_else(|| text.parse().ok(), |percent| permille_of_percent(percent.trim_end()));
    permille.ok_or("expected permille, such as 950, or a percentage, such as 95%")
}

/// `2.5` percent is 25 permille.
fn permille_of_percent(percent: &str) -> Option<u16> {
    let (whole, tenth) = percent.split_once('.').unwrap_or((percent, "0"));
    let tenth = tenth.parse::<u16>().ok().filter(|tenth| *tenth < 10)?;
    whole.parse::<u16>().ok()?.checked_mul(10)?.checked_add(tenth)
}

/// `2.5` for 25 permille.
pub fn percent(permille: u16) -> String {
    (f32::from(permille) / 10.0).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_read_in_permille_or_percent() {
        assert_eq!(["950", "95%", "95 %", "9.5%"].map(parse_permille), [Ok(950), Ok(950), Ok(950), Ok(95)]);
    }

    #[test]
    fn a_phase_is_read_as_it_is_written_in_the_help() {
        assert_eq!(parse_phase("10:24h"), Ok(RolloutPhase { permille: 10, seconds: 86_400 }));
        assert_eq!(parse_phase("1000:0h"), Ok(RolloutPhase { permille: 1000, seconds: 0 }));
        for wrong in ["10", "0:1h", "1001:1h", "10:soon", "10:", "10:24", "0%:1h", "101%:1h", "1.25%:1h", ""]
        {
            assert!(parse_phases(wrong).is_err(), "{wrong}");
        }
        let Phases(percent) = parse_phases("1%:24h, 2.5%:24h 100%:0h").unwrap();
        assert_eq!(percent.iter().map(|phase| phase.permille).collect::<Vec<_>>(), [10, 25, 1000]);
        let Phases(printed) = parse_phases("2.5 %: 1 hour 30 minutes, 100%:0 seconds").unwrap();
        assert_eq!(printed.iter().map(|phase| phase.seconds).collect::<Vec<_>>(), [5_400, 0]);
        assert!(
            ["10:30M", "10:1,5h", "10: 24", "10:24h 100"].iter().all(|wrong| parse_phases(wrong).is_err())
        );
        let Phases(list) = parse_phases("10:24h 100:24h, 500:24h,1000:0h").unwrap();
        assert_eq!(list.iter().map(|phase| phase.permille).collect::<Vec<_>>(), [10, 100, 500, 1000]);
    }

    #[test]
    fn a_phase_is_shown_in_percent() {
        assert_eq!([1, 10, 25, 333, 1000].map(percent), ["0.1", "1", "2.5", "33.3", "100"]);
    }
}

//! Suggests corrections for an activation code with a single typo.

use super::{ActivationCode, CODE_SYMBOLS, of_usual_width, read_symbol};
use zeroize::Zeroizing;

/// With the check symbol.
const SYMBOLS: usize = CODE_SYMBOLS + 1;
const ONE_MISSING: usize = SYMBOLS - 1;
const ONE_TOO_MANY: usize = SYMBOLS + 1;
/// A placeholder for a character that cannot occur in a code.
const UNREADABLE: u8 = 32;
/// An upper bound on the number of candidates, so that their list is never reallocated.
const FOUND_MAX: usize = 64;

impl ActivationCode {
    /// The codes that differ from `text` by one wrong, missing or extra letter, or by a swap of adjacent letters. There
    /// are at most a few dozen, and they may never have been issued.
    #[must_use]
    pub fn corrections_of(text: &str) -> Vec<ActivationCode> {
        let (mut typed, mut count) = (Zeroizing::new([UNREADABLE; SYMBOLS + 1]), 0);
        for letter in text.chars().map(of_usual_width).filter(|letter| letter.is_alphanumeric()) {
            let Some(place) = typed.get_mut(count) else { return Vec::new() };
            *place = read_symbol(letter).unwrap_or(UNREADABLE);
            count += 1;
        }
        let mut found = Vec::with_capacity(FOUND_MAX);
        let mut try_out = |symbol_at: &dyn Fn(usize) -> u8| {
            let code = of_symbols(&Zeroizing::new(std::array::from_fn(symbol_at)));
            if let Some(code) = code.filter(|code| found.len() < FOUND_MAX && !found.contains(code)) {
                found.push(code);
            }
        };
        match count {
            SYMBOLS => {
                for at in 0..SYMBOLS {
                    for symbol in 0..UNREADABLE {
                        try_out(&|i| if i == at { symbol } else { typed[i] });
                    }
                }
                for at in 1..SYMBOLS {
                    try_out(&|i| {
                        if i == at { typed[at - 1] } else { typed[if i + 1 == at { at } else { i }] }
                    });
                }
            }
            ONE_MISSING => {
                for at in 0..SYMBOLS {
                    for symbol in 0..UNREADABLE {
                        try_out(&|i| if i == at { symbol } else { typed[i - usize::from(i > at)] });
                    }
                }
            }
            ONE_TOO_MANY => (0..=SYMBOLS).for_each(|at| try_out(&|i| typed[i + usize::from(i >= at)])),
            _ => {}
        }
        found
    }
}

/// `None` if the check symbol is wrong.
fn of_symbols(symbols: &[u8; SYMBOLS]) -> Option<ActivationCode> {
    let code = ActivationCode { symbols: std::array::from_fn(|i| symbols[i]) };
    let adds_up =
        symbols.iter().all(|symbol| *symbol < UNREADABLE) && code.check_symbol() == symbols[CODE_SYMBOLS];
    adds_up.then_some(code)
}

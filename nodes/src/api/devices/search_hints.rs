//! Explains why a search term matches nothing.

use crate::api::ApiState;
use events::case_number::{CaseNumber, CaseNumberError};
use events::ids::{FlagId, LotId, RolloutId};
use events::license::code::{ActivationCode, CodeError};
use projector::view::CodeState;
use zeroize::Zeroizing;

/// The number of letters and digits in a partial code, when a customer reads out two or more groups.
const CODE_PART: std::ops::Range<usize> = 10..21;
/// Explains why a term that looks like a case number, a code or another id has no match.
pub(super) fn why_nothing(words: &str) -> Option<String> {
    if let Ok(flag) = words.parse::<FlagId>() {
        return Some(format!("this is the id of a flag: `muster flag show {flag}`"));
    }
    if let Ok(rollout) = words.parse::<RolloutId>() {
        return Some(format!("this is the id of a rollout: `muster rollout status {rollout}`"));
    }
    if let Ok(lot) = words.parse::<LotId>() {
        return Some(format!("this is the id of a lot: `muster device list --lot {lot}`"));
    }
    if matches!(words.parse::<CaseNumber>(), Err(CaseNumberError::CheckDigit(_))) {
        let why = "if this is a case number, it contains a typo: its check digit does not match";
        return Some(why.to_owned());
    }
    let has_both = words.contains(|c: char| c.is_ascii_digit()) && words.contains(char::is_alphabetic);
    match words.parse::<ActivationCode>() {
        Ok(_) => Some("this activation code was never issued by this cluster".to_owned()),
        Err(CodeError::Length(count)) if has_both && CODE_PART.contains(&count) => Some(format!(
            "if this is an activation code, it is incomplete: it has {count} of 21 letters and digits, and \
             only complete codes can be looked up"
        )),
        Err(CodeError::Check) => Some(
            "if this is an activation code, it has more than one mistake, or was never issued by this cluster".to_owned(),
        ),
        Err(_) => None,
    }
}

/// Locates the typo, if the term is a mistyped form of exactly one known code.
pub(super) fn typing_error(state: &ApiState, words: &str) -> Option<String> {
    let mut meant = ActivationCode::corrections_of(words);
    meant.retain(|code| {
        let digest = state.deps.keyring.current().code_digest(code);
        state.read(|projector| projector.code(&digest)) != CodeState::Unknown
    });
    let [code] = &meant[..] else { return None };
    Some(format!("this code has a typing error: {}", difference(words, code)))
}

/// Reports only the groups that differ, so that the response does not reveal the whole code.
fn difference(typed: &str, code: &ActivationCode) -> String {
    let as_read = |symbol: char| match symbol.to_ascii_uppercase() {
        'O' => '0',
        'I' | 'L' => '1',
        other => other,
    };
    let typed = Zeroizing::new(
        typed.chars().filter(|symbol| symbol.is_alphanumeric()).map(as_read).collect::<String>(),
    );
    let code = Zeroizing::new(code.to_string());
    let (groups, check) = code.rsplit_once('-').unwrap_or_default();
    let differ = (1..).zip(groups.split('-')).filter(|(_, group)| !typed.contains(group));
    match differ.map(|(at, group)| format!("group {at} is {group}")).take(2).collect::<Vec<_>>() {
        groups if !groups.is_empty() => groups.join(", and "),
        _ => format!("it should have four groups of five characters, followed only by {check}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_code_is_reported_with_the_groups_that_differ() {
        let with_check = |check| format!("7KQ4M-0B1XZ-9D2RT-H5W8N-{check}").parse().ok();
        let code: ActivationCode = ('0'..='Z').find_map(with_check).unwrap();
        for (typed, told) in [
            ("7kq4m oblxz 9D3RT H5W8N", "group 3 is 9D2RT"),
            ("7KQ40-MB1XZ-9D2RT-H5W8N", "group 1 is 7KQ4M, and group 2 is 0B1XZ"),
            ("7KQ4M-0B1Z-9D2RT-H5W8N", "group 2 is 0B1XZ"),
        ] {
            assert_eq!(difference(typed, &code), told);
        }
    }

    #[test]
    fn an_empty_search_result_explains_what_the_query_resembles() {
        let flag = FlagId::from_bytes([2; 8]).to_string();
        assert!(why_nothing(&flag).is_some_and(|why| why.contains("muster flag show")));
        assert!(why_nothing("100-073").is_some_and(|why| why.contains("check digit")));
        assert_eq!(why_nothing("shop 4"), None);
    }
}

//! The rules that come with muster, each file with its test cases.

use super::RuleSet;
use crate::rules::field_names::with_released_names;

/// One file of rules.
#[derive(Clone, Copy, Debug)]
pub struct ShippedFile {
    pub name: &'static str,
    pub text: &'static str,
    pub cases: &'static str,
}

macro_rules! shipped {
    ($($name:literal),+ $(,)?) => {
        /// All files, by name.
        pub const SHIPPED: &[ShippedFile] = &[$(ShippedFile {
            name: $name,
            text: include_str!(concat!("../../../rules/", $name, ".toml")),
            cases: include_str!(concat!("../../../rules/", $name, ".cases.toml")),
        }),+];
    };
}

shipped! {
    "code-bruteforce",
    "code-reuse",
    "flood",
    "forgery",
    "impossible-travel",
    "license-moves",
    "lot-leak",
    "networks",
    "replay",
    "resellers",
    "rollback",
    "service",
    "simulator",
    "staff",
    "subscribers",
    "zombie",
}

/// The rules of a new cluster.
#[must_use]
#[allow(clippy::expect_used, reason = "constant files, which a test reads")]
pub fn shipped() -> RuleSet {
    let texts = Vec::from_iter(SHIPPED.iter().map(|file| (file.name, with_released_names(file.text))));
    let files = Vec::from_iter(texts.iter().map(|(name, text)| (*name, text.as_str())));
    RuleSet::read_checked(&files, false, |_| None).expect("the shipped files are sound")
}

//! Counts in texts for people.

use crate::output::thousands;

/// `1 device`, `1,200 devices`: `noun` is the word for one.
#[must_use]
pub fn counted(count: u64, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", thousands(count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thing_is_named_as_one() {
        assert_eq!(counted(1, "device"), "1 device");
        assert_eq!(counted(0, "device"), "0 devices");
        assert_eq!(counted(1_200, "device"), "1,200 devices");
    }
}

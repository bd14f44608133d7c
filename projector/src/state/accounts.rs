//! Accounts at the identity provider. Users can change their address there, so each account keeps its original name.

use super::audit::key_of;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The maximum number of aliases per account. Further names are not recorded, so that renaming cannot grow the log.
const ALIASES_MAX: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accounts {
    /// The original name of each account.
    pub names: BTreeMap<String, String>,
    /// Maps each later name to the original name. No original name is a key.
    aliases: BTreeMap<String, String>,
}

impl Accounts {
    /// Whether a login of this account under this name must be recorded.
    pub(crate) fn is_new(&self, account: &str, name: &str) -> bool {
        let (Some(first), name) = (self.names.get(account), key_of(name)) else { return true };
        let is_taken = self.aliases.contains_key(&name) || self.names.values().any(|known| *known == name);
        !is_taken && self.aliases_of(first).count() < ALIASES_MAX
    }

    /// Returns whether anything was recorded.
    pub(crate) fn add(&mut self, account: &str, name: &str) -> bool {
        let (is_new, name) = (self.is_new(account, name), key_of(name));
        match self.names.get(account) {
            _ if !is_new => {}
            Some(first) => drop(self.aliases.insert(name, first.clone())),
            None => {
                self.aliases.remove(&name);
                self.names.insert(account.to_owned(), name);
            }
        }
        is_new
    }

    /// All names of the user with this name, starting with the original one.
    pub(crate) fn names_of(&self, name: &str) -> Vec<String> {
        let name = key_of(name);
        let first = self.aliases.get(&name).unwrap_or(&name);
        [first].into_iter().chain(self.aliases_of(first)).cloned().collect()
    }

    fn aliases_of<'a>(&'a self, first: &'a str) -> impl Iterator<Item = &'a String> {
        self.aliases.iter().filter(move |(_, of)| *of == first).map(|(alias, _)| alias)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_keeps_its_first_name_and_cannot_take_that_of_another() {
        let mut accounts = Accounts::default();
        let logins = [("1", "Kim"), ("1", "kim"), ("2", "lee"), ("1", "kim2"), ("1", "lee"), ("2", "kim2")];
        let recorded = logins.map(|(account, name)| accounts.add(account, name));
        assert_eq!(recorded, [true, false, true, true, false, false]);
        assert_eq!([accounts.names_of("KIM2"), accounts.names_of("lee")], [vec!["kim", "kim2"], vec!["lee"]]);
        // The e-mail address was reassigned to another user.
        assert!(accounts.add("3", "kim2"));
        assert_eq!([accounts.names_of("kim"), accounts.names_of("kim2")], [["kim"], ["kim2"]]);
        assert_eq!(
            (0..100).filter(|number| accounts.add("1", &format!("kim-{number}"))).count(),
            ALIASES_MAX
        );
    }
}

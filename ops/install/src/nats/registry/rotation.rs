//! Replaces a registry's auth callout keys and passwords.

use super::{CalloutKeysFile, NODES, PASSWORD_BYTES, Registry};
use anyhow::Result;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use nodes::auth_callout::CalloutPublicKeys;
use nodes_client::exit::usage;
use nodes_client::files::write_secret;
use nodes_client::random::random_text;
use platform::entropy::Entropy;
use std::path::PathBuf;

impl Registry {
    /// Rejects a keyring whose active ticket key would lock terminals out, or would let a thief in.
    pub fn check_keyring(&self, keyring: &Keyring) -> Result<()> {
        let Some(gate) = &self.gate else { return Ok(()) };
        let (numbers, config) = (keyring.progress(KeyList::Ticket), self.config_file());
        let used =
            keyring.ticket_keys.iter().find(|ticket| CalloutPublicKeys::of_key(&ticket.key) == gate.public);
        // A key that the keyring lacks may have been retired too early.
        let has_retired = u32::try_from(keyring.ticket_keys.len()).is_ok_and(|count| count < numbers.newest);
        if used.map_or(!has_retired, |used| used.id > numbers.active) {
            return Err(usage(format!(
                "the keyring is older than {}, or belongs to another cluster",
                config.display()
            )));
        }
        if numbers.active <= numbers.stolen_through {
            return Err(usage(format!(
                "the active ticket key {} is stolen; run `muster keys promote`, and install the keyring on every node first",
                numbers.active
            )));
        }
        Ok(())
    }

    /// Switches to the active ticket key and a new password for the nodes. Static users get new passwords only if
    /// there is entropy for them.
    pub fn rotate(
        &mut self,
        keyring: Option<&Keyring>,
        nodes_password: &str,
        static_users: Option<&dyn Entropy>,
    ) -> Result<()> {
        if let (Some(gate), Some(keyring)) = (&mut self.gate, keyring) {
            *gate = CalloutKeysFile::of(keyring);
        }
        let derived = self.gate.as_ref().map(CalloutKeysFile::passwords).transpose()?;
        nodes_password.clone_into(&mut self.nodes_password);
        for (name, entry) in &mut self.sources {
            match (derived.as_ref().filter(|_| entry.by_gate), static_users) {
                (Some(derived), _) => {
                    entry.password = derived.make(&self.region, name, &entry.inbox.speaks_for()).to_string()
                }
                (None, Some(entropy)) => entry.password = random_text(entropy, PASSWORD_BYTES).to_string(),
                (None, None) => {}
            }
        }
        self.save()?;
        for (name, entry) in self.sources().filter(|(_, entry)| entry.by_gate || static_users.is_some()) {
            write_secret(&self.password_file(name.as_str()), entry.password.as_bytes())?;
        }
        write_secret(&self.password_file(NODES), nodes_password.as_bytes())
    }

    #[must_use]
    pub fn password_file(&self, user: &str) -> PathBuf {
        self.dir.join(format!("{user}.password"))
    }
}

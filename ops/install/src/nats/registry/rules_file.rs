//! Derives the login rules from a registry.

use super::Registry;
use crate::nats::config::RELEASED_LOGINS_PER_SECOND;
use crate::nats::{LOGIN_RULES_FILE, LoginRules};
use anyhow::Result;
use nodes_client::files::{read_text, write_public};
use std::collections::BTreeSet;

impl Registry {
    /// The rules for servers that listen on `ports`. A server without TLS has no rate limit to share.
    pub(crate) fn login_rules(&self, mut ports: BTreeSet<u16>, exempt: Vec<String>) -> Option<LoginRules> {
        let logins_per_second = self.tls.as_ref()?.logins_per_second.unwrap_or(RELEASED_LOGINS_PER_SECOND);
        ports.extend(self.websocket.as_deref().and_then(port_of));
        Some(LoginRules { ports: ports.into_iter().collect(), logins_per_second, exempt })
    }

    /// `server.conf` and `server-N.conf` override the registry's port.
    pub(crate) fn save_login_rules(&self) -> Result<()> {
        let numbered = (1..).map(|number| self.dir.join(format!("server-{number}.conf")));
        let single = Some(self.dir.join("server.conf")).filter(|file| file.exists());
        let mut ports = BTreeSet::new();
        for file in numbered.take_while(|file| file.exists()).chain(single) {
            let text = read_text(&file)?;
            let own = text.lines().find_map(|line| port_of(line.strip_prefix("listen:")?));
            ports.extend(own.or_else(|| port_of(&self.listen)));
        }
        if ports.is_empty() {
            ports.extend(port_of(&self.listen));
        }
        let Some(rules) = self.login_rules(ports, Vec::new()) else { return Ok(()) };
        write_public(&self.dir.join(LOGIN_RULES_FILE), rules.text().as_bytes())
    }
}

fn port_of(listen: &str) -> Option<u16> {
    listen.rsplit(':').next()?.trim_matches([' ', '"']).parse().ok()
}

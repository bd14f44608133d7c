//! Compares the certificates that the running nodes report with those in the cluster's directory.

use super::{AuthorityKind, AuthorityReplacement, read};
use crate::cluster::nats_servers::region_dir;
use anyhow::Result;
use nodes::certificate_ends::Validity;
use nodes_api::Status;
use std::collections::BTreeSet;
use std::path::Path;

impl AuthorityReplacement {
    /// Describes what is not installed yet, or cannot be verified. `answers` has each node's status, by URL.
    #[must_use]
    pub fn pending(&self, answers: &[(String, Result<Status>)]) -> BTreeSet<String> {
        let mut pending = BTreeSet::new();
        let statuses = Vec::from_iter(answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()));
        for (url, answer) in answers {
            match answer {
                Ok(status) => pending.extend(self.pending_on(status)),
                Err(error) => pending.extend([format!("cannot ask {url}: {error:#}")]),
            }
        }
        let bundled = crate::cluster::bundle::authorizer_logins(&self.dir);
        for login in bundled.iter().filter(|_| self.kind == AuthorityKind::Members) {
            let reports =
                statuses.iter().flat_map(|status| &status.authorizers).filter(|it| it.credential == *login);
            if reports.map(|it| it.silent).min() == Some(true) {
                pending.insert(format!(
                    "the authorizer {login} is silent, and may lack the new files; deploy the bundles"
                ));
            }
        }
        let members = statuses.iter().flat_map(|status| &status.members);
        let unasked = members.filter(|member| statuses.iter().all(|status| status.node != member.id));
        pending
            .extend(unasked.map(|member| format!("node {} responds at no URL in context.json", member.id)));
        pending
    }

    fn pending_on(&self, status: &Status) -> Vec<String> {
        let node = format!("node {}", status.node);
        let Some(installed) = &status.certificates else {
            return vec![format!("{node} (version {}) does not report its certificates", status.version)];
        };
        let mut pending = Vec::new();
        if self.kind == AuthorityKind::Members {
            pending.extend(difference(&node, &installed.authorities, &self.file("pem")));
            let own = self.dir.join(format!("nodes/{}/node.pem", status.node));
            if installed.member.is_empty() {
                pending.push(format!(
                    "{node} cannot use its certificate with its key and CAs; run `muster node --check` there"
                ));
            } else if own.exists() || self.is_issued() {
                pending.extend(difference(&node, &installed.member, &own));
            }
            return pending;
        }
        pending.extend(difference(&node, &installed.nats_authorities, &self.file("pem")));
        for server in
            self.regions.nats_servers.iter().filter(|server| server.region.as_str() == status.region)
        {
            let address = format!("{}:{}", server.host, server.port);
            let file = region_dir(&self.dir, &server.region).join("tls.pem");
            pending.extend(match installed.nats_servers.get(&address) {
                Some(seen) => {
                    difference(&format!("the NATS server {address}"), std::slice::from_ref(seen), &file)
                }
                None => Some(format!("{node} has not reached the NATS server {address}")),
            });
        }
        pending
    }

    fn is_issued(&self) -> bool {
        !self.is_in_progress()
            || std::fs::read(self.file("key")).ok() == std::fs::read(self.file("next.key")).ok()
    }
}

fn difference(who: &str, fingerprints: &[String], file: &Path) -> Option<String> {
    let expected = match read(file) {
        Ok(all) => BTreeSet::from_iter(all.iter().filter_map(|it| Validity::of(it)).map(|it| it.fingerprint)),
        Err(error) => return Some(format!("cannot check {who}: {error}")),
    };
    (expected != fingerprints.iter().cloned().collect())
        .then(|| format!("{who} does not use {} yet", file.display()))
}

//! Derives a user's name and roles from the identity provider's claims.

use super::config::OidcConfig;
use anyhow::{Result, anyhow, bail, ensure};
use nodes_api::Person;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

const EMAIL: &str = "email";

pub(super) struct Claims {
    /// The claims in the ID token.
    pub signed: Map<String, Value>,
    /// The claims from the UserInfo endpoint, used only where the ID token lacks them.
    pub user_info: Map<String, Value>,
}

impl OidcConfig {
    fn name_claim(&self) -> &str {
        self.name_claim.as_deref().unwrap_or(EMAIL)
    }

    fn groups_claim(&self) -> &str {
        self.groups_claim.as_deref().unwrap_or("groups")
    }

    /// Many providers let users enter any email address in their profile.
    fn needs_verified_email(&self) -> bool {
        self.name_claim() == EMAIL && !self.trust_unverified_email
    }
}

impl Claims {
    /// Some providers put claims only into the user info.
    pub fn are_incomplete(&self, config: &OidcConfig) -> bool {
        self.get(config.name_claim()).is_none()
            || config.needs_verified_email() && self.email_verified().is_none()
            || !config.groups.is_empty() && self.get(config.groups_claim()).is_none()
    }

    pub fn person(&self, config: &OidcConfig) -> Result<Person> {
        let Some(name) = self.get(config.name_claim()).and_then(Value::as_str) else {
            bail!(
                "the identity provider did not send the claim `{}`; check `scopes` and `name_claim`",
                config.name_claim()
            );
        };
        ensure!(
            !config.needs_verified_email() || self.email_verified() == Some(true),
            "the identity provider does not report your email address as verified"
        );
        let groups = match self.get(config.groups_claim()) {
            Some(Value::Array(groups)) => groups.iter().collect(),
            one => Vec::from_iter(one),
        };
        let of_groups = groups.into_iter().filter_map(|group| config.groups.get(group.as_str()?));
        let listed = config
            .people
            .iter()
            .filter(|(listed, _)| listed.eq_ignore_ascii_case(name))
            .map(|(_, jobs)| jobs);
        let jobs: BTreeSet<_> = of_groups.chain(listed).flatten().copied().collect();
        let has_overage = self.signed.contains_key("hasgroups")
            || self
                .signed
                .get("_claim_names")
                .is_some_and(|names| names.get(config.groups_claim()).is_some());
        ensure!(
            !(jobs.is_empty() && has_overage),
            "you are in too many groups for the identity provider to list them in an ID token (group overage). An \
             administrator can configure it to send only the groups that are assigned to this application, or use \
             app roles with `groups_claim = \"roles\"`"
        );
        Person::new(name, jobs).map_err(|why| anyhow!("your account cannot use this console: {why}"))
    }

    fn get(&self, name: &str) -> Option<&Value> {
        claim(&self.signed, name).or_else(|| claim(&self.user_info, name))
    }

    /// `email_verified` applies only to the address in the same set of claims.
    fn email_verified(&self) -> Option<bool> {
        let email = self.get(EMAIL)?.as_str()?;
        [&self.signed, &self.user_info].into_iter().find_map(|claims| {
            claim(claims, EMAIL)?.as_str().filter(|own| own.eq_ignore_ascii_case(email))?;
            claim(claims, "email_verified").map(|verified| *verified == true || *verified == "true")
        })
    }
}

/// A claim by its name, or by a path such as `realm_access.roles`.
fn claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    claims.get(name).filter(|value| !value.is_null()).or_else(|| {
        let (first, rest) = name.split_once('.')?;
        claim(claims.get(first)?.as_object()?, rest)
    })
}

//! Permissions ([`Right`]), and the fixed sets of them: roles of tokens and certificates ([`AccessRole`]), and roles of
//! users ([`Job`]).
//!
//! The tables in docs/reference/roles.md are generated from the doc comments, so links are relative to that page.

use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Defines an enum with a list of its values, and each value's name in files, requests and messages.
macro_rules! named {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $value:ident => $word:literal),+ $(,)? }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$doc])* #[serde(rename = $word)] $value),+
        }

        impl $name {
            pub const ALL: [$name; [$($word),+].len()] = [$($name::$value),+];

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$value => $word),+ }
            }

            #[must_use]
            pub fn named(word: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|known| known.as_str() == word)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

named! {
    /// A permission that a request requires.
    Right {
        /// Read one's own name and permissions.
        Identify => "identify",
        /// Read node status, metrics, lots and code batches.
        Look => "look",
        /// Read devices, licenses, flags, operations and the audit log.
        Read => "read",
        /// Look up one device, case or ban.
        Support => "support",
        /// Challenge, re-key, reinstate, bind or unbind one device, or mark it as stolen; lift a ban; decide cases.
        Assist => "assist",
        /// Change licenses and their plans, and undo these changes; replace a code; void an order.
        License => "license",
        /// Void and restore codes.
        Void => "void",
        /// Issue codes.
        Sell => "sell",
        /// Set labels and references.
        Name => "name",
        /// Confirm and clear flags; adopt rules and allowances.
        Detect => "detect",
        /// Restrict, revoke, retire and ban; remove a stolen mark; bind or unbind a list of devices; manage policies,
        /// automation and rollouts.
        Operate => "operate",
        /// Change more than 25 devices or licenses at once, including by lifting a ban, or more than 200 per hour.
        Many => "many",
        /// Manage lots, stations and manifests.
        Provision => "provision",
        /// Manage members, leadership, snapshots, keys, logins, tokens, retention and the heartbeat interval; erase
        /// customers.
        Administer => "administer",
        /// Fetch access token keys, track which devices may play, and report usage and status.
        Authorize => "authorize",
        /// Read licenses, codes and orders, and set their references. It is a subset of `read` and `name`.
        Sales => "sales",
    }
}

named! {
    /// The role of a token or a certificate.
    AccessRole {
        /// Dashboards.
        Viewer => "viewer",
        /// Back-office systems.
        Operator => "operator",
        /// Administrators.
        Admin => "admin",
        /// The factory's server.
        Factory => "factory",
        /// Clients that only sell codes.
        Seller => "seller",
        /// Phone support tools.
        Support => "support",
        /// `muster console --serve`, which acts for a user (`Muster-Person`) and records logins (`POST /v1/accounts`).
        Console => "console",
        /// `muster authorizer`.
        Authorizer => "authorizer",
        /// [Shop integrations](../customers/billing.md).
        Shop => "shop",
    }
}

named! {
    /// A user's role. Every role can read everything.
    Job {
        /// Staff who change nothing.
        Reader => "reader",
        /// The help desk.
        Support => "support",
        /// Billing staff.
        Billing => "billing",
        /// Fraud analysts.
        Analyst => "analyst",
        /// On-call staff.
        Operator => "operator",
        /// Administrators.
        Admin => "admin",
    }
}

impl Right {
    /// The permission for a command to one device.
    #[must_use]
    pub const fn for_command(kind: OperationKind) -> Self {
        match kind {
            OperationKind::Challenge | OperationKind::Rekey | OperationKind::Reinstate => Right::Assist,
            _ => Right::Operate,
        }
    }
}

impl AccessRole {
    #[must_use]
    pub fn may(self, right: Right) -> bool {
        use Right::{
            Assist, Detect, License, Look, Many, Name, Operate, Provision, Read, Sales, Sell, Support, Void,
        };
        let rights: &[Right] = match self {
            AccessRole::Viewer => &[Look, Read, Support],
            AccessRole::Operator => &[Look, Read, Support, Assist, License, Name, Detect, Operate, Many],
            // Only authorizers get the key that signs access tokens. `Sales` is a subset of permissions that an admin
            // already has.
            AccessRole::Admin => return !matches!(right, Right::Authorize | Sales),
            AccessRole::Factory => &[Look, Void, Sell, Name, Many, Provision],
            AccessRole::Seller => &[Void, Sell, Many],
            AccessRole::Shop => &[Void, Sell, License, Many, Sales],
            AccessRole::Support => &[Look, Support],
            AccessRole::Console => &[],
            AccessRole::Authorizer => &[Right::Authorize],
        };
        right == Right::Identify || rights.contains(&right)
    }
}

impl Job {
    #[must_use]
    pub fn may(self, right: Right) -> bool {
        use Right::{Assist, Detect, License, Many, Name, Operate, Sell, Void};
        let changes: &[Right] = match self {
            Job::Reader => &[],
            Job::Support => &[Assist, License, Void, Name],
            Job::Billing => &[License, Void, Sell, Name, Many],
            Job::Analyst => &[Assist, Detect, Many],
            Job::Operator => &[Assist, License, Void, Name, Detect, Operate, Many],
            Job::Admin => return AccessRole::Admin.may(right),
        };
        AccessRole::Viewer.may(right) || changes.contains(&right)
    }
}

/// The origin of a caller's permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallerRole {
    Role(AccessRole),
    /// A user, who has the permissions of all these roles.
    Person(BTreeSet<Job>),
}

impl CallerRole {
    #[must_use]
    pub fn may(&self, right: Right) -> bool {
        match self {
            CallerRole::Role(role) => role.may(right),
            CallerRole::Person(jobs) => jobs.iter().any(|job| job.may(right)),
        }
    }
}

impl From<AccessRole> for CallerRole {
    fn from(role: AccessRole) -> Self {
        CallerRole::Role(role)
    }
}

impl fmt::Display for CallerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallerRole::Role(role) => role.fmt(f),
            CallerRole::Person(jobs) => {
                f.write_str(&Vec::from_iter(jobs.iter().map(|job| job.as_str())).join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists each released permission with the permissions that its routes require today, and the roles that had it
    /// besides `admin`.
    #[test]
    fn a_released_role_keeps_exactly_its_permissions() {
        use AccessRole::{Admin, Factory, Operator, Seller, Support, Viewer};
        let released: [(&[Right], &[AccessRole]); 8] = [
            (&[Right::Look], &[Viewer, Operator, Factory, Support]),
            (&[Right::Read], &[Viewer, Operator]),
            (&[Right::Support], &[Viewer, Operator, Support]),
            (&[Right::Assist, Right::License, Right::Detect, Right::Operate], &[Operator]),
            (&[Right::Provision], &[Factory]),
            (&[Right::Sell, Right::Void], &[Factory, Seller]),
            (&[Right::Name], &[Operator, Factory]),
            (&[Right::Administer], &[]),
        ];
        for (rights, roles) in released {
            for role in AccessRole::ALL.into_iter().filter(|role| *role != AccessRole::Shop) {
                let had = role == Admin || roles.contains(&role);
                assert!(rights.iter().all(|right| role.may(*right) == had), "{role}: {rights:?}");
            }
        }
        assert!([Operator, Admin, Factory, Seller].iter().all(|role| role.may(Right::Many)));
    }
}

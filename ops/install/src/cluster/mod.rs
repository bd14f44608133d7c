//! Creates the files of a new cluster: identity, keys, certificates, one configuration file per node.
//!
//! ```text
//!   DIR/
//!     context.json        for operators' commands            cluster.public.json   for stations and agents: pinned keys
//!     keyring.json        0600, for every node               ca.pem, ca.key  (key 0600)
//!     operator.token      0600, the bearer token of the API
//!     nats.password, nats-ca.pem   the nodes' NATS password, and the authority of the NATS servers
//!     nodes/<n>/node.toml, node.pem, node.key, data/birth.json (allows the node's first start, once)
//!     cluster.toml        regions, round trips and nats-servers, from the plan
//!     nats/<region>/      its nats-servers, if they are part of the plan (nats_servers.rs); nats-ca.key  0600, signs them
//!     authorizers/<host>/, consoles/<host>/   the settings of these services, for bundles
//!     backup.env, bundle-serial.json          the variables of the backup job, and the last serial number
//!     bundles/<host>.bundle                   0600, everything that one host needs
//!     deploy.toml                             how `--deploy` reaches the hosts
//!     factory/, signers/, stations/           0700, the keys and records of `muster device add` (signers.rs)
//! ```
//!
//! The operator installs the bundles, or copies the files to their machines.

mod bootstrap;
pub mod bundle;
pub mod certificates;
mod certify;
mod description;
mod extend;
mod init;
mod install;
mod move_nats;
mod nats_servers;
mod node_config;
mod node_files;
pub mod regions;
mod replace;
mod replace_ca;
mod replace_host;
mod replace_token;
mod rotate_nats;
mod signers;

pub use bootstrap::{Bootstrapped, bootstrap};
pub use certify::{CertificateRequest, enrol, renew_authorities, renew_certificate, renew_nats_certificate};
pub use description::{RegionAdditions, node_configs};
pub use extend::{Extension, ExtensionFiles, extend};
pub use init::{ClusterFiles, ClusterPlan, NatsAccess, NodePlan, init};
pub use install::{Install, deploy_hint, instructions};
pub use move_nats::{MovedNats, NatsMove};
pub use replace::{Replacement, ReplacementNode, replace};
pub use replace_ca::{AuthorityKind, AuthorityReplacement, renew_all};
pub use replace_host::HostReplacement;
pub use replace_token::{ReplacedToken, replace_token};
pub use rotate_nats::{RotatedNats, rotate_nats};
pub use signers::{STATIONS_FOLDER, Signers};

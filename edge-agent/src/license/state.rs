//! The terminal's state as reported to apps: whether it may play, until when, why not, and what to display.

use crate::machine::{Machine, ShownCase, WhyNot};
use events::ids::DeviceId;
use events::license::{Claims, LicenseRefusal};
use events::service::{CustomerAction, ServiceReason};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Later versions may add fields. `docs/reference/agent.md` describes each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalState {
    /// Whether an app would get a valid license token now, and the cluster has not refused the terminal because of its
    /// hardware key.
    pub play: bool,
    /// The end of the lease.
    pub until: Option<Timestamp>,
    /// The time left on the lease. Prefer it to `until`, because the terminal's clock may be wrong.
    pub seconds_left: Option<u64>,
    pub why_not: Option<WhyNot>,
    /// The screen should ask for the activation code.
    pub ask_code: bool,
    /// An activation code is waiting for the cluster's reply.
    pub code_pending: bool,
    /// Why the cluster refused the last code.
    pub code_refused: Option<String>,
    pub case: Option<ShownCase>,
    pub device: Option<DeviceId>,
    /// The agent has a connection to a NATS server.
    pub connected: bool,
    /// Why the terminal may not play. The values are those of `service.reason` in the API.
    #[serde(default)]
    pub reason: Option<ServiceReason>,
    /// What the customer can do about `reason`.
    #[serde(default)]
    pub action: Option<CustomerAction>,
    /// When service resumes automatically.
    #[serde(default)]
    pub resumes_at: Option<Timestamp>,
    /// The plan in the license token, while the terminal may play.
    #[serde(default)]
    pub plan: Option<String>,
    #[serde(default)]
    pub entitlements: Vec<String>,
    /// When the subscription ends, while the terminal may play; zero means never.
    #[serde(default)]
    pub license_ends: Option<Timestamp>,
    /// The hardware key is not answering, but its grace period has not ended.
    #[serde(default)]
    pub hardware_key_retrying: bool,
    /// The key set that signed the license token, while the terminal may play.
    #[serde(default)]
    pub key_set: Option<u32>,
    /// The terminal cannot save its state. It may stop at the end of its lease, or at a restart.
    #[serde(default)]
    pub storage_failed: bool,
}

impl TerminalState {
    /// The state at `now` of a machine whose [`Machine::license`] is `license`. The shell adds what only it knows, such as `connected`.
    #[must_use]
    pub fn of(machine: &Machine, license: Result<Claims, LicenseRefusal>, now: Timestamp) -> Self {
        // Without the hardware key, apps still get the token, but no authorizer accepts it.
        let license = if machine.lacks_hardware_key() { Err(LicenseRefusal::NoLicense) } else { license };
        let why_not = license.as_ref().err().map(|refused| machine.why_not(*refused));
        let (service, claims) = (why_not.and_then(|why_not| machine.service(why_not)), license.ok());
        let until = claims.as_ref().map(|claims| claims.expires);
        let (plan, entitlements) = claims.map(|claims| (claims.plan, claims.entitlements)).unzip();
        TerminalState {
            play: until.is_some(),
            until,
            seconds_left: until.map(|until| until.millis_since(now) / 1_000),
            why_not,
            ask_code: machine.wants_code(),
            code_pending: machine.pending_code().is_some(),
            code_refused: None,
            case: machine.shown_case(),
            device: machine.boot_check().device(),
            connected: false,
            reason: service.map(|service| service.reason),
            action: service
                .map(|service| service.action)
                .or((why_not == Some(WhyNot::Storage)).then_some(CustomerAction::ContactSupport)),
            resumes_at: service.and_then(|service| service.resumes_at),
            plan,
            entitlements: entitlements.unwrap_or_default(),
            license_ends: until.and(machine.license_ends()),
            hardware_key_retrying: false,
            key_set: until.and(machine.session_key_set()),
            storage_failed: machine.has_storage_failed(),
        }
    }
}

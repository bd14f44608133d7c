//! Answers requests for the license token at the present time.

use super::Agent;
use crate::machine::{HandedLicense, Now};
use events::ids::AppName;
use events::license::LicenseRefusal;
use events::license::proof::NONCE_BYTES;
use events::time::Timestamp;

impl Agent {
    /// The end of the lease, if the stored token is valid now.
    pub fn lease(&self) -> Result<Timestamp, LicenseRefusal> {
        self.license().map(|claims| claims.expires)
    }

    /// The claims of the license token, if an app would get it now.
    pub fn license(&self) -> Result<events::license::Claims, LicenseRefusal> {
        self.machine.license(self.clock.now())
    }

    /// The license token, for an app whose identity the caller has checked.
    pub fn hand_out_license(
        &self,
        app: &AppName,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<HandedLicense, LicenseRefusal> {
        self.machine.hand_out_license(app, nonce, self.clock.now())
    }

    /// Like [`Agent::hand_out_license`], for an authorizer, which checks the lease by its own time. So while the cluster is
    /// unreachable, a wall clock that has jumped ahead does not end the service.
    pub fn hand_out_for_session(
        &self,
        app: &AppName,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<HandedLicense, LicenseRefusal> {
        self.hand_out_license(app, nonce).or_else(|refused| {
            self.machine
                .hand_out_license(app, nonce, Now { wall: Timestamp::ZERO, ..self.clock.now() })
                .or(Err(refused))
        })
    }

    /// Sends a heartbeat early if there is no valid token. Returns whether the answer can be expected promptly.
    pub fn handle_license_wanted(&mut self) -> bool {
        self.machine.handle_license_wanted(self.clock.now())
    }

    pub fn is_awaiting_cluster(&self) -> bool {
        self.machine.is_awaiting_cluster(self.clock.now())
    }
}

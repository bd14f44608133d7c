//! Security changes after the recovery point, which a restore undoes.

use events::time::Timestamp;
use events::vocabulary::retention::RetentionChange;
use events::vocabulary::{ApiTokenRevoked, Event, LoginRevoked, RetentionChanged};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoneKind {
    TokenRevocation,
    LoginRevocation,
    LegalHold,
    LoginReinstatement,
    DeviceRevocation,
    DeviceReinstatement,
    StolenMark,
    FoundMark,
    Erasure,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UndoneChange {
    pub kind: UndoneKind,
    /// The ID of the token, device or license, or the name of the login or hold.
    pub id: String,
    /// The name of the token or login.
    pub name: Option<String>,
    pub at: Timestamp,
    /// The authenticated caller.
    pub author: String,
    pub reason: String,
}

impl UndoneChange {
    /// The event that repeats it, if a restore can.
    #[must_use]
    pub fn event(&self) -> Option<Event> {
        let id = self.id.clone();
        let by = format!("restore, for {}", self.author);
        let reason = self.reason.clone();
        Some(match self.kind {
            UndoneKind::TokenRevocation => {
                ApiTokenRevoked { token_id: id, name: self.name.clone()?, by, reason }.into()
            }
            UndoneKind::LoginRevocation => LoginRevoked { name: id, by, reason }.into(),
            UndoneKind::LegalHold => {
                RetentionChanged { change: RetentionChange::Hold { name: id }, by, reason }.into()
            }
            _ => {
                return None;
            }
        })
    }
}

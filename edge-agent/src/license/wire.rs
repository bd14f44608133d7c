//! The wire format of the license socket: JSON lines.

use super::TerminalState;
use crate::machine::HandedLicense;
use crate::net::NoProxy;
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use events::identity::key::{PublicKey, Signature};
use events::ids::AppName;
use events::license::proof::NONCE_BYTES;
use events::license::{LicenseRefusal, ProofStatement};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The maximum request size, including the line feed.
pub const QUESTION_BYTES_MAX: usize = 256;
/// The maximum size of a response or refusal, including the line feed: a 1536-byte token and the other fields.
pub const ANSWER_BYTES_MAX: usize = 4096;

/// The refusal for a code with a wrong check character. It is not a `LicenseRefusal`, because that set is closed.
pub const CODE_MISTYPED: &str = "CODE_MISTYPED";

/// Requests that return the terminal's state.
#[derive(Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub enum StateQuestion {
    State {},
    Activate { code: Zeroizing<String> },
}

/// The response to a [`StateQuestion`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum StateReply {
    State(TerminalState),
    Refused { refused: String, explained: String },
}

/// A request for the license token.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Question {
    pub app: AppName,
    pub nonce: Nonce,
}

/// A request for everything that an authorizer needs. Agents before 0.2.0 reject it as malformed.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub enum SessionQuestion {
    Session { app: AppName, nonce: Nonce },
}

/// A request for the terminal's HTTP proxy. Agents before 0.3.0 reject it as malformed.
#[derive(Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum ProxyQuestion {
    Proxy {},
}

#[derive(Serialize, Deserialize)]
pub(super) struct ProxyReply {
    /// The URL, with its credentials.
    pub proxy: Option<Zeroizing<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_proxy: Option<NoProxy>,
    #[serde(skip_serializing)]
    pub refused: Option<LicenseRefusal>,
}

/// The response to a [`SessionQuestion`]. Later versions may add fields.
#[derive(Clone, Debug, Serialize)]
pub struct SessionAnswer {
    #[serde(flatten)]
    pub license: Answer,
    /// 64 bytes in hexadecimal. `None` if the terminal has no hardware key, or signing failed.
    pub hardware_proof: Option<String>,
}

impl<'de> Deserialize<'de> for SessionAnswer {
    /// [`Answer`] refuses unknown fields, so it cannot be flattened here.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Fields {
            token: String,
            device_key: PublicKey,
            at: Timestamp,
            expires: Timestamp,
            proof: String,
            hardware_proof: Option<String>,
        }
        let Fields { token, device_key, at, expires, proof, hardware_proof } =
            Fields::deserialize(deserializer)?;
        Ok(SessionAnswer { license: Answer { token, device_key, at, expires, proof }, hardware_proof })
    }
}

/// 32 random bytes from the app, in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Nonce(pub [u8; NONCE_BYTES]);

/// The agent's response.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Reply {
    Handed(Answer),
    Refused { refused: LicenseRefusal, explained: String },
}

/// The token with its proof.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Answer {
    pub token: String,
    /// The key that the token's `cnf` claim identifies.
    pub device_key: PublicKey,
    /// The time against which the agent checked the lease.
    pub at: Timestamp,
    pub expires: Timestamp,
    /// 96 bytes in hexadecimal.
    pub proof: String,
}

impl Answer {
    /// Whether `device_key` signed the proof for this app and nonce. The caller must also verify the token, and check
    /// that it is bound to this key.
    #[must_use]
    pub fn proves(&self, app: &AppName, nonce: Nonce) -> bool {
        let proof = HEXLOWER_PERMISSIVE.decode(self.proof.as_bytes()).ok();
        let proof = proof.and_then(|bytes| Signature::try_from(&bytes[..]).ok());
        let statement = ProofStatement { app, nonce: nonce.0, at: self.at, token: &self.token };
        proof.is_some_and(|proof| statement.verify(&self.device_key, &proof).is_ok())
    }
}

impl From<HandedLicense> for Answer {
    fn from(handed: HandedLicense) -> Self {
        let HandedLicense { token, device_key, at, expires, proof } = handed;
        Answer { token, device_key, at, expires, proof: HEXLOWER.encode(proof.as_bytes()) }
    }
}

impl From<Result<HandedLicense, LicenseRefusal>> for Reply {
    fn from(judged: Result<HandedLicense, LicenseRefusal>) -> Self {
        match judged {
            Ok(handed) => Reply::Handed(handed.into()),
            Err(refused) => Reply::Refused { refused, explained: explain(refused).to_owned() },
        }
    }
}

impl From<Result<TerminalState, LicenseRefusal>> for StateReply {
    fn from(judged: Result<TerminalState, LicenseRefusal>) -> Self {
        let refusal = |refused: LicenseRefusal| StateReply::Refused {
            refused: refused.as_str().to_owned(),
            explained: explain(refused).to_owned(),
        };
        judged.map_or_else(refusal, StateReply::State)
    }
}

/// Advice on a refusal, for the developer of the app or terminal.
#[must_use]
pub fn explain(refused: LicenseRefusal) -> &'static str {
    match refused {
        LicenseRefusal::Malformed => {
            "expected one line of at most 256 bytes within 2 s: {\"app\":\"<name>\",\"nonce\":\"<64 hexadecimal digits>\"}, \
             {\"ask\":\"state\"} or {\"ask\":\"activate\",\"code\":\"<code>\"}"
        }
        LicenseRefusal::NotAllowed => {
            "list this app and its user id under [license.apps] of the agent's config; to hand over a code, list the \
             user id in [license] may_activate"
        }
        LicenseRefusal::RateExceeded => {
            "too many tokens or codes: keep the token, and try again in a few seconds"
        }
        LicenseRefusal::Restricted => {
            "this terminal is restricted to software update; see `muster-agent status`"
        }
        LicenseRefusal::NoLicense => {
            "the terminal has no license token: it is not activated, was not online yet, or its license is paused or suspended; \
             see `muster-agent status`"
        }
        LicenseRefusal::Expired => {
            "the license has no paid time now, or its lease ended while the terminal was offline; see `muster-agent status`"
        }
        LicenseRefusal::NotAuthentic => {
            "the token does not verify under the pinned keys; see `muster-agent doctor`"
        }
        LicenseRefusal::Unavailable => {
            "the agent is busy, starting, stopping, renewing its lease after standby, or unable to save its state; ask again later"
        }
    }
}

impl TryFrom<String> for Nonce {
    type Error = &'static str;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Nonce).ok_or("expected 64 hexadecimal digits")
    }
}

impl std::str::FromStr for Nonce {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.to_owned().try_into()
    }
}

impl From<Nonce> for String {
    fn from(nonce: Nonce) -> Self {
        HEXLOWER.encode(&nonce.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn every_refusal_round_trips_and_includes_advice() {
        for refused in LicenseRefusal::ALL {
            let line = serde_json::to_string(&Reply::from(Err(*refused))).unwrap();
            assert!(line.len() < ANSWER_BYTES_MAX);
            let Ok(Reply::Refused { refused: read, explained }) = serde_json::from_str(&line) else {
                panic!("{line} was not read as a refusal")
            };
            assert_eq!(read, *refused);
            assert!(!explained.is_empty());
        }
    }

    #[test]
    fn a_request_with_an_extra_field_or_a_short_nonce_is_invalid() {
        let nonce = "00".repeat(32);
        assert!(serde_json::from_str::<Question>(&format!(r#"{{"app":"a","nonce":"{nonce}"}}"#)).is_ok());
        for wrong in [
            format!(r#"{{"app":"a","nonce":"{nonce}","uid":0}}"#),
            format!(r#"{{"app":"a","nonce":"{}"}}"#, &nonce[2..]),
            format!(r#"{{"app":"A b","nonce":"{nonce}"}}"#),
            format!(r#"{{"nonce":"{nonce}"}}"#),
        ] {
            assert!(serde_json::from_str::<Question>(&wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn no_line_panics_the_parser(line: String) {
            let _ = (serde_json::from_str::<Question>(&line), serde_json::from_str::<StateQuestion>(&line));
        }
    }
}

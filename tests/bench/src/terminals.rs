//! Scripted terminals, and the subjects and connection that each uses.

use super::load::Request;
use async_nats::Subject;
use nodes::bus::subject::UpKind;
use ops_demo::attacker::ScriptedTerminal;
use protocol::envelope::{HeartbeatStatus, Refusal};

/// The most heartbeats of one terminal in flight. Earlier ones count as answered.
const UNDER_WAY_MAX: u32 = 64;

pub struct Terminal {
    pub scripted: ScriptedTerminal,
    /// Which of its worker's connections it uses.
    over: usize,
    /// The subject without the message kind.
    subject: String,
    /// All its heartbeats share these bytes.
    heartbeat_subject: Subject,
    inbox: String,
}

impl Terminal {
    /// `source` is also the token in its inboxes.
    pub fn new(scripted: ScriptedTerminal, source: &str, over: usize) -> Self {
        let subject = format!("muster.v1.{}.up.{source}.{}", ops_demo::cluster::REGION, scripted.device);
        let inbox = format!("_INBOX_{}.{source}.{over}", scripted.device);
        Terminal { scripted, over, heartbeat_subject: format!("{subject}.heartbeat").into(), subject, inbox }
    }

    /// A request of this terminal, with its number among its worker's.
    pub fn request(&self, kind: UpKind, number: usize, payload: Vec<u8>) -> Request {
        let subject = match kind {
            UpKind::Heartbeat => self.heartbeat_subject.clone(),
            _ => format!("{}.{}", self.subject, kind.as_str()).into(),
        };
        Request {
            over: self.over,
            subject,
            reply: format!("{}.{number}", self.inbox).into(),
            payload: payload.into(),
        }
    }

    /// The heartbeat `ahead` positions after the last one sent, or `None` without a session.
    pub fn heartbeat(&self, ahead: u32, number: usize) -> Option<Request> {
        Some(self.request(UpKind::Heartbeat, number, self.scripted.seal_heartbeat(ahead, UNDER_WAY_MAX)?))
    }

    /// Checks that `answer` is an encrypted verdict that confirms `heartbeat` as durable on a majority of nodes.
    pub fn check_verdict(&self, heartbeat: &[u8], answer: &[u8]) -> Result<(), String> {
        match self.scripted.open_verdict(heartbeat, answer).ok_or_else(|| refusal(answer))?.status {
            HeartbeatStatus::Committed => Ok(()),
            other @ (HeartbeatStatus::Retried | HeartbeatStatus::EpochStale) => Err(other.to_string()),
        }
    }
}

/// Describes a reply that cannot be decrypted.
pub fn refusal(answer: &[u8]) -> String {
    Refusal::parse(answer)
        .map_or_else(|_| "it does not open".to_owned(), |refusal| refusal.reason.to_string())
}

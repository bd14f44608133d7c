//! The signed statement that a cluster was restored from a backup (protocol.md rule 7).
//!
//! ```text
//! answer to a hello   version u8 │ kind u8 │ ticket 52 │ signature 96
//! signed              "muster v1 restore notice\0" │ cluster id 16 │ generation u32
//! ```
//!
//! Anyone can forge a refusal, so an agent waits a long time before it re-keys because of refusals. This notice lets it
//! re-key at once. The notice is the same for all terminals. Replaying it is harmless, because its statement stays
//! true.

use super::header::{Header, MessageKind, SuiteSet};
use super::ticket::Ticket;
use events::identity::key::{Signature, SigningKey};
use events::ids::{ClusterId, DeviceId, Epoch, Generation};
use events::keyring::ClusterPublic;
use events::vocabulary::challenge::extensions::READS_RESTORE_NOTICES;

/// The checkpoint key's signature of a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreNotice(Signature);

impl RestoreNotice {
    #[must_use]
    pub fn sign(checkpoint_key: &SigningKey, cluster: ClusterId, generation: Generation) -> Self {
        RestoreNotice(checkpoint_key.sign(&signed(cluster, generation)))
    }

    #[must_use]
    pub fn verifies(&self, cluster: &ClusterPublic, generation: Generation) -> bool {
        cluster.checkpoint_key.verify(&signed(cluster.cluster, generation), &self.0).is_ok()
    }

    /// A hello that asks for the notice of any generation after `known`. `offered` must announce [`READS_RESTORE_NOTICES`].
    #[must_use]
    pub fn request(device: DeviceId, offered: SuiteSet, known: Generation) -> Vec<u8> {
        // A hello has no epoch, so that field carries the generation.
        Header { epoch: Epoch(known.0), ..Header::offering(MessageKind::Hello, device, offered) }
            .encode()
            .to_vec()
    }

    /// Whether the reply to this hello should include the notice. A cluster that was never restored has generation 1.
    #[must_use]
    pub fn is_wanted(hello: &Header, generation: Generation) -> bool {
        hello.offered().extensions() & READS_RESTORE_NOTICES != 0
            && generation > Generation(hello.epoch.0).max(Generation::FIRST)
    }

    /// Appends this notice to the reply to a hello, after the ticket.
    #[must_use]
    pub fn append_to(&self, ticket_answer: &[u8]) -> Vec<u8> {
        [ticket_answer, self.0.as_bytes()].concat()
    }

    /// Reads the answer to a hello, with or without a notice.
    #[must_use]
    pub fn parse_answer(message: &[u8]) -> Option<(Ticket, Option<RestoreNotice>)> {
        if let Ok(ticket) = Ticket::parse_answer(message) {
            return Some((ticket, None));
        }
        let (ticket, signature) = message.split_last_chunk()?;
        Some((Ticket::parse_answer(ticket).ok()?, Some(RestoreNotice(Signature::from_bytes(*signature)))))
    }
}

fn signed(cluster: ClusterId, generation: Generation) -> Vec<u8> {
    [&b"muster v1 restore notice\0"[..], cluster.as_bytes(), &generation.0.to_le_bytes()].concat()
}

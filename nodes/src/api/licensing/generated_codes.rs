//! Activation codes that a node generates. With an idempotency key, they are derived from it and from a ticket key, so
//! that a retry returns the same codes although the log has only their digests.

use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use events::ids::LogIndex;
use events::keyring::rotation::KeyList;
use events::license::code::ActivationCode;
use nodes_api::{PlainCode, RefusalCode};
use platform::entropy::EntropyRng;
use projector::view::CodeState;
use zeroize::Zeroizing;

pub(in crate::api) struct GeneratedCodes {
    state: ApiState,
    seed: Option<Zeroizing<[u8; 32]>>,
    codes: Vec<ActivationCode>,
}

impl GeneratedCodes {
    pub fn new(state: &ApiState, seed: Option<&[u8; 32]>, count: u32) -> Result<Self, Refused> {
        let (keyring, rng) = (state.deps.keyring.current(), &mut EntropyRng(state.deps.entropy.as_ref()));
        let logged = state.read(|projector| projector.key_rotation().ticket_keys);
        let keys = keyring.progress(KeyList::Ticket).merged(logged);
        let ticket_key = if keys.active > keys.stolen_through { keys.active } else { keys.newest };
        let code = |number| match seed {
            Some(seed) => keyring.made_code(ticket_key, seed, number).ok_or_else(node_is_behind),
            None => Ok(ActivationCode::generate(rng)),
        };
        let codes = (0..count).map(code).collect::<Result<_, _>>()?;
        Ok(GeneratedCodes { state: state.clone(), seed: seed.copied().map(Zeroizing::new), codes })
    }

    /// The codes for the write. Respond with [`Self::registered`] instead.
    pub fn proposed(&self) -> Vec<PlainCode> {
        self.codes.iter().map(plain).collect()
    }

    /// The codes that the write at `index` registered. The first attempt of a duplicate may have used another ticket key.
    pub fn registered(&self, index: LogIndex, is_duplicate: bool) -> Result<Vec<PlainCode>, Refused> {
        let Some(seed) = self.seed.as_ref().filter(|_| is_duplicate) else { return Ok(self.proposed()) };
        let keyring = self.state.deps.keyring.current();
        let (applied, logged) = self.state.read(|it| (it.applied(), it.key_rotation().ticket_keys));
        let is_behind = applied < index || keyring.progress(KeyList::Ticket).newest < logged.newest;
        let mut ticket_keys = std::collections::BTreeSet::from([1]);
        ticket_keys.extend(keyring.key_numbers(KeyList::Ticket).0);
        let is_registered = |code: &ActivationCode| {
            let digest = keyring.code_digest(code);
            !matches!(self.state.read(|projector| projector.code(&digest)), CodeState::Unknown)
        };
        let original = |number| {
            let mut candidates =
                ticket_keys.iter().rev().filter_map(|key| keyring.made_code(*key, seed, number));
            candidates.find(is_registered).as_ref().map(plain)
        };
        match (0..).take(self.codes.len()).map(original).collect() {
            Some(codes) => Ok(codes),
            // Without a rotation, there is only one candidate, so a lagging node can answer too.
            None if ticket_keys.len() == 1 && logged.newest == 1 => Ok(self.proposed()),
            None if is_behind => Err(node_is_behind()),
            None => Err(Refused::conflict(
                "code_key_retired",
                "this request was already applied, but the ticket key that generated its codes is not in the keyring",
                "replace or reissue the codes, with a new `Idempotency-Key`",
            )),
        }
    }
}

fn plain(code: &ActivationCode) -> PlainCode {
    PlainCode(Zeroizing::new(code.to_string()))
}

fn node_is_behind() -> Refused {
    let why = "this node cannot generate the codes, because its keyring or its log is out of date";
    Refused::new(RefusalCode::Unavailable, why, "try another node, and give every node the current keyring")
}

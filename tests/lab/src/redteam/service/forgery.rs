//! 2,000 requests a second with forged or no credentials, in the names of the hotel's devices and from the hotel's own
//! address. The attack lasts until each of those players has renewed its session.

use super::legitimate::Legitimate;
use super::player::{Player, Tally};
use super::report::AttackOutcome;
use super::world::{MINUTE, World};
use super::{START, Script};
use data_encoding::BASE64URL_NOPAD;
use projector::view::FlagSubject;
use std::collections::BTreeSet;

const REQUESTS_A_SECOND: usize = 2_000;
const END: u32 = START + 3 * MINUTE;

#[derive(Default)]
pub(super) struct Forgery {
    tally: Tally,
    victims: BTreeSet<usize>,
}

/// Tokens made from a genuine one: with a wrong signature, with changed claims, without a signature, and junk.
fn forgeries(token: &str) -> Option<[String; 4]> {
    let (signed, signature) = token.rsplit_once('.')?;
    let (header, payload) = signed.split_once('.')?;
    let mut claims: serde_json::Value =
        serde_json::from_slice(&BASE64URL_NOPAD.decode(payload.as_bytes()).ok()?).ok()?;
    claims["exp"] = (claims["exp"].as_u64()? + 86_400).into();
    let encode = |bytes: &[u8]| BASE64URL_NOPAD.encode(bytes);
    Some([
        format!("{signed}.{}", encode(&[7; 64])),
        format!("{header}.{}.{signature}", encode(claims.to_string().as_bytes())),
        format!("{}.{payload}.", encode(br#"{"alg":"none"}"#)),
        signature.to_owned(),
    ])
}

impl Forgery {
    /// One second of requests in the name of one device.
    fn impersonate(&mut self, world: &mut World, terminal: usize, victim: &Player) -> Option<()> {
        let (tokens, identity) = (forgeries(&victim.token.as_ref()?.text)?, world.copy(terminal)?);
        let (client, now) = (victim.address, world.fleet.now());
        self.victims.insert(terminal);
        for request in 0..REQUESTS_A_SECOND {
            let check = |token: Option<&str>| world.edge.authorizer.check(token, None, client, now).is_ok();
            let is_served = match request % 100 {
                0..3 => check(Some(&tokens[0])),
                3..10 => check(Some(&tokens[1])),
                10..30 => check(Some(&tokens[2])),
                30..50 => check(Some(&tokens[3])),
                // The genuine license token, without the device key.
                50 => world
                    .edge
                    .authorizer
                    .nonce(None, world.chance.bytes(), now)
                    .and_then(|nonce| {
                        world.edge.request_session(&identity, nonce, &[7; 96], client, world.fleet.now())
                    })
                    .is_ok(),
                _ => check(None),
            };
            self.tally.sent += 1;
            self.tally.served += u64::from(is_served);
        }
        Some(())
    }
}

impl Script for Forgery {
    fn step(&mut self, world: &mut World, legitimate: &Legitimate) -> bool {
        // Each victim is impersonated for half a minute, which would exhaust its limit if forgeries counted against it.
        if let Some((terminal, victim)) = legitimate.hotel().nth((world.second / 30) as usize) {
            self.impersonate(world, terminal, victim);
        }
        world.second + 1 < END
    }

    fn suspects(&self, _: &World) -> Vec<FlagSubject> {
        Vec::new()
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        outcome.requests(self.tally, self.tally.served == 0);
        outcome.require(
            self.tally.sent == u64::from(END - START) * REQUESTS_A_SECOND as u64,
            "requests are missing",
        );
        let victims: BTreeSet<_> =
            self.victims.iter().map(|terminal| world.fleet.device(*terminal)).collect();
        let entries = world.reports.iter().flat_map(|(_, entries)| entries);
        let blamed = entries.filter(|entry| victims.contains(&entry.device)).count();
        outcome.require(blamed == 0, "a usage report blames an impersonated device");
        outcome.note = format!("{blamed} report entries name the {} impersonated devices", victims.len());
    }
}

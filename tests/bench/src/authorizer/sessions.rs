//! Sessions per second, and the rate of their signature arithmetic alone.
//!
//! A session is two timed requests, for the nonce and for the access token. The proofs are signed between them, while
//! the clock is stopped. The sessions are renewals, which cost the same as new ones and stay within the limit of two
//! for each device. A license token may be presented 60 times in a burst from one address, so each device has its own.

use super::AuthorizerPlan;
use super::credentials::{Issuer, Player, on_all_cores};
use super::http::{Pace, Response, send};
use super::resources::cpu_seconds;
use anyhow::{Context as _, Result, anyhow};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use data_encoding::HEXLOWER;
use events::identity::key::SigningKey;
use ops_demo::service::AuthorizerProcess;
use platform::crypto_engine::{P384Engine, node_engine};
use platform::entropy::{EntropyRng, OsEntropy};
use serde::Serialize;
use std::sync::Arc;
use std::time::Instant;

const CONNECTIONS: usize = 64;

#[derive(Serialize)]
pub struct SessionRound {
    pub authorizer: SessionRate,
    pub arithmetic: SessionRate,
}

#[derive(Serialize)]
pub struct SessionRate {
    pub per_second: f64,
    /// CPU time for one session.
    pub cpu_micros: f64,
}

impl SessionRate {
    fn new(sessions: usize, seconds: f64, cpu_seconds: f64) -> Self {
        SessionRate { per_second: sessions as f64 / seconds, cpu_micros: cpu_seconds * 1e6 / sessions as f64 }
    }
}

/// In each round, every player renews its session once.
pub async fn measure(
    plan: &AuthorizerPlan,
    authorizer: &AuthorizerProcess,
    issuer: &Issuer,
    players: &[Player],
) -> Result<Vec<SessionRound>> {
    let engine = node_engine();
    let tokens = on_all_cores(players, |player| issuer.license_token(&*engine, &player.licensee))?;
    let for_nonces: Arc<[_]> = players.iter().map(|one| one.request("POST", "/muster/nonce", "")).collect();
    let prove = |Response { request, body, .. }: &Response| {
        let body: serde_json::Value = serde_json::from_slice(body)?;
        let nonce = body["nonce"].as_str().and_then(|nonce| HEXLOWER.decode(nonce.as_bytes()).ok());
        let nonce = nonce.and_then(|nonce| nonce.try_into().ok()).context("the response has no nonce")?;
        let proof = issuer.prove(&tokens[*request], nonce)?;
        Ok(players[*request].request("POST", "/muster/session", &proof))
    };
    let (address, pid, mut rounds) = (authorizer.address(), authorizer.process()?.pid(), Vec::new());
    for _ in 0..plan.rounds {
        let before = cpu_seconds(&[pid])?;
        let nonces = send(address, CONNECTIONS, &for_nonces, Pace::Once).await.all_ok("nonce requests")?;
        let proofs = on_all_cores(&nonces.responses, prove)?.into();
        let grants = send(address, CONNECTIONS, &proofs, Pace::Once).await.all_ok("session requests")?;
        let cpu = cpu_seconds(&[pid])? - before;
        rounds.push(SessionRound {
            authorizer: SessionRate::new(players.len(), nonces.seconds + grants.seconds, cpu),
            arithmetic: arithmetic(&*engine, players.len())?,
        });
    }
    Ok(rounds)
}

/// Two P-384 verifications and one P-256 signature for each session, with the authorizer's library and its number of
/// threads.
fn arithmetic(engine: &dyn P384Engine, sessions: usize) -> Result<SessionRate> {
    let (message, key) = ([7; 400], SigningKey::generate(&mut EntropyRng(&OsEntropy)));
    let (public, signature) = (key.public(), engine.sign(&key, &message));
    let signer = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)
        .map_err(|_| anyhow!("cannot generate a P-256 key"))?;
    let (before, began) = (cpu_seconds(&[std::process::id()])?, Instant::now());
    on_all_cores(&vec![(); sessions], |()| {
        engine.verify(&public, &message, &signature)?;
        engine.verify(&public, &message, &signature)?;
        signer.sign(&SystemRandom::new(), &message).map(drop).map_err(|_| anyhow!("cannot sign"))
    })?;
    let seconds = began.elapsed().as_secs_f64();
    Ok(SessionRate::new(sessions, seconds, cpu_seconds(&[std::process::id()])? - before))
}

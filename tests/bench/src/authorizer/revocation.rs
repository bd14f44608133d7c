//! The time from the revocation of a device to the first refusal of its running session.
//!
//! A client cannot see the moment of the commit, which lies between the API request and its response. So the time is
//! measured from both, and the goal uses the longer one.

use super::credentials::Player;
use super::http::Connection;
use crate::report::percentile;
use anyhow::{Result, bail, ensure};
use events::vocabulary::shared::OperationKind;
use nodes_api::{OrderAnswer, OrderOperation};
use nodes_client::Api;
use serde::Serialize;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const POLL_EVERY: Duration = Duration::from_millis(1);
const REFUSED_WITHIN: Duration = Duration::from_mins(1);

#[derive(Serialize)]
pub struct RevocationFigures {
    pub revocations: usize,
    pub from_request: Percentiles,
    pub from_response: Percentiles,
}

#[derive(Serialize)]
pub struct Percentiles {
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

impl Percentiles {
    pub fn of(mut times: Vec<Duration>) -> Self {
        times.sort_unstable();
        let [p50_ms, p99_ms, max_ms] =
            [0.5, 0.99, 1.0].map(|part| percentile(&times, part).as_secs_f64() * 1e3);
        Percentiles { p50_ms, p99_ms, max_ms }
    }
}

/// Revokes the players one after the other, while each sends requests for `path`.
pub async fn measure(
    api: &Api,
    address: SocketAddr,
    path: &str,
    players: &[Player],
) -> Result<RevocationFigures> {
    let order = OrderOperation {
        kind: OperationKind::Revoke,
        by: "benchmark".to_owned(),
        reason: "benchmark".to_owned(),
        for_seconds: None,
        factors: Vec::new(),
    };
    let (mut connection, mut from_request, mut from_response) =
        (Connection::new(address), Vec::new(), Vec::new());
    for player in players {
        let (request, device) = (player.request("GET", path, ""), player.licensee.device);
        let (status, _) = connection.send(&request).await;
        ensure!(status == 200, "{device} got status {status} before its revocation");
        let began = Instant::now();
        let revoke = async {
            api.post::<_, OrderAnswer>(&format!("/v1/devices/{device}/operations"), &order).await?;
            anyhow::Ok(began.elapsed())
        };
        let poll = async {
            loop {
                match connection.send(&request).await.0 {
                    403 => return Ok(began.elapsed()),
                    200 if began.elapsed() < REFUSED_WITHIN => tokio::time::sleep(POLL_EVERY).await,
                    status => {
                        bail!("{device} got status {status}, {:?} after its revocation", began.elapsed())
                    }
                }
            }
        };
        let (answered, refused) = tokio::try_join!(revoke, poll)?;
        from_request.push(refused);
        from_response.push(refused.saturating_sub(answered));
    }
    Ok(RevocationFigures {
        revocations: players.len(),
        from_request: Percentiles::of(from_request),
        from_response: Percentiles::of(from_response),
    })
}

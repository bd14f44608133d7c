//! Measures the authorizer under a flood, with its default limits. Zombies (genuine devices with valid tokens) send ten
//! times the traffic of the legitimate players. Only the protected service returns 200, so that status counts the
//! requests that reached it.

use super::AuthorizerPlan;
use super::credentials::{Player, requests};
use super::http::{Pace, send};
use super::nginx::{Nginx, SERVICE_PATH};
use super::revocation::Percentiles;
use authorizer::config::RequestLimit;
use serde::Serialize;
use std::collections::BTreeMap;

const ZOMBIE_PER_SECOND: u32 = 200;
/// The number of legitimate players per zombie. Each player sends one request per second.
const PLAYERS_PER_ZOMBIE: usize = ZOMBIE_PER_SECOND as usize / 10;
const CONNECTIONS: usize = 64;

#[derive(Serialize)]
pub struct FloodFigures {
    pub seconds: f64,
    pub players: usize,
    pub players_per_second: f64,
    /// Responses by status; 0 stands for no response within ten seconds.
    pub player_statuses: BTreeMap<u16, usize>,
    pub player_failures: usize,
    pub player_latency: Percentiles,
    pub zombies: usize,
    pub zombies_per_second: f64,
    pub zombie_statuses: BTreeMap<u16, usize>,
    /// The highest number of requests from one zombie that reached the service.
    pub zombie_served_max: usize,
    /// The burst, plus the rate limit over the length of the flood.
    pub zombie_limit: f64,
}

pub async fn measure(plan: &AuthorizerPlan, nginx: &Nginx, devices: &[Player]) -> FloodFigures {
    let (zombies, others) = devices.split_at(plan.zombies);
    let players = &others[..plan.zombies * PLAYERS_PER_ZOMBIE];
    let send_as = async |group: &[Player], each_per_second: u32| {
        let pace = Pace::PerSecond(group.len() as u32 * each_per_second, plan.flood_for);
        send(nginx.address, CONNECTIONS, &requests(group, SERVICE_PATH), pace).await
    };
    let (legitimate, flood) = tokio::join!(send_as(players, 1), send_as(zombies, ZOMBIE_PER_SECOND));
    let mut served = vec![0; zombies.len()];
    flood
        .responses
        .iter()
        .for_each(|response| served[response.request] += usize::from(response.status == 200));
    let limit = RequestLimit::default();
    FloodFigures {
        seconds: flood.seconds,
        players: players.len(),
        players_per_second: legitimate.per_second(),
        player_statuses: legitimate.statuses(),
        player_failures: legitimate.responses.iter().filter(|response| response.status != 200).count(),
        player_latency: Percentiles::of(
            legitimate.responses.iter().map(|response| response.latency).collect(),
        ),
        zombies: zombies.len(),
        zombies_per_second: flood.per_second(),
        zombie_statuses: flood.statuses(),
        zombie_served_max: served.into_iter().max().unwrap_or(0),
        zombie_limit: f64::from(limit.burst) + f64::from(limit.per_second) * flood.seconds,
    }
}

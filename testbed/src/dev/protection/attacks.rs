//! The attacks on the demo service. An attack that is not stopped returns a result that fails its checks, not an error.

use super::report::{Flood, Revocation, SharedIdentity, Simulator};
use super::traffic::{CONTENT, Traffic};
use super::{REQUEST_BURST, REQUESTS_PER_SECOND};
use crate::agents::{AgentHome, ReportedEvent};
use crate::cluster::sales::until_decided;
use crate::dev::attacks::open_flags;
use crate::service::{DemoService, Identity, Player};
use crate::wait::poll;
use anyhow::Result;
use control::output::counted;
use events::ids::DeviceId;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use nodes_api::{DeviceDetail, OrderAnswer, OrderOperation};
use nodes_client::Api;
use projector::view::{DeviceSummary, FlagSubject, FlagView};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// The timeout for one step. The longest step, from flood to restriction, takes twenty usage reports.
const PATIENCE: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(500);
/// The number of requests sent at once. It exceeds the burst limit, so that one batch is over the limit even if a busy
/// machine delays the next one.
const FLOOD_BATCH: usize = 3 * REQUEST_BURST as usize;
const SHARED_COPIES: u8 = 4;
const SIMULATOR_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 66);
const SUPERSEDED: &str = "license_token_superseded";

/// A terminal that is involved in an attack.
pub(super) struct Terminal {
    pub device: DeviceId,
    /// The terminal's own player, which has no session yet.
    pub owner: Player,
    /// Its license token and key, as they were before the attacks.
    pub copy: Identity,
}

impl Terminal {
    fn copy_at(&self, address: Ipv4Addr) -> Player {
        self.owner.site.player(self.copy.clone(), address.into())
    }

    /// Rogue software on the terminal that signs its own proofs. It bypasses the agent, so only the service can stop
    /// it.
    fn rogue_player(&self) -> Player {
        self.owner.site.player(self.copy.clone(), self.owner.address)
    }
}

pub(super) struct Attacker<'a> {
    pub api: &'a Api,
    pub demo: &'a DemoService,
    pub say: &'a dyn Fn(&str),
}

impl Attacker<'_> {
    /// Genuine terminals, which send heartbeats, flood the service until they are restricted.
    pub async fn flood(&self, terminals: &[Terminal]) -> Result<Option<Flood>> {
        if terminals.is_empty() {
            (self.say)("skipping the flood: too few terminals");
            return Ok(None);
        }
        (self.say)(&format!("the service is flooded by {}", counted(terminals.len(), "genuine terminal")));
        let started = Instant::now();
        let traffic = Traffic::start(terminals.iter().map(Terminal::rogue_player).collect(), FLOOD_BATCH);
        let is_restricted = |device: &DeviceSummary| device.legitimacy == Legitimacy::Restricted;
        eventually(async || Ok(self.count_devices(terminals, is_restricted).await? == terminals.len()))
            .await?;
        let (mut players, tally) = traffic.stop().await;
        let limit = REQUEST_BURST + REQUESTS_PER_SECOND * (started.elapsed().as_secs() + 1);
        let served: Vec<u64> = terminals.iter().map(|terminal| self.demo.served(terminal.device)).collect();
        let refused = count_refused(&mut players, "restricted").await?;
        let flags = open_flags(self.api).await?;
        let is_flagged =
            |terminal: &&Terminal| flags.iter().any(|flag| is_on(flag, FlagKind::Flood, terminal.device));
        (self.say)(&format!("flooding terminals that are restricted and refused: {refused}"));
        Ok(Some(Flood {
            terminals: terminals.len(),
            requests: tally.requests(),
            reached_service: served.iter().sum(),
            limit_per_terminal: limit,
            over_limit: served.iter().filter(|served| **served > limit).count(),
            flagged: terminals.iter().filter(is_flagged).count(),
            refused,
        }))
    }

    /// Offline copies of one terminal use the service alongside its owner, who enters the activation code when
    /// prompted.
    pub async fn share(&self, terminal: &Terminal, agent: &AgentHome, code: &str) -> Result<SharedIdentity> {
        let (device, mut owner) = (terminal.device, terminal.owner.clone());
        (self.say)(&format!("{SHARED_COPIES} offline copies of {device} use the service"));
        owner.get(CONTENT).await?;
        let copies = (0..SHARED_COPIES).map(|number| terminal.copy_at(Ipv4Addr::new(198, 19, number, 10)));
        let (copies, owner) = (Traffic::start(copies.collect(), 1), Traffic::start(vec![owner], 1));
        let flagged = self.until_flagged(|flag| is_on(flag, FlagKind::ImpossibleTravel, device)).await?;
        let is_asked =
            flagged && eventually(async || Ok(agent.events()?.contains(&ReportedEvent::CodeAsked))).await?;
        if is_asked {
            (self.say)(&format!("{device} is flagged as shared; its owner types the activation code"));
        }
        // An attempt can fail while the cluster has no leader.
        let code_typed = is_asked && eventually(async || Ok(agent.activate(code).await.is_ok())).await?;
        let ((mut copies, _), (mut owner, _)) = tokio::join!(copies.stop(), owner.stop());
        let mut result = SharedIdentity {
            copies: copies.len(),
            flagged,
            code_typed,
            copies_refused: 0,
            owner_served: false,
        };
        if let (true, [owner]) = (code_typed, &mut owner[..]) {
            result.copies_refused = count_refused(&mut copies, SUPERSEDED).await?;
            result.owner_served = until_served(owner).await?;
        }
        Ok(result)
    }

    /// One machine simulates copies of terminals that are online elsewhere. The caller counts their owners' requests.
    pub async fn simulate(&self, terminals: &[Terminal]) -> Result<Option<Simulator>> {
        if terminals.is_empty() {
            (self.say)("skipping the simulator: too few terminals");
            return Ok(None);
        }
        (self.say)(&format!("one machine simulates copies of {} terminals", terminals.len()));
        let traffic =
            Traffic::start(terminals.iter().map(|terminal| terminal.copy_at(SIMULATOR_ADDRESS)).collect(), 1);
        let is_on_address = |flag: &FlagView| {
            flag.kind == FlagKind::Simulator && matches!(flag.subject, FlagSubject::Address(_))
        };
        let address_flagged = self.until_flagged(is_on_address).await?;
        let copies_refused = count_refused(&mut traffic.stop().await.0, SUPERSEDED).await?;
        (self.say)(&format!("copies in the simulator that are refused: {copies_refused}"));
        let is_unharmed =
            |device: &DeviceSummary| device.legitimacy == Legitimacy::Legitimate && device.flags.is_empty();
        Ok(Some(Simulator {
            copies: terminals.len(),
            address_flagged,
            copies_refused,
            owner_requests: 0,
            owner_requests_lost: 0,
            owners_legitimate: self.count_devices(terminals, is_unharmed).await?,
            cause: String::new(),
        }))
    }

    /// An operator revokes a device that is playing, and reinstates it once the service refuses it.
    pub async fn revoke(&self, terminal: &Terminal) -> Result<Revocation> {
        let mut player = terminal.rogue_player();
        let served_before = until_served(&mut player).await?;
        self.order(OperationKind::Revoke, terminal.device).await?;
        (self.say)(&format!("{} is revoked while it plays", terminal.device));
        let is_noticed = eventually(async || Ok(player.get(CONTENT).await?.is_refused_as("revoked"))).await?;
        // `get` also returns the refusal of a renewal. A token that is still valid must be refused, too.
        let refused = is_noticed
            && !player.get_without_renewal(CONTENT).await?.is_ok()
            && player.renew().await?.is_refused_as("revoked");
        self.order(OperationKind::Reinstate, terminal.device).await?;
        let served_after_reinstatement = until_served(&mut player).await?;
        Ok(Revocation { served_before, refused, served_after_reinstatement })
    }

    async fn order(&self, kind: OperationKind, device: DeviceId) -> Result<OrderAnswer> {
        let (by, reason) = ("muster dev".to_owned(), "demo".to_owned());
        let order = OrderOperation { kind, by, reason, for_seconds: None, factors: Vec::new() };
        let path = format!("/v1/devices/{device}/operations");
        until_decided(|| self.api.post(&path, &order)).await
    }

    async fn until_flagged(&self, is_wanted: impl Fn(&FlagView) -> bool) -> Result<bool> {
        eventually(async || Ok(open_flags(self.api).await?.iter().any(&is_wanted))).await
    }

    async fn count_devices(
        &self,
        terminals: &[Terminal],
        is_counted: impl Fn(&DeviceSummary) -> bool,
    ) -> Result<usize> {
        let mut count = 0;
        for terminal in terminals {
            let detail: DeviceDetail = self.api.get(&format!("/v1/devices/{}", terminal.device)).await?;
            count += usize::from(is_counted(&detail.summary));
        }
        Ok(count)
    }
}

fn is_on(flag: &FlagView, kind: FlagKind, device: DeviceId) -> bool {
    flag.kind == kind && flag.subject == FlagSubject::Device(device)
}

/// Returns whether the condition became true before the timeout.
async fn eventually(mut condition: impl AsyncFnMut() -> Result<bool>) -> Result<bool> {
    Ok(poll(PATIENCE, PAUSE, async || Ok(condition().await?.then_some(()))).await?.is_some())
}

/// The agent may briefly refuse to provide its token, so errors are retried.
async fn until_served(player: &mut Player) -> Result<bool> {
    eventually(async || Ok(player.get(CONTENT).await.is_ok_and(|reply| reply.is_ok()))).await
}

/// Waits until every player is locked out: both its access token and a renewal are refused with `reason`. Returns the
/// number of locked-out players.
async fn count_refused(players: &mut [Player], reason: &str) -> Result<usize> {
    let mut refused = vec![false; players.len()];
    eventually(async || {
        for (player, is_refused) in
            players.iter_mut().zip(&mut refused).filter(|(_, is_refused)| !**is_refused)
        {
            let request = player.get_without_renewal(CONTENT).await?;
            let is_token_useless = request.status == 401 || request.is_refused_as(reason);
            *is_refused = is_token_useless && player.renew().await?.is_refused_as(reason);
        }
        Ok(!refused.contains(&false))
    })
    .await?;
    Ok(refused.into_iter().filter(|is_refused| *is_refused).count())
}

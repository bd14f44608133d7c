//! The attacks on the demo service. An attack that is not stopped returns a result that fails its checks, not an error.

use super::report::{ClonedTerminal, Flood, Revocation, SharedIdentity, SharedToken, Simulator};
use super::traffic::{Behavior, CONTENT};
use super::{Protection, REQUEST_BURST, REQUESTS_PER_SECOND, Terminal, eventually};
use crate::agents::{AgentHome, ReportedEvent};
use crate::cluster::sales::until_decided;
use crate::dev::attacks::{Attacks, open_flags};
use crate::dev::{OPERATOR, REASON};
use crate::service::Player;
use anyhow::{Context as _, Result};
use events::ids::{DeviceId, FlagId};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use nodes_api::{Done, HeldStepsAnswer, OrderAnswer, OrderOperation, ReleaseHeld, SetBreaker, endpoints};
use ops_present::listing::pages;
use ops_present::output::counted;
use projector::view::{DeviceSummary, FlagSubject, FlagView};
use std::net::Ipv4Addr;
use std::time::Instant;
use tokio::time::sleep;

const SHARED_COPIES: u8 = 4;
const BORROWING_HOMES: u8 = 10;
const CLONE_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 66);
const SIMULATOR_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 66);
const SUPERSEDED: &str = "license_token_superseded";
const RESTRICTED: &str = "restricted";
const CONFINED: &str = "wrong_network";

impl Terminal {
    fn copy_at(&self, address: Ipv4Addr) -> Player {
        self.owner.site.player(self.copy.clone(), address.into())
    }

    /// Rogue software on the terminal that signs its own proofs. It bypasses the agent, so only the service can stop
    /// it.
    fn rogue_player(&self) -> Player {
        self.owner.site.player(self.copy.clone(), self.owner.address)
    }

    fn agent(&self) -> Result<&AgentHome> {
        self.agent.as_ref().context("there is no agent for this role")
    }

    async fn until_code_asked(&self) -> Result<bool> {
        eventually(async || Ok(self.agent()?.events()?.contains(&ReportedEvent::CodeAsked))).await
    }

    /// An attempt can fail while the cluster has no leader.
    async fn enter_code(&self) -> Result<bool> {
        eventually(async || Ok(self.agent()?.activate(&self.code).await.is_ok())).await
    }
}

impl Protection<'_> {
    /// A full clone plays in another network, while the owner plays at home and does nothing. `on_cluster` starts the
    /// clone's agent, and ends when the device is flagged.
    pub async fn clone_terminal(
        &self,
        on_cluster: impl Future<Output = Result<Attacks>>,
        say: &dyn Fn(&str),
    ) -> Result<(Attacks, ClonedTerminal)> {
        let terminal = &self.cloned;
        let [original, copy] = self.clone_sockets.clone().map(Behavior::Follow);
        let owner = self.start_group("cloned owner", [terminal.owner.clone()], &original);
        let mut clone = self.start_group("clone", [terminal.copy_at(CLONE_ADDRESS)], &copy);
        let served_before = clone.until_served().await?;
        say("a pirate clones a terminal, including its keys");
        let attacks = on_cluster.await?;
        let decided_by_home = eventually(async || self.is_decided_by_home(terminal.device).await).await?;
        if decided_by_home {
            say("muster detects the clone: only one of the two plays from the home network");
            sleep(self.pause / 2).await;
        }
        // The clone's agent must not be able to fetch a newer license token.
        let is_restricted = async || {
            let legitimacy = attacks.copy.events()?.into_iter().rev().find_map(|event| match event {
                ReportedEvent::LegitimacyChanged { legitimacy } => Some(legitimacy),
                _ => None,
            });
            Ok(legitimacy.as_deref() == Some(RESTRICTED))
        };
        let refused = decided_by_home
            && eventually(is_restricted).await?
            && clone.until_locked_out(SUPERSEDED).await? == 1;
        let owner_served = owner.until_served().await?;
        let owner_prompted = terminal.agent()?.events()?.contains(&ReportedEvent::CodeAsked);
        if refused && owner_served && !owner_prompted {
            say("the clone is refused; the owner plays on, and has not had to do anything");
        }
        let owner = self.keep_playing(owner);
        let outcome = ClonedTerminal {
            served_before,
            code_typed: false,
            decided_by_home,
            refused,
            owner_served,
            owner_prompted,
            owner_requests_lost: owner.failed,
            cause: owner.cause(),
        };
        Ok((attacks, outcome))
    }

    /// Whether a terminal at a home has kept its service, and one at no home has lost it.
    async fn is_decided_by_home(&self, device: DeviceId) -> Result<bool> {
        let detail = until_decided(|| self.api.get(endpoints::DEVICE.at(device))).await?;
        let terminals = detail.explanation.map(|it| it.holders).unwrap_or_default();
        let has = |at_home| {
            terminals.iter().any(|it| it.at_home == Some(at_home) && it.has_lost_service() != at_home)
        };
        Ok(has(true) && has(false))
    }

    /// A subscriber passes each new access token to homes in other networks. Nobody enters a code.
    pub async fn share_token(&self, say: &dyn Fn(&str)) -> Result<Option<SharedToken>> {
        let Some(terminal) = &self.lender else {
            say("skipping the shared token: too few terminals");
            return Ok(None);
        };
        let owner = self.start_group("sharing owner", [terminal.owner.clone()], &Behavior::Play);
        owner.until_served().await?;
        say(&format!("a subscriber shares an access token with {BORROWING_HOMES} other homes"));
        let homes =
            (0..BORROWING_HOMES).map(|number| terminal.copy_at(Ipv4Addr::new(198, 19, 64 + 16 * number, 10)));
        let mut homes = self.start_group("other homes", homes, &Behavior::Borrow(owner.tally.clone()));
        let is_stopped =
            eventually(async || Ok(homes.tally().refused_as(CONFINED) == usize::from(BORROWING_HOMES)))
                .await?;
        homes.stop().await;
        let owner_served = owner.until_served().await?;
        if is_stopped && owner_served {
            say("muster confines the token to the subscriber's network; the others stop");
        }
        let homes = homes.tally();
        let owner = self.keep_playing(owner);
        Ok(Some(SharedToken {
            homes: homes.players,
            served_before: homes.served > 0,
            homes_refused: homes.refused_as(CONFINED),
            owner_requests: owner.requests(),
            owner_requests_lost: owner.failed,
            cause: owner.cause(),
        }))
    }

    /// Zombies, which are genuine terminals that send heartbeats, flood the service until they are restricted. The
    /// script acts as the operator who releases the restrictions that the circuit breaker holds.
    pub async fn flood(&self, say: &dyn Fn(&str)) -> Result<Option<Flood>> {
        let terminals = &self.flooders;
        if terminals.is_empty() {
            say("skipping the flood: too few terminals");
            return Ok(None);
        }
        say(&format!(
            "malware floods the service from {}; the rate limit applies",
            counted(terminals.len(), "zombie")
        ));
        let started = Instant::now();
        let mut zombies =
            self.start_group("zombies", terminals.iter().map(Terminal::rogue_player), &Behavior::Flood);
        let mut restricted_by_policy = 0;
        let mut held = Vec::new();
        let is_detected = eventually(async || {
            restricted_by_policy =
                self.count_devices(terminals, |device| device.legitimacy == Legitimacy::Restricted).await?;
            held = self.held_flags(terminals).await?;
            Ok(restricted_by_policy + held.len() >= terminals.len())
        })
        .await?;
        let restricted = format!("muster restricts {}", counted(restricted_by_policy, "zombie"));
        let mut released_by_operator = 0;
        if held.is_empty() {
            say(&restricted);
        } else {
            say(&format!("{restricted}; its circuit breaker holds {} for review", held.len()));
            sleep(self.pause).await;
            released_by_operator = self.release(held).await?;
            say(&format!(
                "a scripted operator approves {released_by_operator} restrictions and resets the breaker"
            ));
        }
        let refused = if is_detected {
            zombies.until_locked_out(RESTRICTED).await?
        } else {
            zombies.stop().await;
            zombies.tally().refused_as(RESTRICTED)
        };
        let limit = REQUEST_BURST + REQUESTS_PER_SECOND * (started.elapsed().as_secs() + 1);
        let served: Vec<u64> =
            terminals.iter().map(|terminal| self.service.served(terminal.device)).collect();
        let flags = open_flags(&self.api).await?;
        let is_flagged =
            |terminal: &&Terminal| flags.iter().any(|flag| is_on(flag, FlagKind::Flood, terminal.device));
        Ok(Some(Flood {
            terminals: terminals.len(),
            requests: zombies.tally().requests(),
            reached_service: served.iter().sum(),
            limit_per_terminal: limit,
            over_limit: served.iter().filter(|served| **served > limit).count(),
            flagged: terminals.iter().filter(is_flagged).count(),
            restricted_by_policy,
            released_by_operator,
            refused,
        }))
    }

    /// Offline copies of one terminal use the service alongside its owner, who enters the activation code when
    /// prompted.
    pub async fn share_identity(&self, say: &dyn Fn(&str)) -> Result<SharedIdentity> {
        let terminal = &self.shared;
        let device = terminal.device;
        say(&format!("{SHARED_COPIES} offline copies of {device} use the service"));
        let owner = self.start_group("copied owner", [terminal.owner.clone()], &Behavior::Play);
        owner.until_served().await?;
        let copies =
            (0..SHARED_COPIES).map(|number| terminal.copy_at(Ipv4Addr::new(198, 19, 16 * number, 10)));
        let mut copies = self.start_group("offline copies", copies, &Behavior::Play);
        let flagged = self.until_flagged(|flag| is_on(flag, FlagKind::ImpossibleTravel, device)).await?;
        let is_asked = flagged && terminal.until_code_asked().await?;
        if is_asked {
            say(&format!("{device} is flagged as shared; its owner types the activation code"));
        }
        let code_typed = is_asked && terminal.enter_code().await?;
        let copies_refused = if code_typed { copies.until_locked_out(SUPERSEDED).await? } else { 0 };
        let owner_served = code_typed && owner.until_served().await?;
        self.keep_playing(owner);
        Ok(SharedIdentity { copies: SHARED_COPIES.into(), flagged, code_typed, copies_refused, owner_served })
    }

    /// One machine simulates copies of terminals that are online elsewhere.
    pub async fn simulate(&self, say: &dyn Fn(&str)) -> Result<Option<Simulator>> {
        let terminals = &self.simulated;
        if terminals.is_empty() {
            say("skipping the simulator: too few terminals");
            return Ok(None);
        }
        let owners = terminals.iter().map(|terminal| terminal.owner.clone());
        let owners = self.start_group("simulated owners", owners, &Behavior::Play);
        owners.until_served().await?;
        say(&format!("one machine simulates copies of {} terminals", terminals.len()));
        let copies = terminals.iter().map(|terminal| terminal.copy_at(SIMULATOR_ADDRESS));
        let mut copies = self.start_group("simulator", copies, &Behavior::Play);
        let is_on_address = |flag: &FlagView| {
            flag.raises == Some(FlagKind::Simulator) && matches!(flag.subject, FlagSubject::Address(_))
        };
        let address_flagged = self.until_flagged(is_on_address).await?;
        let copies_refused = copies.until_locked_out(SUPERSEDED).await?;
        say(&format!("copies in the simulator that are refused: {copies_refused}"));
        let is_unharmed =
            |device: &DeviceSummary| device.legitimacy == Legitimacy::Legitimate && device.flags.is_empty();
        let owners = self.keep_playing(owners);
        Ok(Some(Simulator {
            copies: terminals.len(),
            address_flagged,
            copies_refused,
            owner_requests: owners.requests(),
            owner_requests_lost: owners.failed,
            owners_legitimate: self.count_devices(terminals, is_unharmed).await?,
            cause: owners.cause(),
        }))
    }

    /// An operator revokes a device that is playing, and reinstates it once the service refuses it.
    pub async fn revoke(&self, say: &dyn Fn(&str)) -> Result<Revocation> {
        let terminal = &self.revoked;
        let mut player = terminal.rogue_player();
        let served_before = until_served(&mut player).await?;
        self.order(OperationKind::Revoke, terminal.device).await?;
        say(&format!("{} is revoked while it plays", terminal.device));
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
        let order = OrderOperation {
            kind,
            by: OPERATOR.to_owned(),
            reason: REASON.to_owned(),
            for_seconds: None,
            factors: Vec::new(),
        };
        until_decided(|| self.api.post(endpoints::ORDER_DEVICE.at(device), &order)).await
    }

    /// The flags of these terminals whose steps the circuit breaker holds.
    async fn held_flags(&self, terminals: &[Terminal]) -> Result<Vec<FlagId>> {
        let mut steps = pages::all(&self.api, endpoints::HELD_STEPS).await?;
        steps.retain(|step| {
            terminals.iter().any(|terminal| step.subject == FlagSubject::Device(terminal.device))
        });
        Ok(steps.into_iter().map(|step| step.flag).collect())
    }

    /// Runs the held steps of these flags, and resumes automation. Returns the number of released steps.
    async fn release(&self, flags: Vec<FlagId>) -> Result<usize> {
        let release = ReleaseHeld { flags, policy: None, by: OPERATOR.to_owned(), reason: REASON.to_owned() };
        let released: HeldStepsAnswer =
            until_decided(|| self.api.post(endpoints::RELEASE_HELD, &release)).await?;
        let reset = SetBreaker { by: OPERATOR.to_owned(), reason: REASON.to_owned() };
        let _: Done = until_decided(|| self.api.post(endpoints::RESET_BREAKER, &reset)).await?;
        Ok(released.done.len())
    }

    async fn until_flagged(&self, is_wanted: impl Fn(&FlagView) -> bool) -> Result<bool> {
        eventually(async || Ok(open_flags(&self.api).await?.iter().any(&is_wanted))).await
    }

    async fn count_devices(
        &self,
        terminals: &[Terminal],
        is_counted: impl Fn(&DeviceSummary) -> bool,
    ) -> Result<usize> {
        let mut devices = pages::all(&self.api, endpoints::DEVICES).await?;
        devices.retain(|device| terminals.iter().any(|terminal| terminal.device == device.device));
        Ok(devices.into_iter().filter(is_counted).count())
    }
}

fn is_on(flag: &FlagView, kind: FlagKind, device: DeviceId) -> bool {
    flag.raises == Some(kind) && flag.subject == FlagSubject::Device(device)
}

/// The agent may briefly refuse to provide its token, so errors are retried.
async fn until_served(player: &mut Player) -> Result<bool> {
    eventually(async || Ok(player.get(CONTENT).await.is_ok_and(|reply| reply.is_ok()))).await
}

//! All simulated terminals, and what they count.

use super::BotnetPlan;
use super::network::{CARRIER, NATS_PORT, home_address};
use super::servers::Servers;
use super::terminal::Terminal;
use super::traffic;
use crate::nats_client::NatsDialer;
use anyhow::Result;
use events::identity::lot::LotFirmware;
use events::keyring::ClusterPublic;
use ops_demo::factory::BurnedLot;
use ops_demo::fleet::{SimulatedSocket, TerminalSpec};
use ops_demo::service::{Identity, Player, Site};
use ops_demo::wait;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// Low enough that a busy machine answers each activation before it is retried.
const ACTIVATING_MAX: usize = 32;
const ACTIVE_WITHIN: Duration = Duration::from_mins(2);
/// One paying terminal in this many is activated during the measurement.
const NEW_ONE_IN: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// A paying terminal with an address of its own.
    Home,
    /// A paying terminal behind the carrier's address.
    Carrier,
    Zombie,
}

/// Each kind of work has its own thread, so that a player's response does not wait for a zombie or a signature.
pub struct Threads {
    agents: Runtime,
    players: Runtime,
    zombies: Runtime,
}

impl Threads {
    pub fn start() -> Result<Self> {
        let thread = || Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Ok(Threads { agents: thread()?, players: thread()?, zombies: thread()? })
    }
}

pub struct Shared {
    pub cluster: Arc<ClusterPublic>,
    pub firmware: LotFirmware,
    pub nats: NatsDialer,
    pub nginx: SocketAddr,
    pub tally: Mutex<Tally>,
}

/// The counts of one phase. They are about paying terminals, unless their name says otherwise.
#[derive(Default)]
pub struct Tally {
    pub latencies: Vec<Duration>,
    pub failures: BTreeMap<String, u64>,
    pub first_attempts: u64,
    pub first_attempts_admitted: u64,
    pub connections_lost: u64,
    pub zombie_requests: u64,
    pub zombie_connections: u64,
    pub zombie_logins: u64,
}

impl Tally {
    pub fn count_failure(&mut self, cause: String) {
        *self.failures.entry(cause).or_default() += 1;
    }

    pub fn count_login(&mut self, group: Group, attempt: usize, is_admitted: bool) {
        if group == Group::Zombie {
            self.zombie_connections += 1;
            self.zombie_logins += u64::from(is_admitted);
        } else if group == Group::Home && attempt == 1 {
            self.first_attempts += 1;
            self.first_attempts_admitted += u64::from(is_admitted);
        }
    }
}

pub struct Crowd<'a> {
    pub shared: Arc<Shared>,
    /// The terminals that are switched on, in the order of the lot: zombies, the carrier's, and the others.
    running: Vec<(Arc<Terminal>, Player)>,
    plan: &'a BotnetPlan,
    threads: &'a Threads,
    lot: &'a BurnedLot,
    codes: &'a [String],
    /// A connection pool belongs to one thread, so zombies have their own.
    paying_site: Site,
    zombie_site: Site,
    reboots: usize,
    churns: usize,
    tasks: JoinSet<Result<()>>,
}

impl<'a> Crowd<'a> {
    pub fn new(
        plan: &'a BotnetPlan,
        threads: &'a Threads,
        servers: &Servers,
        cluster: ClusterPublic,
        lot: &'a BurnedLot,
        codes: &'a [String],
    ) -> Result<Self> {
        let url = format!("http://{}", servers.nginx.address);
        Ok(Crowd {
            shared: Arc::new(Shared {
                cluster: Arc::new(cluster),
                firmware: lot.lot_firmware.clone(),
                nats: NatsDialer::new(
                    (Ipv4Addr::LOCALHOST, NATS_PORT).into(),
                    &servers.nats_dir.join("ca.pem"),
                )?,
                nginx: servers.nginx.address,
                tally: Mutex::default(),
            }),
            running: Vec::new(),
            plan,
            threads,
            lot,
            codes,
            paying_site: Site::new(&url)?,
            zombie_site: Site::new(&url)?,
            reboots: 0,
            churns: 0,
            tasks: JoinSet::new(),
        })
    }

    /// Activates all terminals, except those that [`Self::churn`] activates later.
    pub async fn activate(&mut self, say: &dyn Fn(&str)) -> Result<()> {
        let count = self.plan.terminals() - self.plan.paying / NEW_ONE_IN;
        let mut active = 0;
        while active < count {
            while self.running.len() < count.min(active + ACTIVATING_MAX) {
                self.switch_on_next()?;
                if self.running.len().is_multiple_of(250) {
                    say(&format!("{active} of {count} terminals are activated"));
                }
            }
            active = wait::answer("another terminal is activated", ACTIVE_WITHIN, async || {
                self.still_running()?;
                let now = self.running.iter().filter(|(terminal, _)| *terminal.is_licensed.borrow()).count();
                Ok((now > active).then_some(now))
            })
            .await?;
        }
        Ok(())
    }

    /// Activates a new paying terminal, or reboots one that has not rebooted yet.
    pub fn churn(&mut self) -> Result<()> {
        self.churns += 1;
        if self.churns.is_multiple_of(NEW_ONE_IN) && self.running.len() < self.plan.terminals() {
            return self.switch_on_next();
        }
        let next =
            self.group(Group::Home).nth(self.reboots).filter(|terminal| *terminal.is_licensed.borrow());
        if let Some(terminal) = next {
            terminal.reboot.notify_one();
            self.reboots += 1;
        }
        Ok(())
    }

    pub fn start_attack(&mut self) {
        for (terminal, player) in self.running.iter().take(self.plan.zombies).cloned() {
            self.tasks
                .spawn_on(traffic::attack(terminal, player, self.plan.rates), self.threads.zombies.handle());
        }
    }

    pub fn group(&self, group: Group) -> impl Iterator<Item = &Terminal> {
        self.running.iter().map(|(terminal, _)| &**terminal).filter(move |terminal| terminal.group == group)
    }

    pub fn still_running(&mut self) -> Result<()> {
        self.tasks.try_join_next().unwrap_or(Ok(Ok(())))?
    }

    fn switch_on_next(&mut self) -> Result<()> {
        let number = self.running.len();
        let (group, address, site) = match number.checked_sub(self.plan.zombies) {
            None => (Group::Zombie, home_address(number), &self.zombie_site),
            Some(paying) if paying < self.plan.carrier => (Group::Carrier, CARRIER, &self.paying_site),
            Some(_) => (Group::Home, home_address(number), &self.paying_site),
        };
        let burned = &self.lot.terminals[number];
        let terminal = Arc::new(Terminal {
            device: burned.device,
            group,
            address,
            shared: self.shared.clone(),
            login: Default::default(),
            is_licensed: Default::default(),
            is_connected: Default::default(),
            has_rebooted: Default::default(),
            reboot: Default::default(),
            reconnect: Default::default(),
        });
        let (socket, apps) = SimulatedSocket::channel();
        let player = site.player(Identity::Simulated(socket), address);
        let spec = TerminalSpec::read(&burned.dir, Some(self.codes[number].parse()?))?;
        self.tasks.spawn_on(terminal.clone().run(spec, apps), self.threads.agents.handle());
        if group != Group::Zombie {
            let play = traffic::play(terminal.clone(), player.clone(), self.plan.segment);
            self.tasks.spawn_on(play, self.threads.players.handle());
        }
        self.running.push((terminal, player));
        Ok(())
    }
}

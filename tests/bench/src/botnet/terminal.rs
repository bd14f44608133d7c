//! One simulated terminal: the agent's protocol state machine with default timers, and its own TLS connection, which
//! it opens on the agent's schedule.

use super::crowd::{Group, Shared};
use crate::nats_client::{Frame, NatsConnection};
use anyhow::{Context as _, Result};
use edge_agent::machine::{AgentEvent, Command, RequestId, Settings, Transmit, boot_check, login_delay};
use edge_agent::platform::clock::Clock;
use edge_agent::platform::entropy::Entropy;
use edge_agent::platform::memory_flash::MemoryFlash;
use events::ids::{DeviceId, GATE};
use ops_demo::cluster::REGION;
use ops_demo::fleet::{LicenseRequests, TerminalSpec};
use ops_simulation::AgentDriver;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tests_lab::auth_callout::Terminal as Login;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

/// An agent counts a connection that closes sooner than this as a failed attempt.
const LIFETIME_MIN: Duration = Duration::from_secs(5);

pub struct Terminal {
    pub device: DeviceId,
    pub group: Group,
    pub address: IpAddr,
    pub shared: Arc<Shared>,
    /// Known after the first boot check.
    pub login: OnceLock<Login>,
    pub is_licensed: watch::Sender<bool>,
    pub is_connected: AtomicBool,
    /// Tells the player to forget its access token.
    pub has_rebooted: AtomicBool,
    pub reboot: Notify,
    pub reconnect: Notify,
}

/// Like an agent's link, it keeps only the latest request while it is not connected. Dropping it closes the connection.
struct Link {
    request: watch::Sender<Vec<u8>>,
    replies: mpsc::UnboundedReceiver<(RequestId, Vec<u8>)>,
    _task: JoinSet<()>,
}

impl Terminal {
    /// Switches the terminal on. Its owner enters the code when asked for the first time.
    pub async fn run(self: Arc<Self>, mut spec: TerminalSpec, mut apps: LicenseRequests) -> Result<()> {
        let check = boot_check(Some(&spec.record), &self.shared.firmware, None, spec.components);
        let key = check.nats_key().context("a boot check failed")?.clone();
        self.login.get_or_init(|| Login { device: self.device, key });
        let clock = Clock::start();
        let flash = MemoryFlash::default();
        let boot = || {
            AgentDriver::boot(
                Some(flash.clone()),
                &Settings::default(),
                &self.shared.cluster,
                &check,
                clock.now(),
                &mut Entropy,
            )
        };
        let mut driver = boot()?;
        let mut link = self.link(0);
        loop {
            driver.persist()?;
            let machine = &mut driver.machine;
            while let Some(transmit) = machine.poll_transmit() {
                link.request.send_replace(self.publication(&transmit));
            }
            if let Some(event) = machine.poll_event() {
                if let Some(code) = spec.code.take_if(|_| matches!(event, AgentEvent::CodeNeeded)) {
                    machine.handle_command(Command::Activate(code), clock.now(), &mut Entropy);
                }
                continue;
            }
            if !*self.is_licensed.borrow() && machine.license(clock.now()).is_ok() {
                self.is_licensed.send_replace(true);
            }
            let due = machine.poll_timeout();
            tokio::select! {
                Some((request, bytes)) = link.replies.recv() => {
                    machine.handle_reply(request, &bytes, clock.now(), &mut Entropy);
                }
                () = sleep_until(clock.instant_at(due.unwrap_or(0)).into()), if due.is_some() => {
                    machine.handle_timeout(clock.now(), &mut Entropy);
                }
                Some(asked) = apps.recv() => {
                    drop(asked.reply.send(machine.hand_out_license(&asked.app, asked.nonce, clock.now())));
                }
                () = self.reconnect.notified() => link = self.link(machine.spread_millis(clock.now())),
                () = self.reboot.notified() => {
                    driver = boot()?;
                    link = self.link(driver.machine.spread_millis(clock.now()));
                    self.has_rebooted.store(true, Ordering::Relaxed);
                }
            }
        }
    }

    pub async fn log_in(&self) -> Result<NatsConnection> {
        self.shared.nats.log_in(self.login.get().context("the terminal is off")?, Some(self.address)).await
    }

    fn publication(&self, transmit: &Transmit) -> Vec<u8> {
        let Transmit { kind, request, payload, .. } = transmit;
        let device = self.device;
        let subject = format!("muster.v1.{REGION}.up.{GATE}.{device}.{}", kind.as_str());
        let head = format!("PUB {subject} _INBOX_{device}.bench.{request} {}\r\n", payload.len());
        [head.as_bytes(), payload, b"\r\n"].concat()
    }

    fn link(self: &Arc<Self>, spread_millis: u32) -> Link {
        let (request, mut requests) = watch::channel(Vec::new());
        let (reply, replies) = mpsc::unbounded_channel();
        let terminal = self.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut attempt = 0;
            loop {
                terminal.is_connected.store(false, Ordering::Relaxed);
                attempt += 1;
                let delay = login_delay(attempt, spread_millis, 1, getrandom::u64().unwrap_or_default());
                sleep(Duration::from_millis(delay)).await;
                let result = terminal.log_in().await;
                terminal.shared.tally.lock().count_login(terminal.group, attempt, result.is_ok());
                let Ok(connection) = result else { continue };
                terminal.is_connected.store(true, Ordering::Relaxed);
                let since = Instant::now();
                let _closed = terminal.exchange(connection, &mut requests, &reply).await;
                terminal.shared.tally.lock().connections_lost += u64::from(terminal.group != Group::Zombie);
                if since.elapsed() >= LIFETIME_MIN {
                    attempt = 0;
                }
            }
        });
        Link { request, replies, _task: task }
    }

    async fn exchange(
        &self,
        mut connection: NatsConnection,
        requests: &mut watch::Receiver<Vec<u8>>,
        replies: &mpsc::UnboundedSender<(RequestId, Vec<u8>)>,
    ) -> Result<()> {
        connection.send(format!("SUB _INBOX_{}.bench.* 1\r\n", self.device).as_bytes()).await?;
        loop {
            tokio::select! {
                Ok(()) = requests.changed() => {
                    let request = requests.borrow_and_update().clone();
                    connection.send(&request).await?;
                }
                readable = connection.readable() => {
                    readable?;
                    if let Frame::Message { subject, payload } = connection.read().await? {
                        replies.send((subject.rsplit('.').next().unwrap_or_default().parse()?, payload))?;
                    }
                }
            }
        }
    }
}

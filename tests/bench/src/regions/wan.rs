//! Simulates a wide area network on one machine: a network namespace for each region, with a delay or no connection
//! between any two of them.
//!
//! ```text
//!   region eu: 10.77.1.1 on wan0 ──▶ reader ──after half a round trip──▶ writer ──▶ wan0 of region us: 10.77.2.1
//! ```
//!
//! The namespaces have no name and no connection to the outside, and end with the last process in them. The delays
//! are made in user space, because many hosts' kernels have no `netem`.

#![allow(unsafe_code, reason = "namespaces and TUN devices have no safe form in the libraries at hand")]

use anyhow::{Context as _, Result, ensure};
use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The largest packet of a device, in bytes.
const PACKET_BYTES_MAX: usize = 2_048;
/// The offset of the region in an IPv4 packet: the third byte of the destination address.
const DESTINATION_REGION: usize = 18;
const INTERFACE: &str = "wan0";

/// One region's network.
#[derive(Clone)]
pub struct Region {
    pub name: &'static str,
    pub address: Ipv4Addr,
    namespace: Arc<File>,
}

/// The connection from one region to another.
struct Link {
    delay_micros: AtomicU64,
    is_cut: AtomicBool,
}

pub struct Wan {
    pub regions: Vec<Region>,
    /// By the index of the sender, then of the receiver.
    ways: Arc<Vec<Vec<Link>>>,
}

impl Wan {
    /// Creates the networks of these regions. `round_trips` are in milliseconds.
    ///
    /// # Errors
    /// Without root, `ip` or `/dev/net/tun`.
    pub fn lay(names: &[&'static str], round_trips: &[(&str, &str, u64)]) -> Result<Wan> {
        let place = |name: &str| names.iter().position(|known| *known == name);
        let way = |_| Link { delay_micros: AtomicU64::new(0), is_cut: AtomicBool::new(false) };
        let ways: Vec<Vec<Link>> = names.iter().map(|_| (0..names.len()).map(way).collect()).collect();
        for (one, other, ms) in round_trips {
            let (one, other) =
                (place(one).context("no such region")?, place(other).context("no such region")?);
            for (from, to) in [(one, other), (other, one)] {
                ways[from][to].delay_micros.store(ms * 500, Ordering::Relaxed);
            }
        }
        let ways = Arc::new(ways);
        let (mut regions, mut devices) = (Vec::new(), Vec::new());
        for (number, name) in (1_u8..).zip(names) {
            let address = Ipv4Addr::new(10, 77, number, 1);
            let (namespace, device) =
                new_network(address).with_context(|| format!("the network of {name}"))?;
            regions.push(Region { name, address, namespace: Arc::new(namespace) });
            devices.push(device);
        }
        join(&devices, &ways)?;
        Ok(Wan { regions, ways })
    }

    /// The region with this name.
    ///
    /// # Panics
    /// If there is none.
    #[must_use]
    pub fn region(&self, name: &str) -> &Region {
        &self.regions[self.place(name)]
    }

    /// From now on no packet from `from` reaches `to`.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.ways[self.place(from)][self.place(to)].is_cut.store(true, Ordering::Relaxed);
    }

    /// Disconnects this region from the others.
    pub fn cut_off(&self, name: &str) {
        for other in self.regions.iter().filter(|region| region.name != name) {
            self.cut_one_way(name, other.name);
            self.cut_one_way(other.name, name);
        }
    }

    pub fn heal(&self) {
        self.ways.iter().flatten().for_each(|way| way.is_cut.store(false, Ordering::Relaxed));
    }

    fn place(&self, name: &str) -> usize {
        let place = self.regions.iter().position(|region| region.name == name);
        place.unwrap_or_else(|| panic!("there is no region {name}"))
    }
}

impl Region {
    /// A program that will run in this region.
    #[must_use]
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        let namespace = self.namespace.clone();
        // SAFETY: between fork and exec only `setns` is called, which is async-signal-safe; the file is open as long as the
        // command lives.
        unsafe { command.pre_exec(move || enter(namespace.as_raw_fd())) };
        command
    }

    /// A thread whose sockets are in this region.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<Result<T>> {
        let namespace = self.namespace.clone();
        std::thread::spawn(move || {
            enter(namespace.as_raw_fd()).context("entering a region's network")?;
            Ok(work())
        })
    }
}

fn enter(namespace: RawFd) -> std::io::Result<()> {
    // SAFETY: a plain system call on a descriptor that the caller holds open.
    done(unsafe { libc::setns(namespace, libc::CLONE_NEWNET) })
}

fn done(result: libc::c_int) -> std::io::Result<()> {
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

/// Creates a namespace with one device, in a separate thread, because a thread cannot return to its earlier network.
fn new_network(address: Ipv4Addr) -> Result<(File, File)> {
    let made = std::thread::spawn(move || -> Result<(File, File)> {
        // SAFETY: it affects only this thread.
        done(unsafe { libc::unshare(libc::CLONE_NEWNET) })
            .context("a new network namespace; are you root?")?;
        let namespace = File::open("/proc/thread-self/ns/net").context("finding the namespace")?;
        let device = open_device()?;
        let address = address.to_string();
        for words in [
            vec!["link", "set", "lo", "up"],
            vec!["addr", "add", &address, "dev", INTERFACE],
            vec!["link", "set", INTERFACE, "txqueuelen", "5000", "up"],
            vec!["route", "add", "10.77.0.0/16", "dev", INTERFACE],
        ] {
            let said = Command::new("ip").args(&words).output().context("running `ip` of iproute2")?;
            let why = String::from_utf8_lossy(&said.stderr).into_owned();
            ensure!(said.status.success(), "ip {}: {why}", words.join(" "));
        }
        Ok((namespace, device))
    });
    made.join().map_err(|_| anyhow::anyhow!("the thread that makes networks panicked"))?
}

/// The argument of TUNSETIFF: a name, flags, and unused bytes.
#[repr(C)]
struct DeviceRequest {
    name: [u8; libc::IFNAMSIZ],
    flags: libc::c_short,
    unused: [u8; 22],
}

fn open_device() -> Result<File> {
    let device =
        OpenOptions::new().read(true).write(true).open("/dev/net/tun").context("opening /dev/net/tun")?;
    let flags = libc::c_short::try_from(libc::IFF_TUN | libc::IFF_NO_PI)?;
    let mut request = DeviceRequest { name: [0; libc::IFNAMSIZ], flags, unused: [0; 22] };
    request.name[..INTERFACE.len()].copy_from_slice(INTERFACE.as_bytes());
    // SAFETY: the request has the size and the form of the kernel's `struct ifreq`, and outlives the call.
    done(unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })
        .context("making a device")?;
    Ok(device)
}

type Packet = (Instant, Vec<u8>);

/// Starts threads that forward packets while this process runs.
fn join(devices: &[File], ways: &Arc<Vec<Vec<Link>>>) -> Result<()> {
    for (from, device) in devices.iter().enumerate() {
        let mut queues = Vec::new();
        for to in devices {
            let (queue, packets) = channel();
            let to = to.try_clone()?;
            std::thread::spawn(move || write(to, packets));
            queues.push(queue);
        }
        let (device, ways) = (device.try_clone()?, ways.clone());
        std::thread::spawn(move || read(device, &ways[from], &queues));
    }
    Ok(())
}

/// Ends with the device, or with the writers.
fn read(mut device: File, ways: &[Link], queues: &[Sender<Packet>]) {
    let mut packet = [0; PACKET_BYTES_MAX];
    while let Ok(length) = device.read(&mut packet) {
        let is_ours = length > DESTINATION_REGION + 1 && packet[0] >> 4 == 4 && packet[16..18] == [10, 77];
        let to = usize::from(packet[DESTINATION_REGION]).wrapping_sub(1);
        let Some(way) = ways.get(to).filter(|way| is_ours && !way.is_cut.load(Ordering::Relaxed)) else {
            continue;
        };
        let due = Instant::now() + Duration::from_micros(way.delay_micros.load(Ordering::Relaxed));
        if queues[to].send((due, packet[..length].to_vec())).is_err() {
            return;
        }
    }
}

/// Packets of one connection keep their order, because they have the same delay.
fn write(mut device: File, packets: Receiver<Packet>) {
    for (due, packet) in packets {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        // A full device drops packets, as a router does.
        let _ = device.write(&packet);
    }
}

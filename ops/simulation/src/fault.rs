//! The kinds of faults that legitimate terminals and nodes have, and how often each happened.

use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident => $text:literal),+ $(,)?) => {
        /// One kind of fault. A fault counts once, however many terminals it affects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Fault { $($(#[$doc])* $name),+ }

        impl Fault {
            pub const ALL: &[Fault] = &[$(Fault::$name),+];

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Fault::$name => $text),+ }
            }
        }
    };
}

faults! {
    LostPacket => "lost_packet",
    /// It arrives seconds or minutes after it was sent.
    LatePacket => "late_packet",
    /// The second copy may reach another node.
    DoubledPacket => "doubled_packet",
    /// An orderly restart.
    Restart => "restart",
    /// A power cut at an arbitrary moment.
    PowerCut => "power_cut",
    /// A power cut between two writes or messages.
    PowerCutWhileWriting => "power_cut_while_writing",
    /// At boot the clock is wrong by up to decades.
    WrongClock => "wrong_clock",
    /// It connects from another network, perhaps in another region.
    Roaming => "roaming",
    /// An ISP assigns a new address to a site.
    NewAddress => "new_address",
    /// No terminal of a region reaches its node for minutes to an hour; then all return at once.
    RegionOutage => "region_outage",
    /// The leader fails, perhaps after it committed a batch and before it answered.
    FailOver => "fail_over",
    /// A node applies the log seconds late.
    LaggingNode => "lagging_node",
    /// The flash loses writes that it had confirmed, so the terminal resumes an old session.
    LostWrite => "lost_write",
    /// Both copies of the state are gone.
    LostState => "lost_state",
    /// A repair replaced a component and the flash.
    HardwareExchanged => "hardware_exchanged",
    /// The customer types the code of another terminal, a voided one, or one that is not issued yet.
    WrongCode => "wrong_code",
    /// An update failed, and the boot loader started the other slot.
    UpdateFellBack => "update_fell_back",
    /// The terminal is suspended for minutes to days, and its agent then continues without a restart.
    Standby => "standby",
    /// A firewall drops a terminal's or a whole site's connections to NATS for minutes to hours.
    BlockedPort => "blocked_port",
}

/// How often each kind happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts([u64; Fault::ALL.len()]);

impl FaultCounts {
    pub(crate) fn count(&mut self, fault: Fault) {
        self.0[fault as usize] += 1;
    }

    pub(crate) fn add(&mut self, others: &FaultCounts) {
        for (sum, other) in self.0.iter_mut().zip(others.0) {
            *sum += other;
        }
    }

    #[must_use]
    pub fn of(&self, fault: Fault) -> u64 {
        self.0[fault as usize]
    }

    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }
}

impl Serialize for FaultCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let by_kind: BTreeMap<_, _> = Fault::ALL.iter().map(|kind| (kind.as_str(), self.of(*kind))).collect();
        by_kind.serialize(serializer)
    }
}

//! Tests the protocol state machine against a model cluster, with legitimate terminals under faults and with attackers.

mod activation;
mod challenges;
mod clock;
mod clones;
mod directives;
mod exchanged;
mod key_change;
mod license;
mod network;
mod power_cuts;
mod restarts;
mod restore;
mod restricted;
mod spool;
mod spread;
mod unread;

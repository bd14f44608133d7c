//! The protocol machine against a model cluster: stories of legitimate terminals in trouble, and of thieves.

mod activation;
mod challenges;
mod clock;
mod clones;
mod directives;
mod exchanged;
mod license;
mod network;
mod power_cuts;
mod restarts;
mod restore;
mod restricted;
mod spool;
mod spread;
mod unread;

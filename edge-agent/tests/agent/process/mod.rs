//! The real `muster-agent` process over a real nats-server, in front of the model cluster of the machine's tests.

mod access_token;
mod agent;
mod bus;
mod doctor;
mod hooks;
mod license;
mod local_proxy;
mod middleware;
mod other_region;
mod outage;
mod power_cuts;
mod refusals;
mod renewed;
mod servers;
mod spool;
mod spread;
mod story;
mod supervisor;
mod trust;
mod unread;
mod update;

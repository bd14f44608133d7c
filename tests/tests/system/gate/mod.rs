//! Tests the NATS auth callout with a real nats-server and a real node.

mod bans;
mod leaks;
mod login_rules;
mod logins;
mod networks;
mod outage;
mod sources;
mod storm;
mod support;
mod terminals;
mod websocket;

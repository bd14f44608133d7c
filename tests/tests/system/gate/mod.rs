//! The gate at NATS: a real nats-server asks a real node whom to let in.

mod bans;
mod logins;
mod outage;
mod sources;
mod storm;
mod support;
mod terminals;
mod websocket;

//! The whole system as its users meet it: real programs, real nats-server, real disks.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod adoption;
mod authorizer;
mod authorizer_guide;
mod backup;
mod command_line;
mod deploy;
mod desk;
mod development_cluster;
mod disk_full;
mod evidence;
mod factory_line;
mod find;
mod garbage;
mod gate;
mod guides;
mod hardware_keys;
mod kubernetes;
mod limits;
mod listing;
mod lists;
mod members;
mod misfits;
mod nats_confinement;
mod nats_download;
mod nats_tls;
mod node_start;
mod operators;
mod other_cluster;
mod recovery;
mod released;
mod restarts;
mod sales;
mod shell;
mod starting_points;
mod support;
mod team;
mod trace;
mod troubles;
mod typed_input;
mod undo;
mod update;
mod update_abort;
mod update_steering;
mod webhook_tls;

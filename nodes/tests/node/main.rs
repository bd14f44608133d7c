//! Nodes in one process: members that elect, commit, fall behind, restart and refuse, with real disks and, where it
//! matters, real TLS.

#![allow(clippy::unwrap_used, reason = "a story that meets an error has failed")]

mod api;
mod api_access;
mod api_authorizer;
mod api_authorizer_status;
mod api_billing;
mod api_bulk_limits;
mod api_cases;
mod api_document;
mod api_evidence;
mod api_factory;
mod api_flag_groups;
mod api_freshness;
mod api_health;
mod api_integrators;
mod api_key_rotation;
mod api_large_changes;
mod api_licenses;
mod api_limits;
mod api_live;
mod api_orders;
mod api_pages;
mod api_people;
mod api_roles;
mod api_rules;
mod api_shop;
mod api_story;
mod api_subscriptions;
mod api_tokens;
mod api_updates;
mod automation;
mod checkpoints;
mod clock;
mod clock_gap;
mod cluster;
mod config;
mod expiry;
mod false_history;
mod identity;
mod key_rotation;
mod levels;
mod lines;
mod majority;
#[allow(dead_code, unreachable_pub, reason = "shared with the storage tests, which use more of it")]
#[path = "../storage/support/mem_disk.rs"]
mod mem_disk;
mod membership;
mod mended_history;
mod mixed_versions;
mod older_disk;
mod p384_engines;
mod past_changes;
mod poison;
mod processes;
mod refused_snapshot;
mod removal_notice;
mod repair;
mod restored;
mod snapshot;
mod supervision;
mod support;
mod throughput;
mod trace;
mod transfers;
mod unknown_kind;
mod webhooks;
mod whole;
mod without_nats;

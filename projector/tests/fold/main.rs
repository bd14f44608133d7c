//! The fold, told as stories about a small fleet. After every committed entry the invariants are checked, and at the
//! end of every story its log is folded again, through a snapshot, to the same digest.

#![allow(clippy::unwrap_used, reason = "helpers of tests: a panic is the failure")]

mod activation;
mod adopted_texts;
mod attribution;
mod back_test;
mod bans;
mod batches;
mod breaker;
mod case_words;
mod challenges;
mod charts;
mod checkpoints;
mod clones;
mod comparing;
mod conditions;
mod cool_downs;
mod explain;
mod factory;
mod guessed_codes;
mod heartbeats;
mod hits;
mod honest;
mod licenses;
mod month_report;
mod naming;
mod nonsense;
mod old_software;
mod operations;
mod outdated;
mod person_orders;
mod policies;
mod previews;
mod proven_owner;
mod raised_level;
mod ratchet;
mod recall;
mod renamed_policies;
mod repeated_clones;
mod restore;
mod reworded;
mod rivals;
mod rule_files;
mod scenarios;
mod shipped;
mod silence;
mod simulators;
mod spool;
mod steering;
mod terminal;
mod throttles;
mod updates;
mod world;

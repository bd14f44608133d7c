//! What several commands share. Nothing here imports a command.

pub(super) mod adoption;
pub(super) mod answer;
pub(super) mod back_test;
pub(super) mod back_test_text;
pub(super) mod case_text;
pub(super) mod code_input;
pub(super) mod confirmation;
pub(super) mod device_text;
pub(super) mod durations;
pub(super) mod lists;
pub(super) mod log_files;
pub(super) mod lots;
pub(super) mod moments;
pub(super) mod naming;
pub(super) mod options;
pub(super) mod rule_files;
pub(super) mod short_ids;
pub(super) mod time_text;
pub(super) mod value_parsers;

//! The syntax and defaults of the entries in the catalog.

use super::Seen::ByNode;
use super::Severity::Warning;
use super::{Alert, HealthIssue};

/// Defaults for the fields that an entry omits.
pub(super) const USUAL: HealthIssue = HealthIssue {
    code: "",
    severity: Warning,
    unready: None,
    is_data_loss: false,
    seen: ByNode,
    is_confidential: false,
    alert: None,
    expression: None,
    cause: "",
    next_step: "",
};

pub(super) const fn warning(name: &'static str, after: &'static str) -> Option<Alert> {
    Some(Alert { name, label: "warning", after })
}

pub(super) const fn critical(name: &'static str, after: &'static str) -> Option<Alert> {
    Some(Alert { name, label: "critical", after })
}

macro_rules! health_issues {
    ($($(#[$doc:meta])+ $code:ident { $($field:ident: $value:expr,)+ })+) => {
        $(
            $(#[$doc])+
            pub static $code: HealthIssue = HealthIssue { code: stringify!($code), $($field: $value,)+ ..USUAL };
        )+
        pub(super) static ENTRIES: &[&HealthIssue] = &[$(&$code),+];
    };
}

pub(super) use health_issues;

//! The table of fixed limits. The values come from the constants that enforce them.

use super::{Table, row, source};
use Row::{Count, Section, Size};
use syn::{BinOp, Expr, ExprBinary, ExprLit, Item, Lit};

/// A limit consists of the file and the name of its constant, a label and a note.
enum Row<'a> {
    Section(&'a str),
    Count(&'a str, &'a str, &'a str, &'a str),
    /// Shown in KiB or MiB.
    Size(&'a str, &'a str, &'a str, &'a str),
}

const EVENTS: &str = "events/src/limits.rs";

#[rustfmt::skip]
const ROWS: &[Row] = &[
    Section("Files"),
    Size(EVENTS, "FILE_BYTES_MAX", "Size of a configuration, rule, key or update offer", ""),
    Size(EVENTS, "LARGE_FILE_BYTES_MAX",
        "Size of a list, manifest or proof", "About two million IDs; split longer lists"),
    Size("provisioning/src/table.rs", "RECORD_BYTES_MAX", "Length of a row in a list", ""),
    Size("ops/console/src/lib.rs", "FORM_BYTES_MAX", "Size of a console form, including uploads", ""),
    Count(EVENTS, "MANIFEST_ENTRIES_MAX",
        "Units per manifest", "`station export` reports how many remain for the next manifest"),

    Section("Codes and names"),
    Count(EVENTS, "CODES_PER_ISSUE_MAX", "Codes per `code issue`", "Run the command again for more"),
    Count("provisioning/src/codes.rs", "ENTITLEMENTS_MAX",
        "Entitlements per plan", "They must also fit in a license token"),
    Count("provisioning/src/codes.rs", "PLAN_NAME_BYTES_MAX", "Plan name, in bytes", "64 in the API"),
    Count("provisioning/src/codes.rs", "NAME_BYTES_MAX", "Entitlement or reseller name, in bytes", ""),
    Count(EVENTS, "NAMING_CHARS_MAX", "Label, reference or customer, in characters", ""),
    Count("projector/src/state/billing.rs", "CATALOG_PLANS_MAX", "Plans in the catalog", ""),
    Count(EVENTS, "GRACE_SECONDS_MAX", "Grace period of a plan, in seconds", "30 days"),
    Count("projector/src/state/ledger/mod.rs", "LEDGER_ENTRIES_MAX",
        "Recent payments, holds and cancellations per license",
        "They are merged after 400 days. A hold can always be lifted"),
    Count("nodes/src/api/writes/write.rs", "WORDS_MAX", "Reason, in characters", ""),
    Count(EVENTS, "SKU_BYTES_MAX", "SKU, in bytes", ""),
    Count(EVENTS, "COMPONENT_VALUE_BYTES_MAX", "Hardware value, in bytes", ""),
    Count(EVENTS, "SOURCE_NAME_BYTES_MAX", "NATS user (`source`) name, in characters", ""),

    Section("API"),
    Size("nodes/api/src/endpoint.rs", "BODY_BYTES_MAX", "Request body", "Error `OVERSIZED`"),
    Size("nodes/api/src/endpoint.rs", "LARGE_BODY_BYTES_MAX",
        "Request body with a manifest, codes, a list of changes, a group or a rollout", "Error `OVERSIZED`"),
    Count("nodes/src/api/http/json_body.rs", "VALUES_MAX", "JSON values per request", "Error `MALFORMED`"),
    Count("nodes/src/api/http/json_body.rs", "OBJECTS_MAX", "JSON objects per request", "Error `MALFORMED`"),
    Size("nodes/src/api/http/json_body.rs", "STRING_BYTES_MAX",
        "A string in a request, other than a manifest", "Error `MALFORMED`"),
    Count("nodes/src/api/enforcement/commands.rs", "DEVICES_MAX",
        "Devices per command (`operation`)", "The CLI splits longer lists"),
    Count(EVENTS, "LABELS_PER_EVENT_MAX", "Labels per request", "The CLI splits longer lists"),
    Count("nodes/api/src/sales.rs", "ROWS_MAX", "Codes or licenses per list of changes", "The CLI splits longer lists"),
    Count(EVENTS, "CODES_PER_ISSUE_MAX",
        "Codes in a sale that is voided by its reference", "For larger sales, void and cancel with lists"),
    Count("nodes/api/src/reaction.rs", "CASES_MAX", "Cases per decision", "The CLI splits longer lists"),
    Count("nodes/src/api/licensing/codes.rs", "MADE_MAX", "Codes that a node generates per request", ""),
    Count("nodes/src/api/auth/write_limits.rs", "FEW_DEVICES_AT_ONCE",
        "Devices or licenses that the `support` role can change at once", "Error `FORBIDDEN`; ask an operator"),
    Count("nodes/src/api/auth/write_limits.rs", "FEW_DEVICES_AN_HOUR",
        "Devices or licenses that the `support` role can change per hour", "Error `FORBIDDEN`; ask an operator"),
    Count("nodes/src/api/http/cursor.rs", "PAGE_MAX", "Items per page", "Follow `next` for more"),

    Section("Authorizer"),
    Count("authorizer/src/decision/session.rs", "SESSION_BYTES_MAX", "Session request, in bytes", "Error `too_large`"),
    Count("nodes/api/src/authorizer.rs", "VIOLATIONS_MAX",
        "Violations per usage report", "The authorizer sends several reports"),
    Count("nodes/api/src/authorizer.rs", "SESSIONS_MAX", "Sessions per usage report", "The authorizer sends a sample"),
    Count("nodes/src/authorizers/registry.rs", "AUTHORIZERS_MAX",
        "Authorizers listed in the cluster status", "The credential with the most rows loses its oldest row"),
    Count("nodes/api/src/authorizer_status.rs", "REASONS_MAX",
        "Refusal reasons in an authorizer's status", "Error `MALFORMED`"),
    Count("nodes/api/src/authorizer_status.rs", "NAME_BYTES_MAX",
        "A name or reason in an authorizer's status, in bytes", "Error `MALFORMED`"),

    Section("Software updates"),
    Count(EVENTS, "UPDATE_CHOSEN_MAX",
        "Devices in a group, or in the first phase of a rollout", "Later phases are percentages of the fleet"),
    Count(EVENTS, "GROUPS_MAX", "Groups", ""),
    Count(EVENTS, "GROUP_NAME_BYTES_MAX", "Group name, in characters", ""),
    Count(EVENTS, "UPDATE_PHASES_MAX", "Phases per rollout", ""),
    Count(EVENTS, "UPDATE_WINDOWS_MAX", "Time windows per rollout", ""),
    Count(EVENTS, "UPDATE_LOTS_MAX", "Lots per offer", "An offer for a SKU covers all of its lots"),
    Count(EVENTS, "UPDATE_URLS_MAX", "URLs per offer", ""),
    Count(EVENTS, "UPDATE_URL_BYTES_MAX", "Offer URL, in bytes", ""),

    Section("Rules and approvals"),
    Count("projector/src/rules/rule/mod.rs", "RULES_MAX",
        "Active detection rules", "At most 64 of them with `raises`"),
    Size(EVENTS, "RULES_BYTES_MAX", "Total size of all rules", ""),
    Count("projector/src/rules/policy/mod.rs", "POLICIES_MAX", "Active policies", ""),
    Size("projector/src/rules/policy/mod.rs", "TEXT_BYTES_MAX",
        "Total size of all policies", "They must also fit in one request body"),
    Count("projector/src/rules/policy/mod.rs", "STEPS_MAX", "Steps per policy", ""),
    Count(EVENTS, "ALLOWANCES_MAX", "Active allowances", ""),
    Count("projector/src/state/bans.rs", "BANS_MAX", "Active bans", ""),
    Count("projector/src/state/bulk_change.rs", "WAITING_MAX", "Bulk changes waiting for a second approver", ""),
    Count("projector/src/state/bulk_change.rs", "WAITING_OF_AUTHOR_MAX", "Pending bulk changes per caller", ""),
    Count("projector/src/state/bulk_change.rs", "HELD_EVENTS_MAX",
        "Items per pending bulk change", "A longer list is split into several changes"),
    Size("projector/src/state/bulk_change.rs", "HELD_BYTES_MAX", "Size of a pending bulk change", ""),

    Section("Cluster and tools"),
    Count("nodes/src/config/check.rs", "MEMBERS_MAX", "Cluster members", ""),
    Count("nodes/src/config/webhooks.rs", "WEBHOOKS_MAX", "Webhooks", ""),
    Count("tests/lab/src/generated/mod.rs", "DEVICES_MAX", "Devices in `muster-lab make-log`", "About 14 GB"),
    Count("tests/lab/src/generated/mod.rs", "HEARTBEATS_MAX", "Heartbeats in `muster-lab make-log`", "About 2 TB"),
    Count("ops/replay/src/export/csv_sheet.rs", "CELL_LENGTH_MAX",
        "Characters per cell in `replay export --spreadsheet`", "Longer lists are truncated, but only with this flag"),
];

pub fn tables(arguments: &[&str]) -> Vec<Table> {
    assert_eq!(arguments, [""], "the manual must have one table of limits");
    let mut table = vec![row(["Item", "Maximum", "Notes"])];
    table.extend(ROWS.iter().map(|it| match *it {
        Section(title) => row([&format!("**{title}**"), "", ""]),
        Count(file, name, label, note) => row([label, &with_commas(constant(file, name)), note]),
        Size(file, name, label, note) => row([label, &with_unit(constant(file, name)), note]),
    }));
    vec![table]
}

fn constant(file: &str, name: &str) -> u64 {
    find(&source::items(file), name)
        .unwrap_or_else(|| panic!("{file} must define {name} as an integer or a product of integers"))
}

fn find(items: &[Item], name: &str) -> Option<u64> {
    items.iter().find_map(|item| match item {
        Item::Const(constant) if constant.ident == name => evaluate(&constant.expr),
        Item::Mod(module) => find(&module.content.as_ref()?.1, name),
        _ => None,
    })
}

fn evaluate(expression: &Expr) -> Option<u64> {
    match expression {
        Expr::Lit(ExprLit { lit: Lit::Int(number), .. }) => number.base10_parse().ok(),
        Expr::Binary(ExprBinary { left, op: BinOp::Mul(_), right, .. }) => {
            Some(evaluate(left)? * evaluate(right)?)
        }
        _ => None,
    }
}

fn with_commas(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1_000), number % 1_000),
    }
}

fn with_unit(bytes: u64) -> String {
    match bytes.trailing_zeros() {
        20.. => format!("{} MiB", bytes >> 20),
        10.. => format!("{} KiB", bytes >> 10),
        _ => format!("{} bytes", with_commas(bytes)),
    }
}

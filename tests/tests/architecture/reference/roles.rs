//! The tables of roles and permissions. The matrix comes from the functions that authorize requests.

use super::source::descriptions;
use super::{Table, code_list, meanings, row};
use nodes_api::roles::{AccessRole, Job, Right};

const FILE: &str = "nodes/api/src/roles.rs";

/// What the page calls reading "everything".
const EVERYTHING: [Right; 3] = [Right::Look, Right::Read, Right::Support];

pub fn tables(arguments: &[&str]) -> Vec<Table> {
    assert_eq!(arguments, ["matrix", "permissions"]);
    vec![matrix(), meanings("Permission", &Right::ALL, &descriptions(FILE, "Right"))]
}

fn matrix() -> Table {
    let mut table = vec![row(["Role", "Intended for", "Reads", "Other permissions"])];
    for (name, purpose) in descriptions(FILE, "Job") {
        let role = Job::named(&name).unwrap();
        table.push(role_row(&format!("`--user-role {name}`"), &purpose, |right| role.may(right)));
    }
    for (name, purpose) in descriptions(FILE, "AccessRole") {
        let role = AccessRole::named(&name).unwrap();
        table.push(role_row(&format!("`--role {name}`"), &purpose, |right| role.may(right)));
    }
    table
}

fn role_row(name: &str, purpose: &str, may: impl Fn(Right) -> bool) -> Vec<String> {
    assert!(may(Right::Identify), "the page says that every role has `identify`, but {name} does not");
    let (reads, others): (Vec<_>, Vec<_>) = Right::ALL
        .into_iter()
        .filter(|right| *right != Right::Identify)
        .partition(|right| EVERYTHING.contains(right) || *right == Right::Sales);
    let reads: Vec<_> = reads.into_iter().filter(|right| may(*right)).collect();
    let reads = if reads == EVERYTHING { "Everything".to_owned() } else { code_list(reads) };
    let (granted, denied): (Vec<_>, Vec<_>) = others.into_iter().partition(|right| may(*right));
    let others = if let [only] = denied[..] { format!("All except `{only}`") } else { code_list(granted) };
    row([name, purpose, &reads, &others])
}

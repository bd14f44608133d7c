//! The list of terminals of `muster device add`.

use crate::cli::shared::lists::read_rows;
use anyhow::{Result, ensure};
use events::limits::NAMING_CHARS_MAX;
use events::text::bare;
use nodes_client::exit::usage;
use nodes_client::files::read_list;
use ops_install::enrollment::{Link, Request};
use provisioning::table::{self, Row};
use std::collections::BTreeSet;
use std::path::Path;

const TERMINALS_MAX: usize = 10_000;
const OPTIONAL_COLUMNS: [&str; 3] = ["label", "plan", "customer"];

pub(super) fn destination(text: &str) -> Result<String, &'static str> {
    let text = bare(text);
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-@:%[]".contains(c);
    let address = text.strip_prefix("ssh://").unwrap_or(text);
    let host = address.rsplit('@').next().unwrap_or_default();
    if host.is_empty()
        || address.len() > 255
        || text.starts_with('-')
        || host.starts_with('-')
        || !address.chars().all(is_allowed)
    {
        return Err("expected HOST, USER@HOST or USER@HOST:PORT");
    }
    // `ssh` accepts a port only in a URL.
    let has_port = host.matches(':').count() == 1 || host.contains("]:");
    Ok(if has_port { format!("ssh://{address}") } else { address.replace(['[', ']'], "") })
}

/// Reads a table with the column `host`, or one host on each line.
pub(super) fn read(file: &Path) -> Result<Vec<Request>> {
    let text = read_list(file)?;
    let mut count = 0;
    let mut request = |host: &str, [label, plan, customer]: [Option<String>; 3]| {
        count += 1;
        ensure!(count <= TERMINALS_MAX, "a list can have at most {TERMINALS_MAX} terminals");
        let host =
            destination(host).map_err(|why| anyhow::anyhow!("{why}; a table needs the header `host`"))?;
        Ok(Request { link: Link::Ssh(host), label, plan, customer })
    };
    if !table::has_column(&text, "host") {
        let lines = (1..).zip(text.lines().map(|line| line.split('#').next().unwrap_or_default()));
        let read = |(line, host)| {
            request(host, Default::default())
                .map_err(|why| usage(format!("{}, line {line}: {why}", file.display())))
        };
        return lines.filter(|(_, host)| !bare(host).is_empty()).map(read).collect();
    }
    let present = OPTIONAL_COLUMNS.into_iter().filter(|name| table::header(&text, &["host", name]).is_ok());
    let columns = Vec::from_iter(["host"].into_iter().chain(present));
    let cell = |row: &Row, name| {
        Some(row.one_line(columns.iter().position(|it| *it == name)?)).filter(|cell| !cell.is_empty())
    };
    read_rows(file, &text, &columns, |row| {
        request(row.cell(0), OPTIONAL_COLUMNS.map(|name| cell(&row, name)))
    })
}

/// Refuses what the cluster would refuse only after the terminal has been provisioned.
pub(super) fn check(requests: &[Request]) -> Result<()> {
    let (mut addresses, mut labels) = (BTreeSet::new(), BTreeSet::new());
    for request in requests {
        let address = request.address();
        let default = matches!(request.link, Link::Ssh(_)).then_some(address);
        let label = request.label.as_deref().or(default);
        for name in label.into_iter().chain(request.customer.as_deref()) {
            let is_valid = (1..=NAMING_CHARS_MAX).contains(&name.trim().chars().count())
                && !name.contains(char::is_control);
            ensure!(
                is_valid,
                usage(format!(
                    "{address}: a label or a customer has 1 to {NAMING_CHARS_MAX} characters, on one line"
                ))
            );
        }
        ensure!(addresses.insert(address.to_lowercase()), usage(format!("{address} is listed twice")));
        ensure!(
            label.is_none_or(|label| labels.insert(label.to_lowercase())),
            usage(format!("{address}: another terminal has the same label"))
        );
        ensure!(
            request.customer.is_none() || request.plan.is_some(),
            usage(format!("{address} has a customer, but no plan"))
        );
    }
    ensure!(!requests.is_empty(), usage("the list has no terminals"));
    Ok(())
}

//! `muster member`: lists, adds and removes members of the cluster.

use super::Global;
use anyhow::Result;
use clap::{Args, Subcommand};
use control::files::read_node_config;
use control::output::{Table, or_dash};
use events::ids::NodeId;
use nodes::api::shapes::{AddMember, Done, MemberStanding, MemberView, RemoveMember, Status};
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum MemberCommand {
    /// List the members: which ones vote, join or leave, and how much of the log each has
    List,
    /// Add a node as a member: it gets the log, and then votes
    ///
    /// `muster cluster extend` creates its files; start it before or after this. Until it votes, the others go on
    /// without it. To replace a lost node: extend, start, add, and remove the lost one.
    Add(AddArguments),
    /// Remove a member for ever, lost or not
    ///
    /// It leaves as soon as the others are a majority without it; if it still works, it stays until a newly added
    /// node has the log. Afterwards the others ignore it, and no other node ever gets its id. Stop it when `muster
    /// member list` no longer shows it.
    Remove(RemoveArguments),
}

#[derive(Args)]
pub(crate) struct AddArguments {
    /// The node's `node.toml`, with its id, name, region and address
    #[arg(value_name = "FILE")]
    config: PathBuf,
    /// It gets the log and serves its region, but never votes
    #[arg(long)]
    learner: bool,
    /// Why; the log keeps it
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

#[derive(Args)]
pub(crate) struct RemoveArguments {
    /// The member's id
    #[arg(value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    node: NodeId,
    /// Why; the log keeps it
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

pub(crate) async fn run(global: &Global, command: MemberCommand) -> Result<()> {
    match command {
        MemberCommand::List => list(global).await,
        MemberCommand::Add(arguments) => add(global, arguments).await,
        MemberCommand::Remove(RemoveArguments { node, reason }) => {
            let remove = RemoveMember { by: None, reason };
            let done: Done = global.api()?.post(&format!("/v1/members/{node}/remove"), &remove).await?;
            global.print(&done, |done| match done.duplicate {
                true => format!("node {node} was removed before, at log index {}", done.index),
                false => format!(
                    "node {node} leaves as soon as the others are a majority without it; see `muster member list`"
                ),
            })
        }
    }
}

async fn add(global: &Global, arguments: AddArguments) -> Result<()> {
    let AddArguments { config, learner, reason } = arguments;
    let config = read_node_config(&config)?;
    let own = config.own_member().clone();
    let (id, name, region, address) = (own.id, own.name, own.region, own.address);
    let add = AddMember { id, name, region, address, votes: !learner, by: None, reason };
    let done: Done = global.api()?.post("/v1/members", &add).await?;
    global.print(&done, |_| format!("node {id} gets the log as soon as it runs; see `muster member list`"))
}

async fn list(global: &Global) -> Result<()> {
    let api = global.api()?;
    // A removed node that still runs has an outdated list of members, so the answer of the newest node counts.
    let answers = api.get_from_each::<Status>("/v1/status").await;
    let furthest =
        answers.into_iter().filter_map(|(_, answer)| answer.ok()).max_by_key(|status| status.applied);
    let members = match furthest {
        Some(status) => status.members,
        // No node answered. Asking them one after the other gives an error with the reasons.
        None => api.get::<Status>("/v1/status").await?.members,
    };
    global.print(&members, |members| {
        let mut table =
            Table::with_head(&["id", "name", "region", "standing", "applied", "address", "answers"]);
        for member in members {
            table.row(row(member));
        }
        table.to_string()
    })
}

fn row(member: &MemberView) -> [String; 7] {
    let standing = match member.standing {
        Some(MemberStanding::Voter) => "votes",
        Some(MemberStanding::Learner) => "learner",
        Some(MemberStanding::Joining) => "joining",
        Some(MemberStanding::Leaving) => "leaving",
        None => "",
    };
    let answers = match (&member.why, member.reachable) {
        (_, true) => "yes".to_owned(),
        (Some(why), false) => format!("no: {why}"),
        (None, false) => "no".to_owned(),
    };
    [
        member.id.to_string(),
        member.name.clone(),
        member.region.clone(),
        standing.to_owned(),
        or_dash(member.applied),
        member.address.clone(),
        answers,
    ]
}

//! `muster member`: lists, adds and removes members of the cluster.

use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{Args, Subcommand};
use events::ids::NodeId;
use nodes_api::{AddMember, MemberView, MembershipStatus, RemoveMember, endpoints};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_client::stderr::say;
use ops_install::config::read_node_config;
use ops_present::output::{Table, or_dash};
use ops_present::views::health_issues::Survey;
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum MemberCommand {
    /// List the cluster members, whether they are voting, joining or leaving, and their replication progress
    List,
    /// Add a node to the cluster; it becomes a voter after it has replicated the log
    ///
    /// Create the node's files with `muster cluster extend`. You can start the node before or after you add
    /// it. Until it votes, the other members operate without it. To replace a lost node, run `extend`, start
    /// and add the new node, and then remove the lost one.
    Add(AddArguments),
    /// Permanently remove a member, whether it is running or lost
    ///
    /// The member leaves as soon as the other members form a majority without it. If it is still working, it
    /// stays until a newly added node has replicated the log. After that, the other members ignore it, and
    /// its ID is never reused. Stop the node when `muster member list` no longer shows it.
    Remove(RemoveArguments),
}

#[derive(Args)]
pub(crate) struct AddArguments {
    /// The node's `node.toml`, which contains its ID, name, region and address
    #[arg(value_name = "FILE")]
    config: PathBuf,
    /// Add a non-voting member that replicates the log and serves its region
    #[arg(long)]
    learner: bool,
    /// Reason for the change, which is recorded in the log
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

#[derive(Args)]
pub(crate) struct RemoveArguments {
    /// ID of the member
    #[arg(value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    node: NodeId,
    /// Remove a running member even if it has the last copy of some log entries
    #[arg(long)]
    force: bool,
    /// Reason for the change, which is recorded in the log
    #[arg(long, value_name = "TEXT")]
    reason: String,
}

pub(crate) async fn run(global: &Global, command: MemberCommand) -> Result<()> {
    match command {
        MemberCommand::List => list(global).await,
        MemberCommand::Add(arguments) => add(global, arguments).await,
        MemberCommand::Remove(RemoveArguments { node, force, reason }) => {
            if !force {
                check_last_copy(&global.api()?, node).await?;
            }
            let remove = RemoveMember { by: None, reason };
            let done = global.api()?.post(endpoints::REMOVE_MEMBER.at(node), &remove).await?;
            global.print(&done, |done| match done.duplicate {
                true => format!("node {node} was already removed at log index {}", done.index),
                false => format!(
                    "node {node} will leave as soon as the other members form a majority without it; see \
                     `muster member list`"
                ),
            })
        }
    }
}

/// Refuses if this member has entries that all others lack. A lost member cannot hand them over, so it can be removed.
async fn check_last_copy(api: &Api, node: NodeId) -> Result<()> {
    let survey = Survey::of(api).await;
    let members = survey.newest().map_or(&[][..], |status| &status.members);
    let stays = |id| members.iter().any(|it| it.id == id && it.standing != Some(MembershipStatus::Leaving));
    let statuses = survey.answered().into_iter().filter(|it| it.node == node || stays(it.node));
    let (own, others): (Vec<_>, Vec<_>) = statuses.partition(|status| status.node == node);
    let lacking = others.iter().map(|status| status.last_missing_entry).min().flatten();
    let Some(last) = lacking.filter(|last| own.iter().all(|it| it.last_missing_entry < Some(*last))) else {
        return Ok(());
    };
    if stays(node) && !own.is_empty() {
        return Err(coded(
            CHECK_FAILED,
            format!(
                "nothing was changed: only node {node} has the entries up to log index {last}. Repeat this command once \
             another member has fetched them. If they are in cold storage, copy them back to its archive, or keep \
             that archive and pass --force"
            ),
        ));
    }
    say(&format!(
        "muster: warning: node {node} may have the last copy of entries up to log index {last}, which the other \
         responding members lack. Keep its data directory, its archive and its files in cold storage"
    ));
    Ok(())
}

async fn add(global: &Global, arguments: AddArguments) -> Result<()> {
    let AddArguments { config, learner, reason } = arguments;
    let config = read_node_config(&config)?;
    let own = config.own_member().clone();
    let (id, name, region, address) = (own.id, own.name, own.region, own.address);
    let add = AddMember { id, name, region, address, votes: !learner, by: None, reason };
    let done = global.api()?.post(endpoints::ADD_MEMBER, &add).await?;
    global.print(&done, |_| {
        format!("node {id} will replicate the log as soon as it is running; see `muster member list`")
    })
}

async fn list(global: &Global) -> Result<()> {
    let api = global.api()?;
    // A removed node that is still running has a stale member list, so use the response of the most up-to-date node.
    let answers = api.get_from_each(endpoints::STATUS).await;
    let furthest =
        answers.into_iter().filter_map(|(_, answer)| answer.ok()).max_by_key(|status| status.applied);
    let members = match furthest {
        Some(status) => status.members,
        // No node responded. Querying them in sequence produces an error that includes the reasons.
        None => api.get(endpoints::STATUS).await?.members,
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
        Some(MembershipStatus::Voter) => "votes",
        Some(MembershipStatus::Learner) => "learner",
        Some(MembershipStatus::Joining) => "joining",
        Some(MembershipStatus::Leaving) => "leaving",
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

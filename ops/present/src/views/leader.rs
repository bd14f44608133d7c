//! Determines which leader the nodes agree on. During an election, a node may still report the previous leader.

use nodes_api::{MemberView, MembershipStatus, Role, Status};

/// The number of voting members, according to the node with the newest state; `None` if no node reports it. The context
/// may list fewer or more nodes.
pub fn voters(answered: &[&Status]) -> Option<usize> {
    let furthest = answered.iter().max_by_key(|status| status.applied)?;
    Some(furthest.members.iter().filter(|member| votes(member)).count())
}

#[must_use]
pub fn votes(member: &MemberView) -> bool {
    matches!(member.standing, None | Some(MembershipStatus::Voter | MembershipStatus::Leaving))
}

/// The leader that a majority of the voters agrees on.
pub fn agreed_leader(answered: &[&Status], voters: usize) -> Option<u64> {
    let voting = answered.iter().filter(|status| status.role != Role::Learner);
    named_by_most(&voting.filter_map(|status| status.leader).collect::<Vec<_>>(), voters)
}

fn named_by_most(named: &[u64], voters: usize) -> Option<u64> {
    let count = |leader: &u64| named.iter().filter(|other| *other == leader).count();
    named.iter().copied().find(|leader| 2 * count(leader) > voters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_leader_only_if_most_voters_name_the_same_one() {
        assert_eq!(named_by_most(&[2, 2], 3), Some(2), "one node is away");
        assert_eq!(named_by_most(&[1, 2], 3), None, "one of them names the last leader");
        assert_eq!((named_by_most(&[2], 3), named_by_most(&[], 3)), (None, None));
    }
}

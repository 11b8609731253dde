//! Decides from the nodes' responses whether a recovery is allowed, and whose metadata it goes on with.

use highwater_proto::cluster::{Examination, Greeting, LogPosition, Member};
use highwater_text::words::{joined, named};
use std::collections::{BTreeMap, BTreeSet};

/// The response at one cluster address.
#[derive(Clone, Debug)]
pub enum Response {
    Examined(Box<Examination>),
    /// A node of a release without recoveries runs there, with this directory id.
    Older(String),
    Silent,
}

/// The members of a cluster that has lost its majority.
#[derive(Clone, Debug, PartialEq)]
pub struct Roster {
    /// The survivor with the newest metadata.
    pub source: Member,
    /// Sorted by node id. Includes the source.
    pub survivors: Vec<Member>,
    /// The data directories that are gone. A survivor's node id is among them if it has lost an earlier directory.
    pub lost: Vec<Member>,
    /// The ids of the unfinished recoveries that survivors take part in.
    pub pending: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RosterRefusal {
    #[error("this node has no metadata of a cluster")]
    NoMetadata,
    #[error(
        "a majority of the voters responds ({}), so the cluster needs no recovery. If it has no controller, check the \
         network between them. A node that has lost its data directory only has to be started with an empty one",
        named("node", .0)
    )]
    MajorityResponds(Vec<i32>),
    #[error("node {0} is in touch with a controller, so the cluster needs no recovery; check this node's network")]
    HasQuorum(i32),
    #[error("the cluster has no {}; its members are {}", named("node", .unknown), joined(.members, ", "))]
    NotMembers { unknown: Vec<i32>, members: Vec<i32> },
    #[error("node {0} responds with its data directory, so it is not lost; take it out of --lost")]
    NotLost(i32),
    #[error(
        "the data directory of {} is missing: the node does not respond, or has an empty one. Start each node that still \
         has its directory. If all of these are lost for good, give --lost {}",
        named("node", .missing), joined(.all, ",")
    )]
    NotNamed { missing: Vec<i32>, all: Vec<i32> },
    #[error("node {0} runs a release that cannot recover; start it with this release, on the same data directory")]
    OlderRelease(i32),
    #[error("node {0} has been through another recovery than this node; try again, or ask that node with --admin")]
    OtherHistory(i32),
}

/// Decides for the node that has sent the greeting `me`. `responses` holds its own too.
pub fn decide(me: &Greeting, responses: &[Response], lost_ids: &BTreeSet<i32>) -> Result<Roster, RosterRefusal> {
    let examined = || {
        responses.iter().filter_map(|response| match response {
            Response::Examined(examined) => Some((examined.node.as_ref()?, &**examined)),
            Response::Older(_) | Response::Silent => None,
        })
    };
    let is_kin = |node: &Greeting| {
        !me.cluster_id.is_empty() && node.cluster_id == me.cluster_id && node.recoveries == me.recoveries
    };
    let kin: BTreeMap<&str, _> =
        examined().filter(|(node, _)| is_kin(node)).map(|it| (it.0.directory_id.as_str(), it)).collect();
    let (_, source) = newest(&kin).ok_or(RosterRefusal::NoMetadata)?;

    let is_older =
        |id: &str| responses.iter().any(|response| matches!(response, Response::Older(older) if older == id));
    let responds = |id: &str| kin.contains_key(id) || is_older(id);
    let has_majority = |voters: &[String]| voters.iter().filter(|voter| responds(voter)).count() * 2 > voters.len();
    let pending: BTreeSet<String> =
        kin.values().filter_map(|(node, _)| Some(node.pending.as_ref()?.id.clone())).collect();
    if source.voter_sets.iter().all(|voters| has_majority(&voters.directory_ids)) {
        let voters = source
            .members
            .iter()
            .filter(|member| votes(source, &member.directory_id) && responds(&member.directory_id));
        return Err(RosterRefusal::MajorityResponds(voters.map(|member| member.node_id).collect()));
    }

    let members: BTreeSet<i32> = source.members.iter().map(|member| member.node_id).collect();
    if !lost_ids.is_subset(&members) {
        let unknown = lost_ids.difference(&members).copied().collect();
        return Err(RosterRefusal::NotMembers { unknown, members: members.into_iter().collect() });
    }
    // A wiped node may have joined as a learner before the controller noticed the loss. Its old directory is still lost.
    let silent = || source.members.iter().filter(|member| !responds(&member.directory_id));
    if let Some(id) = lost_ids.iter().find(|id| silent().all(|member| member.node_id != **id)) {
        return Err(RosterRefusal::NotLost(*id));
    }
    let (mut survivors, mut lost) = (Vec::new(), Vec::new());
    for member in &source.members {
        let id = member.node_id;
        let is_foreign =
            examined().any(|(node, _)| node.directory_id == member.directory_id && !node.cluster_id.is_empty());
        match kin.get(member.directory_id.as_str()) {
            Some((node, _)) => survivors.push(Member { address: node.address.clone(), ..member.clone() }),
            None if is_older(&member.directory_id) => return Err(RosterRefusal::OlderRelease(id)),
            None if is_foreign => return Err(RosterRefusal::OtherHistory(id)),
            None => lost.push(member.clone()),
        }
    }
    let is_gone = |member: &&Member| {
        votes(source, &member.directory_id) || survivors.iter().all(|survivor| survivor.node_id != member.node_id)
    };
    let gone: BTreeSet<i32> = lost.iter().filter(is_gone).map(|member| member.node_id).collect();
    let missing: Vec<i32> = gone.difference(lost_ids).copied().collect();
    if !missing.is_empty() {
        return Err(RosterRefusal::NotNamed { missing, all: gone.into_iter().collect() });
    }
    if let Some((node, _)) = kin.values().find(|(node, _)| node.has_quorum) {
        return Err(RosterRefusal::HasQuorum(node.node_id));
    }
    let is_source =
        |member: &&Member| source.node.as_ref().is_some_and(|node| node.directory_id == member.directory_id);
    let source = survivors.iter().find(is_source).cloned().ok_or(RosterRefusal::NoMetadata)?;
    Ok(Roster { source, survivors, lost, pending })
}

/// Returns the node with the newest log, among those that hold the highest entry known as committed. The newest of all
/// could end in an entry that a later leader has overruled.
fn newest<'a>(nodes: &BTreeMap<&str, (&'a Greeting, &'a Examination)>) -> Option<(&'a Greeting, &'a Examination)> {
    let committed = nodes.values().filter_map(|(_, log)| log.committed.as_ref()).max_by_key(|entry| entry.index);
    let holds = |log: &Examination, entry: &LogPosition| {
        let reaches = |end: &LogPosition| end.index >= entry.index;
        log.committed.as_ref().is_some_and(reaches)
            || log.run_ends.iter().any(|end| reaches(end) && leader(end) == leader(entry))
    };
    let is_member =
        |node: &Greeting, log: &Examination| log.members.iter().any(|member| member.directory_id == node.directory_id);
    let complete =
        nodes.values().filter(|(node, log)| is_member(node, log) && committed.is_none_or(|entry| holds(log, entry)));
    complete.copied().max_by_key(|(node, log)| {
        let last = log.run_ends.last().or(log.committed.as_ref());
        // Of equal logs, that of their leader may still grow.
        let has_led = last.is_some_and(|last| last.leader_directory_id == node.directory_id);
        (
            last.map(|last| (leader(last), last.index)),
            has_led,
            votes(log, &node.directory_id),
            std::cmp::Reverse(node.node_id),
        )
    })
}

/// Orders leaders as Raft does.
fn leader(entry: &LogPosition) -> (u64, i32, &str) {
    (entry.term, entry.leader_id, &entry.leader_directory_id)
}

fn votes(log: &Examination, directory_id: &String) -> bool {
    log.voter_sets.iter().any(|voters| voters.directory_ids.contains(directory_id))
}

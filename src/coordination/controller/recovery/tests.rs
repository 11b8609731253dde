//! Tests the two decisions of a plan: the roster, and the verdict on a partition.

use super::roster::{self, Response, RosterRefusal};
use super::verdict::{SurvivingReplica, judge};
use highwater_ids::*;
use highwater_metadata::image::topics::Partition;
use highwater_proto::cluster::{Examination, Greeting, LogPosition, Member, ReplicaEnds, VoterSet};
use highwater_proto::metadata::recovered_partition::Verdict;

/// Returns a node of a cluster with the voters 1 to 3, and the learners 4 and 5. Entries are a term and an index.
fn node(id: i32, committed: (u64, u64), last: (u64, u64)) -> Examination {
    let member = |id: i32| Member { node_id: id, directory_id: id.to_string(), address: String::new() };
    let position = |(term, index)| LogPosition { term, index, ..LogPosition::default() };
    Examination {
        node: Some(Greeting {
            cluster_id: "c".into(),
            node_id: id,
            directory_id: id.to_string(),
            ..Default::default()
        }),
        members: (1..=5).map(member).collect(),
        voter_sets: vec![VoterSet { directory_ids: ["1", "2", "3"].map(String::from).into() }],
        committed: Some(position(committed)),
        run_ends: vec![position(last)],
        ..Examination::default()
    }
}

fn source(nodes: &[Examination], lost: &[i32]) -> Result<i32, RosterRefusal> {
    let responses = Vec::from_iter(nodes.iter().map(|node| Response::Examined(Box::new(node.clone()))));
    let me = nodes[0].node.clone().unwrap();
    roster::decide(&me, &responses, &lost.iter().copied().collect()).map(|roster| roster.source.node_id)
}

#[test]
fn only_the_exact_list_of_a_lost_majority_is_accepted() {
    let nodes = |ids: &[i32]| Vec::from_iter(ids.iter().map(|id| node(*id, (1, 5), (1, 5))));
    assert_eq!(source(&nodes(&[4, 1, 5]), &[2, 3]), Ok(1));
    assert_eq!(source(&nodes(&[4, 5]), &[1, 2, 3]), Ok(4));
    assert_eq!(source(&nodes(&[1, 2, 4, 5]), &[3]), Err(RosterRefusal::MajorityResponds(vec![1, 2])));
    assert_eq!(source(&nodes(&[1, 4, 5]), &[2, 3, 4]), Err(RosterRefusal::NotLost(4)));
    assert_eq!(source(&nodes(&[1, 4]), &[2, 3]), Err(RosterRefusal::NotNamed { missing: vec![5], all: vec![2, 3, 5] }));
    assert!(matches!(source(&nodes(&[1, 4, 5]), &[2, 3, 9]), Err(RosterRefusal::NotMembers { .. })));
    let mut in_touch = nodes(&[1, 4, 5]);
    in_touch[2].node.as_mut().unwrap().has_quorum = true;
    assert_eq!(source(&in_touch, &[2, 3]), Err(RosterRefusal::HasQuorum(5)));
}

#[test]
fn a_voter_is_lost_although_its_empty_successor_has_joined() {
    let successor = Member { node_id: 2, directory_id: "new".into(), address: String::new() };
    let mut nodes = [node(1, (1, 5), (1, 6)), node(2, (1, 5), (1, 6))];
    nodes[1].node.as_mut().unwrap().directory_id = "new".into();
    nodes.iter_mut().for_each(|node| node.members.push(successor.clone()));
    assert_eq!(source(&nodes, &[2, 3, 4, 5]), Ok(1));
    assert_eq!(source(&nodes, &[3, 4, 5]), Err(RosterRefusal::NotNamed { missing: vec![2], all: vec![2, 3, 4, 5] }));
}

#[test]
fn the_source_has_the_newest_log_that_holds_all_committed_entries() {
    let voter = node(1, (1, 5), (1, 6));
    assert_eq!(source(&[voter.clone(), node(4, (1, 5), (1, 9))], &[2, 3, 5]), Ok(4));
    assert_eq!(source(&[node(4, (1, 2), (2, 3)), voter], &[2, 3, 5]), Ok(1), "a later leader has overruled term 2");
}

fn partition(isr: &[i32], elr: &[i32]) -> Partition {
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    Partition {
        replicas: brokers(&[1, 2, 3]),
        leader: Some(BrokerId(3)),
        isr: brokers(isr),
        elr: brokers(elr),
        leader_epoch: LeaderEpoch(4),
        partition_epoch: PartitionEpoch(9),
        unclean_epoch: None,
        reassignment: None,
    }
}

fn replica(broker: i32, last_epoch: i32, end: i64) -> SurvivingReplica {
    let ends = ReplicaEnds { last_epoch, end, high_watermark: 10, ..ReplicaEnds::default() };
    SurvivingReplica { broker: BrokerId(broker), ends, has_lost_page_cache: false }
}

fn outcome(partition: &Partition, min_isr: usize, replicas: &[SurvivingReplica]) -> (Verdict, Option<i32>, i64) {
    let judged = judge(partition, min_isr, 0, replicas);
    (judged.verdict(), judged.leader, judged.missing_from)
}

#[test]
fn each_kind_of_survivor_gets_its_verdict() {
    use Verdict::*;
    let (whole, one) = (partition(&[1, 2, 3], &[]), replica(1, 4, 20));
    assert_eq!(outcome(&whole, 2, &[one, replica(2, 4, 25)]), (Complete, Some(2), 0));
    assert_eq!(outcome(&whole, 3, &[one]), (Complete, Some(1), 0));
    assert_eq!(outcome(&whole, 2, &[one]), (CompleteUntilLastContact, Some(1), 0));
    assert_eq!(outcome(&partition(&[3], &[1]), 3, &[one]), (CompleteUntilLastContact, Some(1), 0));
    assert_eq!(outcome(&partition(&[2, 3], &[]), 2, &[one]), (MayBeMissing, Some(1), 20));
    assert_eq!(
        outcome(&whole, 3, &[SurvivingReplica { has_lost_page_cache: true, ..one }]),
        (MayBeMissing, Some(1), 20)
    );
    assert_eq!(outcome(&whole, 2, &[]), (Lost, None, 0));
}

#[test]
fn a_log_of_an_older_epoch_is_certain_only_below_its_high_watermark() {
    let behind = partition(&[3], &[]);
    assert_eq!(outcome(&behind, 1, &[replica(1, 3, 20)]), (Verdict::MayBeMissing, Some(1), 10));
    assert_eq!(outcome(&behind, 1, &[replica(1, 3, 20), replica(2, 4, 15)]), (Verdict::MayBeMissing, Some(2), 15));
    let after_unclean = Partition { unclean_epoch: Some(LeaderEpoch(4)), ..behind };
    assert_eq!(outcome(&after_unclean, 1, &[replica(1, 3, 20)]), (Verdict::MayBeMissing, Some(1), 0));
}

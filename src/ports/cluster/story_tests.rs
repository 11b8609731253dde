//! Tests with several nodes and real sockets: nodes form a cluster, die, and come back with their folder or a wiped
//! one.
//!
//! Each node has a runtime of its own. Killing a node drops that runtime with its sockets, as the kernel would.

use self::nodes::{Cluster, DEADLINE, SESSION, create};
use highwater_ids::*;
use highwater_metadata::intent::IntentAnswer;
use highwater_metadata::voters::request::{VoterChange, VoterError};

mod nodes;

#[test]
fn three_nodes_form_and_outlive_their_controller() {
    // A broker that is fenced for a stall would get no leaders.
    let mut cluster = Cluster::new(3, 6 * SESSION);
    for id in [3, 1, 2] {
        cluster.start(id, 1);
    }
    cluster.wait_all_unfenced(3);
    let ids: Vec<ClusterId> = (1..=3).map(|id| cluster.image(id).cluster_id).collect();
    assert!(ids.iter().all(|id| *id == ids[0]), "one cluster: {ids:?}");

    // Submit on a node that is not the controller. The topic is visible there as soon as the answer comes.
    let controller = cluster.controller();
    let other = (1..=3).find(|id| *id != controller).unwrap();
    let answer = cluster.submit(other, create("orders", 6)).unwrap();
    let IntentAnswer::Topics(results) = answer else { panic!("{answer:?}") };
    assert_eq!(results[0].as_ref().unwrap().partitions, 6);
    let image = cluster.image(other);
    let topic = image.topic_by_name("orders").expect("visible where it was asked for");
    let led = |id: i32| topic.partitions.iter().filter(|p| p.leader == Some(BrokerId(id))).count();
    assert_eq!((led(1), led(2), led(3)), (2, 2, 2));

    // Kill the controller, which leads two partitions as well.
    cluster.kill(controller);
    cluster.wait("a new controller fenced the dead one and moved its leaders", |cluster| {
        let image = cluster.image(other);
        let fenced = image.brokers.get(&BrokerId(controller)).is_some_and(|b| b.fenced);
        let moved = |p: &highwater_metadata::image::topics::Partition| {
            p.leader.is_some_and(|leader| leader.0 != controller) && !p.isr.contains(&BrokerId(controller))
        };
        fenced && image.topic_by_name("orders").unwrap().partitions.iter().all(moved)
    });
    assert!(matches!(cluster.submit(other, create("after", 1)), Ok(IntentAnswer::Topics(r)) if r[0].is_ok()));

    // The controller comes back on the same folder, with the same identity and a new epoch.
    let before = cluster.image(other).brokers[&BrokerId(controller)].epoch;
    cluster.start(controller, 1);
    cluster.wait_all_unfenced(3);
    assert!(cluster.image(other).brokers[&BrokerId(controller)].epoch > before);
    assert_eq!(cluster.nodes[&other].node.quorum.status().members.len(), 3, "no new member");
}

#[test]
fn a_wiped_controller_joins_anew_and_gets_its_vote_back() {
    let mut cluster = Cluster::new(3, SESSION);
    for id in 1..=3 {
        cluster.start(id, 1);
    }
    cluster.wait_all_unfenced(3);
    let formed = cluster.image(1).cluster_id;
    // Wipe the lowest id, which must not form a second cluster.
    cluster.kill(1);
    cluster.start(1, 2);
    cluster.wait("the new folder votes and the old one is gone", |cluster| {
        let members = cluster.nodes[&2].node.quorum.status().members;
        let ones: Vec<_> = members.iter().filter(|m| m.node.node == BrokerId(1)).collect();
        members.len() == 3 && ones.len() == 1 && ones[0].voter && ones[0].node == cluster.nodes[&1].node.me
    });
    cluster.wait_all_unfenced(3);
    assert_eq!(cluster.image(1).cluster_id, formed);
}

#[test]
fn a_dead_process_is_fenced_by_its_lost_connection_and_not_by_its_session() {
    let mut cluster = Cluster::new(3, 10 * DEADLINE);
    for id in 1..=3 {
        cluster.start(id, 1);
    }
    cluster.wait_all_unfenced(3);
    let controller = cluster.controller();
    let dead = (1..=3).find(|id| *id != controller).unwrap();
    cluster.kill(dead);
    cluster.wait("the dead broker is fenced", |cluster| cluster.image(controller).brokers[&BrokerId(dead)].fenced);
    cluster.start(dead, 1);
    cluster.wait_all_unfenced(3);
}

#[test]
fn a_broker_becomes_a_voter_and_the_controller_leaves_the_quorum() {
    let mut cluster = Cluster::new(3, SESSION);
    for id in 1..=3 {
        cluster.start(id, 1);
    }
    cluster.wait_all_unfenced(3);
    cluster.relocate(4);
    let add = |node| VoterChange::Add { node: BrokerId(node), directory: None };
    let remove = |node| VoterChange::Remove { node: BrokerId(node), directory: None, force: false };
    let other = cluster.nodes.keys().copied().find(|id| *id != cluster.controller()).unwrap();
    assert_eq!(cluster.change_voters(other, add(4)), Err(VoterError::NotAMember(BrokerId(4))));
    cluster.start(4, 1);
    cluster.wait_all_unfenced(4);
    assert_eq!(cluster.voters(4), [1, 2, 3], "a node that is no initial controller only learns");
    let outcome = cluster.change_voters(4, add(4)).unwrap();
    assert_eq!(outcome.voters.iter().map(|id| id.node.0).collect::<Vec<_>>(), [1, 2, 3, 4]);
    assert!(outcome.warning.is_some(), "four survive no more than three");
    assert!(matches!(cluster.change_voters(4, add(4)), Err(VoterError::AlreadyVotes(_))));

    // The controller removes its own vote, on request of another node. It stays as a broker, and another node leads.
    let leaving = cluster.controller();
    let asked = cluster.nodes.keys().copied().find(|id| *id != leaving).unwrap();
    let outcome = cluster.change_voters(asked, remove(leaving)).unwrap();
    assert_eq!((outcome.voters.len(), outcome.warning), (3, None));
    cluster.wait("another controller leads", |cluster| {
        cluster.nodes.iter().any(|(id, n)| *id != leaving && n.node.leadership().is_controller)
    });
    assert_ne!(cluster.controller(), leaving, "the node that left follows, as all others do");
    assert!(!cluster.voters(leaving).contains(&leaving));
    assert!(matches!(cluster.submit(leaving, create("after", 1)), Ok(IntentAnswer::Topics(r)) if r[0].is_ok()));

    // With two of the three voters dead nothing could change. With one dead, that one can be removed.
    let controller = cluster.controller();
    let dead = *cluster.voters(controller).iter().find(|id| **id != controller).unwrap();
    cluster.kill(dead);
    let alive = *cluster.voters(controller).iter().find(|id| **id != controller && **id != dead).unwrap();
    // The dead voter answered a moment ago, but does not count.
    let refused = cluster.change_voters(controller, remove(alive));
    assert_eq!(refused, Err(VoterError::WouldLoseMajority { reachable: 1, voters: 2, needed: 2 }));
    let outcome = cluster.change_voters(controller, remove(dead)).unwrap();
    assert_eq!(outcome.voters.len(), 2);
    // The removed voter still hosts a broker, so it follows the log when it is back.
    cluster.start(dead, 1);
    cluster.wait_all_unfenced(4);
    assert_eq!(cluster.voters(dead).len(), 2);
}

#[test]
fn a_member_that_moved_is_followed() {
    let mut cluster = Cluster::new(3, SESSION);
    for id in 1..=3 {
        cluster.start(id, 1);
    }
    cluster.wait_all_unfenced(3);
    let moving = cluster.nodes.keys().copied().find(|id| *id != cluster.controller()).unwrap();
    cluster.kill(moving);
    cluster.relocate(moving);
    cluster.start(moving, 1);
    let address = cluster.address(moving);
    cluster.wait("its new address is a part of the metadata everywhere", |cluster| {
        cluster.nodes.values().all(|n| {
            let members = n.node.quorum.status().members;
            members.len() == 3 && members.iter().any(|m| m.node.node.0 == moving && m.address == address)
        })
    });
    cluster.wait_all_unfenced(3);
    // Commands that are committed from now on reach the node at its new address.
    assert!(matches!(cluster.submit(moving, create("after", 1)), Ok(IntentAnswer::Topics(r)) if r[0].is_ok()));
    assert_eq!(cluster.voters(moving), [1, 2, 3]);
}

#[test]
fn voters_that_all_moved_or_swapped_their_addresses_find_each_other() {
    let mut cluster = Cluster::new(3, SESSION);
    for numbers in [[1, 2, 3], [51, 52, 53], [52, 53, 51]] {
        cluster.list_at(numbers);
        (1..=3).for_each(|id| cluster.start(id, 1));
        cluster.wait_all_unfenced(3);
        cluster.wait("all nodes have the new addresses", |cluster| {
            let mut members = cluster.nodes.values().flat_map(|running| running.node.quorum.status().members);
            members.all(|member| member.address == cluster.address(member.node.node.0))
        });
        assert_eq!(cluster.voters(1), [1, 2, 3]);
        (1..=3).for_each(|id| cluster.kill(id));
    }
}

#[test]
fn a_forced_removal_waits_for_its_majority_and_ends_when_that_is_there() {
    let mut cluster = Cluster::new(3, SESSION);
    for id in 1..=3 {
        cluster.start(id, 1);
    }
    cluster.wait_all_unfenced(3);
    let controller = cluster.controller();
    let [dead, leaving] = [1, 2, 3].into_iter().filter(|id| *id != controller).collect::<Vec<_>>()[..] else {
        panic!()
    };
    cluster.kill(dead);
    cluster.wait("the dead broker is fenced", |cluster| cluster.image(controller).brokers[&BrokerId(dead)].fenced);
    let remove = VoterChange::Remove { node: BrokerId(leaving), directory: None, force: true };
    // Ask the controller itself, because another node waits only a second longer than the change does.
    assert_eq!(cluster.change_voters(controller, remove), Err(VoterError::Unknown), "two of the new two must agree");
    assert!(cluster.nodes[&controller].node.quorum.status().half_way.is_some());
    cluster.start(dead, 1);
    cluster.wait("the change is made, whoever leads by now", |cluster| {
        cluster.nodes.keys().all(|id| {
            let status = cluster.nodes[id].node.quorum.status();
            status.half_way.is_none() && cluster.voters(*id).len() == 2 && !cluster.voters(*id).contains(&leaving)
        })
    });
    cluster.wait_all_unfenced(3);
}

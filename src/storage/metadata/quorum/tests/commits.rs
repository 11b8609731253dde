//! Commits, restarts and failures of a quorum whose members stay the same.

use super::*;

#[tokio::test]
async fn three_elect_commit_and_survive_a_killed_leader() {
    let mut cluster = Cluster::formed(3).await;
    let mut updates = cluster.node(2).subscribe();
    let index = cluster.commit("before").await;
    cluster.all_applied(index).await;
    loop {
        let update = tokio::time::timeout(SHORT, updates.recv()).await.unwrap().unwrap();
        if update.events.iter().any(|e| matches!(&e.event, Event::FeatureFinalized { name, .. } if name == "before")) {
            break;
        }
    }
    let hashes: BTreeSet<u64> = (1..=3).map(|n| cluster.node(n).image().hash()).collect();
    assert_eq!(hashes.len(), 1, "the same image everywhere");

    let first = cluster.controller().await;
    let other = (1..=3).find(|n| *n != first).unwrap();
    let refused = cluster.node(other).propose(feature("x"), SHORT).await;
    assert!(matches!(refused, Err(ProposeError::NotController(Some(leader))) if leader == RaftNodeId::from(first)));

    cluster.kill(first);
    let after = cluster.commit("after").await;
    cluster.all_applied(after).await;
    assert_ne!(cluster.controller().await, first);
    let events = cluster.node(other).events_since(RaftIndex(0)).unwrap();
    let controllers = events.iter().filter(|e| matches!(e.event, Event::ControllerElected { controller: Some(_), .. }));
    assert!(controllers.count() >= 2, "both controllers are in the history");

    // The killed node comes back from its disk and catches up.
    cluster.start(first);
    let last = cluster.commit("last").await;
    cluster.all_applied(last).await;
    assert_eq!(cluster.node(first).image().features.len(), 3);
    // The leader hears a moment later that the node holds the log.
    tokio::time::timeout(SHORT, async {
        loop {
            let status = cluster.node(cluster.controller().await).status();
            if status.members.iter().filter(|m| m.voter && m.matched.is_some()).count() == 3 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("the leader hears how far all three voters are");
}

#[tokio::test]
async fn without_a_majority_the_outcome_is_unknown() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.controller().await;
    (1..=3).filter(|n| *n != leader).for_each(|n| cluster.kill(n));
    let timeout = Duration::from_millis(300);
    let outcome = cluster.node(leader).propose(feature("lonely"), timeout).await;
    assert!(matches!(outcome, Err(ProposeError::Unknown(t)) if t == timeout), "{outcome:?}");
    assert!(!cluster.node(leader).await_applied(RaftIndex(1_000), Duration::from_millis(10)).await);
}

#[tokio::test]
async fn a_leader_restarted_alone_does_not_lead() {
    let mut cluster = Cluster::formed(3).await;
    let index = cluster.commit("before").await;
    cluster.all_applied(index).await;
    let leader = cluster.controller().await;
    assert!(cluster.node(leader).quorum_ack_age().is_some() && cluster.node(leader).disconnection_hint().is_none());
    (1..=3).filter(|n| *n != leader).for_each(|n| cluster.kill(n));
    // The entry is in the leader's log, and the leader cannot rule out that it is committed.
    let outcome = cluster.node(leader).propose(feature("lonely"), Duration::from_millis(100)).await;
    assert!(matches!(outcome, Err(ProposeError::Unknown(_))), "{outcome:?}");
    let term = cluster.node(leader).status().leadership.term;
    cluster.kill(leader);
    cluster.start(leader);
    let node = cluster.node(leader);
    let (state, vote) = node.core.raft.with_raft_state(|now| (now.server_state, *now.vote_ref())).await.unwrap();
    assert!(!state.is_leader() && !node.leadership().borrow().is_controller);
    assert_eq!(vote.leader_id.term, term, "it must not depose a successor");
    assert_eq!(node.quorum_ack_age(), None, "nobody has answered it");
    assert!(node.disconnection_hint().is_some(), "it is not ready");

    (1..=3).filter(|n| *n != leader).for_each(|n| cluster.start(n));
    let index = cluster.commit("after").await;
    cluster.all_applied(index).await;
    for n in 1..=3 {
        assert_eq!(cluster.node(n).disconnection_hint(), None);
    }
}

#[tokio::test]
async fn a_follower_that_was_away_tells_when_the_others_applied_what_it_missed() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.controller().await;
    let away = (1..=3).find(|n| *n != leader).unwrap();
    cluster.kill(away);
    cluster.commit("missed").await;
    let missed = cluster.times_of_features(leader);
    // Wait for a later millisecond before the follower comes back.
    while missed.iter().any(|(_, at_ms)| *at_ms == Some(clock::wall_ms())) {
        tokio::task::yield_now().await;
    }
    cluster.start(away);
    let index = cluster.commit("after").await;
    cluster.all_applied(index).await;
    assert_eq!(cluster.times_of_features(away)[..1], missed[..], "the times of the leader, which was there");
}

#[tokio::test]
async fn one_node_restarts_from_its_disk_and_its_snapshot() {
    let mut cluster = Cluster::formed(1).await;
    for n in 0..5 {
        cluster.commit(&format!("f{n}")).await;
    }
    let before = cluster.node(1).image();
    let times = cluster.times_of_features(1);
    assert!(times.len() == 5 && times.iter().all(|(_, at_ms)| at_ms.is_some()), "{times:?}");
    cluster.times_are_kept(1, before.index).await;
    cluster.kill(1);
    cluster.start(1);
    cluster.controller().await;
    assert_eq!(cluster.node(1).image().features, before.features, "from the log alone");
    assert_eq!(cluster.times_of_features(1), times, "an event keeps the time at which it happened");

    cluster.node(1).snapshot_now().await.unwrap();
    let deadline = clock::now() + PATIENCE;
    while cluster.node(1).status().snapshot == RaftIndex(0) {
        assert!(clock::now() < deadline, "no snapshot");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    cluster.commit("on top").await;
    cluster.kill(1);
    cluster.start(1);
    cluster.controller().await;
    assert_eq!(cluster.node(1).image().features.len(), 6);
    assert_eq!(cluster.node(1).lineage(), Some(cluster_id().into()));
    assert!(cluster.node(1).is_initialized().await.unwrap());
    let again = cluster.node(1).initialize(cluster_id(), cluster.members(1..=1)).await;
    assert!(matches!(again, Err(MembershipError::AlreadyFormed)));
}

#[tokio::test]
async fn a_command_above_the_bound_is_refused_and_a_large_one_travels() {
    let cluster = Cluster::formed(3).await;
    let leader = cluster.controller().await;
    let refused = cluster.node(leader).propose(large(COMMAND_BYTES_MAX), SHORT).await;
    assert!(matches!(refused, Err(ProposeError::TooLarge { bound: COMMAND_BYTES_MAX, .. })));
    let mut index = RaftIndex(0);
    for _ in 0..12 {
        index = cluster.node(leader).propose(large(COMMAND_BYTES_MAX - 100), PATIENCE).await.unwrap().0;
    }
    cluster.all_applied(index).await;
}

#[tokio::test]
async fn a_node_far_behind_is_brought_up_by_a_snapshot() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.controller().await;
    let behind = (1..=3).find(|n| *n != leader).unwrap();
    for n in 0..20 {
        cluster.commit(&format!("{n}-{}", "y".repeat(100_000))).await;
    }
    // The node is wiped and joins under a new identity. It needs the whole state, and the log no longer has it.
    cluster.kill(behind);
    cluster.node(leader).snapshot_now().await.unwrap();
    let deadline = clock::now() + PATIENCE;
    while cluster.node(leader).status().snapshot < RaftIndex(20) {
        assert!(clock::now() < deadline, "no snapshot");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let upto = cluster.node(leader).status().snapshot;
    cluster.node(leader).core.raft.trigger().purge_log(upto.0).await.unwrap();
    cluster.folders[behind as usize - 1] = tempfile::tempdir().unwrap();
    let (old, new) = (RaftNodeId::from(behind), RaftNodeId::from(9));
    let at = behind as usize - 1;
    let dir = cluster.folders[at].path().join("metadata");
    cluster.nodes.insert(9, Node::start(new, dir, cluster.addresses[at], healthy(), cluster.silence));
    cluster.node(leader).add_learner(new, cluster.address(behind)).await.unwrap();
    let index = cluster.commit("after").await;
    cluster.all_applied(index).await;
    assert_eq!(cluster.node(9).image().hash(), cluster.node(leader).image().hash());
    assert!(cluster.node(9).events_since(RaftIndex(0)).is_err(), "it was brought up by a snapshot");
    let deadline = clock::now() + PATIENCE;
    while let Err(e) = cluster.node(leader).replace_voter(old, new).await {
        assert!(matches!(e, MembershipError::NotCaughtUp { .. }) && clock::now() < deadline, "{e}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_follower_whose_disk_hangs_holds_back_no_purge() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.controller().await;
    let (hung, disk) = ((1..=3).find(|n| *n != leader).unwrap(), Arc::new(tokio::sync::Mutex::new(())));
    let its_disk = disk.clone();
    cluster.kill(hung);
    cluster.start_on(hung, Box::new(move |file| (its_disk.blocking_lock(), file.sync_data()).1));
    cluster.all_applied(cluster.commit("before").await).await;
    let hang = disk.lock().await;
    cluster.commit("under way").await;
    let upto = cluster.commit("not sent").await;
    let raft = &cluster.node(leader).core.raft;
    cluster.node(leader).snapshot_now().await.unwrap();
    raft.wait(Some(PATIENCE)).metrics(|now| now.snapshot.is_some_and(|id| id.index >= upto.0), "").await.unwrap();
    raft.trigger().purge_log(upto.0).await.unwrap();
    raft.wait(Some(PATIENCE)).metrics(|now| now.purged.is_some_and(|id| id.index == upto.0), "").await.unwrap();
    drop(hang);
    cluster.all_applied(cluster.commit("after").await).await;
}

#[tokio::test]
async fn flushes_slower_than_a_heartbeat_still_make_progress() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.controller().await;
    let behind = (1..=3).find(|n| *n != leader).unwrap();
    cluster.kill(behind);
    let mut index = RaftIndex(0);
    for _ in 0..12 {
        index = cluster.node(leader).propose(large(COMMAND_BYTES_MAX - 100), PATIENCE).await.unwrap().0;
    }
    // This node has 3 MiB to fetch, and a disk that answers too late each time.
    cluster.start_on(behind, slow(Duration::from_millis(60)));
    assert!(cluster.node(behind).await_applied(index, PATIENCE).await, "the backlog of 3 MiB was not taken in");

    // Now make all of them that slow, one after another.
    for n in 1..=3 {
        cluster.kill(n);
        cluster.start_on(n, slow(Duration::from_millis(60)));
        let index = cluster.commit(&format!("slow {n}")).await;
        cluster.all_applied(index).await;
    }
}

#[tokio::test]
async fn a_failed_flush_is_fatal_and_is_not_tried_again() {
    let mut cluster = Cluster::formed(1).await;
    cluster.kill(1);
    let broken = Arc::new(AtomicBool::new(false));
    let flushes_after = Arc::new(AtomicU32::new(0));
    let (switch, count) = (broken.clone(), flushes_after.clone());
    cluster.start_on(
        1,
        Box::new(move |file| {
            if switch.load(Ordering::SeqCst) {
                count.fetch_add(1, Ordering::SeqCst);
                return Err(io::Error::other("the disk is gone"));
            }
            file.sync_data()
        }),
    );
    cluster.commit("on a good disk").await;
    broken.store(true, Ordering::SeqCst);
    let lost = cluster.node(1).propose(feature("lost"), SHORT).await;
    assert!(matches!(lost, Err(ProposeError::Fatal(_))), "{lost:?}");
    let why = tokio::time::timeout(SHORT, cluster.node(1).fatal()).await.expect("the core died");
    assert!(why.contains("the disk is gone"), "{why}");
    assert_eq!(flushes_after.load(Ordering::SeqCst), 1);
    let mut leadership = cluster.node(1).leadership();
    tokio::time::timeout(SHORT, leadership.wait_for(|now| !now.is_controller)).await.unwrap().unwrap();

    // The disk works again, but it may have lost writes. So the node must refuse to vote with this data, at the first
    // start and at later ones.
    cluster.kill(1);
    for _ in 0..2 {
        let dir = cluster.folders[0].path().join("metadata");
        let free_space = FreeSpace::of(&dir);
        let config = QuorumConfig {
            dir,
            me: RaftNodeId::from(1),
            cluster_id: None,
            free_space,
            connector: Default::default(),
            listed: vec![],
        };
        let refused = Quorum::start(config).await.map(drop).unwrap_err();
        assert!(matches!(&refused, StartError::Lossy { node: BrokerId(1), .. }), "{refused}");
        let told = refused.to_string();
        assert!(told.contains("the disk is gone") && told.contains("`highwater quorum replace 1`"), "{told}");
    }
}

#[tokio::test]
async fn calls_of_another_cluster_or_for_another_folder_are_refused() {
    use highwater_proto::raft::RaftMessage;
    use highwater_proto::raft::raft_client::RaftClient;
    let cluster = Cluster::formed(1).await;
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(1))).await.unwrap();
    let mine = RaftNodeId::from(1).directory.to_string();
    let mut vote = async |cluster_id: &str, directory: &str| {
        let message = RaftMessage {
            cluster_id: cluster_id.into(),
            target_directory_id: directory.into(),
            payload: vec![9, 9, 9],
            ..RaftMessage::default()
        };
        client.vote(message).await.unwrap_err().code()
    };
    let right = cluster_id().to_string();
    let other = ClusterId(uuid::Uuid::from_u128(5)).to_string();
    assert_eq!(vote(&other, &mine).await, tonic::Code::FailedPrecondition);
    assert_eq!(vote("", &mine).await, tonic::Code::FailedPrecondition);
    assert_eq!(vote(&right, &other).await, tonic::Code::FailedPrecondition);
    assert_eq!(vote(&right, &mine).await, tonic::Code::InvalidArgument, "let in, but the payload is no message");
}

#[tokio::test]
async fn a_failed_raft_core_is_reported_and_a_stopped_one_is_not() {
    let cluster = Cluster::formed(1).await;
    let quorum = cluster.node(1).clone();
    let fatal = tokio::spawn({
        let quorum = quorum.clone();
        async move { quorum.fatal().await }
    });
    quorum.shutdown().await;
    assert!(matches!(quorum.propose(feature("x"), SHORT).await, Err(ProposeError::Fatal(_))));
    assert!(
        tokio::time::timeout(Duration::from_millis(100), fatal).await.is_err(),
        "a requested stop is not reported as a failure"
    );
    drop(cluster);

    let mut cluster = Cluster::formed(1).await;
    let quorum = cluster.node(1).clone();
    cluster.nodes.get_mut(&1).unwrap().kill();
    tokio::time::timeout(SHORT, quorum.fatal()).await.expect("the core died with its runtime");
}

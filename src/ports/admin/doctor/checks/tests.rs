//! Breaks one thing at a time in the facts of a healthy cluster, and looks at the findings.

use super::examine;
use crate::doctor::facts::{Examined, Facts, NodeState};
use highwater_ids::*;
use highwater_metadata::command::{BrokerRegistration, Endpoint};
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::image::topics::{Partition, Topic};
use highwater_metadata::quorum::status::{QuorumMember, QuorumStatus};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::report::QuorumReport;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{
    CertificateFacts, DirectoryFacts, HangingTransaction, LogFolderState, NodeFacts, Severity, SlowFollower, StallKind,
    StalledGroup,
};
use std::sync::Arc;
use std::time::Duration;

const DAY_MS: i64 = 86_400_000;

/// Returns three voters on three machines, with a topic of 30 partitions.
fn healthy() -> Facts {
    let mut facts = Facts { me: 1, ..Facts::default() };
    (1..=3).for_each(|id| add_broker(&mut facts, id));
    let partition = |number: i32| {
        let replicas: Vec<BrokerId> = (0..3).map(|place| BrokerId((number + place) % 3 + 1)).collect();
        Partition {
            leader: Some(replicas[0]),
            isr: replicas.clone(),
            replicas,
            elr: Vec::new(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            unclean_epoch: None,
            reassignment: None,
        }
    };
    let topic = Topic { id: TopicId::default(), name: "orders".into(), partitions: (0..30).map(partition).collect() };
    image(&mut facts).topics.insert(topic.id, Arc::new(topic));
    for id in (1..=3).map(BrokerId) {
        let hosted = (0..30).map(|number| TopicPartition::new(TopicId::default(), number));
        image(&mut facts).replicas_on.insert(id, hosted.collect());
    }
    let voter = |id: u64| QuorumMember {
        node: RaftNodeId::from(id),
        address: format!("host-{id}:9093"),
        voter: true,
        heard: Some(Duration::ZERO),
        ..QuorumMember::default()
    };
    facts.members = (1..=3).map(voter).collect();
    let status = QuorumStatus { members: facts.members.clone(), ..QuorumStatus::default() };
    facts.report = Some(QuorumReport::of(RaftNodeId::from(1), &status, 0));
    facts
}

fn add_broker(facts: &mut Facts, id: i32) {
    let endpoint = Endpoint { listener: "plain".into(), host: format!("host-{id}"), port: 9092 };
    let registration = BrokerRegistration {
        broker: BrokerId(id),
        directory: DirectoryId::default(),
        incarnation: IncarnationId::default(),
        boot_id: String::new(),
        clean_stop: true,
        data_lost: false,
        kafka_endpoints: vec![endpoint.clone()],
        replica_endpoint: endpoint.clone(),
        cluster_endpoint: endpoint.clone(),
        admin_endpoint: endpoint,
        rack: None,
        version: "0.5.0".into(),
    };
    let broker = Broker { registration, epoch: BrokerEpoch(1), fenced: false, shutting_down: false, draining: false };
    image(facts).brokers.insert(BrokerId(id), broker);
    let directory = DirectoryFacts { holds_logs: true, total_bytes: 1_000, free_bytes: 500, ..Default::default() };
    let node = NodeFacts {
        node: id,
        version: "0.5.0".into(),
        machine_id: id.to_string(),
        listeners: vec![Default::default()],
        directories: vec![directory],
        open_files_max: Some(100_000),
        certificates: vec![CertificateFacts { expires_at_ms: 100 * DAY_MS, ..Default::default() }; 2],
        ..NodeFacts::default()
    };
    facts.nodes.insert(BrokerId(id), NodeState::Examined(Box::new(Examined { facts: node, ..Examined::default() })));
}

fn image(facts: &mut Facts) -> &mut Image {
    Arc::make_mut(&mut facts.image)
}

fn broker(facts: &mut Facts, id: i32) -> &mut Broker {
    image(facts).brokers.get_mut(&BrokerId(id)).unwrap()
}

fn first_partition(facts: &mut Facts) -> &mut Partition {
    &mut Arc::make_mut(image(facts).topics.get_mut(&TopicId::default()).unwrap()).partitions[0]
}

fn examined(facts: &mut Facts, id: i32) -> &mut Examined {
    let Some(NodeState::Examined(examined)) = facts.nodes.get_mut(&BrokerId(id)) else { panic!("node {id} is silent") };
    examined
}

fn node(facts: &mut Facts) -> &mut NodeFacts {
    &mut examined(facts, 2).facts
}

/// Asserts the findings after `change`, each by its check, its severity and a part of its problem or command.
#[track_caller]
fn assert_finds(change: impl FnOnce(&mut Facts), expected: &[(&str, Severity, &str)]) {
    let mut facts = healthy();
    change(&mut facts);
    let findings = examine(&facts).findings;
    assert_eq!(findings.len(), expected.len(), "{findings:#?}");
    for (found, (check, severity, text)) in findings.iter().zip(expected) {
        assert_eq!((found.check.as_str(), found.severity()), (*check, *severity), "{found:#?}");
        assert!(found.problem.contains(text) || found.command == *text, "{found:#?}");
        assert!(!found.consequence.is_empty() && !found.remedy.is_empty(), "{found:#?}");
    }
}

#[test]
fn a_healthy_cluster_has_no_finding_and_the_manual_names_every_check() {
    assert_finds(|_| {}, &[]);
    for check in examine(&healthy()).checks {
        assert!(include_str!("../../../../../docs/operate/doctor.md").contains(&format!("| `{check}` |")), "{check}");
    }
}

#[test]
fn dead_voters_are_a_warning_until_the_majority_is_gone() {
    let one_dead = |facts: &mut Facts| {
        broker(facts, 3).fenced = true;
        facts.nodes.insert(BrokerId(3), NodeState::Fenced);
        facts.report.as_mut().unwrap().members[2].last_fetch_ms = Some(-900);
    };
    assert_finds(one_dead, &[("quorum", Warning, "lacks voter 3"), ("nodes", Warning, "Broker 3 is fenced")]);
    let two_dead = |facts: &mut Facts| {
        one_dead(facts);
        facts.nodes.insert(BrokerId(2), NodeState::Silent { reason: "refused".into() });
        facts.report = None;
    };
    let nodes = [("nodes", Warning, "Node 2 could not be examined: refused"), ("nodes", Warning, "Broker 3")];
    assert_finds(two_dead, &[("quorum", Critical, "without nodes 2 and 3"), nodes[0], nodes[1]]);
    assert_finds(|facts| facts.stale_ms = Some(5_000), &[("quorum", Critical, "although 3 of 3")]);
    let mixed = |facts: &mut Facts| node(facts).version = "0.6.0".into();
    assert_finds(mixed, &[("versions", Warning, "and 0.6.0 on node ")]);
}

#[test]
fn an_open_upgrade_and_the_steps_of_a_recovery_are_found() {
    let upgraded = |facts: &mut Facts| {
        for state in facts.nodes.values_mut() {
            if let NodeState::Examined(examined) = state {
                examined.facts.version = env!("CARGO_PKG_VERSION").into();
            }
        }
    };
    assert_finds(upgraded, &[("versions", Note, "not finalized")]);
    assert_finds(|facts| facts.is_recovering = true, &[("quorum", Critical, "takes part in a recovery")]);
    let recovered = |facts: &mut Facts| Arc::make_mut(&mut image(facts).recoveries).awaited_voters = vec![4, 5];
    assert_finds(recovered, &[("quorum", Warning, "waits for voters 4 and 5")]);
}

#[test]
fn addresses_that_cannot_work_are_found() {
    let host = |facts: &mut Facts, id, host: &str| broker(facts, id).registration.kafka_endpoints[0].host = host.into();
    assert_finds(|facts| host(facts, 2, "::1"), &[("addresses", Critical, "loopback address on broker 2")]);
    assert_finds(|facts| host(facts, 2, "HOST-1"), &[("addresses", Critical, "same address on brokers 1 and 2")]);
    let second = |facts: &mut Facts, id| {
        let endpoint = Endpoint { listener: "probe".into(), host: "localhost".into(), port: 9099 };
        broker(facts, id).registration.kafka_endpoints.push(endpoint);
    };
    assert_finds(|facts| (1..=3).for_each(|id| second(facts, id)), &[("addresses", Note, "loopback")]);
    let lacking = [("addresses", Warning, "missing on brokers 2 and 3"), ("addresses", Note, "loopback")];
    assert_finds(|facts| second(facts, 1), &lacking);
}

#[test]
fn the_odd_clock_is_named_and_a_slow_response_is_no_skew() {
    let others_ahead = |facts: &mut Facts| (2..=3).for_each(|id| examined(facts, id).clock_offset_ms = 5_000);
    assert_finds(others_ahead, &[("clocks", Warning, "node 1 is 5 seconds behind")]);
    let slow = |facts: &mut Facts| {
        let slow = examined(facts, 2);
        (slow.clock_offset_ms, slow.clock_error_ms) = (1_400, 1_400);
    };
    assert_finds(slow, &[]);
}

#[test]
fn troubles_of_a_machine_are_found_once() {
    assert_finds(|facts| node(facts).directories[0].free_bytes = 40, &[("disks", Warning, "on node 2")]);
    let full = |facts: &mut Facts| node(facts).directories[0].set_state(LogFolderState::Full);
    assert_finds(full, &[("disks", Critical, "of node 2 is full")]);
    assert_finds(|facts| node(facts).directories[0].is_volatile = true, &[("file-systems", Warning, "of node 2")]);
    assert_finds(|facts| node(facts).open_files_max = Some(1_024), &[("open-files", Warning, "1024 on node 2")]);
    assert_finds(|facts| node(facts).open_files = Some(95_000), &[("open-files", Critical, "95000")]);
    let expiring =
        |facts: &mut Facts| node(facts).certificates.iter_mut().for_each(|one| one.expires_at_ms = 5 * DAY_MS);
    assert_finds(expiring, &[("certificates", Warning, "expires in 5 days")]);
    let laptop = |facts: &mut Facts| {
        facts.members.iter_mut().for_each(|member| member.address = "127.0.0.1:9093".into());
        node(facts).directories[0].is_volatile = true;
        node(facts).open_files_max = Some(1_024);
    };
    assert_finds(laptop, &[("file-systems", Note, "of node 2"), ("open-files", Note, "1024")]);
}

#[test]
fn replicas_are_judged_by_what_clients_can_still_do() {
    let in_sync = |count| move |facts: &mut Facts| first_partition(facts).isr.truncate(count);
    assert_finds(in_sync(2), &[("replicas", Warning, "on broker 3 are out of sync: orders-0")]);
    assert_finds(in_sync(1), &[("replicas", Critical, "min.insync.replicas: orders-0")]);
    assert_finds(|facts| first_partition(facts).leader = None, &[("replicas", Critical, "No leader: orders-0")]);
}

#[test]
fn an_empty_broker_is_an_imbalance_unless_it_is_drained_or_alone_in_its_rack() {
    let uneven = [("balance", Warning, "highwater balance plan"), ("balance", Note, "Leaders")];
    assert_finds(|facts| add_broker(facts, 4), &uneven);
    let fourth = |change: fn(&mut Broker)| {
        move |facts: &mut Facts| {
            add_broker(facts, 4);
            change(broker(facts, 4));
        }
    };
    assert_finds(fourth(|broker| broker.draining = true), &[("nodes", Note, "highwater broker undrain 4")]);
    assert_finds(fourth(|broker| broker.registration.rack = Some("b".into())), &[]);
    assert_finds(|facts| node(facts).replica_bytes = 2 << 30, &[("balance", Note, "broker 2 has 2.0 GiB")]);
}

#[test]
fn commands_quote_the_names_of_clients_and_findings_are_bounded() {
    let stuck = StalledGroup {
        name: "-a;b".into(),
        kind: StallKind::NotCommitting.into(),
        for_ms: 400_000,
        ..Default::default()
    };
    let command = "highwater group describe -- '-a;b'";
    assert_finds(|facts| node(facts).stalled_groups = vec![stuck], &[("groups", Warning, command)]);
    let hanging = HangingTransaction { topic: "orders".into(), partition: 1, start_offset: 7, ..Default::default() };
    let mut expected =
        vec![("transactions", Critical, "highwater txn abort --topic orders --partition 1 --start-offset 7"); 10];
    expected.push(("transactions", Critical, "40 more findings"));
    assert_finds(|facts| node(facts).hanging = vec![hanging; 50], &expected);
}

#[test]
fn a_disk_that_refuses_records_is_critical_unless_other_replicas_stand_in() {
    let refuse = |facts: &mut Facts, id, leaders| {
        let directory = &mut examined(facts, id).facts.directories[0];
        directory.set_state(LogFolderState::Online);
        (directory.canary_failure, directory.refusing_leaders) = ("quota".into(), Some(leaders));
    };
    assert_finds(|facts| refuse(facts, 2, 0), &[("canary", Warning, "of node 2: quota")]);
    assert_finds(|facts| refuse(facts, 2, 1), &[("canary", Critical, "quota")]);
    assert_finds(|facts| (2..=3).for_each(|id| refuse(facts, id, 0)), &[("canary", Critical, "quota"); 2]);
}

#[test]
fn missing_facts_never_make_a_healthy_verdict() {
    let verdict = |change: fn(&mut Facts)| {
        let mut facts = healthy();
        change(&mut facts);
        let response = examine(&facts);
        (response.verdict().name(), response.incomplete_checks.contains(&"replicas".to_string()))
    };
    assert_eq!(verdict(|_| {}), ("healthy", false));
    assert_eq!(verdict(|facts| drop(facts.nodes.insert(BrokerId(3), NodeState::Fenced))), ("degraded", false));
    assert_eq!(verdict(|facts| facts.report.as_mut().unwrap().committed = RaftIndex(9)), ("unknown", true));
    assert_eq!(verdict(|facts| facts.report = None), ("degraded", true));
    assert_eq!(verdict(|facts| facts.stale_ms = Some(1)), ("critical", true));
    assert_eq!(
        verdict(|facts| (facts.stale_ms, facts.unsettled) = (Some(1), Some("starting".into()))),
        ("unknown", true)
    );
}

#[test]
fn replicas_and_voters_that_share_a_rack_without_need_are_found() {
    let racks = |names: &'static str| {
        move |facts: &mut Facts| {
            add_broker(facts, 4);
            (1..).zip(names.chars()).for_each(|(id, rack)| broker(facts, id).registration.rack = Some(rack.into()));
        }
    };
    assert_finds(racks("abcd"), &[]);
    assert_finds(racks("aaab"), &[("racks", Warning, "in one rack for 30 partitions")]);
    assert_finds(racks("aabc"), &[("racks", Warning, "share a rack"), ("racks", Warning, "voters is in the rack 'a'")]);
}

#[test]
fn a_broker_that_cannot_serve_its_leaderships_is_critical() {
    let deaf = |facts: &mut Facts| facts.report.as_mut().unwrap().members[1].last_fetch_ms = Some(-20_000);
    assert_finds(deaf, &[("nodes", Critical, "Broker 2 serves clients, but"), ("quorum", Warning, "voter 2")]);
    let unopened = |facts: &mut Facts| (node(facts).unopened_logs, node(facts).has_unopened_leader) = (1, true);
    assert_finds(unopened, &[("canary", Critical, "cannot open 1 log")]);
}

#[test]
fn a_node_without_a_quorum_gives_no_advice_on_balance_and_has_no_listener_dialled() {
    for (stale_ms, is_judged) in [(None, true), (Some(5_000), false)] {
        let mut facts = Facts { stale_ms, ..healthy() };
        add_broker(&mut facts, 4);
        let response = examine(&facts);
        assert_eq!(response.findings.iter().any(|found| found.check == "balance"), is_judged);
        assert_eq!(response.incomplete_checks.iter().all(|check| check != "balance"), is_judged);
        assert_eq!(!response.listeners.is_empty(), is_judged);
    }
}

#[test]
fn a_broker_without_facts_is_not_sound() {
    let silent = NodeState::Silent { reason: "its disks did not respond".into() };
    for state in [Some(silent), Some(NodeState::Fenced), Some(NodeState::Blocked), None] {
        let mut facts = healthy();
        facts.nodes.remove(&BrokerId(2));
        facts.nodes.extend(state.map(|state| (BrokerId(2), state)));
        assert_eq!(examine(&facts).sound_brokers, [1, 3]);
    }
}

#[test]
fn a_broker_with_one_good_disk_does_not_refuse_wholly() {
    let mut facts = healthy();
    let good = DirectoryFacts { holds_logs: true, ..node(&mut facts).directories[0].clone() };
    node(&mut facts).directories = vec![DirectoryFacts { canary_failure: "no space".into(), ..good.clone() }];
    let refusing = |facts: &Facts| (examine(facts).refusing_brokers, examine(facts).wholly_refusing_brokers);
    assert_eq!(refusing(&facts), (vec![2], vec![2]));
    node(&mut facts).directories.push(good);
    assert_eq!(refusing(&facts), (vec![2], vec![]));
}

#[test]
fn a_full_disk_is_sound_and_does_not_hide_a_hanging_one() {
    let mut facts = healthy();
    let hanging = DirectoryFacts { canary_ms: Some(5_000), ..node(&mut facts).directories[0].clone() };
    node(&mut facts).directories[0].set_state(LogFolderState::Full);
    assert_eq!(examine(&facts).sound_brokers, [1, 2, 3]);
    node(&mut facts).directories.push(hanging);
    assert_eq!(examine(&facts).sound_brokers, [1, 3]);
}

#[test]
fn memory_findings_name_the_share_and_the_client() {
    use highwater_proto::admin::{ClientMemory, MemoryFacts, MemoryShare};
    let (name, content) = ("groups".to_string(), "groups".to_string());
    let share =
        MemoryShare { name, content, is_table: true, used_bytes: 500, limit_bytes: 1_000, ..Default::default() };
    let calm = MemoryFacts {
        node: 2,
        limit_bytes: 10_000,
        used_bytes: Some(5_000),
        shares: vec![share],
        most_starting_clients: vec![ClientMemory { client_id: "cron".into(), starts: 7, ..Default::default() }],
        ..MemoryFacts::default()
    };
    let with = |facts: &mut Facts, change: fn(&mut MemoryFacts)| change(node(facts).memory.insert(calm.clone()));
    assert_finds(|facts| with(facts, |_| ()), &[]);
    assert_finds(|facts| with(facts, |it| it.shares[0].used_bytes = 950), &[("memory", Note, "for groups")]);
    assert_finds(|facts| with(facts, |it| it.used_bytes = Some(9_500)), &[("memory", Critical, "Node 2 uses")]);
    let unequal = |facts: &mut Facts| {
        with(facts, |_| ());
        examined(facts, 1).facts.memory = Some(MemoryFacts { node: 1, limit_bytes: 20_000, ..calm.clone() });
    };
    assert_finds(unequal, &[("memory", Note, "and node 1 has")]);
    let refusing = |facts: &mut Facts| {
        with(facts, |it| it.shares[0].has_refused = true);
        assert!(super::memory::memory(facts)[0].remedy.contains("\"cron\""));
        node(facts).has_crashed_near_memory_limit = true;
    };
    assert_finds(refusing, &[("memory", Warning, "crashed"), ("memory", Warning, "for groups")]);
}

#[test]
fn a_failing_bucket_is_critical_if_an_elected_replica_waits_for_it() {
    let outage = |facts: &mut Facts| {
        node(facts).tier_problem = "orders-0 waits for the store".into();
        node(facts).has_tier_outage = true;
    };
    assert_finds(outage, &[("tiered-storage", Critical, "orders-0")]);
    assert_finds(|facts| node(facts).tier_problem = "it is down".into(), &[("tiered-storage", Warning, "node 2")]);
}

#[test]
fn refused_clients_are_named_by_cause_and_their_text_stays_on_its_line() {
    let refused = |address: &str, cause: &str, age_ms| highwater_proto::admin::RefusedClient {
        address: address.into(),
        cause: cause.into(),
        count: 2,
        age_ms,
        client_id: "a\nb".into(),
        request: "Produce v2".into(),
        reason: "it is old".into(),
        ..Default::default()
    };
    let refuse = |facts: &mut Facts| {
        node(facts).refused_clients = vec![refused("10.0.0.1", "unsupported", 9), refused("::1", "login", 1)];
        examined(facts, 3).facts.refused_clients =
            ["10.0.0.2", "10.0.0.1"].map(|at| refused(at, "unsupported", 5)).into();
    };
    assert_finds(refuse, &[("clients", Note, "at ::1 were"), ("clients", Note, "at 10.0.0.2, 10.0.0.1 were")]);
    let mut facts = healthy();
    refuse(&mut facts);
    let findings = examine(&facts).findings;
    assert_eq!(findings[0].consequence, "::1, client 'a\\nb', Produce v2: it is old.");
    assert!(findings[1].remedy.contains("6 refusals, search the log of nodes 2 and 3"), "{findings:?}");
}

#[test]
fn a_slow_broker_is_named_in_place_of_the_replicas_that_it_lacks() {
    let without = |facts: &mut Facts, brokers: &[i32]| {
        let slow = SlowFollower { broker: 3, cause: "keeps pausing".into(), remedy: "Look.".into() };
        node(facts).slow_followers = vec![slow];
        first_partition(facts).isr.retain(|broker| !brokers.contains(&broker.0));
    };
    let named = ("replicas", Warning, "Broker 3 is slow: it keeps pausing.");
    assert_finds(|facts| without(facts, &[3]), &[named]);
    assert_finds(|facts| without(facts, &[2]), &[named, ("replicas", Warning, "Replicas on broker 2 are out of sync")]);
}

//! The scenarios that every client goes through. In the main one, members join, die and leave, and then the coordinator
//! and another broker die.

use super::checker::{self, End, Report};
use super::history::{History, Line};
use super::member::Member;
use crate::support::leaders::{coordinator, partition_for_key, wait_in_sync};
use crate::support::load::Load;
use crate::support::{Cluster, wait_for};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

const PARTITIONS: i32 = 12;
const TOPIC: &str = "work";
/// Enough time for a session to expire and a rebalance to follow, even on a busy machine.
const DEADLINE: Duration = Duration::from_secs(90);
/// The session timeout that the members ask for.
const SESSION: Duration = Duration::from_secs(6);
/// The pause after every twenty records. It keeps the load at a few hundred records a second, because members print a
/// line for each record.
const PAUSE: Duration = Duration::from_millis(50);

/// Returns the command that starts a member. Arguments: bootstrap servers, topic, group, protocol.
pub type Start<'a> = &'a dyn Fn(&str, &str, &str, &str) -> Command;

/// The members of the group, and the records that they have processed.
struct Team<'a> {
    name: &'a str,
    start: Start<'a>,
    /// The protocol of members that join from now on, as the programs in `tests/clients` name it.
    protocol: &'a str,
    cluster: &'a Cluster,
    members: Vec<Member>,
    /// For each member, the number of its lines that are counted in `processed`.
    seen: Vec<usize>,
    /// The values of the processed records.
    processed: BTreeSet<u64>,
    began: Instant,
}

impl<'a> Team<'a> {
    fn new(name: &'a str, start: Start<'a>, protocol: &'a str, cluster: &'a Cluster) -> Team<'a> {
        let (members, seen, processed) = (Vec::new(), Vec::new(), BTreeSet::new());
        Team { name, start, protocol, cluster, members, seen, processed, began: Instant::now() }
    }

    fn generation(&self, member: usize) -> Option<i32> {
        self.members[member].state().generation
    }

    fn sessions_ended_by_dialling(&self) -> usize {
        self.members.iter().map(Member::sessions_ended_by_dialling).sum()
    }

    fn join(&mut self) {
        let member = format!("member {}", char::from(b'a' + u8::try_from(self.members.len()).expect("a few")));
        let command = (self.start)(&self.cluster.bootstrap(), TOPIC, self.name, self.protocol);
        self.members.push(Member::start(&member, command));
        self.seen.push(0);
    }

    fn say(&self, what: &str) {
        let seconds = self.began.elapsed().as_secs_f32();
        let standings: Vec<String> = self
            .members
            .iter()
            .map(|member| {
                let state = member.state();
                let generation = state.generation.map_or_else(|| "-".to_string(), |number| number.to_string());
                format!("{}@{generation}:{}", state.owned.len(), state.records)
            })
            .collect();
        eprintln!("{} {seconds:6.1} s  {what}  (owned@generation:records {})", self.name, standings.join(" "));
    }

    /// Waits until the members `by` own all partitions, each of them at least one.
    fn wait_shared(&mut self, by: &[usize], what: &str) {
        for number in by {
            self.members[*number].assert_runs();
        }
        let members = &self.members;
        wait_for(what, DEADLINE, || {
            let owned: Vec<usize> = members.iter().map(|member| member.state().owned.len()).collect();
            let each = owned.iter().enumerate().all(|(number, count)| (*count > 0) == by.contains(&number));
            (each && owned.iter().sum::<usize>() == 12).then_some(())
        });
        self.say(what);
    }

    /// Waits until every record that is acked by now is processed. Compares values, because librdkafka does not always
    /// learn the offset of an acked record.
    fn wait_processed(&mut self, load: &Load, what: &str) {
        let acked = load.acks.acked.lock().unwrap().clone();
        let Team { members, seen, processed, .. } = self;
        let began = Instant::now();
        loop {
            for (member, from) in members.iter().zip(seen.iter_mut()) {
                *from = member.processed_since(*from, processed);
            }
            let missed: BTreeMap<_, _> =
                acked.iter().filter(|(value, _)| !processed.contains(value)).take(20).collect();
            if missed.is_empty() {
                break;
            }
            assert!(
                began.elapsed() < DEADLINE,
                "not within {DEADLINE:?}: {what}; values not processed, with places: {missed:?}"
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        self.say(what);
    }
}

fn start_cluster(name: &str) -> Cluster {
    let sets = [
        "group.initial.rebalance.delay.ms=500",
        // In the classic protocol the members ask for these timeouts themselves.
        "group.consumer.session.timeout.ms=6000",
        "group.consumer.heartbeat.interval.ms=500",
    ];
    let cluster = Cluster::start(name, 3, &sets);
    cluster.create_topic(TOPIC, PARTITIONS, 3, &[]);
    wait_in_sync(&cluster, TOPIC);
    cluster
}

/// Plays the main scenario with one kind of client, and checks the history of its members.
pub fn play(name: &str, start: Start<'_>, protocol: &str) {
    let cluster = start_cluster(name);
    let mut load = Load::start_slow(&cluster.bootstrap(), TOPIC, PARTITIONS, PAUSE);
    let mut team = Team::new(name, start, protocol, &cluster);
    (0..3).for_each(|_| team.join());
    team.wait_shared(&[0, 1, 2], "three members share");
    load.wait_acked(200, DEADLINE);
    team.wait_processed(&load, "everything acked is processed");

    team.members[1].kill();
    team.wait_shared(&[0, 2], "one was killed, two share");
    team.join();
    team.wait_shared(&[0, 2, 3], "one joined, three share");
    team.members[2].leave();
    team.wait_shared(&[0, 3], "one left, two share");
    team.wait_processed(&load, "everything acked is processed");

    for what in ["the coordinator", "another broker"] {
        team.wait_shared(&[0, 3], "two share");
        let coordinates = coordinator(&cluster, name);
        let victim = if what == "the coordinator" { coordinates } else { coordinates % 3 + 1 };
        let (killed, generation, gave_up) = (Instant::now(), team.generation(0), team.sessions_ended_by_dialling());
        cluster.kill(victim);
        load.wait_acked(200, DEADLINE);
        team.wait_processed(&load, &format!("{what} was killed, everything acked is processed"));
        // If the machine stalls for longer than this, sessions may expire without a fault of the cluster. Nor is it the
        // cluster's fault when a member gives up by itself.
        let excused = killed.elapsed() >= SESSION / 2 || team.sessions_ended_by_dialling() > gave_up;
        if !excused && team.generation(0) != generation {
            let answer = cluster.cli(victim % 3 + 1, &["group", "describe", name]);
            let (was, is) = (generation, team.generation(0));
            panic!("{what} was killed, and members had to join again: {was:?}, then {is:?}\n{}", answer.stdout());
        }
        cluster.start_node(victim);
        wait_in_sync(&cluster, TOPIC);
        wait_in_sync(&cluster, "__consumer_offsets");
        load.wait_acked(100, DEADLINE);
    }
    team.wait_shared(&[0, 3], "two share");
    load.finish();
    team.wait_processed(&load, "everything is processed");
    team.members[0].leave();
    team.members[3].leave();
    team.say("all left");
    check_history(name, &team, &load);
}

/// Suspends a member until the group has gone on without it. After it wakes, it must learn that before it does harm.
pub fn play_hung(name: &str, start: Start<'_>, protocol: &str) {
    let cluster = start_cluster(name);
    let mut load = Load::start_slow(&cluster.bootstrap(), TOPIC, PARTITIONS, PAUSE);
    let mut team = Team::new(name, start, protocol, &cluster);
    (0..2).for_each(|_| team.join());
    team.wait_shared(&[0, 1], "two share");
    load.wait_acked(100, DEADLINE);
    team.wait_processed(&load, "everything acked is processed");
    team.members[1].signal("-STOP");
    let owner = &team.members[0];
    wait_for("the other member owns all partitions", DEADLINE, || (owner.state().owned.len() == 12).then_some(()));
    load.wait_acked(100, DEADLINE);
    team.wait_processed(&load, "one hangs, everything acked is processed");
    team.members[1].signal("-CONT");
    team.wait_shared(&[0, 1], "the member goes on, two share");
    load.finish();
    team.wait_processed(&load, "everything is processed");
    (0..2).for_each(|member| team.members[member].leave());
    let report = check_history(name, &team, &load);
    assert!(report.ended(End::Lost) > 0, "the member was told that it had lost its partitions");
}

/// Changes a running group from the classic protocol to the consumer protocol and back, member by member.
pub fn play_migration(name: &str, start: Start<'_>, classic: &str) {
    let cluster = start_cluster(name);
    let mut load = Load::start_slow(&cluster.bootstrap(), TOPIC, PARTITIONS, PAUSE);
    let mut team = Team::new(name, start, classic, &cluster);
    (0..2).for_each(|_| team.join());
    team.wait_shared(&[0, 1], "two classic members share");
    load.wait_acked(100, DEADLINE);
    team.wait_processed(&load, "everything acked is processed");

    team.protocol = "consumer";
    team.join();
    team.wait_shared(&[0, 1, 2], "one of the consumer protocol joined");
    let victim = coordinator(&cluster, name);
    cluster.kill(victim);
    load.wait_acked(100, DEADLINE);
    team.wait_processed(&load, "the coordinator was killed, everything acked is processed");
    cluster.start_node(victim);
    wait_in_sync(&cluster, "__consumer_offsets");
    team.wait_shared(&[0, 1, 2], "three share");
    team.members[0].leave();
    team.wait_shared(&[1, 2], "one classic member left");
    team.members[1].leave();
    team.wait_shared(&[2], "no classic member is left");

    team.protocol = classic;
    team.join();
    team.wait_shared(&[2, 3], "a classic member joined");
    team.members[2].leave();
    team.wait_shared(&[3], "no member of the consumer protocol is left");
    team.join();
    team.wait_shared(&[3, 4], "two classic members share");
    load.wait_acked(100, DEADLINE);
    load.finish();
    team.wait_processed(&load, "everything is processed");
    (3..5).for_each(|member| team.members[member].leave());
    check_history(name, &team, &load);
}

fn check_history(name: &str, team: &Team<'_>, load: &Load) -> Report {
    let failed = load.acks.failed.lock().unwrap();
    assert!(failed.is_empty(), "{} deliveries failed, first: {}", failed.len(), failed[0]);
    let acked = load.acks.acked.lock().unwrap();
    let acked = acked.iter().filter(|(_, (_, offset))| *offset >= 0).map(|(value, place)| (*place, *value)).collect();
    let history = History { members: team.members.iter().map(Member::history).collect(), acked };
    let report = checker::check(&history);
    let longest: Vec<String> = report.longest_without_owner.values().map(ToString::to_string).collect();
    eprintln!(
        "{name}: {} acked, {} processed again, {} ownerships ({} lost), {} commits refused; longest without an owner by \
         partition, ms: {}",
        history.acked.len(),
        report.repeated,
        report.ownerships.len(),
        report.ended(End::Lost),
        report.commits_refused,
        longest.join(" ")
    );
    for member in &history.members {
        for line in member.lines.iter().filter(|line| matches!(line, Line::Lost { .. })) {
            eprintln!("{name}: {} was told {line:?}", member.name);
        }
    }
    if !report.findings.is_empty() {
        let kept = team.cluster.dir.join("history.txt");
        let lines = history.members.iter().flat_map(|member| {
            let line = move |line| format!("{} {line:?}\n", member.name);
            member.lines.iter().map(line)
        });
        std::fs::write(&kept, lines.collect::<String>()).expect("written");
        eprintln!("the members' history is in {}", kept.display());
        for member in &team.members {
            eprintln!("--- {}\n{}", member.name, member.complaints());
        }
    }
    let first = &report.findings[..report.findings.len().min(10)];
    assert!(report.findings.is_empty(), "{} findings, first: {first:#?}", report.findings.len());
    report
}

#[test]
fn a_group_belongs_to_the_same_partition_as_in_kafka() {
    // Java's hashCode() gives 96354 for "abc", -2002123290 for "go-cooperative", and i32::MIN for "polygenelubricants".
    // Kafka counts the last one as 0.
    assert_eq!(partition_for_key("abc", 50), 96_354 % 50);
    assert_eq!(partition_for_key("go-cooperative", 50), 2_002_123_290 % 50);
    assert_eq!(partition_for_key("polygenelubricants", 50), 0);
}

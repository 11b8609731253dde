//! Runs the word count with `group.protocol=streams` (KIP-1071), and Kafka's command for streams groups.

use super::streams::{APPLICATION, Counts, EXACTLY_ONCE, Lines, PARTITIONS, assert_counted_once};
use crate::support::process::Process;
use crate::support::{Cluster, programs, wait_for};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);

fn start_cluster(name: &str, nodes: u16, sets: &[&str]) -> Cluster {
    let quick = [
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=3",
        "group.streams.initial.rebalance.delay.ms=500",
        "group.streams.heartbeat.interval.ms=500",
    ];
    let cluster = Cluster::start(name, nodes, &[&quick, sets].concat());
    for topic in ["lines", "counts"] {
        cluster.create_topic(topic, PARTITIONS, nodes.into(), &[]);
    }
    cluster
}

/// Starts an instance. Its number is also the port that it names for interactive queries; nothing listens there.
fn start(cluster: &Cluster, number: u16, settings: &[&str]) -> Process {
    start_program(programs::java("WordCount").expect("the Java programs are built"), cluster, number, settings)
}

fn start_program(mut command: Command, cluster: &Cluster, number: u16, settings: &[&str]) -> Process {
    let file = cluster.dir.join(format!("instance-{number}.properties"));
    let own = format!("group.protocol=streams\nreplication.factor=-1\napplication.server=localhost:{number}");
    // An instance whose transaction times out on a busy machine would leave the group and join again.
    let own = format!("{own}\ntransaction.timeout.ms=30000");
    std::fs::write(&file, format!("{own}\n{}\n", settings.join("\n"))).expect("written");
    let state = cluster.dir.join(format!("state-{number}"));
    command.args([&cluster.bootstrap(), "lines", "counts"]).arg(state).arg(EXACTLY_ONCE).arg(file);
    Process::start(&format!("instance {number}"), command, cluster.dir.join(format!("instance-{number}.log")))
}

/// Waits until the group is stable with so many members and standby tasks, and returns its description.
fn wait_stable(cluster: &Cluster, node: u16, members: usize, standbys: usize) -> Value {
    wait_for(&format!("the group is stable with {members} members and {standbys} standbys"), DEADLINE, || {
        let described = cluster.cli(node, &["group", "describe", APPLICATION, "-o", "json"]);
        let group: Value = serde_json::from_str(&described.stdout()).ok()?;
        let all = group["members"].as_array()?;
        let count = |key: &str| all.iter().filter_map(|member| member[key].as_array()).map(Vec::len).sum::<usize>();
        let found = (all.len(), count("active_tasks"), count("standby_tasks"));
        (group["state"] == "Stable" && found == (members, 8, standbys)).then_some(group)
    })
}

#[test]
fn kafka_streams_counts_words_in_a_streams_group_and_kafkas_command_manages_it() {
    let Some(java) = programs::java("Tools") else { return };
    let cluster = start_cluster("streams-group", 1, &[]);
    let (mut lines, mut counts) = (Lines::new(&cluster), Counts::new(&cluster));
    let mut app = start(&cluster, 1, &[]);
    lines.write(200, "word");
    counts.wait_at_least(&lines.words, &mut app, "all words are counted");
    let group = wait_stable(&cluster, 1, 1, 0);
    assert_eq!(group["type"], "streams");
    assert_eq!(group["members"][0]["endpoint"], "localhost:1");
    assert_eq!(group["members"][0]["assignment"]["lines"], serde_json::json!([0, 1, 2, 3]));
    wait_for("the instance knows its endpoint", DEADLINE, || (app.ask("where word-1") == "1 []").then_some(()));

    let mut tools = Process::start("tools", java, cluster.dir.join("tools.log"));
    let mut says = |arguments: &str, expected: &str| {
        let class = "org.apache.kafka.tools.streams.StreamsGroupCommand";
        let answer = tools.ask(&format!("{class} --bootstrap-server {} {arguments}", cluster.bootstrap()));
        assert!(answer.contains(expected), "{arguments}: no {expected:?} in {answer:?}");
    };
    says("--list --state", "word-count Stable");
    says("--describe --group word-count --members", "ACTIVE: 0:[0,1,2,3]; 1:[0,1,2,3];");
    says("--describe --group word-count", "word-count lines 3 ");
    says("--delete --group word-count", "is not EMPTY");
    says("--delete-offsets --group word-count --input-topic lines", "subscribed");
    app.close();
    assert_counted_once(&cluster, &lines);
    says("--describe --group word-count --state", "Empty");
    says("--reset-offsets --group word-count --input-topic lines --to-offset 7 --execute", "word-count lines 3 7");
    says("--delete --group word-count --delete-all-internal-topics", "internal topics of the streams groups");
    let listed = ["group", "topic"].map(|noun| cluster.cli(1, &[noun, "list"]).assert_ok("list").stdout());
    assert!(!listed.concat().contains(APPLICATION), "{listed:?}");
}

mod variants {
    use super::*;
    use crate::groups::streams_static::description;
    use crate::groups::topics::wait_in_transaction;
    use crate::support::leaders::{coordinator, wait_in_sync};

    const CHANGELOG: &str = "word-count-counts-changelog";
    const SESSION: &str = "group.streams.session.timeout.ms=15000";

    /// Returns the active and standby tasks of each member.
    fn tasks(group: &Value) -> Vec<[Value; 3]> {
        let members = group["members"].as_array().expect("members").iter();
        members.map(|member| ["id", "active_tasks", "standby_tasks"].map(|key| member[key].clone())).collect()
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn kafka_streams_4_4_restarts_as_a_static_member_and_describes_its_topology() {
        let program = || programs::java_with_streams("WordCount", "4.4.0");
        let Some(programs) = program().zip(program()) else { return };
        let cluster = start_cluster("streams-4-4", 1, &["group.streams.session.timeout.ms=600000"]);
        let (mut lines, mut counts) = (Lines::new(&cluster), Counts::new(&cluster));
        for program in [programs.0, programs.1] {
            let mut app = start_program(program, &cluster, 1, &["group.instance.id=pod"]);
            lines.write(200, "word");
            counts.wait_at_least(&lines.words, &mut app, "all words are counted");
            let group = wait_stable(&cluster, 1, 1, 0);
            assert!(
                group["members"].to_string().contains("pod-1") && !group.to_string().contains("member_left"),
                "{group}"
            );
            let described = wait_for("the description is pushed", DEADLINE, || description(&cluster, APPLICATION));
            assert!(described.nodes().any(|node| node.sink_topic.as_deref() == Some("counts")), "{described:?}");
            app.close();
        }
        assert_counted_once(&cluster, &lines);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn a_streams_group_counts_exactly_once_with_standbys_while_instances_and_the_coordinator_are_killed() {
        if programs::java("WordCount").is_none() {
            return;
        }
        let cluster = start_cluster("streams-standbys", 3, &[SESSION, "group.streams.num.standby.replicas=1"]);
        let (mut lines, mut counts) = (Lines::new(&cluster), Counts::new(&cluster));
        let (mut first, mut second) = (start(&cluster, 1, &["num.stream.threads=2"]), start(&cluster, 2, &[]));
        lines.write(200, "word");
        counts.wait_at_least(&lines.words, &mut first, "the first lines are counted");
        let before = wait_stable(&cluster, 1, 3, 4);
        for word in lines.words.keys() {
            wait_for("both instances know who holds a word", DEADLINE, || {
                let [one, other] = [&mut first, &mut second].map(|app| app.ask(&format!("where {word}")));
                (one == other && ["1 [2]", "2 [1]"].contains(&one.as_str())).then_some(())
            });
        }

        let victim = coordinator(&cluster, APPLICATION);
        wait_in_transaction(&cluster, CHANGELOG, PARTITIONS, || lines.write(20, "word"));
        cluster.kill(victim);
        lines.write(200, "word");
        counts.wait_at_least(&lines.words, &mut first, "the coordinator was killed, and all words are counted");
        let after = wait_stable(&cluster, victim % 3 + 1, 3, 4);
        assert_eq!((&after["generation"], tasks(&after)), (&before["generation"], tasks(&before)), "no rebalance");
        cluster.start_node(victim);
        for topic in [CHANGELOG, "__consumer_offsets", "__transaction_state"] {
            wait_in_sync(&cluster, topic);
        }

        wait_in_transaction(&cluster, CHANGELOG, PARTITIONS, || lines.write(20, "word"));
        first.kill();
        lines.write(200, "word");
        counts.wait_at_least(&lines.words, &mut second, "an instance was killed, and all words are counted");
        wait_stable(&cluster, 1, 1, 0);

        // An instance and the coordinator die together, just after another instance has joined.
        let mut third = start(&cluster, 3, &[]);
        wait_stable(&cluster, 1, 2, 4);
        let victim = coordinator(&cluster, APPLICATION);
        wait_in_transaction(&cluster, CHANGELOG, PARTITIONS, || lines.write(20, "word"));
        second.kill();
        cluster.kill(victim);
        lines.write(200, "word");
        counts.wait_at_least(&lines.words, &mut third, "both were killed, and all words are counted");
        cluster.start_node(victim);

        // The line makes one instance fail, and that one stops the other.
        let mut fourth = start(&cluster, 4, &[]);
        wait_stable(&cluster, 1, 2, 4);
        cluster.kill_and_start_all();
        lines.write_fatal_line();
        for app in [&mut third, &mut fourth] {
            app.wait();
            assert!(app.log().contains("state ERROR"), "{:?}", app.complaints());
        }
        assert!((1..=3).any(|node| cluster.log(node).contains("asks all instances of its application to stop")));
        assert_counted_once(&cluster, &lines);
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn a_stopped_application_changes_to_a_streams_group_and_back_and_keeps_its_state() {
        if programs::java("WordCount").is_none() {
            return;
        }
        let cluster = start_cluster("streams-migration", 1, &["group.initial.rebalance.delay.ms=0"]);
        let (mut lines, mut counts) = (Lines::new(&cluster), Counts::new(&cluster));
        for protocol in ["classic", "streams", "classic"] {
            let mut app = start(&cluster, 1, &[&format!("group.protocol={protocol}")]);
            lines.write(200, "word");
            counts.wait_at_least(&lines.words, &mut app, &format!("all words are counted in a {protocol} group"));
            app.close();
            wait_for("the group is empty", DEADLINE, || {
                let described = cluster.cli(1, &["group", "describe", APPLICATION, "-o", "json"]);
                let group: Value = serde_json::from_str(&described.stdout()).ok()?;
                assert_eq!(group["type"], protocol);
                (group["state"] == "Empty").then_some(())
            });
        }
        assert_counted_once(&cluster, &lines);
    }
}

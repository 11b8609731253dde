//! `consume`, `produce`, profiles, completions and progress bars, on one node each.

use super::writers::{self, DEADLINE};
use crate::support::process::Process;
use crate::support::{Cluster, Finished, HIGHWATER, have, shell, wait_for};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Headers;
use rdkafka::{ClientConfig, Message};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Runs a script in the cluster's directory, where `highwater` is this build and has no profiles yet.
fn bare(cluster: &Cluster, script: &str) -> Finished {
    let script = format!("set -e; cd \"$1\"; export PATH=\"${{2%/*}}:$PATH\" XDG_CONFIG_HOME=\"$1\"; {script}");
    shell(&script, &[cluster.dir.to_str().expect("UTF-8"), HIGHWATER, &cluster.admin(1), &cluster.bootstrap()])
}

/// Like [`bare`], with the cluster's addresses in variables. Returns the lines of the output.
#[track_caller]
fn lines(cluster: &Cluster, script: &str) -> Vec<String> {
    let finished = bare(cluster, &format!("export HIGHWATER_ADMIN=$3 HIGHWATER_BOOTSTRAP=$4; {script}"));
    finished.assert_ok(script).stdout().lines().map(String::from).collect()
}

#[track_caller]
fn assert_refused(finished: Finished, words: &str) {
    assert!(!finished.ok() && finished.stderr().contains(words), "{}: {}", finished.command, finished.stderr());
}

fn librdkafka(cluster: &Cluster, group: &str, strategy: &str, topic: &str) -> BaseConsumer {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("group.id", group)
        .set("partition.assignment.strategy", strategy)
        .set("auto.offset.reset", "earliest")
        .set("heartbeat.interval.ms", "200")
        .create()
        .expect("a consumer");
    consumer.subscribe(&[topic]).expect("subscribed");
    consumer
}

#[test]
fn consume_goes_on_at_the_oldest_record_if_a_purge_overtakes_it() {
    let cluster = Cluster::start("overtaken", 1, &[]);
    cluster.create_topic("t", 1, 1, &[]);
    lines(&cluster, "echo first | highwater produce t");
    let mut command = Command::new(HIGHWATER);
    command.args(["consume", "t", "--from-beginning", "--bootstrap", &cluster.bootstrap()]);
    let mut consume = Process::start("consume", command, cluster.dir.join("consumed"));
    wait_for("the first record is printed", DEADLINE, || consume.log().contains("first").then_some(()));

    // The purged records exceed the one fetch that may be under way.
    let (pid, purge) = (consume.pid(), "seq -f %1000.0f 6000 | highwater produce t; highwater topic purge t --yes");
    lines(&cluster, &format!("kill -STOP {pid}; {purge}; echo last | highwater produce t; kill -CONT {pid}"));
    wait_for("the last record is printed", DEADLINE, || {
        consume.assert_runs();
        consume.log().contains("last").then_some(())
    });
    assert!(consume.log().contains("going on at offset 6001"), "the gap is named");

    let named = bare(&cluster, "highwater consume t -p 0 --offset 0 -e --bootstrap $4");
    assert_refused(named, "offset 0 is not in the log of partition 0");
}

#[test]
fn consume_starts_at_a_time_or_at_the_last_records() {
    let cluster = Cluster::start("starts", 1, &[]);
    cluster.create_topic("t", 3, 1, &[]);
    let first_ms = highwater::platform::clock::wall_ms() - 3_600_000;
    writers::numbered(&cluster, "t", 4, first_ms);
    let since = lines(&cluster, &format!("highwater consume t -e --since {} | sort", first_ms + 18));
    assert_eq!(since, ["record 18", "record 19"]);
    assert_eq!(lines(&cluster, "highwater consume t -e --last 2"), since);
    assert_eq!(lines(&cluster, "highwater consume t -e --last 2 -p 0"), ["record 15", "record 18"]);
    assert_eq!(lines(&cluster, "highwater consume t -e --last 99").len(), 20);
    assert_eq!(lines(&cluster, "echo new | highwater produce t; highwater consume t -e --since 30m"), ["new"]);
    assert_refused(bare(&cluster, "highwater consume t --since 15"), "15m");

    cluster.create_topic("txn", 1, 1, &[]);
    let _open = writers::transactions(&cluster, "txn");
    assert_eq!(lines(&cluster, "highwater consume txn -e --last 2"), ["first", "second"]);
}

#[test]
fn a_copy_through_json_loses_nothing() {
    let cluster = Cluster::start("copy", 1, &[]);
    for topic in ["t", "copy", "large"] {
        cluster.create_topic(topic, 2, 1, &[]);
    }
    let headers = r#"[{"key":"h","value":"x"},{"key":"h","value":null},{"key":"b","value_hex":"ff"}]"#;
    let input = [
        format!(r#"{{"key_hex":"00ff","value":"a\r\n\u001b","headers":{headers},"timestamp_ms":7,"partition":1}}"#),
        r#"{"key":"","value":null,"timestamp_ms":5,"partition":1}"#.into(),
        r#"{"value":"","headers":[{"key_hex":"fe"}],"timestamp_ms":-1,"partition":1}"#.into(),
    ];
    std::fs::write(cluster.dir.join("in"), format!("\u{feff}{}\r\n\r\n", input.join("\r\n"))).unwrap();
    let original =
        lines(&cluster, "highwater produce t --json --keep-partitions <in; highwater consume t -b -e -o json");
    let copy = "highwater consume t -b -e -o json | highwater produce copy --json --keep-partitions";
    assert_eq!(lines(&cluster, &format!("{copy}; highwater consume copy -b -e -o json")), original);
    assert!(original.len() == 3 && original[2].contains(r#""key_hex":"fe""#), "{original:?}");

    let consumer = librdkafka(&cluster, "g", "range", "copy");
    let next = || wait_for("a record", DEADLINE, || Some(consumer.poll(Duration::ZERO)?.ok()?.detach()));
    let (first, second) = (next(), next());
    assert_eq!((first.key(), first.payload()), (Some(&b"\0\xff"[..]), Some(&b"a\r\n\x1b"[..])));
    let headers: Vec<_> = first.headers().unwrap().iter().map(|header| (header.key, header.value)).collect();
    assert_eq!(headers, [("h", Some(&b"x"[..])), ("h", None), ("b", Some(&b"\xff"[..]))]);
    assert_eq!((second.key(), second.payload(), second.timestamp().to_millis()), (Some(&b""[..]), None, Some(5)));

    // Together these exceed the topic's limit, and the last one fits only if it is compressed.
    let sizes = [200_000, 200_000, 900_000, 1_500_000];
    let large = sizes.map(|size| format!("{{\"key\":\"k\",\"value\":\"{}\"}}\n", "v".repeat(size)));
    std::fs::write(cluster.dir.join("large"), large.concat()).unwrap();
    let stored = lines(&cluster, "highwater produce large --json <large; highwater consume large -b -e");
    assert_eq!(stored.iter().map(String::len).collect::<Vec<_>>(), sizes);
    assert_refused(bare(&cluster, "echo '{\"order\":1}' | highwater produce t --json --bootstrap $4"), "line 1");
}

#[test]
fn consume_commits_what_it_printed_and_shares_a_group_with_librdkafka() {
    let cluster = Cluster::start("member", 1, &[]);
    cluster.create_topic("t", 4, 1, &[]);
    let mut printed = lines(&cluster, "seq 100 | highwater produce t; highwater consume t -g alone -b -n 7");
    assert_eq!(printed.len(), 7);
    printed.extend(lines(&cluster, "highwater consume t -g alone -b -e"));
    printed.sort_by_key(|number| number.parse::<u32>().unwrap());
    assert_eq!(printed, (1..=100).map(|number| number.to_string()).collect::<Vec<_>>());
    assert_eq!(lines(&cluster, "echo 101 | highwater produce t; highwater consume t -g alone -e"), ["101"]);

    // The records fit into one fetch, but not into a pipe that nobody reads.
    cluster.create_topic("slow", 1, 1, &[]);
    lines(&cluster, "seq -f %03000g 400 | highwater produce slow");
    let mut command = Command::new(HIGHWATER);
    command.args(["consume", "slow", "-g", "slow", "-b", "--bootstrap", &cluster.bootstrap()]);
    let mut blocked = command.stdout(Stdio::piped()).spawn().expect("consume starts");
    let committed = wait_for("a blocked command commits its first records", DEADLINE, || {
        let group = cluster.cli(1, &["group", "describe", "slow", "-o", "json"]).stdout();
        let group: serde_json::Value = serde_json::from_str(&group).ok()?;
        group["partitions"][0]["committed"].as_i64().filter(|offset| *offset > 0)
    });
    drop(blocked.stdout.take());
    blocked.wait().expect("consume ends");
    assert!(committed < 400, "only printed records are committed");

    // The first member leads the group, and assigns the partitions of both.
    for (strategy, joins_first) in [("range", true), ("cooperative-sticky", true), ("cooperative-sticky", false)] {
        let name = format!("{strategy}-{joins_first}");
        cluster.create_topic(&name, 2, 1, &[]);
        let start = || {
            let mut command = Command::new(HIGHWATER);
            command.args(["consume", &name, "-g", &name, "-b", "--bootstrap", &cluster.bootstrap()]);
            Process::start("consume", command, cluster.dir.join(&name))
        };
        let ours = joins_first.then(start);
        if joins_first {
            let is_stable = || cluster.cli(1, &["group", "describe", &name]).stdout().contains("Stable");
            wait_for("the command has joined", DEADLINE, || is_stable().then_some(()));
        }
        let theirs = librdkafka(&cluster, &name, strategy, &name);
        let wait_owns = |count: usize| {
            wait_for(&format!("librdkafka owns {count} partitions of {name}"), DEADLINE, || {
                assert!(theirs.poll(Duration::from_millis(50)).is_none(), "no record is left for it");
                (theirs.assignment().ok()?.count() == count).then_some(())
            })
        };
        let mut ours = ours.unwrap_or_else(|| {
            wait_owns(2);
            start()
        });
        wait_owns(1);
        let free = 1 - theirs.assignment().unwrap().elements()[0].partition();
        let line = format!(r#"{{"value":"ours","partition":{free}}}"#);
        lines(&cluster, &format!("echo '{line}' | highwater produce {name} --json --keep-partitions"));
        wait_for("the command prints its record", DEADLINE, || {
            assert!(theirs.poll(Duration::from_millis(50)).is_none(), "the record is not librdkafka's");
            (ours.log() == "ours\n").then_some(())
        });
        ours.terminate();
        wait_owns(2);
        let committed = theirs.committed(DEADLINE).unwrap();
        assert_eq!(committed.find_partition(&name, free).unwrap().offset(), rdkafka::Offset::Offset(1));
    }
}

#[test]
fn a_profile_names_a_cluster_and_bash_completes_commands() {
    let cluster = Cluster::start("profiles", 1, &[]);
    cluster.create_topic("orders", 1, 1, &[]);
    let dead = format!("127.0.0.1:{}", cluster.spare_port());
    let lists =
        |script: &str| assert!(bare(&cluster, script).assert_ok(script).stdout().contains("orders"), "{script}");
    bare(&cluster, &format!("highwater profile add dead --admin {dead}")).assert_ok("a profile");
    lists(
        "echo bootstrap.servers=$4 >c.properties; highwater profile add test --admin $3 --client-config c.properties
         cd node-1; echo orders | highwater produce orders --profile test; highwater consume orders -be --profile test",
    );
    lists("HIGHWATER_PROFILE=test highwater topic list");
    lists(&format!("HIGHWATER_ADMIN={dead} HIGHWATER_CLIENT_CONFIG=missing highwater topic list --profile test"));
    lists("highwater profile use test; highwater topic list");
    assert_refused(bare(&cluster, "highwater profile use dead; highwater topic list"), &dead);
    lists("highwater topic list --admin $3");
    lists("ln -s . highwater-dev; highwater topic list");
    assert_refused(bare(&cluster, "highwater consume orders --profile dead"), "add --bootstrap");
    assert_refused(bare(&cluster, "highwater topic list --profile tset"), "dead, test");
    assert_refused(bare(&cluster, "highwater profile add test --admin $3"), "--replace");
    assert_refused(bare(&cluster, "highwater profile add empty"), "give --admin");
    assert!(!bare(&cluster, "highwater profile remove dead >&2; highwater profile list").stdout().contains("dead"));

    let complete = "bash -c 'source <(highwater completions bash); COMP_WORDS=(highwater consume --sin); COMP_CWORD=2
                    _highwater highwater --sin consume; echo $COMPREPLY'";
    assert_eq!(lines(&cluster, complete), ["--since"]);
}

#[test]
fn a_move_draws_a_bar_only_on_a_terminal() {
    if !have("script", &["--version"]) {
        return;
    }
    // The throttle lets any first response pass, so a move needs many of them to last.
    let configs = ["leader.replication.throttled.rate=200000", "replica.fetch.max.bytes=65536"];
    let cluster = Cluster::start("bars", 2, &configs);
    cluster.create_topic("t", 1, 1, &[]);
    let leader = crate::support::leaders::partitions(&cluster, "t").unwrap()[0].0;
    let on_terminal =
        |command: &str| lines(&cluster, &format!("TERM=xterm script -qec '{command}' /dev/null")).concat();
    lines(&cluster, "for _ in $(seq 8); do yes $(printf %01000d 0) | head -n 100 | highwater produce t; done");
    let drawn = on_terminal(&format!("highwater topic reassign t --replicas {}", 3 - leader));
    assert!(drawn.contains("topic t [") && drawn.contains("all moves of topic t are complete"), "{drawn}");
    let plain = lines(&cluster, &format!("highwater topic reassign t --replicas {leader}")).concat();
    assert!(plain.contains("topic t: 1 partitions left") && !plain.contains(['[', '\u{1b}']), "{plain}");

    // The drain can end only once the partition has moved, and that begins only once the bar is drawn.
    let drain = format!(
        "TERM=xterm timeout 60 script -qefc 'highwater broker drain {leader} --wait' drawn >/dev/null &
         timeout 30 sh -c 'until grep -qs \"leaders moved\" drawn; do sleep 0.1; done'
         highwater topic reassign t --replicas {} --no-wait; wait; cat drawn",
        3 - leader
    );
    let drawn = lines(&cluster, &drain).concat();
    assert!(drawn.contains("leaders moved") && drawn.contains("it leads nothing"), "{drawn}");
}

#[test]
fn the_commands_of_the_page_work_as_they_stand() {
    let cluster = Cluster::start("page", 1, &[]);
    let blocks = include_str!("../../docs/reference/command-line.md").split("```sh\n").skip(1);
    let script: String = blocks.filter_map(|block| block.split("```").next()).collect();
    let script = format!("ln -s . highwater-dev\n{script}\nhighwater consume copy -b -e | sort");
    let output = bare(&cluster, &script).assert_ok("the page").stdout();
    assert!(output.ends_with("a book\na desk\na lamp\na pen\n"), "{output}");
}

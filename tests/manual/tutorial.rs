//! Types the commands of `docs/start/tutorial.md` in their order, and checks what the page says about them.

use super::reader::Reader;
use super::{Block, blocks};
use crate::support::LONG_SESSION_MS;
use std::iter::Peekable;
use std::vec::IntoIter;

#[test]
fn the_commands_of_the_tutorial_work_as_they_stand() {
    let reader = Reader::new(3, serde_json::json!({ "broker.session.timeout.ms": LONG_SESSION_MS }));
    let mut page = Page(blocks(include_str!("../../docs/start/tutorial.md")).into_iter().peekable());

    // A reader who comes from the README has a stopped cluster, and may have created the topic that `dev` suggests.
    reader.run("highwater dev --detach; highwater topic create orders; highwater dev stop");
    // A fresh cluster keeps only the port of the old one.
    let start = page.step("start").commands;
    let started = reader.run(&format!("{} --set broker.session.timeout.ms={LONG_SESSION_MS}", start.trim_end()));
    assert!(started.contains("Console: http://127.0.0.1:"), "{started}");
    page.step("write").run_and_compare(&reader);
    page.step("read").run_and_compare(&reader);
    share_the_work(&reader, &mut page);
    kill_a_node(&reader, &mut page);
    hold_the_high_watermark_back(&reader, &mut page);
    kill_a_second_node(&reader, &mut page);
    let stopped = reader.run(&page.step("clean up").commands);
    assert!(stopped.contains("stopped 3 nodes"), "{stopped}");
    assert!(page.0.next().is_none(), "each block of the page has a check in {}", file!());
}

fn share_the_work(reader: &Reader, page: &mut Page) {
    let join = page.step("join");
    let first = reader.start(&join.commands);
    first.wait_for("the first member prints the four orders", |output| printed(output).len() == 4);
    let second = reader.start(&join.commands);
    let describe = page.step("group");
    reader.wait_for("two members divide the partitions", || {
        let group = reader.run(&describe.commands);
        ["Stable", "orders:0-1", "orders:2"].iter().all(|said| group.contains(said)).then_some(())
    });

    reader.run(&page.step("share").commands);
    let mut shares = reader.wait_for("the members print three more orders", || {
        let shares = [printed(&first.output()).split_off(4), printed(&second.output())];
        (shares[0].len() + shares[1].len() >= 3).then_some(shares)
    });
    for share in &mut shares {
        share.sort();
    }
    shares.sort();
    assert_eq!(shares, [vec!["alice:ink", "dave:map"], vec!["carol:rug"]]);

    // A member that is interrupted between printing a record and noting it leaves that record to the next one.
    reader.wait_for("the members commit all seven orders", || {
        let group: serde_json::Value =
            serde_json::from_str(&reader.ask(&["group", "describe", "billing", "-o", "json"])).ok()?;
        let committed: i64 = group["partitions"].as_array()?.iter().filter_map(|row| row["committed"].as_i64()).sum();
        (committed == 7).then_some(())
    });
    first.press_ctrl_c();
    second.press_ctrl_c();
    reader.wait_for("both members have left", || {
        reader.ask(&["group", "describe", "billing"]).contains("Empty").then_some(())
    });
    let resumed = printed(&reader.run(&page.step("resume").commands));
    assert_eq!(resumed[1..], ["dave:hat"], "only the new order follows the producer's report");
}

fn kill_a_node(reader: &Reader, page: &mut Page) {
    let wait_for_partitions = |describe: Step, what: &str, condition: fn(&Partition) -> bool| {
        reader.wait_for(what, || {
            let found = partitions(&reader.run(&describe.commands));
            let watermarks: Vec<_> = found.iter().map(|partition| partition.high_watermark).collect();
            (watermarks == [3, 3, 2] && found.iter().all(condition)).then_some(())
        });
    };
    wait_for_partitions(page.step("replicas"), "all replicas are in sync", |partition| partition.in_sync.len() == 3);
    reader.run(&page.step("kill").commands);
    wait_for_partitions(page.step("replicas again"), "node 2 neither leads nor is in sync", |partition| {
        partition.leader != 2 && partition.in_sync.len() == 2 && !partition.in_sync.contains(&2)
    });
    reader.start(&page.step("elections").commands).wait_for("the election is shown with its reason", |output| {
        output.lines().any(|line| line.contains("elected: 2 → ") && line.contains("leader fenced"))
    });
    page.step("count").run_and_compare(reader);
}

fn hold_the_high_watermark_back(reader: &Reader, page: &mut Page) {
    reader.run(&page.step("demand three").commands);
    // A person types too slowly to overtake the config on its way to the leader.
    let first_port: u16 = reader.bootstrap().rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    for admin_port in [first_port + 2, first_port + 22] {
        reader.wait_for("nodes 1 and 3 know the config", || {
            let topic = reader.ask(&["--admin", &format!("127.0.0.1:{admin_port}"), "topic", "describe", "orders"]);
            topic.contains("min.insync.replicas=3").then_some(())
        });
    }
    let held = reader.run(&page.step("hold back").commands);
    let found = partitions(&held);
    assert_eq!(found.last().map(|partition| (partition.high_watermark, partition.log_end)), Some((2, 3)), "{held}");
    assert!(printed(&held).contains(&"8".to_string()), "consumers do not get the ninth record:\n{held}");

    reader.run(&page.step("release").commands);
    reader.wait_for("the ninth record appears", || {
        reader.ask(&["consume", "orders", "--from-beginning", "--until-end"]).contains("vase").then_some(())
    });
}

fn kill_a_second_node(reader: &Reader, page: &mut Page) {
    let kill = page.step("kill another");
    let status = reader.start(&kill.commands);
    status.wait_for("node 3 is killed", |output| output.contains("killed node 3"));
    // The producer starts early, so that it tries during the seconds in which the status waits for a quorum.
    let producer = reader.start(&page.step("wait").commands);
    status.wait_for("the status reports the lost quorum", |output| output.contains("NO QUORUM"));
    // A node gives no verdict in its first seconds, and this test is faster than a person.
    reader.wait_for("the status shows the page's verdict", || {
        reader.ask(&["cluster", "status"]).contains(kill.shown.trim_end()).then_some(())
    });
    assert!(!producer.output().contains(" written to "), "one node confirms no write");
    reader.run(&page.step("return").commands);
    producer.wait_for("the waiting write is confirmed", |output| output.contains(" written to orders"));
    page.step("count again").run_and_compare(reader);
}

/// The blocks of the page that were not typed yet.
struct Page(Peekable<IntoIter<Block<'static>>>);

impl Page {
    /// Returns the next commands, which must have this name.
    fn step(&mut self, name: &str) -> Step {
        let block = self.0.next().unwrap_or_else(|| panic!("the page ends before the block '{name}'"));
        assert_eq!(block.mark, format!("runs: {name}"), "(page, test): the blocks come in this order");
        let shown = self.0.next_if(|next| next.mark.is_empty()).map(|next| next.commands);
        // The shell's trace of a pipeline would mix with the output that is compared.
        Step { commands: format!("set +x\n{}", block.commands), shown: shown.unwrap_or_default() }
    }
}

/// A block of commands, with the output that the page shows below it.
struct Step {
    commands: String,
    shown: String,
}

impl Step {
    /// Runs the commands, and looks for each shown line in their output. A line with `…` is shortened there.
    fn run_and_compare(&self, reader: &Reader) {
        let lines = printed(&reader.run(&self.commands));
        assert_eq!(lines.len(), self.shown.lines().count(), "the page shows each line of {lines:#?}");
        for shown in self.shown.lines() {
            let fits = |line: &String| {
                line == shown || (shown.contains('…') && shown.split('…').all(|part| line.contains(part)))
            };
            assert!(lines.iter().any(fits), "'{shown}' is missing in {lines:#?}");
        }
    }
}

/// Returns the lines that the commands of a step have printed.
fn printed(output: &str) -> Vec<String> {
    output.lines().filter(|line| !line.starts_with('+')).map(|line| line.trim().to_string()).collect()
}

/// A row of `highwater topic describe`.
struct Partition {
    leader: u16,
    in_sync: Vec<u16>,
    high_watermark: u64,
    log_end: u64,
}

/// Returns the partitions in an output whose leader and offsets are known.
fn partitions(output: &str) -> Vec<Partition> {
    let parse = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, leader, _, _, in_sync, _, _, high_watermark, log_end, _] = words[..] else { return None };
        Some(Partition {
            leader: leader.parse().ok()?,
            in_sync: in_sync.split(',').map(|node| node.parse().ok()).collect::<Option<_>>()?,
            high_watermark: high_watermark.parse().ok()?,
            log_end: log_end.parse().ok()?,
        })
    };
    output.lines().filter_map(parse).collect()
}

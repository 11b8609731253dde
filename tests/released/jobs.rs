//! The job queues in the data of format 4: schedule topics, an ordered group, a state in patches, and a redrive.
//!
//! No check depends on the archive's age. Due records wait in a paused schedule, and the others are due in 2200. A
//! stored lock counts from the load of its partition. A stored back-off may be over, so `state` leaves it out.

use super::cluster::{DEADLINE, FixedNodes, Format};
use super::format_three::{DEAD_LETTERS, cli, json, records_of};
use super::rollback::LAST_RELEASE;
use super::story::create;
use crate::queues::large_batches::{LARGE_MESSAGES, large_batch};
use crate::security::fixture::{Connection, produce_request};
use crate::share::member::{ACCEPT, Member, REJECT, RELEASE};
use crate::share::queue::Queue;
use crate::support::{HIGHWATER, have, wait_for};
use highwater::platform::clock::wall_ms;
use highwater::wire::error_code::ErrorCode;
use std::collections::BTreeSet;

/// A schedule's leader writes a chunk and a checkpoint after 65,536 pending records.
const CHUNKED_RECORDS: usize = 66_000;
/// Every second one is accepted. A state of more than 512 runs is stored in patches.
const SCATTERED_RECORDS: i64 = 800;

fn queue(nodes: &FixedNodes, topic: &str) -> Queue {
    Queue::open(&nodes.bootstrap(), topic)
}

fn schedule(nodes: &FixedNodes, year: u16, lines: &str) {
    nodes.cli_with_input(&format!("produce reminders.later --at {year}-01-01T00:00:00Z"), lines).assert_ok("produce");
}

fn wait_scheduled(nodes: &FixedNodes, count: usize) -> serde_json::Value {
    wait_for(&format!("{count} records are scheduled"), DEADLINE, || {
        Some(json(nodes, "topic describe reminders.later")["schedules"][0].take()).filter(|it| it["scheduled"] == count)
    })
}

pub fn create_data(nodes: &FixedNodes) {
    for topic in ["reminders", "ordered", "scattered", "failing"] {
        create(nodes, topic, 1, &["retention.ms=-1"]);
    }
    let configs = ["highwater.schedule.target=reminders", "highwater.schedule.delay.max.ms=9000000000000"];
    create(nodes, "reminders.later", 1, &configs);
    schedule(nodes, 2200, "far");
    schedule(nodes, 2020, "delivered");
    cli(nodes, "consume reminders --from-beginning --max 1");
    cli(nodes, "topic config set reminders.later highwater.schedule.paused=true");
    schedule(nodes, 2023, "last");
    schedule(nodes, 2022, &"x\n".repeat(CHUNKED_RECORDS));
    schedule(nodes, 2021, "first");

    let scattered = queue(nodes, "scattered");
    scattered.send(0..SCATTERED_RECORDS);
    let mut member = Member::join(&scattered, "worker");
    member.take_all(SCATTERED_RECORDS as usize);
    for first in (0..SCATTERED_RECORDS).step_by(100) {
        assert_eq!(member.acknowledge(&[(first, first + 99, [RELEASE, ACCEPT].repeat(50).as_slice())]), Ok(()));
    }
    member.leave();

    create(nodes, "dlq.failing", 1, &DEAD_LETTERS);
    let failing = queue(nodes, "failing");
    failing.configure("errors.deadletterqueue.topic.name=dlq.failing");
    failing.send(0..2);
    let mut member = Member::join(&failing, "worker");
    member.take_all(2);
    member.settle(0..2, REJECT);
    member.leave();
    failing.wait_for_start(2);
    cli(nodes, "group redrive failing:workers --revive --max 1 --execute");

    let ordered = queue(nodes, "ordered");
    let waits = "highwater.share.backoff.ms=60000 highwater.share.backoff.max.ms=60000";
    cli(nodes, &format!("group config set {} highwater.share.order=key {waits}", ordered.group));
    ordered.configure("share.record.lock.duration.ms=43200000");
    nodes.cli_with_input("produce ordered -k :", "ann:1\nbob:1\ncat:1\nann:2\nbob:2").assert_ok("produce");
}

/// Leaves the key `ann` locked and `bob` in its back-off, each with a blocked record. The returned member holds the lock.
pub fn leave_unfinished(nodes: &FixedNodes) -> Member {
    let mut member = Member::join(&queue(nodes, "ordered"), "worker");
    assert_eq!(member.take_all(3), [(0, 1), (1, 1), (2, 1)]);
    member.settle(1..2, RELEASE);
    member.settle(2..3, ACCEPT);
    member
}

pub fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let topics = ["reminders", "ordered", "dlq.failing"];
    let mut lines: BTreeSet<String> = topics.iter().flat_map(|topic| records_of(nodes, topic)).collect();
    let schedule = wait_scheduled(nodes, CHUNKED_RECORDS + 3);
    lines.extend(
        ["target", "scheduled", "next_due_ms", "paused"].map(|key| format!("schedule {key} = {}", schedule[key])),
    );
    for group in ["ordered:workers", "scattered:workers", "failing:workers"] {
        for config in json(nodes, &format!("group config list {group}"))["configs"].as_array().expect("a list") {
            lines.insert(format!("group {group} {} = {}", config["name"], config["value"]));
        }
    }
    lines
}

pub fn check_writes(nodes: &FixedNodes) {
    check_schedule(nodes);
    check_order(nodes);

    let released = Vec::from_iter((0..SCATTERED_RECORDS).step_by(2).map(|offset| (offset, 2)));
    assert_eq!(Member::join(&queue(nodes, "scattered"), "next").take_all(released.len()), released);

    let mut member = Member::join(&queue(nodes, "failing"), "next");
    assert_eq!(member.take(10), [(0, 1)], "the revived record waits");
    member.settle(0..1, ACCEPT);
    cli(nodes, "group redrive failing:workers --revive --execute");
    assert_eq!(member.take(10), [(1, 1)], "the first letter stays used");
    member.settle(1..2, REJECT);
    wait_for("a new letter is written", DEADLINE, || (records_of(nodes, "dlq.failing").len() == 3).then_some(()));
}

/// Each due record arrives once, in the order of the due times.
fn check_schedule(nodes: &FixedNodes) {
    cli(nodes, "topic config set reminders.later highwater.schedule.paused=false");
    wait_scheduled(nodes, 1);
    schedule(nodes, 2024, "new");
    let expected = format!("delivered\nfirst\n{}last\nnew\n", "x\n".repeat(CHUNKED_RECORDS));
    let arrived = wait_for("the new record arrives", DEADLINE, || {
        Some(cli(nodes, "consume reminders --from-beginning --until-end").stdout()).filter(|all| all.contains("new"))
    });
    assert!(arrived == expected, "{} records, with {:?}", arrived.lines().count(), arrived.replace("x\n", ""));
    assert_eq!(wait_scheduled(nodes, 1)["next_due_ms"], 7_258_118_400_000_i64, "the record for 2200 waits");
}

fn check_order(nodes: &FixedNodes) {
    let ordered = queue(nodes, "ordered");
    // The member's session would end during a long wait.
    wait_for("the back-off is over", DEADLINE, || {
        let counts = json(nodes, "group describe ordered:workers")["queue"].take();
        (counts["deferred"] == 0).then_some(())
    });
    let mut member = Member::join(&ordered, "next");
    for (offset, count) in [(1, 2), (4, 1)] {
        assert_eq!(member.take(10), [(offset, count)], "bob's records come one at a time");
        member.settle(offset..offset + 1, ACCEPT);
    }
    member.assert_gets_nothing();
    // A shorter duration also ends the lock that the former leader gave out.
    cli(nodes, "group config set ordered:workers highwater.share.backoff.ms=0 share.record.lock.duration.ms=100");
    wait_for("the stored lock ends", DEADLINE, || {
        (json(nodes, "group describe ordered:workers")["queue"]["locked"] == 0).then_some(())
    });
    ordered.configure("share.record.lock.duration.ms=600000");
    for (offset, count) in [(0, 2), (3, 1)] {
        assert_eq!(member.take(10), [(offset, count)], "ann's records come one at a time");
        member.settle(offset..offset + 1, ACCEPT);
    }
    ordered.wait_for_start(5);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_schedule_takes_no_batch_that_the_last_release_cannot_read_before_the_upgrade_is_finalized() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut nodes = FixedNodes::in_network(92, LAST_RELEASE.as_ref(), folder.path(), Format::Four);
    nodes.start_all();
    create(&nodes, "due", 1, &[]);
    create(&nodes, "later", 1, &["highwater.schedule.target=due", "highwater.schedule.paused=true", LARGE_MESSAGES]);
    nodes.binary = HIGHWATER.into();
    for node in [3, 2, 1] {
        if node == 1 {
            let refused = nodes.cli(&["cluster", "upgrade", "finalize"]);
            assert!(!refused.ok() && refused.stderr().contains("upgrade"), "{}", refused.stdout());
        }
        nodes.stop(node);
        nodes.start(node);
        nodes.wait_whole();
    }
    let (request, too_large) = (produce_request("later", large_batch(wall_ms())), ErrorCode::MessageTooLarge.code());
    let produce = || {
        let code = |node| {
            Connection::open(&nodes.kafka(node)).call(9, &request).responses[0].partition_responses[0].error_code
        };
        (1..=3).map(code).find(|code| [0, too_large].contains(code))
    };
    assert_eq!(wait_for("the leader's response", DEADLINE, produce), too_large);
    cli(&nodes, "cluster upgrade finalize");
    wait_for("the leader takes the batch", DEADLINE, || produce().filter(|code| *code == 0));
}

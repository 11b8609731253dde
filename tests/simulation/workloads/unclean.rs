//! Unclean elections. A leader goes on without its followers and dies, so that another replica gives its offsets to new
//! records. Groups have committed those offsets, and must not skip the new records.

use super::plain::PROGRESS_MAX;
use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use crate::clients::producer::Producer;
use crate::cluster::node::Port;
use crate::machine::network::{self, LinkFault};
use crate::machine::process::Death;
use crate::machine::{self, trace};
use crate::run::{Needs, Phase, Run, within};
use crate::{inside, report};
use highwater_client::messages::{fetch_one, fetch_topic, fetched_one, text, topic_name};
use highwater_proto::admin::ElectLeadersRequest;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_records::batch::BatchHeader;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "unclean";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

pub async fn play(run: Rc<Run>) {
    let (operator, last_written) = (Client::new(&run.cluster, "unclean-operator"), Rc::new(Cell::new(None)));
    let is_automatic = operator.chance().one_in(2);
    let policy = *operator.chance().choose(&["delete", "delete", "compact"]);
    let configs = [
        ("min.insync.replicas", "1"),
        ("unclean.leader.election.enable", if is_automatic { "true" } else { "false" }),
        ("cleanup.policy", policy),
        ("min.cleanable.dirty.ratio", "0.1"),
    ];
    operator.create_topic(TOPIC, 1, &configs).await;
    run.prepared().await;

    let writer = run.spawn_client(0, write(run.clone(), last_written.clone()));
    let committer = run.spawn_client(1, commit(run.clone(), last_written));
    let electing = async {
        if !is_automatic {
            elect(&run, &operator).await;
        }
    };
    let (_, commits, ..) = futures::join!(writer, committer, strand_leaders(&run, &operator), electing);
    for (group, read) in commits {
        check_group(&operator, &group, read).await;
    }
}

async fn write(run: Rc<Run>, last_written: Rc<Cell<Option<i64>>>) {
    let client = Client::new(&run.cluster, "unclean-producer");
    let progress = run.progress("writes to unclean-0", Needs::Partition(TOPIC.into(), 0), PROGRESS_MAX);
    let mut producer = Producer::new(&client, TOPIC, 0);
    for number in (0u64..).take_while(|_| !run.is_stopping()) {
        let key = client.chance().between(0, 200).to_string().into_bytes();
        let count = client.chance().between(1, 4) as usize;
        let offset = producer.send(&vec![(Some(key), Some(number.to_string().into_bytes())); count]).await;
        last_written.set(Some(offset));
        progress.made();
        client.pause(0, 200).await;
    }
}

/// Lets new groups commit the end of a batch that they have just read. Returns each with that batch.
async fn commit(run: Rc<Run>, last_written: Rc<Cell<Option<i64>>>) -> Vec<(String, BatchHeader)> {
    let (client, mut commits) = (Client::new(&run.cluster, "unclean-consumer"), Vec::new());
    for number in (0..).take_while(|_| run.phase() == Phase::Faults) {
        client.pause(200, 1_500).await;
        let Some(offset) = last_written.get() else { continue };
        // A first commit with epoch 0 may also come from a client that knows no epochs (history.md, "Limits").
        let Some(read) = batch_at(&client, offset).await.ok().flatten().filter(|it| it.leader_epoch.0 > 0) else {
            continue;
        };
        // A fork may come before the commit.
        let pause_max_ms = *client.chance().choose(&[10, 10, 4_000]);
        client.pause(0, pause_max_ms).await;
        let group = format!("unclean-{number}");
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(read.end_offset().0)
            .with_committed_leader_epoch(read.leader_epoch.0);
        let topic = OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default().with_group_id(GroupId(text(&group))).with_topics(vec![topic]);
        let Ok(coordinator) = client.find_coordinator(CoordinatorKind::Group, &group).await else { continue };
        let response = client.call(coordinator, 8, &request, REQUEST_TIMEOUT).await;
        commits.extend(response.is_ok_and(|it| it.topics[0].partitions[0].error_code == 0).then_some((group, read)));
    }
    commits
}

/// Checks that a group goes on behind the batch that it has read only if that batch is still in the log.
async fn check_group(client: &Rc<Client>, group: &str, read: BatchHeader) {
    let end = read.end_offset().0;
    let (offset, found) = within(PROGRESS_MAX, format_args!("the offset of {group} was not read"), async || {
        let offset = client.fetch_offset(group, TOPIC).await.map_err(|failure| failure.to_string())?;
        Ok((offset, batch_at(client, end - 1).await.map_err(|failure| failure.to_string())?))
    })
    .await;
    // Compaction may have removed the batch, and then a later one is found.
    let is_lost = found.is_none_or(|found| found.base_offset.0 < end && found.leader_epoch != read.leader_epoch);
    if offset > end || offset < 0 || (offset == end && is_lost) {
        report::fail("position skips records", format_args!("{group} has read {read:?}, and goes on at {offset}"));
    }
    report::count(if offset < end { "groups set back to a fork" } else { "groups kept beside a fork" }, 1);
}

/// Returns the first batch that a fetch from `offset` gets.
async fn batch_at(client: &Client, offset: i64) -> Result<Option<BatchHeader>, Failure> {
    client.forget_leader(TOPIC, 0);
    let leader = client.leader(TOPIC, 0).await?;
    let partition = FetchPartition::default().with_current_leader_epoch(leader.epoch).with_fetch_offset(offset);
    let request = fetch_one(fetch_topic(13, TOPIC, leader.topic_id), partition, 1).with_max_wait_ms(0);
    let (code, data) = fetched_one(client.call(leader.broker, 13, &request, REQUEST_TIMEOUT).await?);
    if code != ResponseError::OffsetOutOfRange.code() {
        check(code)?;
    }
    Ok(data.and_then(|data| BatchHeader::parse(&data.records?).ok()))
}

/// Cuts the leader's followers off until it has gone on alone, and then kills it. Repeats that while faults come.
async fn strand_leaders(run: &Run, client: &Client) {
    let while_faults = async |time_ms| {
        let _ = tokio::time::timeout(Duration::from_millis(time_ms), run.reaches(Phase::Healing)).await;
    };
    let lag_ms: u64 =
        run.plan.shape.configs.get("replica.lag.time.max.ms").and_then(|it| it.parse().ok()).unwrap_or(2_000);
    while run.phase() == Phase::Faults {
        let [pause_ms, alone_ms, down_ms] = [(1, 2_000), (lag_ms, 2 * lag_ms + 1_000), (500, 5_000)]
            .map(|(least, most)| client.chance().between(least, most));
        while_faults(pause_ms).await;
        client.forget_leader(TOPIC, 0);
        let Some(leader) = client.leader(TOPIC, 0).await.ok().and_then(|it| run.cluster.node(it.broker)) else {
            continue;
        };
        trace::tell(format_args!("FAULT: {} loses its followers, and is then killed", leader.host));
        let (others, port) = (run.cluster.brokers(), Some(Port::Replica as u16));
        others.iter().for_each(|other| network::harm_port(other.host, leader.host, port, LinkFault::Cut));
        while_faults(alone_ms).await;
        let _hold = leader.hold_down();
        leader.die(Death::Kill);
        others.iter().for_each(|other| network::heal_port(other.host, leader.host, port, LinkFault::Cut));
        while_faults(down_ms).await;
    }
}

/// Asks for an unclean election whenever the partition has no leader.
async fn elect(run: &Run, client: &Client) {
    inside::allow_unclean_election(TOPIC);
    while !run.is_stopping() {
        machine::sleep(LOOK_INTERVAL).await;
        client.forget_leader(TOPIC, 0);
        if client.leader(TOPIC, 0).await.is_err() {
            let node = client.chance().choose(&run.cluster.nodes()).clone();
            let request = ElectLeadersRequest { topic: TOPIC.into(), partitions: Vec::new(), unclean: true };
            let _unless_refused = TopicsClient::new(node.admin(REQUEST_TIMEOUT)).elect_leaders(request).await;
        }
    }
}

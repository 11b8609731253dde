//! A group without members, whose offsets the link copies.

use super::admin::Admin;
use super::cursor::Cursor;
use super::ledger::Ledger;
use crate::checks::replicas;
use crate::clients::client::{Client, CoordinatorKind, Failure, check};
use crate::clients::reader::LATEST;
use crate::report;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};
use std::rc::Rc;
use std::time::Duration;

pub const GROUP: &str = "link-group";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

/// Commits the end of the acknowledged records, again and again. Old clients commit without a leader epoch.
pub async fn commit(client: Rc<Client>, ledger: Rc<Ledger>, has_epochs: bool) {
    loop {
        client.pause(100, 2_000).await;
        if let Err(failure) = commit_once(&client, &ledger, has_epochs).await {
            client.retry_after(failure, format_args!("OffsetCommit for {ledger}")).await;
        }
    }
}

async fn commit_once(client: &Client, ledger: &Ledger, has_epochs: bool) -> Result<(), Failure> {
    let epoch = if has_epochs { client.leader(ledger.topic, ledger.partition).await?.epoch } else { -1 };
    let coordinator = client.find_coordinator(CoordinatorKind::Group, GROUP).await?;
    let offset = ledger.acked_end.get();
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(ledger.partition)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch);
    let topic =
        OffsetCommitRequestTopic::default().with_name(topic_name(ledger.topic)).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let doubt = (client.cluster.name.clone(), offset);
    let is_new_doubt = ledger.doubtful_commits.borrow_mut().insert(doubt.clone());
    check(client.call(coordinator, 8, &request, REQUEST_TIMEOUT).await?.topics[0].partitions[0].error_code)?;
    if is_new_doubt {
        ledger.doubtful_commits.borrow_mut().remove(&doubt);
    }
    ledger.committed.set(Some(offset));
    Ok(())
}

/// Asks for the group's offset, for as long as that takes.
async fn committed(client: &Client, ledger: &Ledger) -> Option<i64> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name(ledger.topic))
        .with_partition_indexes(vec![ledger.partition]);
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(Some(vec![topic]));
    let attempt = async || {
        let coordinator = client.find_coordinator(CoordinatorKind::Group, GROUP).await?;
        let response = client.call(coordinator, 7, &request, REQUEST_TIMEOUT).await?;
        check(response.error_code)?;
        let found = &response.topics[0].partitions[0];
        check(found.error_code).map(|()| found.committed_offset)
    };
    loop {
        match attempt().await {
            Ok(offset) => return Some(offset).filter(|offset| *offset >= 0),
            Err(failure) => client.retry_after(failure, format_args!("OffsetFetch for {ledger}")).await,
        }
    }
}

/// Fails the run if the group's offset on a mirror ever lies beyond that mirror's log.
pub async fn watch(cursor: Cursor, site: Rc<Admin>) {
    let (client, ledger) = (&cursor.reader.client, &cursor.ledger);
    loop {
        client.pause(300, 1_500).await;
        let Some(offset) = committed(client, ledger).await else { continue };
        report::count("group offsets seen on a mirror", 1);
        // A purged log has no batches that show its end.
        if offset <= ledger.mirrored_end.get().max(ledger.purged_end.get())
            || cursor.reader.attempt_offset_at(LATEST).await.is_ok_and(|end| offset <= end)
        {
            continue;
        }
        // The group sent this commit while the cluster was the source, so it is no copy.
        if ledger.doubtful_commits.borrow().contains(&(client.cluster.name.clone(), offset)) {
            report::excuse("late commit on a mirror");
            continue;
        }
        if site.group_offset(GROUP, ledger).await < Some(offset) {
            report::excuse("outdated group offset on a mirror");
            continue;
        }
        // A deposed leader names an old high watermark, so the disks decide.
        let brokers = client.cluster.brokers();
        let logs = brokers.iter().map(|node| replicas::read(node, &cursor.topic, ledger.partition));
        let end = logs.filter_map(|mut log| log.pop_last()).map(|(_, (header, _))| header.end_offset().0).max();
        if end < Some(offset) {
            let evidence =
                format!("{} got offset {offset} for {ledger}, whose longest log ends at {end:?}", client.name);
            report::fail("offset beyond the end", evidence);
        }
    }
}

//! Answers the calls: finds the leaders, and asks them side by side.

use super::leaders::{self, Leaders};
use super::local::{self, Workers};
use super::page::Page;
use super::query::Query;
use super::send;
use futures::future::join_all;
use highwater_admin_context::errors;
use highwater_admin_context::parts::AdminParts;
use highwater_config::node::NodeConfig;
use highwater_group::topic::is_internal;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::quorum::Quorum;
use highwater_proto::admin::records_server::Records;
use highwater_proto::admin::{ListRecordsRequest, ListRecordsResponse, SendRecordRequest, SendRecordResponse};
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::produce::topic_rules::TopicRules;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// The most calls under way on one node. Each holds a page from every leader.
const CALLS_MAX: usize = 32;
/// How long a page waits for one leader, which may have to wait for a thread and for its disk.
const LIST_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The most calls for a whole record on one node, and their wait for the leader.
const WHOLE_CALLS_MAX: usize = 4;
const WHOLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Longer than the leader's own waits.
const SEND_TIMEOUT: Duration = Duration::from_secs(15);

pub struct RecordsService {
    config: Arc<NodeConfig>,
    quorum: Quorum,
    hosted: LocalPartitions,
    leaders: Leaders,
    topic_rules: TopicRules,
    workers: Workers,
    calls: Semaphore,
    whole_calls: Semaphore,
}

impl Records for RecordsService {
    async fn list(&self, request: Request<ListRecordsRequest>) -> Result<Response<ListRecordsResponse>, Status> {
        let (_call, request, image) = (self.admit()?, request.into_inner(), self.quorum.image());
        let topic = image.topic_by_name(&request.topic).ok_or_else(|| errors::no_topic(&request.topic))?;
        let query = Arc::new(Query::of(&request)?);
        let busy = |_| Status::resource_exhausted(format!("{WHOLE_CALLS_MAX} whole records are being read; try again"));
        let _whole_call = request.whole.then(|| self.whole_calls.try_acquire()).transpose().map_err(busy)?;
        let wait = if request.whole { WHOLE_TIMEOUT } else { LIST_TIMEOUT };
        let by_leader = self.partitions_by_leader(topic, &request)?;
        let pages = by_leader.iter().map(|(leader, partitions)| async {
            let Some(leader) = *leader else { return Page::unread(&query, partitions, "there is no leader") };
            match timeout(wait, self.page_of(&image, leader, topic.id, partitions, &request, &query)).await {
                Ok(Ok(page)) => page,
                Ok(Err(status)) => Page::unread(&query, partitions, status.message()),
                Err(_) => Page::unread(&query, partitions, &format!("broker {leader} did not respond in time")),
            }
        });
        let pages: Vec<_> = pages.collect();
        let mut merged = Page::default();
        for page in join_all(pages).await {
            merged.merge(&query, page);
        }
        Ok(Response::new(merged.into_response(&query)))
    }

    async fn send(&self, request: Request<SendRecordRequest>) -> Result<Response<SendRecordResponse>, Status> {
        let (_call, request, image) = (self.admit()?, request.into_inner(), self.quorum.image());
        if is_internal(&request.topic) {
            return Err(Status::invalid_argument(format!(
                "only brokers write to the internal topic {}",
                request.topic
            )));
        }
        let topic = image.topic_by_name(&request.topic).ok_or_else(|| errors::no_topic(&request.topic))?;
        let partition = request.partition.unwrap_or_else(|| send::choose_partition(topic, request.key.as_deref()));
        let leader = leader_of(topic, partition)?
            .ok_or_else(|| Status::unavailable(format!("partition {partition} has no leader; nothing was written")))?;
        if leader != self.config.node_id && !request.local_only {
            let mut client = self.leaders.client(&image, leader)?;
            let forwarded = SendRecordRequest { partition: Some(partition), local_only: true, ..request };
            let silence = format!("broker {leader} did not respond; the record may or may not be stored");
            let sent = timeout(SEND_TIMEOUT, client.send(forwarded)).await;
            let sent = sent.map_err(|_| Status::deadline_exceeded(silence))?;
            return Ok(Response::new(sent.map_err(|status| leaders::send_failure(leader, &status))?.into_inner()));
        }
        let rules = self.topic_rules.of(&image, topic, &self.config.kafka, self.config.node_id);
        let prepared = self.workers.run(move || send::prepare(&request, rules)).await?;
        let batch = prepared.map_err(|refusal| errors::of_refusal(&refusal))?;
        let offset = send::append(&self.hosted, TopicPartition::new(topic.id, partition), &batch).await?;
        Ok(Response::new(SendRecordResponse { partition, offset }))
    }
}

impl RecordsService {
    pub fn new(parts: &AdminParts) -> RecordsService {
        RecordsService {
            config: parts.config.clone(),
            quorum: parts.quorum.clone(),
            hosted: parts.local_partitions.clone(),
            leaders: Leaders::new(parts.tls.admin_connector()),
            topic_rules: TopicRules::default(),
            workers: Workers::default(),
            calls: Semaphore::new(CALLS_MAX),
            whole_calls: Semaphore::new(WHOLE_CALLS_MAX),
        }
    }

    fn admit(&self) -> Result<SemaphorePermit<'_>, Status> {
        let busy = |_| Status::resource_exhausted(format!("{CALLS_MAX} calls for records are under way; try again"));
        self.calls.try_acquire().map_err(busy)
    }

    fn partitions_by_leader(
        &self,
        topic: &Topic,
        request: &ListRecordsRequest,
    ) -> Result<BTreeMap<Option<BrokerId>, Vec<i32>>, Status> {
        let is_forwarded = !request.local_partitions.is_empty();
        let mut by_leader: BTreeMap<_, Vec<i32>> = BTreeMap::new();
        let mut wanted = match request.partition {
            _ if is_forwarded => request.local_partitions.clone(),
            Some(partition) => vec![partition],
            None => (0..).take(topic.partitions.len()).collect(),
        };
        wanted.sort_unstable();
        wanted.dedup();
        for partition in wanted {
            let leader = leader_of(topic, partition)?;
            by_leader.entry(if is_forwarded { Some(self.config.node_id) } else { leader }).or_default().push(partition);
        }
        Ok(by_leader)
    }

    async fn page_of(
        &self,
        image: &Image,
        leader: BrokerId,
        topic: TopicId,
        partitions: &[i32],
        request: &ListRecordsRequest,
        query: &Arc<Query>,
    ) -> Result<Page, Status> {
        let local_partitions = partitions.to_vec();
        if leader == self.config.node_id {
            let (hosted, query) = (self.hosted.clone(), query.clone());
            return self.workers.run(move || local::read(&hosted, topic, &local_partitions, &query)).await;
        }
        let mut client = self.leaders.client(image, leader)?;
        let listed = client.list(ListRecordsRequest { local_partitions, ..request.clone() }).await;
        Ok(Page::of_response(query, listed.map_err(|status| leaders::failure(leader, &status))?.into_inner()))
    }
}

fn leader_of(topic: &Topic, partition: i32) -> Result<Option<BrokerId>, Status> {
    let found = usize::try_from(partition).ok().and_then(|index| topic.partitions.get(index));
    found.map(|found| found.leader).ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len().saturating_sub(1));
        Status::not_found(format!("topic '{name}' has partitions 0 to {last}, not {partition}"))
    })
}

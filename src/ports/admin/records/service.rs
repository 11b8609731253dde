//! Answers the calls: finds the leaders, and asks them side by side.

use super::leaders;
use super::local::{self, Workers};
use super::page::Page;
use super::query::Query;
use super::{login, send};
use crate::context::errors::{self, Reply};
use crate::context::nodes::{CallTerms, FORWARDED, join_each};
use crate::context::parts::AdminParts;
use crate::hidden;
use crate::schemas::access;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_budget::{Lease, Share, pool};
use highwater_group::topic::is_internal;
use highwater_ids::*;
use highwater_metadata::image::topics::Topic;
use highwater_proto::admin::records_server::Records;
use highwater_proto::admin::{ListRecordsRequest, ListRecordsResponse, SendRecordRequest, SendRecordResponse};
use highwater_proto::rpc;
use highwater_replica::produce::topic_rules::TopicRules;
use highwater_security::acl::authorizer::Authorizer;
use highwater_security::acl::settings::AclSettings;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// The most calls under way on one node. Each holds a page from every leader.
const CALLS_MAX: usize = 32;
const CALLS_MIN: usize = 4;
const CALL_BYTES: usize = 2 << 20;
/// How long a page waits for one leader, which may have to wait for a thread and for its disk.
const LIST_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The most calls for a whole record on one node, and their wait for the leader.
const WHOLE_CALLS_MAX: usize = 4;
const WHOLE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct RecordsService {
    parts: Arc<AdminParts>,
    topic_rules: TopicRules,
    workers: Workers,
    /// For the logins whose calls other nodes forward.
    authorizer: Option<Authorizer>,
    calls: Semaphore,
    whole_calls: Semaphore,
}

impl Records for RecordsService {
    async fn list(&self, request: Request<ListRecordsRequest>) -> Reply<ListRecordsResponse> {
        let acls = CallerAcls::of(&request);
        let (_call, mut request, image) = (self.admit()?, request.into_inner(), self.parts.image());
        let topic = errors::find_topic(&image, &request.topic)?;
        let mut query = Query::of(&request)?;
        if request.decode || !request.filter.is_empty() {
            let access = match request.login.as_ref().filter(|_| !acls.is_limited()) {
                Some(login) => login::access_of(login, self.authorizer.as_ref(), &image),
                None => access::of(&acls),
            };
            query = query.with_schemas(self.parts.registry.view(), access, &topic.name);
        }
        request.login = login::of(&acls);
        let query = Arc::new(query);
        let busy = |_| Status::resource_exhausted(format!("{WHOLE_CALLS_MAX} whole records are being read; try again"));
        let _whole_call = request.whole.then(|| self.whole_calls.try_acquire()).transpose().map_err(busy)?;
        let by_leader = self.partitions_by_leader(topic, &request)?;
        let page_of = |leader, partitions| self.page_of(leader, topic.id, partitions, &request, &query);
        let pages = by_leader.iter().map(|(leader, partitions)| (partitions, page_of(*leader, partitions)));
        let mut merged = Page::default();
        for (partitions, page) in join_each(pages).await {
            merged.merge(&query, page.unwrap_or_else(|status| Page::unread(&query, partitions, status.message())));
        }
        Ok(Response::new(merged.into_response(&query)))
    }

    async fn send(&self, request: Request<SendRecordRequest>) -> Reply<SendRecordResponse> {
        let (acls, topic) = (CallerAcls::of(&request), request.get_ref().topic.clone());
        let sent = self.send_as(&acls, request.into_inner()).await;
        sent.map_err(|status| hidden::conceal_in(&acls, &self.parts.image(), &topic, status))
    }
}

impl RecordsService {
    async fn send_as(&self, acls: &CallerAcls, request: SendRecordRequest) -> Reply<SendRecordResponse> {
        let (_call, image) = (self.admit()?, self.parts.image());
        if is_internal(&request.topic) {
            return Err(Status::invalid_argument(format!(
                "only brokers write to the internal topic {}",
                request.topic
            )));
        }
        let topic = errors::find_topic(&image, &request.topic)?;
        let request = send::encode(&self.parts.registry, access::of(acls), request).await?;
        let partition = request.partition.unwrap_or_else(|| send::choose_partition(topic, request.key.as_deref()));
        let leader = leader_of(topic, partition)?
            .ok_or_else(|| Status::unavailable(format!("partition {partition} has no leader; nothing was written")))?;
        if leader != self.parts.me() && !request.local_only {
            let forwarded = SendRecordRequest { partition: Some(partition), local_only: true, ..request };
            let sent = self.parts.nodes.call(leader, rpc::records::SEND, forwarded, FORWARDED).await;
            return sent.map(Response::new).map_err(leaders::send_failure);
        }
        let rules = self.topic_rules.of(&image, topic, &self.parts.config.kafka, self.parts.me());
        send::check_delay(&request, &image)?;
        let prepared = self.workers.run(move || send::prepare(&request, rules)).await?;
        let batch = prepared.map_err(|refusal| errors::of_refusal(&refusal))?;
        if rules.schemas.is_on() {
            let target = rules.schedule.and_then(|schedule| image.topic(schedule.schemas_of?));
            let name = target.map_or(&topic.name, |target| &target.name).clone();
            send::check_schemas(&self.parts.registry, name, rules.schemas, batch.bytes.clone()).await?;
        }
        let offset =
            send::append(&self.parts.local_partitions, TopicPartition::new(topic.id, partition), &batch).await?;
        Ok(Response::new(SendRecordResponse { partition, offset }))
    }

    pub(crate) fn new(parts: Arc<AdminParts>) -> RecordsService {
        RecordsService {
            authorizer: AclSettings::of(&parts.config).map(Authorizer::new),
            parts,
            topic_rules: TopicRules::default(),
            workers: Workers::default(),
            calls: Semaphore::new(calls_max()),
            whole_calls: Semaphore::new(WHOLE_CALLS_MAX.min(calls_max() / 2)),
        }
    }

    fn admit(&self) -> Result<(SemaphorePermit<'_>, Lease), Status> {
        let busy =
            |_| Status::resource_exhausted(format!("{} calls for records are under way; try again", calls_max()));
        Ok((self.calls.try_acquire().map_err(busy)?, pool(Share::Admin).charge(CALL_BYTES)))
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
            by_leader.entry(if is_forwarded { Some(self.parts.me()) } else { leader }).or_default().push(partition);
        }
        Ok(by_leader)
    }

    async fn page_of(
        &self,
        leader: Option<BrokerId>,
        topic: TopicId,
        partitions: &[i32],
        request: &ListRecordsRequest,
        query: &Arc<Query>,
    ) -> Result<Page, Status> {
        let leader = leader.ok_or_else(|| Status::unavailable("there is no leader"))?;
        let (local_partitions, wait) = (partitions.to_vec(), if request.whole { WHOLE_TIMEOUT } else { LIST_TIMEOUT });
        let silence = format!("broker {leader} did not respond in time");
        if leader == self.parts.me() {
            let (hosted, query) = (self.parts.local_partitions.clone(), query.clone());
            let reading = self.workers.run(move || local::read(&hosted, topic, &local_partitions, &query));
            return timeout(wait, reading).await.map_err(|_| Status::deadline_exceeded(silence))?;
        }
        let request = ListRecordsRequest { local_partitions, ..request.clone() };
        let (terms, is_filtered) = (CallTerms::wait(wait).large_response(), !request.filter.is_empty());
        let listed = self.parts.nodes.call(leader, rpc::records::LIST, request, terms).await;
        let mut listed: ListRecordsResponse = listed.map_err(|error| leaders::failure(&error, &silence))?;
        if is_filtered && listed.unsearched.is_none() {
            listed.problems.push(format!("broker {leader} runs release 0.5, whose filter may miss records"));
        }
        Ok(Page::of_response(query, listed))
    }
}

fn calls_max() -> usize {
    (pool(Share::Admin).capacity() / 2 / CALL_BYTES).clamp(CALLS_MIN, CALLS_MAX)
}

fn leader_of(topic: &Topic, partition: i32) -> Result<Option<BrokerId>, Status> {
    let found = usize::try_from(partition).ok().and_then(|index| topic.partitions.get(index));
    found.map(|found| found.leader).ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len().saturating_sub(1));
        Status::not_found(format!("topic '{name}' has partitions 0 to {last}, not {partition}"))
    })
}

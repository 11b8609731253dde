//! The permission to write records.

use super::rights::Rights;
use crate::context::RequestContext;
use highwater_ids::TopicId;
use highwater_metadata::access::acl::Operation::Write;
use highwater_metadata::image::Image;
use highwater_records::batch::BatchHeader;
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::protocol::StrBytes;

/// From this version on, requests name topics by id.
pub(crate) const BY_ID: i16 = 13;

/// A produce that hands out only the records which its client may write. Denied topics get no work and no wait,
/// because a delay would tell whether they exist.
pub(crate) struct AuthorizedProduce {
    request: ProduceRequest,
    /// The reason for each denied topic, by its place in the request. Empty while no topic is denied.
    denials: Vec<Option<Denied>>,
    is_limited: bool,
}

/// The reason why the records of a topic are not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    Topic,
    TransactionalId,
    NoTransactionalId,
    /// An unknown id cannot be checked, and a newer image might know it.
    UnknownTopicId,
}

impl AuthorizedProduce {
    /// Reports no denial yet, because the request may be checked again.
    pub(crate) fn check(context: &RequestContext, request: ProduceRequest) -> AuthorizedProduce {
        let rights = Rights::of(context);
        let denials = if rights.is_unlimited() { Vec::new() } else { denials(&rights, &request) };
        AuthorizedProduce { request, denials, is_limited: !rights.is_unlimited() }
    }

    /// Repeats the check after a wait, because topics may have become known.
    pub(crate) fn check_again(self, context: &RequestContext) -> AuthorizedProduce {
        AuthorizedProduce::check(context, self.request)
    }

    /// Returns and reports the denials that are new since [`AuthorizedProduce::decided_topics`], by the places of their
    /// topics. The list may be shorter than the request.
    pub(crate) fn new_denials(self, context: &RequestContext) -> Vec<Option<Denied>> {
        if !self.is_limited {
            return Vec::new();
        }
        let mut again = AuthorizedProduce::check(context, self.request);
        again.denials.iter_mut().zip(self.denials).filter(|(_, old)| old.is_some()).for_each(|(new, _)| *new = None);
        again.report_denials(context);
        again.denials
    }

    pub(crate) fn acks(&self) -> i16 {
        self.request.acks
    }

    pub(crate) fn timeout_ms(&self) -> i32 {
        self.request.timeout_ms
    }

    pub(crate) fn transactional_id(&self) -> Option<&str> {
        self.request.transactional_id.as_ref().map(|id| id.as_str())
    }

    /// Whether a coordinator must confirm that the producer id belongs to the transactional id.
    pub(crate) fn needs_owner(&self) -> bool {
        self.is_limited && self.request.transactional_id.is_some()
    }

    /// Lists the topics whose creation is worth a wait: the allowed ones, and those with an unknown id.
    pub(crate) fn awaitable_topics(&self) -> impl Iterator<Item = &TopicProduceData> {
        self.decided()
            .filter(|(_, denied)| matches!(denied, None | Some(Denied::UnknownTopicId)))
            .map(|(topic, _)| topic)
    }

    /// Lists all topics with their denials, and reports those. Denied topics lose their records.
    pub(crate) fn decided_topics(
        &mut self,
        context: &RequestContext,
    ) -> impl ExactSizeIterator<Item = (&TopicProduceData, Option<Denied>)> + use<'_> {
        if !self.denials.is_empty() {
            self.report_denials(context);
            let topics = self.request.topic_data.iter_mut().zip(&self.denials).filter(|(_, denied)| denied.is_some());
            topics.flat_map(|(topic, _)| &mut topic.partition_data).for_each(|partition| partition.records = None);
        }
        self.decided()
    }

    fn decided(&self) -> impl ExactSizeIterator<Item = (&TopicProduceData, Option<Denied>)> {
        let topics = self.request.topic_data.iter().enumerate();
        topics.map(|(place, topic)| (topic, self.denials.get(place).copied().flatten()))
    }

    fn report_denials(&self, context: &RequestContext) {
        let (rights, image) = (Rights::of(context), context.services.quorum.image());
        for (topic, denied) in self.decided() {
            match denied {
                Some(Denied::Topic) => {
                    let name = name_of(&image, context.version, topic).unwrap_or_default();
                    rights.report_denial(Write, Resource::Topic(name));
                }
                Some(Denied::TransactionalId | Denied::NoTransactionalId) => {
                    let id = self.transactional_id().unwrap_or_default();
                    return rights.report_denial(Write, Resource::TransactionalId(id));
                }
                Some(Denied::UnknownTopicId) | None => {}
            }
        }
    }
}

/// Decides each topic. A missing topic is denied like one that exists (KAFKA-19234).
fn denials(rights: &Rights<'_>, request: &ProduceRequest) -> Vec<Option<Denied>> {
    let count = request.topic_data.len();
    if let Some(denied) = transaction_denial(rights, request) {
        return vec![Some(denied); count];
    }
    let (image, mut denials) = (rights.context.services.quorum.image(), Vec::new());
    for (place, topic) in request.topic_data.iter().enumerate() {
        let denied = match name_of(&image, rights.context.version, topic) {
            Some(name) if rights.may_quietly(Write, Resource::Topic(name)) => continue,
            Some(_) => Denied::Topic,
            None => Denied::UnknownTopicId,
        };
        denials.resize(count, None);
        denials[place] = Some(denied);
    }
    denials
}

/// As in Kafka, this denial comes before those of topics, and refuses the whole request.
fn transaction_denial(rights: &Rights<'_>, request: &ProduceRequest) -> Option<Denied> {
    let id: Option<&StrBytes> = request.transactional_id.as_deref();
    // Some clients send an empty id in place of none.
    if id.is_none_or(|id| id.is_empty()) && !has_transactional_batch(request) {
        return None;
    }
    let Some(id) = id else { return Some(Denied::NoTransactionalId) };
    (!rights.may_quietly(Write, Resource::TransactionalId(id))).then_some(Denied::TransactionalId)
}

/// Looks at the first batch of each partition. The verification refuses any later transactional batch.
fn has_transactional_batch(request: &ProduceRequest) -> bool {
    let mut records = request.topic_data.iter().flat_map(|topic| &topic.partition_data).flat_map(|data| &data.records);
    records.any(|bytes| BatchHeader::parse(bytes).is_ok_and(|batch| batch.is_transactional()))
}

/// Returns `None` for an unknown id.
fn name_of<'a>(image: &'a Image, version: i16, topic: &'a TopicProduceData) -> Option<&'a str> {
    Some(if version >= BY_ID { image.topic(TopicId(topic.topic_id))?.name.as_str() } else { topic.name.as_str() })
}

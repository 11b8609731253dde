//! The parts that all calls of the service use, and the lookup of links and their topics.

use crate::context::parts::AdminParts;
use crate::groups::GroupsService;
use crate::transactions::TransactionsService;
use highwater_ids::TopicId;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorTopic};
use highwater_metadata::intent::Intent;
use highwater_metadata::mirror_change::MirrorChange;
use highwater_mirror::sync::copier::Copier;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::Status;

/// Topics of a link by their names.
pub(crate) type LinkTopics = BTreeMap<String, (TopicId, Arc<MirrorTopic>)>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Links {
    pub parts: Arc<AdminParts>,
    pub copier: Copier,
    pub groups: GroupsService,
    pub transactions: TransactionsService,
}

impl Links {
    pub(crate) fn image(&self) -> Arc<Image> {
        self.parts.image()
    }

    pub(crate) async fn change(&self, change: MirrorChange) -> Result<(), Status> {
        self.parts.submit_one(Intent::ChangeMirrors(vec![change])).await
    }
}

pub(crate) fn find(image: &Image, name: &str) -> Result<Arc<Link>, Status> {
    let missing = || Status::not_found(format!("there is no link '{name}'; `highwater mirror status` lists the links"));
    image.mirrors.links.get(name).cloned().ok_or_else(missing)
}

/// Returns the named topics of a link, or all of them if there are no names.
pub(crate) fn topics(image: &Image, link: &str, names: &[String]) -> Result<LinkTopics, Status> {
    find(image, link)?;
    if names.is_empty() {
        let all = image.mirrors.topics_of(link);
        return Ok(all.filter_map(|(id, topic)| Some((image.topic(id)?.name.clone(), (id, topic.clone())))).collect());
    }
    let named = names.iter().map(|name| {
        let found = image.topic_ids.get(name).and_then(|id| Some((*id, image.mirrors.topics.get(id)?.clone())));
        let found = found.filter(|(_, topic)| topic.link.as_deref() == Some(link));
        let missing = || Status::not_found(format!("link '{link}' has no topic '{name}'"));
        Ok((name.clone(), found.ok_or_else(missing)?))
    });
    named.collect()
}

pub(crate) fn ids(topics: &LinkTopics) -> Vec<TopicId> {
    topics.values().map(|(id, _)| *id).collect()
}

//! The permission to read a topic. A fetch waits, and its session names topics of earlier requests. So each read
//! gets its topic from a gate, and a parked fetch gets no records after its permission is gone.

use super::proof::Permitted;
use super::rights::Rights;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::handlers::fetch::session::TopicKey;
use highwater_metadata::access::acl::Operation::Read;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_security::acl::resource::Resource;

/// Finds the topics that a client may read, under the ACLs of one moment. Make a new gate after a wait.
pub(crate) struct FetchGate<'a> {
    rights: Rights<'a>,
    /// The partitions of a topic mostly follow each other, and then share one decision.
    last_check: Option<(TopicKey, Result<(), Code>)>,
}

impl FetchGate<'_> {
    pub(crate) fn new(context: &RequestContext) -> FetchGate<'_> {
        FetchGate { rights: Rights::of(context), last_check: None }
    }

    /// Returns the revision of the ACLs; `None` if they do not limit this client.
    pub(crate) fn acl_revision(&self) -> Option<u64> {
        self.rights.permissions.as_ref().map(|permissions| permissions.key.revision)
    }

    pub(crate) fn may_read_group(&self, group: &str) -> bool {
        self.rights.may_quietly(Read, Resource::Group(group))
    }

    pub(crate) fn topic<'i>(&mut self, image: &'i Image, key: &TopicKey) -> Result<Permitted<&'i Topic>, Code> {
        let topic: &Topic = match key {
            TopicKey::Name(name) => {
                self.check(key, name)?;
                image.topic_by_name(name).ok_or(Code::UnknownTopicOrPartition)?
            }
            TopicKey::Id(id) => {
                let topic = image.topic(*id).ok_or(Code::UnknownTopicId)?;
                self.check(key, &topic.name)?;
                topic
            }
        };
        Ok(Permitted(topic))
    }

    fn check(&mut self, key: &TopicKey, name: &str) -> Result<(), Code> {
        if self.rights.is_unlimited() {
            return Ok(());
        }
        self.last_check.take_if(|(checked, _)| checked != key);
        self.last_check.get_or_insert_with(|| (key.clone(), self.rights.require(Read, Resource::Topic(name)))).1
    }
}

//! Finds a group's dead-letter topic in the image, and checks that the group may write to it.
//!
//! No ACL is asked, so the prefix and the topic's own consent keep a group from writing to other people's topics.
//!
//! A letter goes to the partition with its record's number, modulo the partition count of the dead-letter topic.

use highwater_config::node::NodeConfig;
use highwater_config::share::{DEAD_LETTER_AUTO_CREATE, DEAD_LETTER_COPY, DEAD_LETTER_PREFIX, DEAD_LETTER_TOPIC};
use highwater_config::topic::ACCEPTS_DEAD_LETTERS;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::topics::Topic;
use std::sync::Arc;

/// A group's settings for dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub topic: String,
    pub copies_records: bool,
}

/// The state of a dead-letter topic that may be used.
pub enum TargetTopic {
    Ready {
        topic: Arc<Topic>,
        batch_bytes_max: usize,
    },
    /// The topic does not exist, and brokers may create it.
    ToBeCreated,
}

/// The reason why a dead-letter topic may not be used. An operator has to act.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error(
        "the name of the dead-letter topic '{topic}' must begin with '{prefix}'; change the group's \
         {DEAD_LETTER_TOPIC}, or the brokers' {DEAD_LETTER_PREFIX}"
    )]
    Prefix { topic: String, prefix: String },
    #[error(
        "the dead-letter topic '{0}' does not exist; create it: highwater topic create {0} --config \
         {ACCEPTS_DEAD_LETTERS}=true"
    )]
    Missing(String),
    #[error(
        "topic '{0}' does not accept dead letters; allow them: highwater topic config set {0} {ACCEPTS_DEAD_LETTERS}=true"
    )]
    NoConsent(String),
    #[error("the dead-letter topic '{0}' is compacted, which would remove letters; set its cleanup.policy to delete")]
    Compacted(String),
    #[error("the dead-letter topic '{0}' is a mirror; promote it, or choose another in {DEAD_LETTER_TOPIC}")]
    Mirror(String),
    #[error("the dead-letter topic '{0}' is a schedule topic; choose another in {DEAD_LETTER_TOPIC}")]
    Schedule(String),
}

impl Target {
    /// Returns `None` if the group has no dead-letter topic.
    pub fn of(image: &Image, group: &str) -> Option<Target> {
        let own = image.configs.own_of_group(group);
        let topic = DEAD_LETTER_TOPIC.stored(own).filter(|name| !name.is_empty())?;
        Some(Target { topic, copies_records: DEAD_LETTER_COPY.stored_or_default(own) })
    }

    pub fn check(&self, image: &Image, node: &NodeConfig) -> Result<TargetTopic, TargetError> {
        let (layers, name) = (ConfigLayers::new(&image.configs, &node.kafka, node.node_id), self.topic.clone());
        let prefix = layers.text(DEAD_LETTER_PREFIX);
        if !name.starts_with(&*prefix) {
            return Err(TargetError::Prefix { topic: name, prefix: prefix.into_owned() });
        }
        let Some(topic) = image.topic_by_name(&name) else {
            return layers
                .get(DEAD_LETTER_AUTO_CREATE)
                .then_some(TargetTopic::ToBeCreated)
                .ok_or(TargetError::Missing(name));
        };
        if !image.configs.accepts_dead_letters(&name) {
            return Err(TargetError::NoConsent(name));
        }
        if image.mirrors.is_read_only(topic.id) {
            return Err(TargetError::Mirror(name));
        }
        if image.schedule_target(&name).is_some() {
            return Err(TargetError::Schedule(name));
        }
        let config = layers.topic_config(&name);
        if config.compact {
            return Err(TargetError::Compacted(name));
        }
        let batch_bytes_max = usize::try_from(config.max_message_bytes).unwrap_or(usize::MAX);
        Ok(TargetTopic::Ready { topic: topic.clone(), batch_bytes_max })
    }
}

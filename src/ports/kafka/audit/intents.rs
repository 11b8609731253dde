//! The audit lines of changes that go through the controller.

use super::lines::{self, ItemResult};
use super::losses::WithLosses;
use super::objects::{self, ITEMS_MAX, topic_name};
use super::pending::Change;
use crate::context::RequestContext;
use crate::errors::{self, ErrorReply};
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_config::topic::is_retention_config;
use highwater_config::topic_tiering::ENABLE;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::command::ConfigChange;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{Intent, IntentAnswer, IntentError, SubmitError};
use highwater_metadata::voters::request::VoterChange;
use serde_json::{Value, json};

type Submitted = Result<IntentAnswer, SubmitError>;

/// Returns the config whose line gets the losses. AlterConfigs also unsets many configs that were never set.
fn cause_of_losses<'a>(change: &'a ConfigChange, before: &Image) -> Option<&'a String> {
    let (own, ends_tiering) = (before.configs.overrides.get(&change.resource), before.ends_tiering(change));
    let cause = change.set.iter().max_by_key(|&(name, value)| {
        let is_changed = own.and_then(|own| own.get(name)) != value.as_ref();
        let can_lose = is_retention_config(name) || name == DEAD_LETTER_TOPIC.name();
        (ends_tiering && name == ENABLE.name(), is_changed, can_lose)
    });
    cause.map(|(name, _)| name)
}

impl Change for WithLosses<Intent> {
    type Response = Submitted;

    fn is_audited(&self, _: &RequestContext) -> bool {
        match &self.change {
            Intent::CreateTopics { validate_only, .. }
            | Intent::CreatePartitions { validate_only, .. }
            | Intent::SetConfigs { validate_only, .. } => !validate_only,
            Intent::DescribeQuorum => false,
            _ => true,
        }
    }

    fn has_losses(&self) -> bool {
        self.has_any()
    }

    fn write_lines(&self, context: &RequestContext, before: &Image, response: Option<&Submitted>) {
        let line = |place: usize, object: &dyn Fn() -> Value| {
            lines::lossy_change(context, result(response, place), &mut self.of(place), object)
        };
        let partition =
            |id: TopicPartition| json!({ "topic": topic_name(before, id.topic), "partition": id.partition });
        match &self.change {
            Intent::CreateTopics { topics, .. } => each(topics, &line, |topic| {
                json!({
                    "topic": topic.name,
                    "partitions": topic.assignments.as_ref().map_or(json!(topic.partitions), |all| json!(all.len())),
                    "replication_factor": topic.replication_factor,
                    "configs": topic.configs,
                })
            }),
            Intent::DeleteTopics { topics } => {
                each(topics, &line, |id| json!({ "topic": topic_name(before, *id), "topic_id": id.to_string() }))
            }
            Intent::CreatePartitions { topics, .. } => {
                each(topics, &line, |grown| json!({ "topic": grown.topic, "partitions": grown.count }))
            }
            Intent::SetConfigs { changes, .. } => {
                for (place, change) in changes.iter().enumerate() {
                    let cause = cause_of_losses(change, before);
                    for (name, value) in &change.set {
                        let mut lost = if Some(name) == cause { self.of(place) } else { &[] };
                        let object = || objects::config(&change.resource, name, value.as_deref());
                        lines::lossy_change(context, result(response, place), &mut lost, &object);
                    }
                }
            }
            Intent::ChangeAccess(changes) => each(changes, &line, objects::access),
            Intent::ElectPreferred { partitions } | Intent::ElectUnclean { partitions } => {
                each(partitions, &line, |id| {
                    let mut object = partition(*id);
                    object["unclean"] = json!(matches!(self.change, Intent::ElectUnclean { .. }));
                    object
                })
            }
            Intent::AlterReassignments { wishes, .. } => each(wishes, &line, |wish| {
                let mut object = partition(wish.partition);
                object["replicas"] = wish.replicas.as_deref().map_or(Value::Null, brokers);
                object
            }),
            Intent::UnregisterBroker { broker, .. } => line(0, &|| json!({ "broker": broker.0 })),
            Intent::ChangeVoters(VoterChange::Add { node, .. } | VoterChange::Remove { node, .. }) => {
                line(0, &|| json!({ "voter": node.0 }))
            }
            // No Kafka request leads to the other intents. If one ever does, its line still names the API and the client.
            _ => line(0, &|| Value::Null),
        }
    }
}

fn each<T>(items: &[T], line: &impl Fn(usize, &dyn Fn() -> Value), object: impl Fn(&T) -> Value) {
    for (place, item) in items.iter().enumerate() {
        line(place, &|| object(item));
    }
}

fn brokers(ids: &[BrokerId]) -> Value {
    ids.iter().take(ITEMS_MAX).map(|id| id.0).collect()
}

/// Returns the result of the item at this place of the intent.
fn result(response: Option<&Submitted>, place: usize) -> ItemResult {
    let refusal: Option<&IntentError> = match response? {
        Err(error) => return Some(Err(error.into())),
        Ok(IntentAnswer::Voters(Err(error))) => {
            return Some(Err(ErrorReply::new(errors::voter(error), error.to_string())));
        }
        Ok(IntentAnswer::Topics(results)) => results.get(place)?.as_ref().err(),
        Ok(IntentAnswer::Results(results)) => results.get(place)?.as_ref().err(),
        Ok(_) => None,
    };
    Some(refusal.map_or(Ok(()), |error| Err(error.into())))
}

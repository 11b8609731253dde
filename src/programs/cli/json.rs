//! Derives the JSON of commands from the messages of the admin API.
//!
//! Each field of a message becomes a key, as [`FieldMap`] describes. So a new field appears in the output, and its
//! key must stay once it is released. List a field in [`DIFFERENCES`] if it is internal, or if its key differs.

use Difference::{Hidden, NullIf, NullIfEmpty, Renamed};
use highwater_admin_api::messages::{FieldMap, reflect};
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, SerializeOptions};
use serde_json::Value;

enum Difference {
    Hidden(&'static [&'static str]),
    Renamed(&'static str, &'static str),
    /// The fields are null if this flag is set. The flag itself is hidden.
    NullIf(&'static str, &'static [&'static str]),
    NullIfEmpty(&'static [&'static str]),
}

/// The differences between messages and their JSON. They apply wherever the message stands.
const DIFFERENCES: &[(&str, Difference)] = &[
    ("BalanceMove", Hidden(&["cancelled"])),
    ("ClientInstance", Hidden(&["seen_ago_ms", "metrics", "omitted_metrics"])),
    ("ClientInstance", NullIfEmpty(&["refusal", "kind"])),
    ("DescribeClusterResponse", Hidden(&["controller", "image_index", "image_hash"])),
    ("GroupLag", NullIf("age_unknown", &["age_ms"])),
    ("ListClientInstancesResponse", Renamed("instances", "clients")),
    ("MetricsSubscription", Renamed("matches", "match")),
    ("Node", Hidden(&["broker", "controller", "liveness"])),
    ("QueueCounts", NullIf("waiting_unknown", &["waiting"])),
    ("QueueCounts", NullIf("locked_unknown", &["locked", "deferred", "blocked", "stalled_partitions"])),
    ("QueueCounts", NullIf("archiving_unknown", &["archiving"])),
    ("QueueCounts", NullIf("failures_unknown", &["redelivered", "dead"])),
    ("ResetOffset", Renamed("current", "committed")),
    ("ResetOffsetsResponse", Renamed("is_new_group", "new_group")),
    ("RestoreSummary", Renamed("is_checked", "checked")),
    ("RestoreSummary", Renamed("is_owner_running", "owner_is_running")),
    ("Schedule", Hidden(&["partition"])),
    ("Schedule", NullIf("unknown", &["scheduled"])),
];

pub(crate) fn of(message: &impl Message) -> Value {
    convert(&reflect(message))
}

pub(crate) fn list(messages: &[impl Message]) -> Value {
    messages.iter().map(of).collect()
}

/// Like [`of`], but the keys of the object `more` are added, or replace those of the message.
pub(crate) fn with(message: &impl Message, more: Value) -> Value {
    let mut value = of(message);
    if let (Value::Object(object), Value::Object(more)) = (&mut value, more) {
        object.extend(more);
    }
    value
}

/// Returns a message in Protobuf's own JSON form, for `top` and for bundles. It has no keys for absent fields, and
/// spells enums in full.
pub fn canonical(message: &impl Message) -> serde_json::Result<Value> {
    let options =
        SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false).skip_default_fields(false);
    reflect(message).serialize_with_options(serde_json::value::Serializer, &options)
}

fn convert(message: &DynamicMessage) -> Value {
    let mut value = serde_json::to_value(FieldMap(message)).expect("all keys are strings");
    apply_differences(&message.descriptor(), &mut value);
    value
}

fn apply_differences(message: &MessageDescriptor, value: &mut Value) {
    let object = match value {
        Value::Array(items) => return items.iter_mut().for_each(|item| apply_differences(message, item)),
        Value::Object(object) => object,
        _ => return,
    };
    for field in message.fields().filter(|field| !field.is_map()) {
        if let Kind::Message(inner) = field.kind() {
            apply_differences(&inner, &mut object[field.name()]);
        }
    }
    for (_, difference) in DIFFERENCES.iter().filter(|(name, _)| *name == message.name()) {
        match *difference {
            Hidden(fields) => object.retain(|key, _| !fields.contains(&key.as_str())),
            Renamed(field, key) => {
                let value = object.remove(field);
                object.insert(key.into(), value.unwrap_or_default());
            }
            NullIf(flag, fields) => {
                if object.remove(flag) == Some(Value::Bool(true)) {
                    fields.iter().for_each(|field| object[*field] = Value::Null);
                }
            }
            NullIfEmpty(fields) => {
                for field in fields {
                    if object[*field] == "" {
                        object[*field] = Value::Null;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_admin_api::messages::{PACKAGE, POOL};
    use highwater_proto::admin::{GroupLag, GroupSummary, ListGroupsResponse};
    use serde_json::json;

    #[test]
    fn each_difference_names_fields_that_exist() {
        for (name, difference) in DIFFERENCES {
            let message = POOL.get_message_by_name(&format!("{PACKAGE}.{name}")).expect(name);
            let fields = match *difference {
                Hidden(fields) | NullIfEmpty(fields) => fields.to_vec(),
                Renamed(field, _) => vec![field],
                NullIf(flag, fields) => [fields, &[flag]].concat(),
            };
            assert!(fields.iter().all(|field| message.get_field_by_name(field).is_some()), "{name}: {fields:?}");
        }
    }

    #[test]
    fn differences_apply_to_nested_messages() {
        let lag = Some(GroupLag { partitions: 2, records: 7, age_ms: 0, age_unknown: true });
        let groups = vec![GroupSummary { lag, ..Default::default() }];
        let listed = with(&ListGroupsResponse { groups, ..Default::default() }, json!({ "incomplete": 1 }));
        assert_eq!(listed["groups"][0]["lag"], json!({ "partitions": 2, "records": 7, "age_ms": null }));
        assert_eq!((listed["groups"][0].get("queue"), &listed["incomplete"]), (Some(&Value::Null), &json!(1)));
    }
}

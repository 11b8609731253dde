//! Turns responses of the admin API into values for templates.
//!
//! A message becomes a map by the names in its `.proto` file. An absent optional field is `none`, and a value of an
//! enum is its name in lower case without the enum's prefix, such as `shutting_down`.

use highwater_proto::DESCRIPTORS;
use minijinja::Value;
use prost_reflect::{DescriptorPool, DynamicMessage, EnumDescriptor, Kind, MethodDescriptor, ReflectMessage};
use std::sync::LazyLock;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the build's own descriptors are valid"));

/// Finds a method such as `Topics/List`.
pub fn method(name: &str) -> Option<MethodDescriptor> {
    let (service, method) = name.split_once('/')?;
    POOL.get_service_by_name(&format!("highwater.admin.v1.{service}"))?.methods().find(|found| found.name() == method)
}

pub fn of_response(method_name: &str, bytes: &[u8]) -> Result<Value, String> {
    let method = method(method_name).ok_or_else(|| format!("the admin API has no method {method_name}"))?;
    let message = DynamicMessage::decode(method.output(), bytes).map_err(|error| format!("{method_name}: {error}"))?;
    Ok(of_message(&message))
}

fn of_message(message: &DynamicMessage) -> Value {
    let descriptor = message.descriptor();
    Value::from_pairs(descriptor.fields().map(|field| {
        let is_absent = field.supports_presence() && !message.has_field(&field);
        let value = if is_absent { Value::from(()) } else { of_field(&message.get_field(&field), &field.kind()) };
        (field.name().to_string(), value)
    }))
}

fn of_field(value: &prost_reflect::Value, kind: &Kind) -> Value {
    use prost_reflect::Value as Field;
    match value {
        Field::Bool(value) => Value::from(*value),
        Field::I32(value) => Value::from(*value),
        Field::I64(value) => Value::from(*value),
        Field::U32(value) => Value::from(*value),
        Field::U64(value) => Value::from(*value),
        Field::F32(value) => Value::from(*value),
        Field::F64(value) => Value::from(*value),
        Field::String(text) => Value::from(text.as_str()),
        Field::Bytes(bytes) => Value::from_bytes(bytes.to_vec()),
        Field::EnumNumber(number) => Value::from(kind.as_enum().and_then(|names| short_name(names, *number))),
        Field::Message(message) => of_message(message),
        Field::List(items) => Value::from(items.iter().map(|item| of_field(item, kind)).collect::<Vec<_>>()),
        Field::Map(entries) => Value::from_pairs(
            entries.iter().map(|(key, value)| (key.as_str().unwrap_or_default().to_string(), of_field(value, kind))),
        ),
    }
}

fn short_name(names: &EnumDescriptor, number: i32) -> Option<String> {
    let (zero, value) = (names.default_value(), names.get_value(number)?);
    let prefix = zero.name().strip_suffix("UNSPECIFIED")?;
    Some(value.name().strip_prefix(prefix)?.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::{BrokerSummary, ListBrokersResponse, Liveness};
    use prost::Message;

    #[test]
    fn absent_fields_are_none_and_enums_have_short_names() {
        let broker = BrokerSummary { liveness: Liveness::ShuttingDown.into(), ..Default::default() };
        let list = of_response("Brokers/List", &ListBrokersResponse { brokers: vec![broker] }.encode_to_vec()).unwrap();
        let broker = list.get_attr("brokers").unwrap().get_item_by_index(0).unwrap();
        assert_eq!(broker.get_attr("liveness").unwrap().as_str(), Some("shutting_down"));
        assert!(broker.get_attr("rack").unwrap().is_none());
        assert_eq!(broker.get_attr("id").unwrap().as_i64(), Some(0));
    }
}

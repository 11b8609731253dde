//! Turns responses of the admin API into values for templates, and such values into requests.

use highwater_admin_api::messages::{FieldMap, method};
use minijinja::Value;
use minijinja::value::{Serde, ValueKind};
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

pub(crate) fn of_response(method_name: &str, bytes: &[u8]) -> Result<Value, String> {
    let method = method(method_name).ok_or_else(|| format!("the admin API has no method {method_name}"))?;
    let message = DynamicMessage::decode(method.output(), bytes).map_err(|error| format!("{method_name}: {error}"))?;
    Ok(Value::from(Serde(FieldMap(&message))))
}

/// Encodes a request from a map of its fields. They may be texts, or maps for inner messages.
pub(crate) fn request(method_name: &str, fields: &Value) -> Result<Vec<u8>, String> {
    let method = method(method_name).ok_or_else(|| format!("the admin API has no method {method_name}"))?;
    Ok(message(method.input(), fields)?.encode_to_vec())
}

fn message(descriptor: MessageDescriptor, fields: &Value) -> Result<DynamicMessage, String> {
    let mut built = DynamicMessage::new(descriptor.clone());
    for key in fields.try_iter().map_err(|error| error.to_string())? {
        let unfit = || format!("{} has no field {key} of this type", descriptor.name());
        let field = descriptor.get_field_by_name(&key.to_string()).ok_or_else(unfit)?;
        let given = fields.get_item(&key).unwrap_or_default();
        let value = match (field.kind(), given.kind()) {
            (Kind::Message(inner), ValueKind::Map) => prost_reflect::Value::Message(message(inner, &given)?),
            (_, ValueKind::String) => prost_reflect::Value::String(given.to_string()),
            _ => return Err(unfit()),
        };
        built.try_set_field(&field, value).map_err(|_| unfit())?;
    }
    Ok(built)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::*;
    use minijinja::context;

    #[test]
    fn a_request_is_made_of_known_fields_only() {
        let bytes = request("Schemas/Register", &context! { schema => context! { subject => "a" } }).unwrap();
        assert_eq!(RegisterSchemaRequest::decode(&bytes[..]).unwrap().schema.unwrap().subject, "a");
        for fields in [context! { topic => "a" }, context! { name => 1 }, context! { name => () }] {
            assert!(request("Topics/Delete", &fields).is_err(), "{fields}");
        }
    }

    #[test]
    fn absent_fields_are_none_and_enums_have_short_names() {
        let broker = BrokerSummary { liveness: Liveness::ShuttingDown.into(), ..Default::default() };
        let list = of_response("Brokers/List", &ListBrokersResponse { brokers: vec![broker] }.encode_to_vec()).unwrap();
        let broker = list.get_attr("brokers").unwrap().get_item_by_index(0).unwrap();
        assert_eq!(broker.get_attr("liveness").unwrap().as_str(), Some("shutting_down"));
        assert!(broker.get_attr("rack").unwrap().is_none());
        assert_eq!(broker.get_attr("id").unwrap().as_i64(), Some(0));
    }

    #[test]
    fn bytes_stay_bytes() {
        let records = vec![Record { value: Some(vec![0, 255]), ..Default::default() }];
        let page = of_response("Records/List", &ListRecordsResponse { records, ..Default::default() }.encode_to_vec());
        let record = page.unwrap().get_attr("records").unwrap().get_item_by_index(0).unwrap();
        assert_eq!(record.get_attr("value").unwrap().as_bytes(), Some(&[0, 255][..]));
    }
}

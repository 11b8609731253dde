//! Turns responses of the admin API into values for templates.

use highwater_admin_api::messages::{FieldMap, method};
use minijinja::Value;
use minijinja::value::Serde;
use prost_reflect::DynamicMessage;

pub(crate) fn of_response(method_name: &str, bytes: &[u8]) -> Result<Value, String> {
    let method = method(method_name).ok_or_else(|| format!("the admin API has no method {method_name}"))?;
    let message = DynamicMessage::decode(method.output(), bytes).map_err(|error| format!("{method_name}: {error}"))?;
    Ok(Value::from(Serde(FieldMap(&message))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::{BrokerSummary, ListBrokersResponse, ListRecordsResponse, Liveness, Record};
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

    #[test]
    fn bytes_stay_bytes() {
        let records = vec![Record { value: Some(vec![0, 255]), ..Default::default() }];
        let page = of_response("Records/List", &ListRecordsResponse { records, ..Default::default() }.encode_to_vec());
        let record = page.unwrap().get_attr("records").unwrap().get_item_by_index(0).unwrap();
        assert_eq!(record.get_attr("value").unwrap().as_bytes(), Some(&[0, 255][..]));
    }
}

//! Kafka's names of API keys, for metrics, the audit log and tools.

use kafka_protocol::messages::ApiKey;

/// Returns the name of an API, including those that the protocol crate lacks; `None` for an unknown key.
pub fn api_name(key: i16) -> Option<String> {
    match key {
        88 => Some("StreamsGroupHeartbeat".to_string()),
        89 => Some("StreamsGroupDescribe".to_string()),
        93 => Some("StreamsGroupTopologyDescriptionUpdate".to_string()),
        _ => ApiKey::try_from(key).ok().map(|known| format!("{known:?}")),
    }
}

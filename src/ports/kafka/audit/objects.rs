//! The objects of audit lines. None of them holds a key, a password or the HMAC of a token.

use highwater_config::broker;
use highwater_ids::TopicId;
use highwater_metadata::access::acl::Acl;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_quota::entity;
use highwater_security::sasl::mechanism::Mechanism;
use serde_json::{Value, json};

/// The most items of a list in one line.
pub(crate) const ITEMS_MAX: usize = 100;

/// Returns the name of a topic, or its id if the image does not know it.
pub(crate) fn topic_name(image: &Image, id: TopicId) -> String {
    image.topic(id).map_or_else(|| id.to_string(), |topic| topic.name.clone())
}

/// Returns a config of a resource with its new value. The value is null if the config is deleted.
pub(crate) fn config(resource: &ConfigResource, name: &str, value: Option<&str>) -> Value {
    let (kind, resource_name) = match resource {
        ConfigResource::Topic(topic) => ("topic", json!(topic)),
        ConfigResource::Group(group) => ("group", json!(group)),
        ConfigResource::ClientMetrics(subscription) => ("client_metrics", json!(subscription)),
        ConfigResource::Broker(id) => ("broker", json!(id.0)),
        ConfigResource::BrokerDefault => ("broker", json!("default")),
    };
    let is_secret = kind == "broker" && broker::may_be_secret(name);
    json!({ kind: resource_name, "config": name, "value": value.map(|value| if is_secret { "…" } else { value }) })
}

pub(crate) fn access(change: &AccessChange) -> Value {
    match change {
        AccessChange::AddAcl(added) => acl(added),
        AccessChange::RemoveAcl(removed) => acl(removed),
        AccessChange::SetCredentials { user, credentials } => {
            let mechanisms = |is_set: bool| {
                let chosen = credentials.iter().filter(|(_, new)| new.is_some() == is_set);
                Value::from_iter(chosen.map(|(mechanism, _)| Mechanism::Scram(*mechanism).name()))
            };
            json!({ "user": user, "set": mechanisms(true), "deleted": mechanisms(false) })
        }
        AccessChange::AddToken(token) => json!({
            "token": token.id,
            "owner": token.owner.to_string(),
            "renewers": Value::from_iter(token.renewers.iter().map(ToString::to_string)),
            "expiry_ms": token.expiry_ms,
        }),
        AccessChange::SetTokenExpiry { id, expiry_ms } => json!({ "token": id, "expiry_ms": expiry_ms }),
        AccessChange::RemoveToken { id } => json!({ "token": id, "removed": true }),
        AccessChange::SetQuotas { entity, values } => json!({
            "entity": Value::from_iter(entity::parts(entity)),
            "quotas": Value::from_iter(values.iter().map(|(name, value)| (name.as_str(), *value))),
        }),
        // Only nodes make these changes.
        AccessChange::SeedUsers(_) | AccessChange::RemoveExpiredTokens { .. } | AccessChange::SignOut { .. } => {
            Value::Null
        }
    }
}

fn acl(Acl { pattern, entry }: &Acl) -> Value {
    json!({
        "principal": entry.principal.to_string(),
        "host": entry.host,
        "permission": entry.permission,
        "operation": entry.operation,
        "resource_type": pattern.resource_type,
        "pattern_type": pattern.pattern_type,
        "name": pattern.name,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_configs_are_hidden() {
        let shown = |name| config(&ConfigResource::BrokerDefault, name, Some("7"))["value"].clone();
        assert_eq!(shown("max.connections"), "7");
        for name in ["delegation.token.secret.key", "sasl.jaas.config", "listener.name.a.ssl.key.password"] {
            assert_eq!(shown(name), "…", "{name}");
        }
    }
}

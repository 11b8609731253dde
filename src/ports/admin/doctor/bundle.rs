//! The configs of this node as text for a bundle, which people send to strangers.

use crate::configs::entries;
use highwater_config::node::NodeConfig;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::config_view;
use highwater_metadata::image::Image;
use highwater_text::escape::escaped;
use std::borrow::Cow;

/// Keeps the response of a node below the limit of a message.
const OVERRIDES_BYTES_MAX: usize = 4 << 20;

/// Returns the broker's configs with their sources, and then those that are set on topics and groups.
pub(crate) fn configs(image: &Image, node: &NodeConfig) -> String {
    let mut text = format!("[broker {}]\n", node.node_id);
    let described = config_view::of_resource(image, node, &ConfigResource::Broker(node.node_id)).unwrap_or_default();
    for entry in entries(&described) {
        let value = if entry.sensitive { "(hidden)" } else { entry.value.as_deref().unwrap_or_default() };
        text += &format!("{}={}  # {}\n", entry.name, escaped(&without_login(value)), entry.source);
    }
    for (resource, values) in &image.configs.overrides {
        let (kind, name) = match resource {
            ConfigResource::Topic(name) => ("topic", name),
            ConfigResource::Group(name) => ("group", name),
            ConfigResource::ClientMetrics(name) => ("client-metrics", name),
            ConfigResource::Broker(_) | ConfigResource::BrokerDefault => continue,
        };
        if text.len() > OVERRIDES_BYTES_MAX {
            return text + "\n# Further topics and groups are left out.\n";
        }
        text += &format!("\n[{kind} {}]\n", escaped(name));
        text.extend(values.iter().map(|(name, value)| format!("{name}={}\n", escaped(value))));
    }
    text
}

/// Hides the user, the password and the query of a URL.
fn without_login(value: &str) -> Cow<'_, str> {
    let Some((scheme, rest)) = value.split_once("://") else { return value.into() };
    let (rest, query) = rest.split_once('?').map_or((rest, None), |(before, query)| (before, Some(query)));
    // A password may contain a question mark, so the text before it may be part of that password.
    if query.is_some_and(|query| query.contains('@')) {
        return format!("{scheme}://(hidden)").into();
    }
    let place = rest.rsplit_once('@').map_or(rest.to_string(), |(_, place)| format!("(hidden)@{place}"));
    format!("{scheme}://{place}{}", query.map_or("", |_| "?(hidden)")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_loses_its_password_and_its_query() {
        assert_eq!(without_login("https://issuer.example/keys?token=t"), "https://issuer.example/keys?(hidden)");
        assert_eq!(without_login("https://user:a?b@issuer.example/keys"), "https://(hidden)");
        assert_eq!(without_login("https://me:p@ss@issuer/keys"), "https://(hidden)@issuer/keys");
        assert_eq!(["1@a:9093", "A://a:9092"].map(without_login), ["1@a:9093", "A://a:9092"]);
    }
}

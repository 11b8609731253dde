//! Translates between subscriptions as messages and as configs.

use highwater_config::client_metrics::{INTERVAL, MATCH, METRICS};
use highwater_config::definition::items;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::image::configs::Configs;
use highwater_proto::admin::MetricsSubscription;

pub(crate) fn list(configs: &Configs) -> Vec<MetricsSubscription> {
    let subscriptions = configs.subscriptions().map(|(name, configs)| {
        let own = |name: &str| configs.get(name).map(String::as_str);
        MetricsSubscription {
            name: name.to_string(),
            metrics: items(&METRICS.stored_or_default(own)).map(String::from).collect(),
            interval_ms: Some(INTERVAL.stored_or_default(own)),
            matches: items(&MATCH.stored_or_default(own)).map(String::from).collect(),
        }
    });
    subscriptions.collect()
}

/// Returns the change that replaces all configs of a subscription. Without any config, the subscription is deleted.
pub(crate) fn change(MetricsSubscription { name, metrics, interval_ms, matches }: MetricsSubscription) -> ConfigChange {
    let joined = |items: Vec<String>| (!items.is_empty()).then(|| items.join(","));
    let set = [
        (METRICS.name(), joined(metrics)),
        (INTERVAL.name(), interval_ms.map(|ms| ms.to_string())),
        (MATCH.name(), joined(matches)),
    ];
    ConfigChange {
        resource: ConfigResource::ClientMetrics(name),
        set: set.into_iter().map(|(config, value)| (config.to_string(), value)).collect(),
    }
}

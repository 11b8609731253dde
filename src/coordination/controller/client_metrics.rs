//! Checks changes of the subscriptions to client metrics.

use highwater_config::broker::BrokerConfigs;
use highwater_config::client_metrics::{self, SUBSCRIPTIONS_MAX};
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::image::Image;
use highwater_metadata::intent::IntentError;
use highwater_telemetry::limits;

const NAME_BYTES_MAX: usize = 255;

/// Returns the change with its values in canonical form. `added` counts the subscriptions that the same intent creates.
pub(crate) fn check_subscription(
    image: &Image,
    given: &BrokerConfigs,
    mut change: ConfigChange,
    added: &mut usize,
) -> Result<ConfigChange, IntentError> {
    if !matches!(&change.resource, ConfigResource::ClientMetrics(name) if (1..=NAME_BYTES_MAX).contains(&name.len())) {
        return Err(IntentError::InvalidRequest(format!(
            "a subscription's name must have 1 to {NAME_BYTES_MAX} bytes"
        )));
    }
    for (name, value) in &mut change.set {
        if let Some(value) = value {
            *value = client_metrics::normalise(name, value).map_err(|error| IntentError::InvalidConfig(error.0))?;
        }
    }
    check_count(image, given, &change, added)?;
    Ok(change)
}

fn check_count(
    image: &Image,
    given: &BrokerConfigs,
    change: &ConfigChange,
    added: &mut usize,
) -> Result<(), IntentError> {
    if image.configs.overrides.contains_key(&change.resource) || change.set.values().all(Option::is_none) {
        return Ok(());
    }
    let count = image.configs.subscriptions().count() + *added;
    let max = given.get(SUBSCRIPTIONS_MAX);
    if count >= max {
        let message = format!("the cluster has {count} subscriptions to client metrics already; delete one first");
        limits::CLIENT_METRICS_SUBSCRIPTIONS.note_refusal(&message);
        return Err(IntentError::InvalidRequest(message));
    }
    *added += 1;
    limits::CLIENT_METRICS_SUBSCRIPTIONS.note_usage(count + 1, max);
    Ok(())
}

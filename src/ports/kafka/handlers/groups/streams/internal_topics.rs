//! Creates the repartition and changelog topics of a streams group in the name of a member. The member's ACLs and quota
//! apply, and the audit log names it.

use crate::authorize::proof::Scope;
use crate::context::RequestContext;
use crate::errors::{Code, ErrorReply};
use crate::handlers::intents::submit_valid;
use crate::handlers::topics::mutation_quota;
use highwater_config::topic;
use highwater_group::streams::plan::listed;
use highwater_metadata::intent::{Intent, TopicIntent};
use highwater_metadata::streams_group::InternalTopic;
use highwater_wire::streams::heartbeat::StreamsGroupHeartbeatRequest;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a heartbeat waits for the controller. The next heartbeat tries again.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Characters of one topic's error in the response, which may repeat a config's value.
const MESSAGE_CHARS_MAX: usize = 500;

/// Fails with a sentence for the application's log if one of the topics is still missing.
pub(crate) async fn create(
    context: &RequestContext,
    scope: &Scope<StreamsGroupHeartbeatRequest>,
    missing: &BTreeMap<String, InternalTopic>,
) -> Result<(), String> {
    let (allowed, denied) = scope.creatable(context, missing.keys().cloned().collect());
    if !denied.is_empty() {
        return Err(format!("The application lacks the permission Create on {}.", listed(denied)));
    }
    let items = allowed.iter().filter_map(|name| Some(intent(name, missing.get(name)?))).collect();
    let (items, charges) = mutation_quota::admit_internal(context, items);
    let results = submit_valid(items, async |topics| {
        context.controller().submit(Intent::CreateTopics { topics, validate_only: false }, TIMEOUT).await
    })
    .await;
    charges.finish(context, &results);
    let failures = allowed.iter().zip(results).filter_map(|(name, result)| {
        let error = result.err().filter(|error| error.code != Code::TopicAlreadyExists)?;
        Some(format!("{name} ({:.MESSAGE_CHARS_MAX$})", error.message))
    });
    let failures: Vec<String> = failures.collect();
    if failures.is_empty() { Ok(()) } else { Err(format!("Their creation failed: {}.", listed(failures))) }
}

fn intent(name: &str, settings: &InternalTopic) -> Result<TopicIntent, ErrorReply> {
    let mut configs = BTreeMap::new();
    for (config, value) in &settings.configs {
        let value = topic::normalise_for_client(config, value)
            .map_err(|error| ErrorReply::new(Code::InvalidConfig, error.to_string()))?;
        configs.insert(config.clone(), value);
    }
    Ok(TopicIntent {
        name: name.to_string(),
        partitions: settings.partitions,
        replication_factor: if settings.replication_factor == 0 { -1 } else { settings.replication_factor },
        assignments: None,
        configs,
    })
}

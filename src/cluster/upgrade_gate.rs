//! Holds back the first command of release 0.4 until every node can read it.
//!
//! The image knows the release of each broker. A node that is only a controller does not register, so it is asked.

use super::node::ClusterMember;
use futures::future::join_all;
use highwater_client::peers;
use highwater_config::topic_tiering::ENABLE;
use highwater_controller::releases;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::intent::{Intent, SubmitError};

/// Returns the feature of release 0.4 that an intent uses, in words.
fn feature_of(intent: &Intent) -> Option<&'static str> {
    match intent {
        Intent::ChangeMirrors(_) | Intent::CreateMirrorTopics { .. } | Intent::GrowMirrorTopics { .. } => {
            Some("mirror links")
        }
        Intent::CommitTier { .. } | Intent::ChangeBucket(_) => Some("tiered storage"),
        Intent::CreateTopics { topics, .. } => {
            topics.iter().any(|topic| turns_tiering_on(topic.configs.get(ENABLE.name()))).then_some("tiered storage")
        }
        Intent::SetConfigs { changes, .. }
            if changes.iter().any(|change| matches!(change.resource, ConfigResource::ClientMetrics(_))) =>
        {
            Some("client metrics")
        }
        Intent::SetConfigs { changes, .. } => {
            let mut values = changes.iter().map(|change| change.set.get(ENABLE.name()).and_then(Option::as_ref));
            values.any(turns_tiering_on).then_some("tiered storage")
        }
        Intent::EnableGroups(feature) => Some(feature.words()),
        _ => None,
    }
}

fn turns_tiering_on(value: Option<&String>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Refuses an intent whose commands would stop a node of an older release. The controller checks the brokers too, but
/// one of an older release could not even decode the intent.
pub(crate) async fn check(node: &ClusterMember, intent: &Intent) -> Result<(), SubmitError> {
    let image = node.quorum.image();
    let Some(feature) = feature_of(intent).filter(|_| !image.needs_release_0_4()) else { return Ok(()) };
    releases::check_all_know_mirrors_and_tiers(&image, feature)
        .map_err(|error| SubmitError::Refused(error.to_string()))?;
    let members = node.quorum.status().members;
    let controllers = members.iter().filter(|member| !image.brokers.contains_key(&member.node.node));
    let checks = controllers.map(|member| async move {
        let id = member.node.node;
        match peers::describe(node.quorum.connector(), &member.address, String::new()).await {
            Ok(answer) if !answer.version.is_empty() => Ok(()),
            Ok(_) => Err(format!(
                "controller {id} runs a release before 0.4, which lacks {feature}; upgrade all nodes first"
            )),
            // A node that began to join and never returned must not hold the cluster back.
            Err(_) if !member.voter => Ok(()),
            Err(_) => Err(format!("controller {id} does not respond, so it may still lack {feature}; start it first")),
        }
    });
    join_all(checks).await.into_iter().collect::<Result<(), String>>().map_err(SubmitError::Refused)
}

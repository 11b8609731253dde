//! UpdateFeatures (KIP-584). Every feature has one level, which this release serves, so an update is either already
//! true or refused. As in Kafka, one refused update refuses the whole request.

use super::features;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::names::text;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

/// The last version whose answer names each feature.
const WITH_RESULTS: i16 = 1;

pub(crate) async fn update(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<UpdateFeaturesRequest>,
) -> UpdateFeaturesResponse {
    answer(context.version, &request)
}

fn answer(version: i16, request: &UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    if let Some(reason) = request.feature_updates.iter().find_map(|update| refusal(version, update)) {
        return UpdateFeaturesResponse::default()
            .with_error_code(Code::InvalidUpdateVersion.code())
            .with_error_message(Some(text(&format!("no feature was updated: {reason}"))));
    }
    let response = UpdateFeaturesResponse::default().with_error_message(None);
    if version > WITH_RESULTS {
        return response;
    }
    let done = |update: &FeatureUpdateKey| {
        UpdatableFeatureResult::default().with_feature(update.feature.clone()).with_error_message(None)
    };
    response.with_results(request.feature_updates.iter().map(done).collect())
}

fn refusal(version: i16, update: &FeatureUpdateKey) -> Option<String> {
    // Types 1 to 3: upgrade, safe downgrade and unsafe downgrade.
    if version >= 1 && !(1..=3).contains(&update.upgrade_type) {
        return Some(format!("there is no upgrade type {}", update.upgrade_type));
    }
    features::check(&update.feature, update.max_version_level).err().map(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_wire::apis::UPDATE_FEATURES;

    fn ask(version: i16, updates: &[(&str, i16)]) -> UpdateFeaturesResponse {
        let updates = updates
            .iter()
            .map(|(name, level)| FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(*level));
        let response = answer(version, &UpdateFeaturesRequest::default().with_feature_updates(updates.collect()));
        testing::encodes(UPDATE_FEATURES, version, &response);
        response
    }

    #[test]
    fn an_unchanged_level_succeeds_and_one_refusal_refuses_all() {
        for version in 0..=2 {
            let done = ask(version, &[("metadata.version", 30), ("group.version", 1)]);
            assert_eq!((done.error_code, done.results.len()), (0, if version <= 1 { 2 } else { 0 }));
            let refused = ask(version, &[("metadata.version", 30), ("transaction.version", 1)]);
            assert_eq!((refused.error_code, refused.results.len()), (95, 0));
            assert!(refused.error_message.unwrap().contains("transaction.version"));
        }
    }
}

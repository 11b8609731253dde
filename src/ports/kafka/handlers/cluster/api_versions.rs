//! ApiVersions: tells clients which APIs, versions and features are served.

use super::features;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::names::text;
use highwater_metadata::image::Image;
use highwater_wire::apis;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

/// From this version on, the client names its software (KIP-511) and is told the features (KIP-584).
const WITH_SOFTWARE: i16 = 3;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ApiVersionsRequest>,
) -> ApiVersionsResponse {
    let mut response = answer(context.version, context.is_replica_listener, &request, &context.services.quorum.image());
    if response.error_code == 0 {
        context.traffic.set_software(&request.client_software_name, &request.client_software_version);
    }
    if !context.services.client_metrics.is_enabled {
        let hidden = [apis::GET_TELEMETRY_SUBSCRIPTIONS, apis::PUSH_TELEMETRY];
        response.api_keys.retain(|api| !hidden.contains(&api.api_key));
    }
    response
}

/// Returns the answer to an unknown version. The answer has version 0 and lists the served versions, and the client
/// tries again with one of them.
pub(crate) fn unsupported(is_replica_listener: bool) -> ApiVersionsResponse {
    table(is_replica_listener).with_error_code(Code::UnsupportedVersion.code())
}

fn answer(version: i16, is_replica_listener: bool, request: &ApiVersionsRequest, image: &Image) -> ApiVersionsResponse {
    if version < WITH_SOFTWARE {
        return table(is_replica_listener);
    }
    if !is_software_name(&request.client_software_name) || !is_software_name(&request.client_software_version) {
        return ApiVersionsResponse::default().with_error_code(Code::InvalidRequest.code());
    }
    let supported = features::SUPPORTED.iter().map(|feature| {
        SupportedFeatureKey::default()
            .with_name(text(feature.name))
            .with_min_version(feature.min)
            .with_max_version(feature.max)
    });
    let finalized = features::SUPPORTED.iter().map(|feature| {
        FinalizedFeatureKey::default()
            .with_name(text(feature.name))
            .with_min_version_level(feature.finalized)
            .with_max_version_level(feature.finalized)
    });
    table(is_replica_listener)
        .with_supported_features(supported.collect())
        .with_finalized_features_epoch(i64::try_from(image.index.0).unwrap_or(i64::MAX))
        .with_finalized_features(finalized.collect())
}

fn table(is_replica_listener: bool) -> ApiVersionsResponse {
    let keys = apis::served(is_replica_listener).map(|api| {
        ApiVersion::default().with_api_key(api.key).with_min_version(api.advertised_min).with_max_version(api.max)
    });
    ApiVersionsResponse::default().with_api_keys(keys.collect())
}

/// Whether a name has only letters, digits, dashes and dots, with a letter or digit at both ends.
fn is_software_name(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    let ends = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    bytes.iter().copied().all(inner) && ends(bytes.first()) && ends(bytes.last())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;

    fn request(name: &str) -> ApiVersionsRequest {
        ApiVersionsRequest::default().with_client_software_name(text(name)).with_client_software_version(text("1.2-x"))
    }

    #[test]
    fn every_version_encodes_and_tells_the_whole_table() {
        let image = testing::image();
        for version in 0..=4 {
            let response = answer(version, false, &request("librdkafka"), &image);
            assert_eq!(response.error_code, 0);
            assert_eq!(response.api_keys.len(), apis::served(false).count());
            testing::encodes(apis::API_VERSIONS, version, &response);
        }
        testing::encodes(apis::API_VERSIONS, 0, &unsupported(false));
        assert_eq!(unsupported(true).api_keys.len(), apis::served(true).count());
        assert_eq!(unsupported(true).error_code, 35);
    }

    /// kafka-ui infers the cluster's release from this level. Kafka's admin client refuses minimums below 1 in
    /// version 3.
    #[test]
    fn the_cluster_is_taken_for_kafka_4_3() {
        let response = answer(3, false, &request("kafka-ui"), &testing::image());
        let finalized =
            response.finalized_features.iter().find(|feature| *feature.name == *"metadata.version").unwrap();
        assert_eq!((finalized.min_version_level, finalized.max_version_level), (30, 30));
        assert!(response.finalized_features_epoch >= 0);
        assert!(response.supported_features.iter().all(|feature| feature.min_version >= 1));
    }

    #[test]
    fn software_names_are_checked_from_version_3_on() {
        let image = testing::image();
        for bad in ["", "-a", "a.", "a b", "ü"] {
            assert_eq!(answer(3, false, &request(bad), &image).error_code, 42, "{bad}");
            assert_eq!(answer(2, false, &request(bad), &image).error_code, 0);
        }
        for good in ["a", "apache-kafka-java", "7"] {
            assert_eq!(answer(4, false, &request(good), &image).error_code, 0, "{good}");
        }
    }
}

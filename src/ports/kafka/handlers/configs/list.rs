//! ListConfigResources: the resources that can have configs. Its version 0 is the former ListClientMetricsResources.

use super::resource::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::names::text;
use highwater_metadata::command::ConfigResource as Resource;
use highwater_metadata::image::Image;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

const ALL: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<ListConfigResourcesRequest>,
) -> ListConfigResourcesResponse {
    answer(&context.services.quorum.image(), context.version, &request.resource_types)
}

fn answer(image: &Image, version: i16, types: &[i8]) -> ListConfigResourcesResponse {
    let types = match types {
        _ if version == 0 => &[CLIENT_METRICS][..],
        [] => &ALL[..],
        some => some,
    };
    if !types.iter().all(|kind| ALL.contains(kind)) {
        return ListConfigResourcesResponse::default().with_error_code(Code::UnsupportedVersion.code());
    }
    // Follow the order of ALL, so that a type that is asked for twice is answered once.
    let named = ALL.iter().filter(|kind| types.contains(kind)).flat_map(|kind| {
        names(image, *kind)
            .into_iter()
            .map(|name| ConfigResource::default().with_resource_type(*kind).with_resource_name(text(&name)))
    });
    ListConfigResourcesResponse::default().with_config_resources(named.collect())
}

fn names(image: &Image, kind: i8) -> Vec<String> {
    match kind {
        TOPIC => image.topic_ids.keys().cloned().collect(),
        BROKER | BROKER_LOGGER => {
            image.brokers.keys().filter(|id| image.is_alive(**id)).map(ToString::to_string).collect()
        }
        GROUP => {
            let groups = image.configs.overrides.keys().filter_map(|resource| match resource {
                Resource::Group(name) => Some(name.clone()),
                _ => None,
            });
            groups.collect()
        }
        CLIENT_METRICS => image.configs.subscriptions().map(|(name, _)| name.to_string()).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_wire::apis::LIST_CONFIG_RESOURCES;
    use imbl::OrdMap;

    #[test]
    fn resources_are_listed_by_type_and_unknown_types_refused() {
        let mut image = testing::image();
        let set = OrdMap::unit("consumer.session.timeout.ms".to_string(), "9000".to_string());
        image.configs.overrides.insert(Resource::Group("g".into()), set);
        let ask = |version, types: &[i8]| {
            let response = answer(&image, version, types);
            testing::encodes(LIST_CONFIG_RESOURCES, version, &response);
            let rows = response.config_resources.iter().map(|one| (one.resource_type, one.resource_name.to_string()));
            (response.error_code, rows.collect::<Vec<_>>())
        };
        let (code, all) = ask(1, &[]);
        assert_eq!(code, 0);
        for expected in [(TOPIC, "orders"), (BROKER, "1"), (BROKER_LOGGER, "1"), (GROUP, "g")] {
            assert!(all.contains(&(expected.0, expected.1.to_string())), "{expected:?} in {all:?}");
        }
        assert_eq!(ask(1, &[GROUP, GROUP]), (0, vec![(GROUP, "g".to_string())]));
        assert_eq!(ask(0, &[]), (0, Vec::new()), "client metrics alone");
        assert_eq!(ask(1, &[99]).0, 35);
    }
}

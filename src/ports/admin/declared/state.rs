//! Describes all objects that a file can declare, but the schemas.

use crate::context::errors;
use crate::context::parts::AdminParts;
use crate::{configs, quotas};
use highwater_admin_api::access::acl_message;
use highwater_admin_api::role::{CallerRole, Role};
use highwater_config::acl::ALLOW_EVERYONE;
use highwater_config::broker::may_be_secret;
use highwater_config::topic;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::config_layers::{ConfigLayer, ConfigLayers};
use highwater_metadata::image::topics::Topic;
use highwater_metadata::levels::Feature;
use highwater_metadata::sets::pack;
use highwater_platform::threads;
use highwater_proto::admin::*;
use highwater_security::acl::filter::AclFilter;
use highwater_security::sasl::mechanism::Mechanism;
use tonic::Status;

pub(super) async fn describe(parts: &AdminParts, role: CallerRole) -> Result<DescribeDeclaredResponse, Status> {
    let image = parts.proven_image().await?;
    if image.tiers.bucket.is_restoring() {
        return Err(Status::unavailable("the cluster is being restored; retry once that is complete"));
    }
    let file = &parts.config.kafka;
    let layers = ConfigLayers::new(&image.configs, file, parts.me());
    let inherited = topic::definitions().iter().filter_map(|config| layers.of_resource(config, None).next());
    let file_defaults =
        inherited.filter(|it| it.layer == ConfigLayer::File).map(|it| (it.name.into(), it.value.into())).collect();
    let described = threads::spawn_blocking(move || of_image(&image, role.0 >= Some(Role::Admin)));
    Ok(DescribeDeclaredResponse {
        file_defaults,
        enforces_acls: file.has_acls(),
        allows_without_acl: file.get(ALLOW_EVERYONE),
        ..described.await.map_err(|_| errors::stopping())?
    })
}

fn of_image(image: &Image, shows_salts: bool) -> DescribeDeclaredResponse {
    let topics = image.topic_ids.values().filter_map(|id| image.topic(*id)).filter(|topic| !is_internal(&topic.name));
    let groups = image.configs.overrides.iter().filter_map(|(resource, configs)| match resource {
        ConfigResource::Group(name) => {
            Some(DeclaredGroup { name: name.clone(), configs: configs.clone().into_iter().collect() })
        }
        _ => None,
    });
    let defaults = image.configs.of(&ConfigResource::BrokerDefault).into_iter();
    let users = image.access.users.iter().map(|(name, credentials)| {
        let salts = credentials.iter().filter(|_| shows_salts).map(|(mechanism, credential)| ScramKeys {
            mechanism: Mechanism::Scram(*mechanism).name().to_string(),
            salt: credential.salt.clone(),
            iterations: credential.iterations,
            ..ScramKeys::default()
        });
        DeclaredUser { name: name.clone(), salts: salts.collect() }
    });
    let of_brokers = image.brokers.keys().flat_map(|broker| image.configs.of(&ConfigResource::Broker(*broker)));
    let overridden =
        of_brokers.filter_map(|(name, _)| Some((name.clone(), configs::overriding_brokers(image, &name)?)));
    let sets = image.sets.0.iter();
    let sets = sets.map(|(name, set)| DeclaredSet { name: name.clone(), run: set.run, members: pack(&set.members) });
    DescribeDeclaredResponse {
        topics: topics.map(|topic| of_topic(image, topic)).collect(),
        groups: groups.collect(),
        cluster_configs: defaults.filter(|(name, _)| !may_be_secret(name)).collect(),
        overridden_configs: overridden.collect(),
        acls: AclFilter::default().select(&image.access).iter().map(acl_message::encode).collect(),
        quotas: quotas::all(image),
        users: users.collect(),
        sets: sets.collect(),
        sets_refusal: image.require(Feature::Sets).err().map(|refusal| refusal.to_string()),
        awaits_restore: matches!(image.tiers.bucket.ownership, Ownership::Foreign { .. }),
        ..DescribeDeclaredResponse::default()
    }
}

fn of_topic(image: &Image, topic: &Topic) -> DeclaredTopic {
    let mut counts = topic.partitions.iter().map(|partition| partition.target().len());
    let common = counts.next().filter(|first| counts.all(|count| count == *first));
    DeclaredTopic {
        name: topic.name.clone(),
        id: topic.id.0.as_bytes().to_vec(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: common.and_then(|count| i32::try_from(count).ok()),
        configs: image.configs.of_topic(&topic.name).into_iter().collect(),
        is_mirror: image.mirrors.is_read_only(topic.id),
    }
}

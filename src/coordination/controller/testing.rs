//! Images and a quorum for the tests of this crate.

use highwater_ids::*;
use highwater_metadata::command::{BrokerRegistration, Endpoint};
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::image::topics::{Partition, Topic};
use highwater_metadata::quorum::{Quorum, QuorumConfig};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::disk::free_space::FreeSpace;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// A registered, unfenced broker: epoch 10 + id, incarnation and directory from its id, cluster port 9093.
pub(crate) fn broker(id: i32) -> Broker {
    let endpoint = |port| Endpoint { listener: "X".into(), host: format!("node-{id}"), port };
    let number = Uuid::from_u128(u128::from(id.unsigned_abs()));
    Broker {
        registration: BrokerRegistration {
            broker: BrokerId(id),
            directory: DirectoryId(number),
            incarnation: IncarnationId(number),
            boot_id: "boot".into(),
            clean_stop: true,
            data_lost: false,
            kafka_endpoints: vec![endpoint(9092)],
            replica_endpoint: endpoint(9095),
            cluster_endpoint: endpoint(9093),
            admin_endpoint: endpoint(9094),
            rack: None,
            version: "0".into(),
        },
        epoch: BrokerEpoch(10 + i64::from(id)),
        fenced: false,
        shutting_down: false,
        draining: false,
    }
}

pub(crate) fn image_with(brokers: &[i32]) -> Image {
    let mut image = Image::default();
    for id in brokers {
        image.brokers.insert(BrokerId(*id), broker(*id));
    }
    image
}

/// Adds a topic whose partitions are led by their first replica, all in sync.
pub(crate) fn topic(image: &mut Image, name: &str, id: u128, partitions: &[&[i32]]) -> TopicId {
    let id = TopicId(Uuid::from_u128(id));
    for (number, replicas) in (0..).zip(partitions) {
        for broker in *replicas {
            image.replicas_on.entry(BrokerId(*broker)).or_default().insert(TopicPartition::new(id, number));
        }
    }
    let partitions = partitions
        .iter()
        .map(|replicas| {
            let replicas: Vec<_> = replicas.iter().map(|b| BrokerId(*b)).collect();
            Partition {
                isr: replicas.clone(),
                elr: Vec::new(),
                leader: replicas.first().copied(),
                leader_epoch: LeaderEpoch(1),
                partition_epoch: PartitionEpoch(1),
                unclean_epoch: None,
                reassignment: None,
                replicas,
            }
        })
        .collect();
    image.topics.insert(id, Arc::new(Topic { id, name: name.into(), partitions }));
    image.topic_ids.insert(name.into(), id);
    id
}

/// Changes one partition in place.
pub(crate) fn edit(image: &mut Image, id: TopicPartition, change: impl FnOnce(&mut Partition)) {
    let topic = Arc::make_mut(image.topics.get_mut(&id.topic).unwrap());
    change(topic.partitions.get_mut(usize::try_from(id.partition).unwrap()).unwrap());
}

/// Starts a quorum of node 1 alone, and waits until that node leads.
pub(crate) async fn lone_controller(directory: &Path) -> Quorum {
    let me = RaftNodeId { node: BrokerId(1), directory: DirectoryId(Uuid::from_u128(1)) };
    let (dir, free_space) = (directory.join("metadata"), FreeSpace::of(directory));
    let config = QuorumConfig { dir, me, cluster_id: None, free_space, connector: Default::default(), listed: vec![] };
    let (quorum, _service) = Quorum::start(config).await.unwrap();
    quorum.initialize(ClusterId(Uuid::max()), [(me, "127.0.0.1:1".to_string())].into()).await.unwrap();
    let mut leadership = quorum.leadership();
    tokio::time::timeout(Duration::from_secs(60), leadership.wait_for(|now| now.is_controller)).await.unwrap().unwrap();
    quorum
}

//! Passes each change that a node shows, and each response that a client gets, to its checks.

use super::exchange::Exchange;
use super::world::{self, Site, World};
use super::{appends, content, raft_store, replicas, responses};
use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use bytes::Bytes;
use highwater_ids::ClusterId;
use highwater_log::partition::change::LogChange;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::group_partition::{OFFSETS_TOPIC, is_internal};
use highwater_metadata::image::Image;
use highwater_metadata::raft::change::ImageChange;
use highwater_replica::view::ReplicaView;
use kafka_protocol::protocol::Request;
use std::any::Any;
use std::net::SocketAddr;

/// Checks a change in the running process.
pub fn observe(subject: &dyn Any, change: &dyn Any) {
    world::with_world(|world| {
        if let Some(log) = subject.downcast_ref() {
            observe_log(world, log, change);
        } else if let (Some(image), Some(change)) = (subject.downcast_ref(), change.downcast_ref()) {
            observe_image(world, image, change);
        } else if let Some(change) = change.downcast_ref() {
            raft_store::check(change);
        }
    });
}

/// Checks the body of a response that the broker at `address` has given.
pub fn check_response<T: Request>(address: &str, version: i16, request: &T, body: &Bytes) {
    let Some(host) = address.parse().ok().and_then(|it: SocketAddr| Host::with_address(it.ip())) else { return };
    let exchange = Exchange { version, request, body };
    world::with_site(host, |Site { partitions, coordinators, groups, queues, .. }| {
        responses::check(partitions, &exchange);
        coordinators.check_response(&exchange);
        groups.check_members(&exchange);
        if !coordinators.is_blind {
            groups.check_offsets(partitions, &exchange);
            queues.check_response(&exchange);
        }
    });
}

fn observe_image(world: &mut World, image: &Image, change: &ImageChange) {
    // All clusters have this id before they form.
    if image.cluster_id == ClusterId::default() {
        return;
    }
    world.hosts.insert(ProcessId::current().host(), image.cluster_id);
    let Site { timelines, partitions, groups, .. } = world.sites.entry(image.cluster_id).or_default();
    if timelines.check(partitions, image, change) {
        groups.take_in_image(image);
    }
}

fn observe_log(world: &mut World, log: &PartitionLog, change: &dyn Any) {
    let (key, view) = ((ProcessId::current(), log.id()), change.downcast_ref::<ReplicaView>());
    world.logs.extend(view.filter(|view| view.is_new).map(|view| (key, (view.image.cluster_id, view.broker))));
    let Some(&(cluster, broker)) = world.logs.get(&key) else { return };
    let Site { partitions, coordinators, groups, queues, .. } = world.sites.entry(cluster).or_default();
    let Some(partition) = partitions.get_mut(&log.id()) else { return };
    if partition.is_garbled {
        coordinators.is_blind |= is_internal(&partition.topic);
        return;
    }
    match (view, change.downcast_ref()) {
        (Some(view), _) => {
            for batch in replicas::check(partition, log, view) {
                coordinators.check(partitions, log.id(), batch, view);
                if *view.topic == *OFFSETS_TOPIC {
                    groups.take_in_offsets(batch);
                    queues.check_states(partitions, log.id(), batch);
                }
            }
        }
        (_, Some(LogChange::Appended(bytes))) => {
            for marker in appends::check(partition, broker, log, bytes) {
                coordinators.check_marker(partitions, log.id(), marker);
            }
        }
        (_, Some(LogChange::Rewritten)) => appends::rewrite(partition, broker, log),
        (_, Some(LogChange::Swapped)) => content::check_swap(partition, broker, log),
        _ => {}
    }
}

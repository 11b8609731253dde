//! Faults under which a node goes on working, but slowly. Each lasts until `end` resolves.

use crate::cluster::node::{Node, Port};
use crate::machine::network::{self, LinkFault};
use crate::machine::{self, disk};
use futures::future::{join_all, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const RUNNING_TIME: Duration = Duration::from_millis(30);

/// Lets the nodes run only for moments, each in its own rhythm.
pub async fn stutter(nodes: &[Rc<Node>], pause: Duration, end: impl Future<Output = ()>) {
    let stuttering = (0..).zip(nodes).map(async |(place, node)| {
        loop {
            let process = node.process();
            process.iter().for_each(|process| process.pause());
            machine::sleep(pause + Duration::from_millis(7 * place)).await;
            process.iter().for_each(|process| process.resume());
            machine::sleep(RUNNING_TIME).await;
        }
    });
    nodes.iter().for_each(|node| node.stutters.update(|count| count + 1));
    select(pin!(join_all(stuttering)), pin!(end)).await;
    nodes.iter().for_each(|node| node.stutters.update(|count| count - 1));
    nodes.iter().filter_map(|node| node.process()).for_each(|process| process.resume());
}

/// Adds `slowness` to each sync of all the nodes' disks.
pub async fn slow_disks(nodes: &[Rc<Node>], slowness: Duration, end: impl Future<Output = ()>) {
    let set = |slowness| {
        for node in nodes {
            disk::of(node.host, |disk| disk.mounts.iter().for_each(|mount| mount.slowness.set(slowness)));
        }
    };
    set(slowness);
    end.await;
    set(Duration::ZERO);
}

/// Adds `round_trip` to the links between one node and all others.
pub async fn delay_links(
    node: &Node,
    all: &[Rc<Node>],
    port: Option<Port>,
    round_trip: Duration,
    end: impl Future<Output = ()>,
) {
    let (port, fault) = (port.map(|port| port as u16), LinkFault::Delay(round_trip / 2));
    let others = all.iter().filter(|other| other.id != node.id);
    let links = others.flat_map(|other| [(node.host, other.host), (other.host, node.host)]);
    links.clone().for_each(|(from, to)| network::harm_port(from, to, port, fault));
    end.await;
    links.for_each(|(from, to)| network::heal_port(from, to, port, fault));
}

//! Names brokers by their addresses on the listener that was asked, and says which broker leads (KIP-951).

use super::context::RequestContext;
use highwater_ids::*;
use highwater_metadata::command::Endpoint;
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_replica::error::LeaderHint;

/// The types of endpoints that DescribeCluster asks for.
pub(crate) const BROKERS: i8 = 1;
pub(crate) const CONTROLLERS: i8 = 2;

/// The listener that a request came in on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListenerRef<'a> {
    pub listener: &'a str,
    pub is_replica_listener: bool,
}

impl<'a> ListenerRef<'a> {
    pub(crate) fn of(context: &'a RequestContext) -> ListenerRef<'a> {
        ListenerRef { listener: &context.listener, is_replica_listener: context.is_replica_listener }
    }

    /// Returns the address at which clients of this listener reach `broker`, or `None` if it has no such listener.
    pub(crate) fn endpoint<'b>(&self, broker: &'b Broker) -> Option<&'b Endpoint> {
        if self.is_replica_listener {
            return Some(&broker.registration.replica_endpoint);
        }
        broker.registration.kafka_endpoints.iter().find(|endpoint| endpoint.listener == self.listener)
    }
}

/// A broker's id and address, as answers give them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerAddress {
    pub id: BrokerId,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

impl BrokerAddress {
    /// Returns the address of a broker on this listener. Fenced brokers have none.
    fn of(image: &Image, id: BrokerId, listener: ListenerRef<'_>) -> Option<BrokerAddress> {
        let broker = image.brokers.get(&id).filter(|broker| !broker.fenced)?;
        let endpoint = listener.endpoint(broker)?;
        Some(BrokerAddress {
            id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            rack: broker.registration.rack.clone(),
        })
    }
}

/// Chooses the broker that clients are told is the controller. Any live broker can stand for it, since each passes
/// the controller's requests on. This broker is preferred.
pub(crate) fn controller_for_clients(image: &Image, me: BrokerId) -> Option<BrokerId> {
    let live = |id: &BrokerId| image.brokers.get(id).is_some_and(|broker| !broker.fenced);
    Some(me).filter(live).or_else(|| image.brokers.keys().copied().find(live))
}

/// Returns the current leader, from the hint or from the image, whichever has the newer epoch.
pub(crate) fn newest_leader(image: &Image, partition: TopicPartition, hint: Option<LeaderHint>) -> Option<LeaderHint> {
    let known = image.partition(partition).map(|p| LeaderHint { leader: p.leader, epoch: p.leader_epoch });
    match (hint, known) {
        (Some(hint), Some(known)) if hint.epoch > known.epoch => Some(hint),
        (hint, None) => hint,
        (_, known) => known,
    }
}

/// The leaders that one response names, each once.
#[derive(Debug, Default)]
pub(crate) struct NamedLeaders {
    nodes: Vec<BrokerAddress>,
}

impl NamedLeaders {
    /// Adds the leader's address to the response. Returns whether the client can reach the leader.
    pub(crate) fn name(&mut self, image: &Image, leader: BrokerId, listener: ListenerRef<'_>) -> bool {
        if self.nodes.iter().any(|node| node.id == leader) {
            return true;
        }
        let node = BrokerAddress::of(image, leader, listener);
        let found = node.is_some();
        self.nodes.extend(node);
        found
    }

    pub(crate) fn into_nodes(self) -> Vec<BrokerAddress> {
        self.nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;

    const CLIENTS: ListenerRef<'_> = ListenerRef { listener: "external", is_replica_listener: false };

    #[test]
    fn brokers_are_named_by_the_listener_that_was_asked() {
        let image = testing::image();
        let node = BrokerAddress::of(&image, BrokerId(1), CLIENTS).unwrap();
        assert_eq!((node.host.as_str(), node.port), ("external-1", 9001));
        let replica = ListenerRef { listener: "replica", is_replica_listener: true };
        assert_eq!(BrokerAddress::of(&image, BrokerId(1), replica).unwrap().host, "replica-1");
        let missing = ListenerRef { listener: "nowhere", ..CLIENTS };
        assert!(BrokerAddress::of(&image, BrokerId(1), missing).is_none());
        assert!(BrokerAddress::of(&image, BrokerId(3), CLIENTS).is_none(), "fenced");
    }

    #[test]
    fn the_newer_epoch_says_who_leads() {
        let image = testing::image();
        let partition = TopicPartition::new(testing::ORDERS, 0);
        let image_says = LeaderHint { leader: Some(BrokerId(1)), epoch: LeaderEpoch(5) };
        let newer = LeaderHint { leader: Some(BrokerId(2)), epoch: LeaderEpoch(6) };
        let older = LeaderHint { leader: Some(BrokerId(2)), epoch: LeaderEpoch(4) };
        assert_eq!(newest_leader(&image, partition, Some(newer)), Some(newer));
        assert_eq!(newest_leader(&image, partition, Some(older)), Some(image_says));
        assert_eq!(newest_leader(&image, partition, None), Some(image_says));
        let unknown = TopicPartition::new(testing::ORDERS, 99);
        assert_eq!(newest_leader(&image, unknown, Some(older)), Some(older));
    }

    #[test]
    fn a_live_broker_stands_for_the_controller() {
        let image = testing::image();
        assert_eq!(controller_for_clients(&image, BrokerId(2)), Some(BrokerId(2)));
        assert_eq!(
            controller_for_clients(&image, BrokerId(3)),
            Some(BrokerId(1)),
            "a fenced broker cannot stand for the controller"
        );
    }

    #[test]
    fn each_leader_is_named_once() {
        let image = testing::image();
        let mut named = NamedLeaders::default();
        assert!(named.name(&image, BrokerId(1), CLIENTS) && named.name(&image, BrokerId(1), CLIENTS));
        assert!(!named.name(&image, BrokerId(3), CLIENTS));
        assert_eq!(named.into_nodes().len(), 1);
    }
}

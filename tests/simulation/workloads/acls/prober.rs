//! A client that sends requests of all kinds to all brokers, and compares each decision with the model.

use super::model::{Model, OPEN, OPEN_MISSING, SECRET, SECRET_MISSING};
use super::requests::{OF_CLUSTER, OF_GROUPS, OF_TOPICS, OF_TRANSACTIONS, Probe};
use crate::clients::client::Client;
use crate::clients::group_member::REQUEST_TIMEOUT;
use crate::machine::host::Host;
use highwater_metadata::access::acl::Operation::Describe;
use highwater_metadata::access::acl::ResourceType::Topic;
use kafka_protocol::error::ResponseError::*;
use kafka_protocol::messages::MetadataRequest;
use std::rc::Rc;

/// The names among which a request chooses.
const NAMES: [&str; 8] = [OPEN, OPEN, OPEN, OPEN, OPEN, OPEN_MISSING, SECRET, SECRET_MISSING];
/// The requests after all brokers have the last ACLs.
const LAST_PROBES: usize = 30;

pub struct Prober {
    pub model: Rc<Model>,
    pub client: Rc<Client>,
    pub host: Host,
    /// Whether the client is denied everything on the cluster.
    pub is_stranger: bool,
}

pub fn is_denial(code: i16) -> bool {
    let denials = [
        TopicAuthorizationFailed,
        GroupAuthorizationFailed,
        ClusterAuthorizationFailed,
        TransactionalIdAuthorizationFailed,
    ];
    denials.iter().any(|denial| denial.code() == code)
}

impl Prober {
    pub async fn work(self) {
        while !self.model.is_settled.get() {
            self.probe().await;
            self.client.pause(0, 150).await;
        }
        for _ in 0..LAST_PROBES {
            self.probe().await;
        }
    }

    async fn probe(&self) {
        let (model, client) = (&self.model, &*self.client);
        let kind = client.chance().between(0, OF_TOPICS + OF_GROUPS + OF_TRANSACTIONS + OF_CLUSTER);
        let [mut topic, group, transactional_id] = [(); 3].map(|()| *client.chance().choose(&NAMES));
        let broker = self.broker(kind).await;
        let (floor, number) = (model.floor(broker), model.begin_write());
        let [of_group, of_transaction, of_cluster] =
            [OF_TOPICS, OF_TOPICS + OF_GROUPS, OF_TOPICS + OF_GROUPS + OF_TRANSACTIONS]
                .map(|first| kind.checked_sub(first));
        if of_cluster.is_some() {
            topic = *client.chance().choose(&[SECRET, SECRET_MISSING]);
        }
        let probe = Probe { client, broker, topic, group, transactional_id, number };
        let probed = match (of_cluster, of_transaction, of_group) {
            (Some(kind), ..) if self.is_stranger => probe.of_cluster(kind).await,
            (Some(_), ..) => return self.list_topics(broker, floor).await,
            (_, Some(kind), _) => probe.of_transaction(kind).await,
            (_, _, Some(kind)) => probe.of_group(kind).await,
            _ => probe.of_topic(kind).await,
        };
        let Ok((key, needs, codes)) = probed else { return };
        if codes.is_empty() {
            return;
        }
        // Any other response tells something about the name, such as that it is unknown.
        let is_denied = codes.iter().any(|code| is_denial(*code));
        model.writes.borrow_mut()[number].1 = is_denied;
        model.check(self.host, &needs, floor, !is_denied, format_args!("broker {broker} gave {codes:?} for API {key}"));
    }

    /// Returns the broker that would serve the request, or any. Every broker must check the ACLs first.
    async fn broker(&self, kind: u64) -> i32 {
        let any = self.client.chance().choose(&self.model.run.cluster.brokers()).clone();
        self.client.add_address(&any);
        let cluster = &self.model.run.cluster;
        let serving = if kind < OF_TOPICS { self.model.leader.get() } else { self.model.coordinator.get() };
        let serving = serving.and_then(|id| cluster.node(id)).filter(|_| self.client.chance().one_in(2));
        serving.inspect(|node| self.client.add_address(node)).map_or(any.id, |node| node.id)
    }

    async fn list_topics(&self, broker: i32, floor: usize) {
        let request = MetadataRequest::default().with_topics(None);
        let Ok(response) = self.client.call(broker, 12, &request, REQUEST_TIMEOUT).await else { return };
        for topic in [OPEN, SECRET] {
            let is_listed =
                response.topics.iter().any(|it| it.name.as_ref().is_some_and(|name| name.as_str() == topic));
            let event = format_args!("broker {broker} lists the topic: {is_listed}");
            self.model.check(self.host, &[(Describe, Topic, topic)], floor, is_listed, event);
        }
    }
}

//! One Kafka client: its view of the cluster, and its connections.

use super::versions::Versions;
use crate::cluster::Cluster;
use crate::cluster::node::{Node, Port};
use crate::machine::{self, trace};
use crate::{inside, report};
use chaos_checker::chance::Random;
use highwater_client::connection::Connection;
use highwater_client::errors::code_name;
use highwater_client::messages::{metadata_of_topics, text};
use highwater_platform::tls::stream::Stream;
use highwater_wire::codec;
use highwater_wire::frame::FrameReader;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::Request;
use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use uuid::Uuid;

const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// The time after which a client asks for metadata again, although it got no error.
const METADATA_AGE_MAX: Duration = Duration::from_secs(5);
const GAP_ONE_IN: u64 = 4;
const GAP_MS_MAX: u64 = 200;

/// Why one attempt did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No response came. The request may have taken effect, or may do so later.
    NoResponse,
    Refused(ResponseError),
}

#[derive(Clone, Copy, Debug)]
pub struct Leader {
    pub broker: i32,
    /// −1 for a client that names no epochs.
    pub epoch: i32,
    /// Nil for a client whose version of Metadata lacks it.
    pub topic_id: Uuid,
}

#[derive(Clone, Copy, Debug)]
pub enum CoordinatorKind {
    Group = 0,
    Transaction = 1,
}

/// Any number of calls may be under way, each on a connection of its own.
pub struct Client {
    pub name: String,
    pub cluster: Rc<Cluster>,
    pub versions: Versions,
    chance: RefCell<Random>,
    addresses: RefCell<BTreeMap<i32, String>>,
    /// The leaders by topic and partition, with the time at which they were learnt.
    leaders: RefCell<BTreeMap<(String, i32), (Leader, Duration)>>,
    idle: RefCell<Vec<(String, FrameReader<Stream>)>>,
}

impl Client {
    /// Makes a client. Its name must be unique, because its chance follows from it. Use it in one process only.
    pub fn new(cluster: &Rc<Cluster>, name: impl Display) -> Rc<Client> {
        Client::with_versions(cluster, name.to_string(), Versions::recent)
    }

    /// Makes a client that may know neither leader epochs nor topic ids.
    pub fn of_any_age(cluster: &Rc<Cluster>, name: impl Display) -> Rc<Client> {
        Client::with_versions(cluster, name.to_string(), Versions::any)
    }

    fn with_versions(cluster: &Rc<Cluster>, name: String, draw: impl FnOnce(&mut Random) -> Versions) -> Rc<Client> {
        let (mut chance, (addresses, leaders, idle)) = (machine::stream(&name), Default::default());
        let (versions, chance) = (draw(&mut chance), RefCell::new(chance));
        Rc::new(Client { name, cluster: cluster.clone(), versions, chance, addresses, leaders, idle })
    }

    /// Returns the client's chance. Do not keep it over an `await`.
    pub fn chance(&self) -> RefMut<'_, Random> {
        self.chance.borrow_mut()
    }

    /// Waits for a random time between the bounds.
    pub async fn pause(&self, low_ms: u64, high_ms: u64) {
        let least = Duration::from_millis(low_ms);
        let rest = Duration::from_micros(self.chance().between(low_ms * 1_000, high_ms * 1_000)) - least;
        machine::sleep(least + self.cluster.shape.until_beat(machine::now() + least, rest)).await;
    }

    /// Waits before another attempt. Fails the run if the failure is one that ends a client.
    pub async fn retry_after(&self, failure: Failure, request: impl Display) {
        self.expect_retriable(failure, request);
        self.pause(20, 200).await;
    }

    pub fn expect_retriable(&self, failure: Failure, request: impl Display) {
        if matches!(failure, Failure::Refused(error) if !error.is_retriable()) {
            report::fail("fatal error", format_args!("{} got {failure} for {request}", self.name));
        }
    }

    /// Adds a line to the story.
    pub fn tell(&self, text: impl Display) {
        trace::tell(format_args!("{}: {text}", self.name));
    }

    /// Returns the leader that the client knows, or asks one broker.
    pub async fn leader(&self, topic: &str, partition: i32) -> Result<Leader, Failure> {
        let key = (topic.to_string(), partition);
        let known =
            || self.leaders.borrow().get(&key).filter(|(_, since)| machine::now() < *since + METADATA_AGE_MAX).copied();
        if let Some((leader, _)) = known() {
            return Ok(leader);
        }
        // Older versions cannot forbid it, but the simulated brokers create no topics by themselves.
        let request = metadata_of_topics([topic]).with_allow_auto_topic_creation(self.versions.metadata < 4);
        let response = self.call_any(self.versions.metadata, &request, METADATA_TIMEOUT).await?;
        let addresses =
            response.brokers.iter().map(|broker| (broker.node_id.0, format!("{}:{}", &*broker.host, broker.port)));
        self.addresses.borrow_mut().extend(addresses);
        for found in &response.topics {
            check(found.error_code)?;
            for led in found.partitions.iter().filter(|led| led.leader_id.0 >= 0) {
                let epoch = if self.versions.names_epochs { led.leader_epoch } else { -1 };
                let leader = Leader { broker: led.leader_id.0, epoch, topic_id: found.topic_id };
                self.leaders.borrow_mut().insert((topic.to_string(), led.partition_index), (leader, machine::now()));
            }
        }
        known().map(|(leader, _)| leader).ok_or(Failure::Refused(ResponseError::LeaderNotAvailable))
    }

    pub fn forget_leader(&self, topic: &str, partition: i32) {
        self.leaders.borrow_mut().remove(&(topic.to_string(), partition));
    }

    /// Asks one broker for the coordinator of a group or a transactional id.
    pub async fn find_coordinator(&self, kind: CoordinatorKind, key: &str) -> Result<i32, Failure> {
        let (version, request) =
            (self.versions.find_coordinator, FindCoordinatorRequest::default().with_key_type(kind as i8));
        let request =
            if version < 4 { request.with_key(text(key)) } else { request.with_coordinator_keys(vec![text(key)]) };
        let found = self.call_any(version, &request, METADATA_TIMEOUT).await?;
        let (code, broker, host, port) = match found.coordinators.first() {
            Some(found) => (found.error_code, found.node_id.0, &found.host, found.port),
            None => (found.error_code, found.node_id.0, &found.host, found.port),
        };
        check(code)?;
        self.addresses.borrow_mut().insert(broker, format!("{}:{port}", &**host));
        Ok(broker)
    }

    /// Lets the client call this broker, as if it were one of its bootstrap servers.
    pub fn add_address(&self, broker: &Node) {
        self.addresses.borrow_mut().insert(broker.id, broker.address(Port::Kafka));
    }

    /// Sends a request to any broker of the cluster, whether it runs or not.
    pub async fn call_any<T: Request>(
        &self,
        version: i16,
        request: &T,
        timeout: Duration,
    ) -> Result<T::Response, Failure> {
        let broker = self.chance().some(&self.cluster.brokers(), 1).pop().ok_or(Failure::NoResponse)?;
        self.add_address(&broker);
        self.call(broker.id, version, request, timeout).await
    }

    pub async fn call<T: Request>(
        &self,
        broker: i32,
        version: i16,
        request: &T,
        timeout: Duration,
    ) -> Result<T::Response, Failure> {
        self.pipeline(broker, version, std::slice::from_ref(request), timeout).await.pop().ok_or(Failure::NoResponse)
    }

    /// Sends all requests on one connection before it reads a response. Returns the responses that came in time.
    pub async fn pipeline<T: Request>(
        &self,
        broker: i32,
        version: i16,
        requests: &[T],
        timeout: Duration,
    ) -> Vec<T::Response> {
        let mut responses = Vec::new();
        let exchange = async {
            let (address, mut frames) = self.connect(broker).await?;
            for (number, request) in (0..).zip(requests) {
                let frame =
                    codec::encode_request(number, &self.name, version, request).expect("the request fits its version");
                // The broker's state may change between two requests that are under way together.
                if number > 0 && self.chance().one_in(GAP_ONE_IN) {
                    self.pause(0, GAP_MS_MAX).await;
                }
                frames.get_mut().write_all(&frame).await.ok()?;
            }
            for number in 0..requests.len() as i32 {
                let mut frame = frames.next().await.ok()??;
                let header = codec::decode_response_header(T::KEY, version, &mut frame);
                inside::check_response(&address, version, &requests[number as usize], &frame);
                match (header, codec::decode_response::<T>(version, frame)) {
                    (Ok(answered), Ok(response)) if answered == number => responses.push(response),
                    _ => report::fail("malformed response", format_args!("from broker {broker} for API {}", T::KEY)),
                }
            }
            self.idle.borrow_mut().push((address, frames));
            Some(())
        };
        let _ = tokio::time::timeout(timeout, exchange).await;
        responses
    }

    /// Closes the idle connections, as the end of a client's process would.
    pub fn disconnect(&self) {
        self.idle.take();
    }

    /// Gives a connection to a new client. This client's later requests to that broker use newer connections.
    pub(super) async fn hand_over(&self, broker: i32, name: String) -> Option<Rc<Client>> {
        let (address, frames) = self.connect(broker).await?;
        self.idle.borrow_mut().retain(|(other, _)| *other != address);
        let heir = Client::with_versions(&self.cluster, name, |_| self.versions);
        heir.addresses.borrow_mut().insert(broker, address.clone());
        heir.idle.borrow_mut().push((address, frames));
        Some(heir)
    }

    async fn connect(&self, broker: i32) -> Option<(String, FrameReader<Stream>)> {
        let address = self.addresses.borrow().get(&broker)?.clone();
        let place = self.idle.borrow().iter().rposition(|(known, _)| *known == address);
        match place {
            Some(place) => Some(self.idle.borrow_mut().remove(place)),
            None => {
                Some((address.clone(), Connection::open(&address, &self.name, DIAL_TIMEOUT).await.ok()?.into_frames()))
            }
        }
    }
}

/// Turns the error code of a response into a result.
pub fn check(code: i16) -> Result<(), Failure> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(Failure::Refused(error)))
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::NoResponse => f.write_str("no response"),
            Failure::Refused(error) => f.write_str(&code_name(error.code())),
        }
    }
}

//! One connection to a broker, with one request at a time. It knows nothing of topics or leaders.

use bytes::Bytes;
use highwater_platform::clock;
use highwater_platform::tls::connector::Connector;
use highwater_platform::tls::stream::Stream;
use highwater_wire::codec::{self, CodecError};
use highwater_wire::frame::{FrameError, FrameLimits, FrameReader};
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;

/// The largest response that is accepted. A Fetch answers with tens of MiB at most.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// How long a response may take from its first byte to its last.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot connect to {address}: {source}")]
    Connect { address: String, source: io::Error },
    #[error("cannot write to {address}: {source}")]
    Write { address: String, source: io::Error },
    #[error("cannot read an answer from {address}: {source}")]
    Frame { address: String, source: FrameError },
    #[error("{address} closed the connection")]
    Closed { address: String },
    #[error("{address} did not answer within {timeout:?}")]
    Timeout { address: String, timeout: Duration },
    #[error("{address} answered request {answered} instead of request {expected}")]
    Correlation { address: String, expected: i32, answered: i32 },
    #[error("the connection failed earlier; open a new one")]
    Broken,
    #[error(transparent)]
    Codec(#[from] CodecError),
}

/// Invariant: while `broken` is false, no request is half written and no response is due. A failed or dropped call
/// leaves `broken` true, because its response may still come and must not be taken for that of a later request.
#[derive(Debug)]
pub struct Connection {
    address: String,
    client_id: String,
    frames: FrameReader<Stream>,
    correlation_id: i32,
    broken: bool,
    /// The versions that the broker serves, by API key. Empty until [`Connection::negotiate`].
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    /// Half of the login's session has passed at this time (KIP-368).
    pub(super) login_due_at: Option<Instant>,
}

impl Connection {
    /// Dials `address` ("host:port") without TLS; the name is resolved anew each time.
    pub async fn open(address: &str, client_id: &str, timeout: Duration) -> Result<Self, ClientError> {
        Self::open_with(&Connector::default(), address, client_id, timeout).await
    }

    /// Like [`open`](Self::open), with TLS if the connector has it.
    pub async fn open_with(
        connector: &Connector,
        address: &str,
        client_id: &str,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Self::open_bounded(connector, address, client_id, timeout, RESPONSE_BYTES_MAX).await
    }

    /// Like [`open_with`](Self::open_with), for a caller that has no memory for the largest responses.
    pub async fn open_bounded(
        connector: &Connector,
        address: &str,
        client_id: &str,
        timeout: Duration,
        response_bytes_max: usize,
    ) -> Result<Self, ClientError> {
        let stream = connector
            .dial(address, timeout)
            .await
            .map_err(|source| ClientError::Connect { address: address.to_string(), source })?;
        let size_max = response_bytes_max.min(RESPONSE_BYTES_MAX);
        let limits = FrameLimits { size_max, frame_deadline: RESPONSE_DEADLINE, idle: None };
        Ok(Self {
            address: address.to_string(),
            client_id: client_id.to_string(),
            frames: FrameReader::new(stream, limits),
            correlation_id: -1,
            broken: false,
            versions: BTreeMap::new(),
            login_due_at: None,
        })
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Hands over the stream, to a caller that encodes its own requests.
    pub fn into_frames(self) -> FrameReader<Stream> {
        self.frames
    }

    /// Asks which versions the broker serves. Each connection asks, because a broker may come back as another release
    /// (KAFKA-20322).
    pub async fn negotiate(&mut self, timeout: Duration) -> Result<(), ClientError> {
        let served = self.call(0, &ApiVersionsRequest::default(), timeout).await?.api_keys;
        self.versions = served.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
        Ok(())
    }

    /// Returns the highest of `wanted` in which the broker serves the API with this key.
    pub fn highest_version(&self, key: i16, mut wanted: RangeInclusive<i16>) -> Option<i16> {
        let served = self.versions.get(&key)?;
        wanted.rfind(|version| served.contains(version))
    }

    /// Whether it is time to replace the connection, because half of its session has passed.
    pub fn is_login_due(&self) -> bool {
        self.login_due_at.is_some_and(|at| at <= clock::now())
    }

    /// Sends `request` and reads its response, all within `timeout`.
    pub async fn call<T: Request>(
        &mut self,
        version: i16,
        request: &T,
        timeout: Duration,
    ) -> Result<T::Response, ClientError> {
        let frame = self.begin(version, request)?;
        let body = self.exchange(T::KEY, version, frame, timeout).await?;
        let response = codec::decode_response::<T>(version, body)?;
        self.broken = false;
        Ok(response)
    }

    /// Sends a request that has no response (Produce with acks=0).
    pub(crate) async fn send_one_way<T: Request>(&mut self, version: i16, request: &T) -> Result<(), ClientError> {
        let frame = self.begin(version, request)?;
        self.write(frame).await?;
        self.broken = false;
        Ok(())
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.broken
    }

    /// Encodes the next request. The connection counts as broken until the caller has completed that request.
    fn begin<T: Request>(&mut self, version: i16, request: &T) -> Result<Bytes, ClientError> {
        if self.broken {
            return Err(ClientError::Broken);
        }
        let correlation_id = self.correlation_id.wrapping_add(1);
        let frame = codec::encode_request(correlation_id, &self.client_id, version, request)?;
        (self.correlation_id, self.broken) = (correlation_id, true);
        Ok(frame)
    }

    async fn exchange(
        &mut self,
        key: i16,
        version: i16,
        frame: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let read = tokio::time::timeout(timeout, async {
            self.write(frame).await?;
            self.frames.next().await.map_err(|source| ClientError::Frame { address: self.address.clone(), source })
        });
        let (read, address) = (read.await, || self.address.clone());
        let frame = read.map_err(|_| ClientError::Timeout { address: address(), timeout })??;
        let mut frame = frame.ok_or_else(|| ClientError::Closed { address: address() })?;
        let (answered, expected) = (codec::decode_response_header(key, version, &mut frame)?, self.correlation_id);
        if answered != expected {
            return Err(ClientError::Correlation { address: address(), expected, answered });
        }
        Ok(frame)
    }

    async fn write(&mut self, frame: Bytes) -> Result<(), ClientError> {
        let stream = self.frames.get_mut();
        let written = async {
            stream.write_all(&frame).await?;
            stream.flush().await
        };
        written.await.map_err(|source| ClientError::Write { address: self.address.clone(), source })
    }
}

/// Idle connections. A caller takes one out for its call, so a dropped call closes its connection.
#[derive(Default)]
pub struct Pool<const IDLE_MAX: usize>(Vec<Connection>);

impl<const IDLE_MAX: usize> Pool<IDLE_MAX> {
    /// Takes the connection to `address` that was used last. The broker may have closed it since.
    pub fn take(&mut self, address: &str) -> Option<Connection> {
        self.0.iter().rposition(|connection| connection.address == address).map(|place| self.0.remove(place))
    }

    /// Keeps a connection whose call has succeeded. A full pool closes its oldest one.
    pub fn keep(&mut self, connection: Connection) {
        if self.0.len() == IDLE_MAX {
            self.0.remove(0);
        }
        self.0.push(connection);
    }
}

/// Opens a connection, makes one call and closes it.
pub async fn call_once<T: Request>(
    address: &str,
    client_id: &str,
    version: i16,
    request: &T,
    timeout: Duration,
) -> Result<T::Response, ClientError> {
    Connection::open(address, client_id, timeout).await?.call(version, request, timeout).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::network;
    use kafka_protocol::messages::{
        FetchRequest, FetchResponse, HeartbeatRequest, HeartbeatResponse, fetch_response::FetchableTopicResponse,
        fetch_response::PartitionData,
    };

    const SECOND: Duration = Duration::from_secs(1);

    /// Answers each request with the result of `answer` for its header and body. Hangs up if that is `None`.
    async fn serve<A>(answer: A) -> (String, tokio::task::JoinHandle<()>)
    where
        A: Fn(codec::Header, Bytes) -> Option<Bytes> + Send + 'static,
    {
        let listener = network::listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let task = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let limits = FrameLimits { size_max: 1 << 20, frame_deadline: SECOND, idle: None };
            let mut frames = FrameReader::new(stream, limits);
            while let Some(mut frame) = frames.next().await.unwrap() {
                let header = codec::decode_header(&mut frame).unwrap();
                let Some(reply) = answer(header, frame) else { return };
                frames.get_mut().write_all(&reply).await.unwrap();
            }
        });
        (address, task)
    }

    fn heartbeat_answer(header: codec::Header, body: Bytes) -> Option<Bytes> {
        let request = codec::decode_request::<HeartbeatRequest>(header.api_key, header.version, body).unwrap();
        let response = HeartbeatResponse::default().with_throttle_time_ms(request.generation_id);
        Some(codec::encode_response(header.correlation_id, header.api_key, header.version, &response).unwrap())
    }

    #[tokio::test]
    async fn each_request_gets_its_own_response() {
        let (address, server) = serve(heartbeat_answer).await;
        let mut connection = Connection::open(&address, "test", SECOND).await.unwrap();
        for generation in 0..10 {
            let request = HeartbeatRequest::default().with_generation_id(generation);
            let response = connection.call(4, &request, SECOND).await.unwrap();
            assert_eq!(response.throttle_time_ms, generation);
        }
        drop(connection);
        server.await.unwrap();
    }

    #[tokio::test]
    async fn fetched_records_come_through_the_guard() {
        let records = Bytes::from(vec![7; 100_000]);
        let sent = records.clone();
        let (address, _server) = serve(move |header, _| {
            let partition = PartitionData::default().with_records(Some(sent.clone()));
            let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
            let response = FetchResponse::default().with_responses(vec![topic]);
            Some(codec::encode_response(header.correlation_id, 1, header.version, &response).unwrap())
        })
        .await;
        let response = call_once(&address, "test", 17, &FetchRequest::default(), SECOND).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].records.as_ref(), Some(&records));
    }

    #[tokio::test]
    async fn after_a_timeout_or_a_dropped_call_the_connection_is_not_used_again() {
        let listener = network::listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut connection = Connection::open(&address, "test", SECOND).await.unwrap();
        let request = HeartbeatRequest::default();
        let timeout = Duration::from_millis(20);
        assert!(matches!(connection.call(4, &request, timeout).await, Err(ClientError::Timeout { .. })));
        assert!(matches!(connection.call(4, &request, timeout).await, Err(ClientError::Broken)));
        assert!(connection.is_broken());
        let mut connection = Connection::open(&address, "test", SECOND).await.unwrap();
        assert!(tokio::time::timeout(timeout, connection.call(4, &request, Duration::MAX)).await.is_err());
        assert!(matches!(connection.call(4, &request, timeout).await, Err(ClientError::Broken)));
    }

    #[tokio::test]
    async fn a_wrong_correlation_id_and_a_hang_up_are_typed() {
        let (address, _server) =
            serve(|_, _| Some(codec::encode_response(99, 12, 4, &HeartbeatResponse::default()).unwrap())).await;
        let wrong = call_once(&address, "test", 4, &HeartbeatRequest::default(), SECOND).await;
        assert!(matches!(wrong, Err(ClientError::Correlation { answered: 99, .. })));
        let (address, _server) = serve(|_, _| None).await;
        let closed = call_once(&address, "test", 4, &HeartbeatRequest::default(), SECOND).await;
        assert!(matches!(closed, Err(ClientError::Closed { .. } | ClientError::Frame { .. })));
    }
}

use super::*;
use crate::machine::{self, Given, Step};
use futures::future::join_all;
use highwater_ids::ProducerId;
use highwater_platform::network::{self, TcpStream};
use highwater_replica::testing::image_at;
use highwater_wire::codec;
use highwater_wire::frame::{FrameLimits, FrameReader};
use highwater_wire::markers::leader_epoch;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::write_txn_markers_response::*;
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const DEADLINE: Duration = Duration::from_secs(60);
const MARKERS: i16 = ApiKey::WriteTxnMarkers as i16;

/// Stands in for the leader of partition t-0.
#[derive(Default)]
struct Leader {
    /// The versions of WriteTxnMarkers on the first connections. Later ones serve 1 and 2.
    versions: VecDeque<RangeOfVersions>,
    /// The answers to the first requests. Later ones succeed.
    codes: VecDeque<ErrorCode>,
    /// The version of each request, and its number of markers.
    requests: Vec<(i16, usize)>,
}

type RangeOfVersions = Option<(i16, i16)>;

async fn serve(stream: TcpStream, leader: Arc<Mutex<Leader>>) {
    let mut frames = FrameReader::new(stream, FrameLimits { size_max: 1 << 20, frame_deadline: DEADLINE, idle: None });
    while let Ok(Some(mut frame)) = frames.next().await {
        let codec::Header { api_key, version, correlation_id, .. } = codec::decode_header(&mut frame).unwrap();
        let reply = if api_key == MARKERS {
            let asked = codec::decode_request::<WriteTxnMarkersRequest>(api_key, version, frame).unwrap().markers;
            assert_eq!(leader_epoch(&asked[0].topics[0], 0), LeaderEpoch(7));
            let count = asked.len();
            leader.lock().requests.push((version, count));
            let code = leader.lock().codes.pop_front().map_or(0, |code| code.code());
            let partition = WritableTxnMarkerPartitionResult::default().with_error_code(code);
            let topic = WritableTxnMarkerTopicResult::default().with_partitions(vec![partition]);
            let markers = vec![WritableTxnMarkerResult::default().with_topics(vec![topic]); count];
            codec::encode_response(
                correlation_id,
                api_key,
                version,
                &WriteTxnMarkersResponse::default().with_markers(markers),
            )
        } else {
            let versions = leader.lock().versions.pop_front().unwrap_or(Some((1, 2)));
            let api =
                |(min, max)| ApiVersion::default().with_api_key(MARKERS).with_min_version(min).with_max_version(max);
            let response = ApiVersionsResponse::default().with_api_keys(versions.into_iter().map(api).collect());
            codec::encode_response(correlation_id, api_key, version, &response)
        };
        frames.get_mut().write_all(&reply.unwrap()).await.unwrap();
    }
}

/// Completes `count` transactions in partition 0 of a topic, all at once.
async fn complete(leader: Leader, topic: &str, count: usize) -> Leader {
    let listener = network::listen("127.0.0.1:0").await.unwrap();
    let image = Arc::new(image_at(listener.local_addr().unwrap().port(), 1, &[1], 7, 0, None));
    let leader = Arc::new(Mutex::new(leader));
    let served = leader.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, served.clone()));
        }
    });
    let empty = machine::init(None, None, 1, Given { now_ms: 0, unused_id: Some(ProducerId(1)) });
    let Ok(Step::Write(empty)) = empty else { panic!("a new id is written") };
    let decided =
        Transaction { state: State::PrepareCommit, partitions: PartitionName::all(topic, &[0]).collect(), ..empty };
    let sender = MarkerSender::new(Arc::new(Peers::new(Default::default(), move || image.clone())));
    let writes = join_all((0..count).map(|_| sender.write(&decided, Offset(0), Term::default())));
    tokio::time::timeout(DEADLINE, writes).await.expect("the transactions complete");
    std::mem::take(&mut *leader.lock())
}

#[tokio::test]
async fn kafka_19999_a_retried_marker_that_is_refused_for_its_epoch_counts_as_written() {
    let codes = [ErrorCode::RequestTimedOut, ErrorCode::InvalidProducerEpoch].into();
    assert_eq!(complete(Leader { codes, ..Leader::default() }, "t", 1).await.requests.len(), 2);
}

#[tokio::test]
async fn kafka_20322_markers_are_sent_only_in_a_version_that_the_leader_serves() {
    let leader = complete(Leader { versions: [None, Some((2, 2))].into(), ..Leader::default() }, "t", 1).await;
    assert!(leader.versions.is_empty(), "each connection asks anew");
    assert_eq!(leader.requests, [(1, 1)]);
}

#[tokio::test]
async fn a_marker_is_sent_until_it_is_replicated() {
    use ErrorCode::*;
    let codes = [UnknownTopicOrPartition, NotEnoughReplicasAfterAppend, KafkaStorageError, UnknownServerError].into();
    assert_eq!(complete(Leader { codes, ..Leader::default() }, "t", 1).await.requests.len(), 5);
}

#[tokio::test]
async fn transactions_share_a_request_and_a_deleted_topic_needs_none() {
    assert_eq!(complete(Leader::default(), "t", 20).await.requests, [(1, 20)]);
    assert_eq!(complete(Leader::default(), "deleted", 1).await.requests, []);
}

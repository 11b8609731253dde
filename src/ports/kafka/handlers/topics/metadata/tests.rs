use super::*;
use crate::handlers::testing::{self, OFFSETS, ORDERS};
use highwater_metadata::update::{Update, UpdateSender};
use highwater_wire::apis::METADATA;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use uuid::Uuid;

const EXTERNAL: ListenerRef<'_> = ListenerRef { listener: "external", is_replica_listener: false };

fn build(version: i16, listener: ListenerRef<'_>, requested_topics: &RequestedTopics) -> MetadataResponse {
    let image = testing::image();
    let view = View {
        image: &image,
        listener,
        me: BrokerId(2),
        lingering: BTreeSet::new(),
        version,
        topic_operations: true,
        cluster_operations: true,
    };
    let response = view.build(requested_topics, &Failures::from([("slow".to_string(), Code::LeaderNotAvailable)]));
    testing::encodes(METADATA, version, &response);
    response
}

fn names(names: &[&str]) -> RequestedTopics {
    RequestedTopics::Some(names.iter().map(|name| RequestedTopic::Name((*name).to_string())).collect())
}

#[test]
fn every_version_encodes_whatever_is_asked() {
    let mut asked = match names(&["orders", "missing", "not a name", "slow"]) {
        RequestedTopics::Some(asked) => asked,
        RequestedTopics::All => unreachable!(),
    };
    asked.extend([
        RequestedTopic::Id(ORDERS),
        RequestedTopic::Id(TopicId(Uuid::from_u128(9))),
        RequestedTopic::Unnamed,
    ]);
    for version in 0..=13 {
        build(version, EXTERNAL, &RequestedTopics::All);
        build(version, EXTERNAL, &RequestedTopics::Some(asked.clone()));
    }
}

#[test]
fn fenced_brokers_are_not_listed_and_their_replicas_are_offline() {
    let response = build(13, EXTERNAL, &names(&["orders"]));
    let brokers: Vec<i32> = response.brokers.iter().map(|broker| broker.node_id.0).collect();
    assert_eq!(brokers, [1, 2]);
    assert_eq!(response.brokers[0].rack.as_deref(), Some("rack-1"));
    assert_eq!(response.controller_id.0, 2, "this broker, which is live");
    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.offline_replicas.iter().map(|id| id.0).collect::<Vec<_>>(), [3]);
    assert_eq!((partition.leader_id.0, partition.leader_epoch, partition.error_code), (1, 5, 0));
}

#[test]
fn a_broker_lost_a_moment_ago_is_listed_and_its_replicas_are_offline_all_the_same() {
    let image = testing::image();
    let lingering = BTreeSet::from([BrokerId(3)]);
    let view = View {
        image: &image,
        listener: EXTERNAL,
        me: BrokerId(2),
        lingering,
        version: 13,
        topic_operations: false,
        cluster_operations: false,
    };
    let response = view.build(&names(&["orders"]), &Failures::new());
    assert_eq!(response.brokers.iter().map(|broker| broker.node_id.0).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(response.topics[0].partitions[0].offline_replicas[0].0, 3);
}

#[test]
fn with_every_broker_fenced_all_are_listed_all_the_same() {
    let mut image = testing::image();
    for id in [1, 2] {
        image.brokers.get_mut(&BrokerId(id)).unwrap().fenced = true;
    }
    let view = View {
        image: &image,
        listener: EXTERNAL,
        me: BrokerId(2),
        lingering: BTreeSet::from([BrokerId(3)]),
        version: 13,
        topic_operations: false,
        cluster_operations: false,
    };
    let response = view.build(&names(&["orders"]), &Failures::new());
    assert_eq!(response.brokers.len(), 3, "a client that learns of no broker can never ask again");
}

#[test]
fn a_partition_without_a_leader_is_a_row_with_an_error() {
    let partitions = &build(9, EXTERNAL, &names(&["orders"])).topics[0].partitions;
    assert_eq!(partitions.len(), 3);
    assert_eq!((partitions[1].leader_id.0, partitions[1].error_code), (-1, 5));
}

#[test]
fn a_leader_without_the_clients_listener_is_not_named() {
    let listener = ListenerRef { listener: "only-on-1", ..EXTERNAL };
    for (version, code) in [(5, 5), (6, 72)] {
        let response = build(version, listener, &names(&["orders"]));
        assert_eq!(response.brokers.len(), 1);
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
        let third = &response.topics[0].partitions[2];
        assert_eq!((third.leader_id.0, third.error_code), (-1, code));
    }
}

#[test]
fn missing_invalid_and_internal_topics_are_told_apart() {
    let response = build(12, EXTERNAL, &names(&["__consumer_offsets", "a b", "missing", "slow"]));
    let rows: Vec<_> =
        response.topics.iter().map(|t| (t.name.as_ref().unwrap().as_str(), t.error_code, t.is_internal)).collect();
    assert_eq!(rows, [("__consumer_offsets", 0, true), ("a b", 17, false), ("missing", 3, false), ("slow", 5, false)]);
    assert_eq!(response.topics[0].topic_id, OFFSETS.0);
    let unknown = RequestedTopics::Some(BTreeSet::from([RequestedTopic::Id(TopicId(Uuid::from_u128(9)))]));
    assert_eq!(build(12, EXTERNAL, &unknown).topics[0].error_code, 100);
}

#[test]
fn null_and_empty_mean_what_the_version_says() {
    let request = |topics| MetadataRequest::default().with_topics(topics);
    assert_eq!(requested_topics(0, &request(Some(vec![]))), RequestedTopics::All);
    assert_eq!(requested_topics(1, &request(Some(vec![]))), RequestedTopics::Some(BTreeSet::new()));
    assert_eq!(requested_topics(1, &request(None)), RequestedTopics::All);
    let twice = vec![MetadataRequestTopic::default().with_name(Some(topic_name("orders"))); 2];
    assert_eq!(requested_topics(4, &request(Some(twice))), names(&["orders"]), "asked twice, answered once");
    for name in [None, Some(topic_name(""))] {
        let by_id = MetadataRequestTopic::default().with_name(name).with_topic_id(ORDERS.0);
        assert_eq!(
            requested_topics(12, &request(Some(vec![by_id]))),
            RequestedTopics::Some(BTreeSet::from([RequestedTopic::Id(ORDERS)]))
        );
    }
}

#[test]
fn only_missing_and_ordinary_topics_are_created() {
    let image = testing::image();
    let asked = names(&["orders", "__transaction_state", "a b", "fresh"]);
    assert_eq!(creatable(&image, &asked), ["fresh"]);
    assert!(creatable(&image, &RequestedTopics::All).is_empty());
}

#[test]
fn a_failed_creation_says_whether_to_ask_again() {
    let names = || vec!["a".to_string(), "b".to_string()];
    let outcome = highwater_metadata::intent::TopicOutcome { id: ORDERS, partitions: 1, replication_factor: 1 };
    let results = vec![Ok(outcome), Err(IntentError::InvalidReplicationFactor(String::new()))];
    assert_eq!(
        failures(names(), Ok(IntentAnswer::Topics(results))),
        Failures::from([("b".to_string(), Code::InvalidReplicationFactor)])
    );
    let none = failures(names(), Err(SubmitError::NoController));
    assert!(none.len() == 2 && none.values().all(|code| *code == Code::LeaderNotAvailable));
}

/// The answer waits until the fence is committed (docs/internals/decisions/0005-metadata-waits-for-the-fence.md).
#[tokio::test]
async fn an_answer_in_doubt_waits_for_the_fence() {
    let image = Arc::new(testing::image());
    let mut fenced = testing::image();
    fenced.brokers.get_mut(&BrokerId(2)).unwrap().fenced = true;
    let fenced = Arc::new(fenced);
    let newest = parking_lot::Mutex::new(image);
    let tell = parking_lot::Mutex::new(UpdateSender::new(0));
    let until = clock::now() + Duration::from_secs(60);
    let doubt = |image: &Image| (!image.brokers[&BrokerId(2)].fenced).then_some(until);
    let mut answer = std::pin::pin!(wait_for_fencing(|| newest.lock().clone(), doubt, || tell.lock().subscribe()));
    assert!(futures::poll!(answer.as_mut()).is_pending(), "broker 2 is lost, and not fenced yet");
    *newest.lock() = fenced.clone();
    tell.lock().send(Update { image: fenced.clone(), events: Arc::new([]), resync: false }, 0);
    let told = tokio::time::timeout(Duration::from_secs(10), answer).await.expect("the fence is here");
    assert!(Arc::ptr_eq(&told, &fenced));
}

#[tokio::test]
async fn an_answer_waits_once_however_often_contact_is_lost() {
    let image = Arc::new(testing::image());
    let tell = parking_lot::Mutex::new(UpdateSender::new(0));
    // Contact is lost again at each check.
    let doubt = |_: &Image| Some(clock::now() + Duration::from_millis(50));
    let began = clock::now();
    let answer = wait_for_fencing(|| image.clone(), doubt, || tell.lock().subscribe());
    tokio::time::timeout(Duration::from_secs(10), answer).await.expect("each request has one deadline");
    assert!(began.elapsed() >= Duration::from_millis(50), "it waited for the fence");
    let at_once = wait_for_fencing(|| image.clone(), |_| None, || tell.lock().subscribe());
    assert!(futures::FutureExt::now_or_never(at_once).is_some(), "no leader is in doubt");
}

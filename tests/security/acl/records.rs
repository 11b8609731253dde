//! Fetch sessions and transactions give no way around the ACLs.

use super::requests::*;
use super::stage::*;
use crate::security::fixture::{DEADLINE, batch, fetch_request, produce_request, text};
use crate::support::wait_for;
use highwater::ids::{ProducerEpoch, ProducerId};
use highwater::metadata::access::acl::Operation::*;
use highwater::metadata::access::acl::ResourceType::{self, Cluster, Group, Topic};
use highwater::records::builder::BatchBuilder;
use kafka_protocol::ResponseError::{FetchSessionIdNotFound, InvalidProducerIdMapping, OperationNotAttempted};
use kafka_protocol::messages::*;

#[test]
fn a_fetch_session_belongs_to_its_principal_and_follows_its_rights() {
    let mut stage = Stage::start("acl-sessions");
    stage.create_topic(NAME);
    let reader = [(Read, Topic, NAME), (All, Cluster, CLUSTER)];
    stage.grant_only(&reader);
    let follower = fetch_request(NAME).with_replica_id(1.into());
    assert_eq!(errors(&stage.alice.call(12, &follower)), [CLUSTER_DENIED]);
    assert_eq!(errors(&stage.admin.call(12, &follower)), [CLUSTER_DENIED]);

    let session = stage.alice.call(12, &fetch_request(NAME).with_session_epoch(0)).session_id;
    let next = |epoch| message!(FetchRequest { session_id: session, session_epoch: epoch });
    assert_eq!(errors(&stage.admin.call(12, &next(1))), [FetchSessionIdNotFound.code()]);
    stage.admin.call(12, &next(-1));
    assert_eq!(errors(&stage.alice.call(12, &next(1))), NO_ERRORS, "another principal cannot close the session");

    stage.grant_only(&[]);
    assert_eq!(errors(&stage.alice.call(12, &next(2))), [TOPIC_DENIED], "an idle partition");
    stage.grant_only(&reader);
    assert_eq!(errors(&stage.alice.call(12, &next(3))), NO_ERRORS);

    stage.alice.send(12, &next(4).with_min_bytes(1).with_max_wait_ms(60_000));
    stage.grant_only(&[]);
    stage.admin.call(9, &produce_request(NAME, batch(b"secret")));
    let parked = stage.alice.receive::<FetchRequest>(12).unwrap();
    assert_eq!(errors(&parked), [TOPIC_DENIED], "{parked:?}");
}

/// CVE-2018-17196, and its variant with the sender's own transactional id.
#[test]
fn nobody_writes_into_the_transaction_of_another_id() {
    let mut stage = Stage::start("acl-transactions");
    stage.create_topic(NAME);
    let [theirs, _] = ["theirs", NAME].map(|id| {
        wait_for("a producer id", DEADLINE, || {
            Some(stage.admin.call(4, &init_producer(Some(id)))).filter(|it| it.error_code == 0)
        })
    });
    let produce = |id: Option<&str>, sequence| {
        let producer = BatchBuilder::new().producer(
            ProducerId(theirs.producer_id.0),
            ProducerEpoch(theirs.producer_epoch),
            sequence,
        );
        let mut builder = producer.transactional();
        builder.append(highwater::platform::clock::wall_ms(), None, Some(b"x"), &[]);
        produce_request(NAME, builder.build().unwrap()).with_transactional_id(id.map(text))
    };
    let commit =
        |id| txn_offset_commit(id).with_producer_id(theirs.producer_id).with_producer_epoch(theirs.producer_epoch);
    wait_for("the transaction is open in both partitions", DEADLINE, || {
        let opened = (stage.admin.call(12, &produce(Some("theirs"), 0)), stage.admin.call(5, &commit("theirs")));
        errors(&opened).is_empty().then_some(())
    });

    let writer = |id| [(All, Topic, "*"), (Read, Group, NAME), (Write, ResourceType::TransactionalId, id)];
    stage.grant_only(&writer("theirs"));
    assert_eq!(errors(&stage.alice.call(12, &produce(Some("theirs"), 1))), NO_ERRORS);
    assert_eq!(errors(&stage.alice.call(5, &commit("theirs"))), NO_ERRORS);

    stage.grant_only(&writer(NAME));
    let (alice, foreign) = (&mut stage.alice, InvalidProducerIdMapping.code());
    for version in [9, 12] {
        for (id, code) in [(None, TRANSACTION_DENIED), (Some("theirs"), TRANSACTION_DENIED), (Some(NAME), foreign)] {
            assert_eq!(errors(&alice.call(version, &produce(id, 2))), [code], "{id:?} in version {version}");
        }
        assert_ne!(errors(&alice.call(version, &produce(Some(""), 2))), NO_ERRORS);
    }
    assert_eq!(errors(&[3, 5].map(|version| alice.call(version, &commit(NAME)))), [foreign]);
    assert_eq!(alice.call(12, &fetch_request(NAME)).responses[0].partitions[0].high_watermark, 2);
    let added = alice.call(3, &add_partitions(&[NAME, "__consumer_offsets"]));
    assert_eq!(errors(&added), [TOPIC_DENIED, OperationNotAttempted.code()]);

    stage.grant_only(&[(Write, Topic, "other")]);
    for id in [None, Some("")] {
        let mut request = produce(id, 2);
        request.topic_data.extend(produce_request("other", batch(b"x")).topic_data);
        assert_eq!(errors(&stage.alice.call(9, &request)), [TRANSACTION_DENIED], "{id:?}, before any topic's error");
    }

    stage.grant_only(&[(Describe, ResourceType::TransactionalId, "theirs"), (Describe, Topic, NAME)]);
    assert_eq!(stage.alice.call(0, &ListTransactionsRequest::default()).transaction_states.len(), 1);
    let described =
        stage.alice.call(0, &message!(DescribeTransactionsRequest { transactional_ids: vec![text("theirs")] }));
    assert_eq!(described.transaction_states[0].topics.len(), 1, "the offsets topic is hidden");
}

//! Compaction in the bucket.

use super::world::{World, request};
use highwater_ids::{BrokerId, LeaderEpoch, Offset};
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;
use std::collections::BTreeMap;

const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("local.retention.bytes", "-2")];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_newest_value_of_each_key_stays_although_the_keys_need_several_passes() {
    let mut world = World::new(&COMPACTED).await;
    let mut newest = BTreeMap::new();
    for number in 0..400 {
        let key = (number * 7 % 90).to_string();
        let value = (number % 11 != 0).then(|| number.to_string());
        let offset = world.append(BatchBuilder::new(), number, &key, value.as_deref()).unwrap();
        newest.insert(key.clone(), (offset, key, value));
    }
    world.sync().await;
    let mut expected: Vec<_> = newest.into_values().collect();
    expected.sort();
    assert_eq!(world.consume(), expected, "tombstones stay for delete.retention.ms");
    assert_eq!(world.partition(2).status().local_start.0, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_replica_that_was_away_does_not_bring_a_deleted_value_back() {
    let mut world = World::new(&[&COMPACTED[..], &[("delete.retention.ms", "0")]].concat()).await;
    world.append(BatchBuilder::new(), 0, "gone", Some("secret")).unwrap();
    world.append_in_transaction(7, 0, "kept", "committed");
    world.end_transaction(7, Outcome::Commit);
    world.append_in_transaction(7, 1, "kept", "aborted");
    world.end_transaction(7, Outcome::Abort);
    world.append(BatchBuilder::new(), 0, "gone", None).unwrap();
    world.replicate().await;

    // Broker 3 has all records, and takes no step before it leads.
    world.elect(1, &[1, 2], false);
    world.sync().await;
    assert_eq!(world.entry().stored.unwrap().compaction.tombstones_due_ms, None);
    world.elect(3, &[3], false);
    assert_eq!(world.partition(3).status().local_start.0, 0);
    assert_eq!(world.consume(), [(1, "kept".to_string(), Some("committed".to_string()))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_consumer_is_not_sent_to_a_follower_for_records_that_were_compacted_in_the_bucket() {
    let mut world = World::new(&COMPACTED).await;
    for number in 0..10 {
        world.append(BatchBuilder::new(), number, "key", Some("value")).unwrap();
    }
    world.replicate().await;
    // Broker 3 keeps its old records, as every replica does while tiering is being turned off.
    world.elect(1, &[1, 2], false);
    world.sync().await;
    world.elect(1, &[1, 2, 3], false);
    world.fetch(3).await;
    let is_sent_on = |offset| world.partition(1).redirect(&request(offset), &[BrokerId(3)]).is_some();
    assert!(world.partition(3).read(&request(0)).is_err());
    assert_eq!([0, 10].map(is_sent_on), [false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_download_knows_the_epochs_whose_records_were_compacted_away() {
    let mut world = World::new(&COMPACTED).await;
    for _ in 0..3 {
        (0..5).for_each(|number| drop(world.append(BatchBuilder::new(), number, "key", Some("value"))));
        world.elect(1, &[1], false);
    }
    world.sync().await;
    assert_eq!(world.partition(1).status().local_start, Offset(15));
    world.configure(&[("highwater.tier.download", "true")]);
    world.settle().await;
    for (epoch, end) in [(0, 5), (1, 10)].map(|(epoch, end)| (LeaderEpoch(epoch), Offset(end))) {
        assert_eq!(world.partition(1).end_of_epoch(LeaderEpoch::NONE, epoch).unwrap(), Some((epoch, end)));
    }
}

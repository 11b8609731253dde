//! Fetches of followers, as the leader answers them.

use super::*;
use crate::testing::{batch, first_fetch, image, three};
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_log::config::WritePath;
use highwater_platform::disk::faults::{Fault, arm};
use std::sync::Arc;

#[tokio::test]
async fn a_follower_of_an_older_registration_is_not_known() {
    let [one, two, _three] = three(Durability::PageCache);
    let mut request = first_fetch(2, 101, 0);
    assert!(matches!(one.partition.read(&request), Err(PartitionError::UnknownReplica)));
    request.follower.as_mut().unwrap().broker_epoch = BrokerEpoch(102);
    assert!(one.partition.read(&request).is_ok());
    request.follower.as_mut().unwrap().broker = BrokerId(4);
    assert!(matches!(one.partition.read(&request), Err(PartitionError::UnknownReplica)));
    assert!(matches!(two.partition.read(&request), Err(PartitionError::NotLeader(_))));
}

#[tokio::test]
async fn a_leader_deposed_while_it_reads_answers_nothing() {
    let [one, two, three] = three(Durability::PageCache);
    one.partition.append(&batch(&["a"]), 1).unwrap();
    two.catch_up(&one).await;
    let (deposed, newer) = (one.partition.clone(), image(2, &[2, 3], 1, 1, None));
    *one.partition.after_read.lock() = Some(Box::new(move || {
        deposed.apply(&newer, clock::now());
    }));
    let request = first_fetch(3, 103, 0);
    assert!(matches!(one.partition.read(&request), Err(PartitionError::FencedEpoch(_))));
    assert_eq!(three.end(), 0);
}

#[tokio::test]
async fn records_from_the_disk_are_sent_only_in_the_epoch_in_which_they_were_read() {
    let [one, two, three] = three(Durability::PageCache);
    one.partition.append(&batch(&["a"]), 1).unwrap();
    for follower in [&two, &three] {
        follower.catch_up(&one).await;
    }
    two.catch_up(&one).await;
    let folder = two.partition.lock_state().log.as_ref().unwrap().folder().to_path_buf();
    let _cold = arm(&folder, Fault::cold());
    let request = ReadRequest { any_replica: true, ..ReadRequest::at(Offset(0), 1 << 20, LeaderEpoch::NONE) };
    let (_, cold) = two.partition.fetch(&request, None).unwrap();
    let cold = cold.expect("only the disk has the records");
    let fetched = |request: &ReadRequest, loaded| {
        let chunk = two.partition.fetch(request, Some(loaded)).unwrap().0.chunk;
        (!chunk.bytes.is_empty(), chunk.rest)
    };
    assert!(fetched(&request, cold.load(&two.partition, &request)).0);
    let without_room = ReadRequest { max_bytes: 10, at_least_one: false, ..request };
    assert_eq!(fetched(&without_room, cold.load(&two.partition, &request)), (false, Remaining::AboveLimit));

    let loaded = cold.load(&two.partition, &request);
    two.show(&image(2, &[1, 2, 3], 1, 1, None));
    assert_eq!(fetched(&request, loaded), (false, Remaining::OnDisk));
}

#[tokio::test]
async fn a_follower_writes_through_the_page_cache_while_consumers_read_from_it() {
    let [_one, two, _three] = three(Durability::Sync);
    let write_path = || two.partition.lock_state().flushing.write_path_of_follower();
    assert_eq!(write_path(), WritePath::Direct);
    let request = ReadRequest { any_replica: true, ..ReadRequest::at(Offset(0), 100, LeaderEpoch::NONE) };
    two.partition.read(&request).unwrap();
    assert_eq!(write_path(), WritePath::Deferred);
}

/// `leader.replication.throttled.rate` limits all that this leader sends, to whichever replicas.
#[tokio::test]
async fn replicas_that_a_move_adds_share_what_the_leader_may_send() {
    use highwater_metadata::command::ConfigResource;
    use highwater_metadata::image::Image;
    use highwater_metadata::image::topics::Reassignment;
    let [one, two, three] = three(Durability::PageCache);
    let moving = |version, isr: &[i32], adding: &[i32], rate: Option<i64>| {
        let mut image = image(1, isr, 1, version, None);
        let topic = Arc::make_mut(image.topics.get_mut(&one.partition.id.topic).unwrap());
        let adding = adding.iter().copied().map(BrokerId).collect();
        let original = isr.iter().copied().map(BrokerId).collect();
        let reassignment = Reassignment { original, adding, removing: Vec::new() };
        topic.partitions.get_mut(0).unwrap().reassignment = Some(Box::new(reassignment));
        if let Some(rate) = rate {
            let set = [("leader.replication.throttled.rate".to_string(), rate.to_string())].into_iter().collect();
            image.configs.overrides.insert(ConfigResource::Broker(BrokerId(1)), set);
        }
        image
    };
    let show = |image: &Image| {
        for replica in [&one, &two, &three] {
            replica.show(image);
        }
    };
    show(&moving(1, &[1], &[2, 3], Some(1)));
    one.partition.append(&batch(&["a"]), 1).unwrap();
    assert!(two.fetch(&one).await.unwrap(), "the first answer is paid for once its size is known");
    assert!(!three.fetch(&one).await.unwrap(), "the first answer used up the limit");
    assert_eq!((two.end(), three.end()), (1, 0));
    show(&moving(2, &[1, 2], &[3], Some(1)));
    one.partition.append(&batch(&["b"]), 1).unwrap();
    assert!(two.fetch(&one).await.unwrap(), "an in-sync replica is not throttled");
    assert!(!three.fetch(&one).await.unwrap());
    show(&moving(3, &[1, 2], &[3], None));
    assert!(three.fetch(&one).await.unwrap(), "without a limit the fetch brings records");
    three.catch_up(&one).await;
    assert_eq!(three.end(), 2);
}

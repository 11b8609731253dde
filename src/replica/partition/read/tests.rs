//! Fetches of followers, as the leader answers them.

use super::*;
use crate::testing::{batch, first_fetch, image, three};
use highwater_config::topic::Durability;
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

//! Tests consumers that connect before a restore is complete.

use super::stage::*;
use crate::error::GroupError::{Loading, RebalanceInProgress, UnstableOffset};
use crate::settings::Settings;
use highwater_metadata::image::bucket::Ownership;
use highwater_tier::backup::checkpoint::offsets::{PartitionOffset, TopicOffsets};

fn saved(offset: i64) -> TopicOffsets {
    let partitions = vec![PartitionOffset { partition: 0, offset, metadata: String::new() }];
    TopicOffsets { group: "g".into(), topic: "t".into(), partitions: partitions.into() }
}

#[tokio::test]
async fn a_member_waits_for_its_restored_offset() {
    let stage = Stage::new().await;
    stage.join("c", "").await.unwrap();
    stage.cluster.edit(|image| image.tiers.bucket.ownership = Ownership::Restoring);
    assert_eq!([stage.fetched(true), stage.fetched(false)], [Err(UnstableOffset), Err(Loading)]);
    stage.groups.restore_offsets(saved(10)).await.unwrap();
    stage.cluster.edit(|image| image.tiers.bucket.ownership = Ownership::Owned);
    assert!(stage.groups.restore_offsets(saved(20)).await.is_err(), "the restore is complete");
    assert_eq!(stage.fetched(true), Ok(Some(10)));
}

#[tokio::test]
async fn a_group_that_has_formed_before_the_restore_assigns_its_topics_again() {
    let stage = Stage::new().await;
    let joined = stage.join("c", "").await.unwrap();
    let heartbeat = || stage.groups.heartbeat("g", &joined.member, None, joined.generation);
    assert_eq!(heartbeat(), Ok(()));
    stage.cluster.edit(|image| image.tiers.bucket.ownership = Ownership::Restoring);
    stage.groups.restore_offsets(saved(10)).await.unwrap();
    assert_eq!(heartbeat(), Err(RebalanceInProgress));
}

#[tokio::test]
async fn before_a_restore_only_the_offsets_of_missing_topics_wait() {
    let stage = Stage::with(Settings { has_bucket: true, ..Settings::for_tests() }).await;
    assert_eq!(stage.fetched(true), Ok(None));
    stage.cluster.name_topic("t", None);
    assert_eq!(stage.fetched(true), Err(UnstableOffset));
    stage.cluster.edit(|image| image.tiers.bucket.ownership = Ownership::Owned);
    assert_eq!(stage.fetched(true), Ok(None));
}

#[tokio::test]
async fn a_cluster_with_topics_of_its_own_waits_for_no_restore() {
    let stage = Stage::with(Settings { has_bucket: true, ..Settings::for_tests() }).await;
    stage.cluster.name_topic("other", Some(9));
    stage.cluster.name_topic("t", None);
    assert_eq!([stage.fetched(true), stage.fetched(false)], [Ok(None), Ok(None)]);
}

//! Tests when a new type of group is enabled in the cluster.

use super::stage::Stage;
use crate::error::GroupError;
use crate::share::requests::Heartbeat as ShareHeartbeat;
use crate::streams::requests::{Heartbeat as StreamsHeartbeat, NamedTasks};
use highwater_metadata::streams_group::Topology;

#[tokio::test]
async fn a_join_that_meets_members_of_another_type_leaves_a_rollback_possible() {
    let stage = Stage::new().await;
    stage.join("a", "").await.unwrap();
    let topics = Some(vec!["t".to_string()]);
    let share = ShareHeartbeat { group: "g".into(), member: "m".into(), topics, ..ShareHeartbeat::default() };
    let streams = StreamsHeartbeat {
        group: "g".into(),
        member: "m".into(),
        rebalance_timeout_ms: Some(30_000),
        topology: Some(Topology::default()),
        owned: Some(NamedTasks::default()),
        ..StreamsHeartbeat::default()
    };
    assert_eq!(stage.groups.share_heartbeat(share).await.err(), Some(GroupError::OtherType("classic")));
    assert_eq!(stage.groups.streams_heartbeat(streams).await.err(), Some(GroupError::OtherType("classic")));
    assert!(stage.groups.runtime.image().features.keys().all(|name| name == highwater_metadata::levels::LEVEL_FEATURE));
}

#[tokio::test]
async fn the_first_join_is_retriable_while_only_a_controller_holds_the_feature_back() {
    let stage = Stage::new().await;
    let topics = Some(vec!["t".to_string()]);
    let join = ShareHeartbeat { group: "g".into(), member: "m".into(), topics, ..ShareHeartbeat::default() };
    *stage.cluster.refuses_all.lock() = true;
    assert_eq!(stage.groups.share_heartbeat(join.clone()).await.err(), Some(GroupError::Loading));
    *stage.cluster.refuses_all.lock() = false;
    assert_eq!(stage.groups.share_heartbeat(join).await.err(), None);
}

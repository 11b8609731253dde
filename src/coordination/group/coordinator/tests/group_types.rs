//! Tests that a group has one type at a time.

use super::stage::Stage;
use crate::error::GroupError;
use crate::share::requests::Heartbeat as ShareHeartbeat;
use crate::streams::requests::{Heartbeat as StreamsHeartbeat, NamedTasks};
use highwater_metadata::streams_group::Topology;

#[tokio::test]
async fn a_join_that_meets_members_of_another_type_is_refused() {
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
}

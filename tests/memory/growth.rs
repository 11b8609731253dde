//! Small requests that stand for much memory: long responses, computed assignments, share partitions and checkpoints.

use super::crowds::peak_mib;
use crate::groups::limits::{send, start, subscribe, text, wait_for_coordinator};
use crate::share::member::{Member, RECORD_LIMIT};
use crate::share::queue::{Queue, start_cluster};
use crate::support::{Cluster, metrics, wait_for};
use crate::tier::support::json;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::*;
use std::time::Duration;

const SMALLEST: &str = "highwater.memory.max.bytes=134217728";
const DEADLINE: Duration = Duration::from_secs(90);
const GROUP_RESOURCE: i8 = 32;

#[test]
#[cfg(target_os = "linux")]
fn the_configs_of_thousands_of_resources_take_little_memory() {
    let cluster = start("memory-configs", &[SMALLEST]);
    let (before, names) = (peak_mib(&cluster), (0..8_000).map(|number| format!("name{number}")));
    let group = describe_configs_request::DescribeConfigsResource::default().with_resource_type(GROUP_RESOURCE);
    let groups = names.clone().map(|name| group.clone().with_resource_name(text(&name))).collect();
    let request = DescribeConfigsRequest::default().with_resources(groups).with_include_synonyms(true);
    for version in [1, 4] {
        let results = send(&cluster, version, &request).results;
        assert_eq!((results.len(), &results[1_000].configs), (8_000, &results[0].configs));
        assert!(results.iter().all(|row| row.configs.is_empty() == (row.error_code != 0)));
    }
    let topic = create_topics_request::CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
    let topics = names.map(|name| topic.clone().with_name(text(&name))).collect();
    let checked = send(&cluster, 7, &CreateTopicsRequest::default().with_topics(topics).with_validate_only(true));
    assert!(checked.topics.iter().all(|row| row.error_code == 0));
    assert!(peak_mib(&cluster) - before < 56, "from {before} to {} MiB", peak_mib(&cluster));
}

#[test]
fn long_group_ids_keep_the_metrics_small_and_hide_no_other_group() {
    let cluster = start("memory-long-ids", &[SMALLEST, "highwater.group.lag.interval.ms=500"]);
    cluster.create_topic("t", 20, 1, &[]);
    for group in (0..40).map(|number| format!("{number:04000}")).chain(["short".into()]) {
        let rows = (0..20).map(|partition| OffsetCommitRequestPartition::default().with_partition_index(partition));
        let topic = OffsetCommitRequestTopic::default().with_name(text("t")).with_partitions(rows.collect());
        let request = OffsetCommitRequest::default().with_group_id(text(&group)).with_topics(vec![topic]);
        assert_eq!(send(&cluster, 5, &request).topics[0].partitions[0].error_code, 0);
    }
    let samples = wait_for("each partition is listed or counted", DEADLINE, || {
        let samples = metrics::scrape(&cluster, 1)?;
        let listed = samples.keys().filter(|name| name.starts_with("highwater_group_lag_records{")).count();
        (listed as f64 + samples["highwater_group_lag_unlisted_partitions"] == 820.0).then_some(samples)
    });
    let bytes: usize = samples.keys().map(String::len).sum();
    assert!(bytes < 1 << 20, "the page has {bytes} bytes");
    let of_short = samples.keys().filter(|name| name.starts_with(r#"highwater_group_lag_records{group="short""#));
    assert_eq!(of_short.count(), 20);
}

#[test]
fn groups_get_the_partitions_of_a_new_topic_as_memory_allows() {
    let cluster = start("memory-assignments", &[SMALLEST]);
    let beat = |request: &mut ConsumerGroupHeartbeatRequest| {
        let response = send(&cluster, 1, &*request);
        assert_eq!(response.error_code, 0);
        request.member_epoch = response.member_epoch;
        response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    };
    let member = |number: i32| subscribe(&number.to_string(), "m").with_subscribed_topic_names(Some(vec![text("t")]));
    let mut waiting = Vec::from_iter((0..200).map(member));
    assert!(!waiting.iter_mut().any(beat));
    cluster.create_topic("t", 1_000, 1, &[]);
    let mut served = Vec::new();
    wait_for("the memory for groups is used up", DEADLINE, || {
        served.extend(waiting.extract_if(.., beat));
        (metrics::sum(&cluster, &[1], r#"highwater_memory_refusals_total{share="groups"}"#)? > 0.0
            || waiting.is_empty())
        .then_some(())
    });
    assert!(!waiting.is_empty(), "200,000 assigned partitions do not fit");
    wait_for("the others get their partitions once there is room", DEADLINE, || {
        served.extend(waiting.extract_if(.., beat));
        served.drain(..).for_each(|request| assert!(!beat(&mut request.with_member_epoch(-1))));
        waiting.is_empty().then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn withheld_partitions_stay_withheld_while_a_coordinator_loads_its_groups() {
    let cluster = start("memory-takeover", &[SMALLEST, "offsets.topic.num.partitions=50"]);
    let of_groups = |name| metrics::sum(&cluster, &[1], &format!(r#"highwater_memory_{name}{{share="groups"}}"#));
    let wait_until_full = || wait_for("a refusal", DEADLINE, || (of_groups("refusals_total")? > 0.0).then_some(()));
    for number in 0..500 {
        let join = subscribe(&number.to_string(), "m").with_subscribed_topic_names(Some(vec![text("t")]));
        wait_for("the member joins", DEADLINE, || (send(&cluster, 1, &join).error_code == 0).then_some(()));
    }
    cluster.create_topic("t", 1_000, 1, &[]);
    wait_until_full();
    cluster.kill_and_start_all();
    wait_for("all groups are loaded", DEADLINE, || {
        (send(&cluster, 4, &ListGroupsRequest::default()).groups.len() == 500).then_some(())
    });
    wait_until_full();
    let (used, limit) = (of_groups("used_bytes").unwrap(), of_groups("limit_bytes").unwrap());
    assert!(used <= limit, "{used} of {limit}");
}

#[test]
fn the_states_of_share_groups_with_invented_names_leave_room_for_another_application() {
    let cluster = start("memory-share-names", &[SMALLEST, "offsets.topic.num.partitions=1"]);
    let join = |group: &str| {
        let request = ShareGroupHeartbeatRequest::default().with_group_id(text(group)).with_member_id(text("m"));
        send(&cluster, 1, &request.with_subscribed_topic_names(Some(vec![text("t")]))).error_code
    };
    assert!((0..100).all(|number| join(&format!("job-{number}")) == 0));
    cluster.create_topic("t", 500, 1, &[]);
    wait_for("the memory for share states is used up", DEADLINE, || {
        (metrics::sum(&cluster, &[1], r#"highwater_memory_refusals_total{share="queues"}"#)? > 0.0).then_some(())
    });
    assert_eq!(join("orders"), 0);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn share_partitions_that_do_not_fit_take_turns() {
    let cluster = start_cluster("memory-share-turns", 1, &[SMALLEST]);
    cluster.create_topic("jobs", 100, 1, &[]);
    let queue = Queue::open(&cluster.bootstrap(), "jobs");
    let poll = |member: &mut Member| {
        let mut request = member.fetch_request(100, &[]).with_max_wait_ms(50);
        let partition = share_fetch_request::FetchPartition::default();
        request.topics[0].partitions = (0..100).map(|index| partition.clone().with_partition_index(index)).collect();
        let topics = member.fetch(&request, RECORD_LIMIT, false).responses;
        topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.acquired_records.len()).sum::<usize>()
    };
    let mut members = Vec::from_iter((0..10).map(|number| Member::join(&queue.for_group(&number.to_string()), "m")));
    assert_eq!(members.iter_mut().map(poll).sum::<usize>(), 0);
    (0..10).for_each(|partition| queue.send_to(partition, 1, 0..1));
    let mut delivered = 0;
    wait_for("each group gets each record", DEADLINE, || {
        delivered += members.iter_mut().map(poll).sum::<usize>();
        (delivered == 100).then_some(())
    });
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow: .ci/slow runs it"]
fn a_small_node_saves_all_offsets_that_it_holds_and_another_restores_them() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("highwater.tier.url=file://{}", bucket.path().display());
    let sets = [SMALLEST, &url, "offsets.topic.num.partitions=1", "highwater.tier.checkpoint.interval.ms=200"];
    let lost = start("memory-checkpoints", &sets);
    lost.create_topic("t", 500, 1, &[]);
    // This record waits for its upload, and so do all cuts of the offsets.
    lost.create_topic("out", 1, 1, &["remote.storage.enable=true"]);
    crate::tier::support::produce(&lost, "out", 0..1);
    let before = peak_mib(&lost);
    for (offset, group) in (1..=3).flat_map(|offset| (0..240).map(move |group| (offset, group.to_string()))) {
        let row = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let rows = (0..500).map(|partition| row.clone().with_partition_index(partition)).collect();
        let topic = OffsetCommitRequestTopic::default().with_name(text("t")).with_partitions(rows);
        let request = OffsetCommitRequest::default().with_group_id(text(&group)).with_topics(vec![topic]);
        assert_eq!(send(&lost, 5, &request).topics[0].partitions[0].error_code, 0);
    }
    json(&lost, "tier sync");
    assert!(peak_mib(&lost) - before < 72, "from {before} to {} MiB", peak_mib(&lost));
    lost.kill(1);

    let restored = Cluster::start("memory-restored", 1, &sets);
    json(&restored, "cluster restore --yes");
    wait_for_coordinator(&restored);
    for group in 0..240 {
        let request = OffsetFetchRequest::default().with_group_id(text(&group.to_string())).with_topics(None);
        assert_eq!(send(&restored, 3, &request).topics.iter().flat_map(|topic| &topic.partitions).count(), 500);
    }
}

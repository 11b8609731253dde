//! Sums up schedule topics from the counts of their partitions' leaders, for the descriptions of topics and groups.

use crate::context::nodes::{BRIEF_WAIT, CallTerms};
use crate::context::parts::AdminParts;
use crate::context::views::queues;
use highwater_config::schedule::PAUSED;
use highwater_metadata::image::Image;
use highwater_proto::admin::{DescribeQueuesRequest, DescribeQueuesResponse, Schedule};
use highwater_proto::rpc;
use std::collections::BTreeSet;

/// Returns the partitions of these schedule topics that this broker leads.
pub(crate) fn local(parts: &AdminParts, topics: &[String]) -> DescribeQueuesResponse {
    let (image, all) = (parts.image(), parts.schedules.statistics());
    let wanted = all.into_iter().filter(|led| topics.iter().any(|topic| **topic == *led.topic));
    DescribeQueuesResponse { schedules: wanted.map(|led| queues::schedule(led, &image)).collect(), queues: Vec::new() }
}

/// Describes the schedule topics that are among the chosen topics, or have one of them as their target.
pub(crate) async fn around(parts: &AdminParts, image: &Image, is_chosen: impl Fn(&str) -> bool) -> Vec<Schedule> {
    let found: Vec<_> =
        image.schedules().filter(|(topic, target)| is_chosen(&topic.name) || is_chosen(target)).collect();
    let names: Vec<String> = found.iter().map(|(topic, _)| topic.name.clone()).collect();
    let leaders: BTreeSet<_> =
        found.iter().flat_map(|(topic, _)| &topic.partitions).filter_map(|it| it.leader).collect();
    let request = DescribeQueuesRequest { group: None, schedules: names.clone() };
    let requests = leaders.into_iter().map(|leader| (leader, request.clone()));
    let (here, terms) = (|_| async { Ok(local(parts, &names)) }, CallTerms::wait(BRIEF_WAIT));
    let responses = parts.nodes.ask_all(requests, rpc::groups::DESCRIBE_QUEUES, terms, here).await;
    let led: Vec<Schedule> =
        responses.into_iter().flat_map(|(_, response)| response.unwrap_or_default().schedules).collect();
    let sums = found.into_iter().map(|(topic, target)| {
        let of_topic = || led.iter().filter(|led| led.topic == topic.name);
        let known: BTreeSet<i32> = of_topic().filter(|led| !led.unknown).map(|led| led.partition).collect();
        let refusal = image.check_target(&topic.name, topic.partitions.len(), target).err();
        let as_mirror = || format!("{} is a mirror, and delivers nothing until it is promoted.", topic.name);
        let as_mirror = image.mirrors.is_read_only(topic.id).then(as_mirror);
        Schedule {
            topic: topic.name.clone(),
            target: target.to_string(),
            scheduled: of_topic().map(|led| led.scheduled).sum(),
            unknown: known.len() < topic.partitions.len(),
            next_due_ms: of_topic().filter_map(|led| led.next_due_ms).min(),
            oldest_ms: of_topic().filter_map(|led| led.oldest_ms).min(),
            late_ms: of_topic().map(|led| led.late_ms).max().unwrap_or(0),
            paused: image.configs.is_on(&topic.name, PAUSED),
            problem: refusal.map(|error| error.to_string()).or_else(|| of_topic().find_map(|led| led.problem.clone())),
            warning: as_mirror
                .or_else(|| of_topic().find_map(|led| led.warning.clone()))
                .or_else(|| queues::partition_mismatch(image, &topic.name, target))
                .or_else(|| queues::target_without_backup(image, &topic.name, target)),
            uncounted: of_topic().map(|led| led.uncounted).sum(),
            partition: 0,
        }
    });
    sums.collect()
}

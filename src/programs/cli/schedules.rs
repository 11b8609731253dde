//! Shows schedule topics, and keeps commands from using them by mistake.

use super::cluster_access::ClusterAccess;
use super::group::redrive::topics::{TOPIC_RESOURCE, config_of};
use anyhow::{Context, bail};
use highwater_client::any_broker::AnyBroker;
use highwater_config::schedule::{TARGET, target_in};
use highwater_platform::clock;
use highwater_proto::admin::{DescribeTopicRequest, DescribeTopicResponse, Schedule};
use highwater_text::amounts::{ago, duration, thousands};
use highwater_text::quoting::operand;
use highwater_text::times;
use std::collections::HashMap;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(10);
/// A time in 1973. Smaller numbers, such as 0900 or 20270104, were not meant as milliseconds.
const DUE_TIME_MIN_MS: i64 = 100_000_000_000;

/// Returns the lines of a description. Their labels take `width` characters.
pub(crate) fn lines(schedule: &Schedule, width: usize) -> Vec<String> {
    let (Schedule { topic, target, .. }, now_ms) = (schedule, clock::wall_ms());
    let count = match schedule.unknown {
        true => "an unknown number".to_string(),
        false => thousands(schedule.scheduled),
    };
    let mut line = format!("{:width$}{count} scheduled in {topic}, for {target}", "delays");
    line += &match schedule.next_due_ms.map(|due_ms| due_ms.saturating_sub(now_ms)) {
        _ if schedule.paused => "; paused".to_string(),
        _ if schedule.late_ms >= 1_000 => format!("; {} late", duration(schedule.late_ms)),
        Some(ms @ 1..) => format!("; the next is due in {}", duration(ms)),
        Some(_) => "; the next is due now".to_string(),
        None => String::new(),
    };
    line.extend(schedule.oldest_ms.map(|ms| format!("; the oldest was written {}", ago(now_ms.saturating_sub(ms)))));
    let flaws = [("problem", &schedule.problem), ("warning", &schedule.warning)];
    let flaws = flaws.into_iter().filter_map(|(label, text)| Some(format!("{label:width$}{}", text.as_ref()?)));
    [line].into_iter().chain(flaws).collect()
}

/// Parses the time of `produce --at`.
pub(crate) fn due_time_ms(text: &str) -> Result<i64, String> {
    match times::datetime_ms(text)? {
        ms @ ..DUE_TIME_MIN_MS => {
            Err(format!("this means {} UTC; give a time such as 2027-01-04T09:00:00Z", times::shown(ms)))
        }
        ms => Ok(ms),
    }
}

/// Fails unless the topic is a schedule topic. Any other would deliver a delayed record at once.
pub(crate) async fn check_is_schedule(access: &ClusterAccess, topic: &str) -> anyhow::Result<()> {
    let mut broker = AnyBroker::new(access.bootstrap.clone(), access.settings.clone(), DEADLINE);
    let target = config_of(&mut broker, TOPIC_RESOURCE, topic, TARGET.name()).await;
    let target =
        target.context("nothing was sent: a delay needs DescribeConfigs, to check that the topic can delay")?;
    if target.is_some_and(|target| !target.is_empty()) {
        return Ok(());
    }
    match describe(access, topic).await.and_then(|found| found.schedules.into_iter().next()) {
        Some(schedule) => {
            bail!("topic {topic} cannot delay records; send them to its schedule topic {}", schedule.topic)
        }
        None => bail!(
            "topic {topic} cannot delay records; send them to a schedule topic. To create one: highwater topic create \
             {} --config {TARGET}={topic}",
            operand(&format!("{topic}.later"))
        ),
    }
}

/// Returns the number of partitions that a new topic with these configs needs, if it is a schedule topic.
pub(crate) async fn partitions_of_target(access: &ClusterAccess, configs: &HashMap<String, String>) -> Option<i32> {
    describe(access, target_in(|name| configs.get(name))?.trim()).await?.partitions.len().try_into().ok()
}

/// Returns `None` if the topic does not exist, or the admin port does not tell.
pub(crate) async fn describe(access: &ClusterAccess, topic: &str) -> Option<DescribeTopicResponse> {
    if access.admin.is_empty() {
        return None;
    }
    let request = DescribeTopicRequest { name: topic.to_string(), local_only: false };
    Some(access.topics().await.ok()?.describe(request).await.ok()?.into_inner())
}

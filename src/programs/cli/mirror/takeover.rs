//! `highwater mirror promote` and `failover`.

use super::args::{Promote, Target};
use super::calls::{self, client};
use super::{report, status};
use crate::cluster_access::{ClusterAccess, call_error};
use crate::confirmation;
use crate::interrupt::Interrupt;
use crate::output::{self, Format};
use highwater_proto::admin::{
    ChangeMirrorRequest, DescribeMirrorsRequest, MirrorGroupState, MirrorState, PromoteMirrorRequest,
};
use highwater_text::escape::escaped;
use highwater_text::words::named;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// The time that a node may need beyond the wait that it was given.
const GRACE: Duration = Duration::from_secs(90);
const UNKNOWN_OUTCOME: &str = "the node did not respond, so the outcome is unknown; see `highwater mirror status`";

pub(crate) async fn promote(access: &ClusterAccess, promote: Promote, format: Format) -> anyhow::Result<()> {
    let Promote { target, deny_writes, allow_active_groups, timeout_ms } = promote;
    let timeout_ms = u32::try_from(timeout_ms.max(1)).unwrap_or(u32::MAX);
    let (name, topics) = (target.name.clone(), target.topics.clone());
    let request = PromoteMirrorRequest { name, topics, deny_writes, allow_active_groups, timeout_ms };
    let mut client = client(access).await?;
    let mut interrupt = Interrupt::catch()?;
    let promoted = tokio::select! {
        promoted = timeout(Duration::from_millis(timeout_ms.into()) + GRACE, client.promote(request)) => promoted,
        never = show_progress(access, &target) => match never {},
        () = interrupt.wait() => anyhow::bail!(
            "interrupted, but the node goes on with the promotion until its timeout; see `highwater mirror status`"
        ),
    };
    let promoted = promoted.map_err(|_| anyhow::anyhow!(UNKNOWN_OUTCOME))?.map_err(call_error)?;
    report::change(&target.name, promoted.get_ref(), "promoted", format)
}

pub(crate) async fn fail_over(access: &ClusterAccess, target: Target, yes: bool, format: Format) -> anyhow::Result<()> {
    warn_of_differences(access, &target).await;
    if !yes {
        let state = progress(access, &target).await?;
        output::note(&format!("Records that are not copied yet stay behind at the source. The link is: {state}."));
        output::note("Groups go on from older offsets, so their jobs may repeat work.");
        confirmation::ask_name("link", &target.name, "nothing was changed", "confirm")?;
    }
    let request = ChangeMirrorRequest { name: target.name.clone(), topics: target.topics };
    let done = timeout(GRACE, client(access).await?.failover(request)).await;
    let done = done.map_err(|_| anyhow::anyhow!(UNKNOWN_OUTCOME))?.map_err(call_error)?;
    report::change(&target.name, done.get_ref(), "failed over", format)
}

/// Names the known differences from the source that no lag shows. A failover must go on if they cannot be read.
async fn warn_of_differences(access: &ClusterAccess, Target { name, topics }: &Target) {
    let request = DescribeMirrorsRequest { name: name.clone(), topics: topics.clone(), with_partitions: false };
    let link = calls::describe(access, request).await.unwrap_or_default().links.pop().unwrap_or_default();
    for topic in link.topics.iter().filter(|topic| !topic.reason.is_empty()) {
        output::note(&format!("warning: {}", escaped(&topic.reason)));
    }
    for group in link.groups.iter().filter(|group| group.is_ahead) {
        output::note(&format!("warning: group {}: {}", escaped(&group.name), escaped(&group.remark)));
    }
}

async fn show_progress(access: &ClusterAccess, target: &Target) -> Infallible {
    loop {
        sleep(PROGRESS_INTERVAL).await;
        if let Ok(state) = progress(access, target).await {
            output::note(&format!("{}  waiting for the source to stand still: {state}", output::time_of_day()));
        }
    }
}

async fn progress(access: &ClusterAccess, Target { name, topics }: &Target) -> anyhow::Result<String> {
    let request = DescribeMirrorsRequest { name: name.clone(), topics: topics.clone(), with_partitions: false };
    let link = calls::describe(access, request).await?.links.pop().unwrap_or_default();
    let lag = link.lag.unwrap_or_default();
    let mut parts = vec![status::summary(lag)];
    parts.extend((lag.written_per_second >= 1.0).then(|| format!("it gains {:.0} records/s", lag.written_per_second)));
    let halted = link.topics.iter().filter(|topic| matches!(topic.state(), MirrorState::Paused | MirrorState::Stopped));
    let halted = halted.map(|topic| format!("{} ({})", topic.name, status::summary(topic.lag.unwrap_or_default())));
    let halted = Vec::from_iter(halted);
    parts.extend((!halted.is_empty()).then(|| format!("it does not copy {} now", named("topic", &halted))));
    let active = link.groups.iter().filter(|group| group.state() == MirrorGroupState::Active);
    let active = Vec::from_iter(active.map(|group| &group.name));
    parts.extend((!active.is_empty()).then(|| format!("members of {} run there", named("group", &active))));
    parts.extend(link.problems.first().cloned());
    Ok(escaped(&parts.join("; ")).into_owned())
}

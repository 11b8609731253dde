//! The steps of one promotion: it waits for the last records, and lets every coordinator copy the last offsets.

use super::links::{self, LinkTopics, Links};
use super::schemas;
use super::status;
use crate::context::nodes::{CallError, CallTerms};
use highwater_ids::RaftIndex;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Link;
use highwater_mirror::cutover::CutoverError;
use highwater_mirror::sync::schemas::Round;
use highwater_proto::admin::{CopyMirrorOffsetsRequest, CopyMirrorOffsetsResponse, MirrorGroup, MirrorGroupState};
use highwater_proto::rpc;
use highwater_text::words::named;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// The source's ends must stand still for this long. Otherwise a running producer could be overlooked between two writes.
const STILL_TIME: Duration = Duration::from_secs(1);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);
const COORDINATOR_WAIT: Duration = Duration::from_secs(30);
/// The most groups that get a warning of their own.
const GROUP_WARNINGS_MAX: usize = 100;

pub(crate) struct Promotion<'a> {
    pub links: &'a Links,
    pub link: &'a Link,
    pub topics: &'a LinkTopics,
    pub allows_active_groups: bool,
    pub deadline: Instant,
}

impl Promotion<'_> {
    /// Returns warnings. After a failure the topics are mirroring again.
    pub(crate) async fn run(&self) -> Result<Vec<String>, CutoverError> {
        let (engine, ids) = (&self.links.copier.engine, links::ids(self.topics));
        loop {
            let time_left = self.deadline.saturating_duration_since(Instant::now()).max(STILL_TIME);
            let drained = engine.drain(&self.link.name, &ids, time_left).await?;
            sleep(STILL_TIME).await;
            let warnings = match self.wait_for_groups().await {
                Ok(warnings) => warnings,
                Err(missing) => {
                    engine.cancel(drained).await;
                    return Err(CutoverError::Incomplete(missing));
                }
            };
            match engine.promote(drained).await {
                Err(CutoverError::Incomplete(_) | CutoverError::Source(_)) if Instant::now() < self.deadline => {}
                promoted => return promoted.map(|_| warnings),
            }
        }
    }

    async fn wait_for_groups(&self) -> Result<Vec<String>, String> {
        loop {
            // The last records may name schemas that are newer than the last round.
            let schemas = schemas::copy_until(self.links, self.link, Round::Quick, self.deadline).await;
            let schemas = schemas.map_err(|error| format!("schemas: {error}"));
            match schemas.and(self.copy_all_offsets().await).and_then(|copies| self.judge(&copies)) {
                Err(_) if Instant::now() + RETRY_PAUSE < self.deadline => sleep(RETRY_PAUSE).await,
                outcome => return outcome,
            }
        }
    }

    fn judge(&self, copies: &[CopyMirrorOffsetsResponse]) -> Result<Vec<String>, String> {
        let groups: Vec<&MirrorGroup> = copies.iter().flat_map(|copy| &copy.groups).collect();
        let in_state = |state| Vec::from_iter(groups.iter().filter(|it| it.state() == state).map(|it| &it.name));
        let (active, behind) = (in_state(MirrorGroupState::Active), in_state(MirrorGroupState::Behind));
        let members = format!("the source still has members of {}", named("group", &active));
        if !active.is_empty() && !self.allows_active_groups {
            return Err(format!(
                "{members}; stop them and wait for their sessions to end, or add --allow-active-groups"
            ));
        }
        if !behind.is_empty() {
            return Err(format!("the last offsets of {} are not copied yet", named("group", &behind)));
        }
        let mut warnings = Vec::new();
        if !active.is_empty() {
            warnings.push(format!("{members}; their later commits are not copied"));
        }
        let differing = Vec::from_iter(groups.iter().filter(|group| !group.remark.is_empty()));
        let (shown, more) = differing.split_at(differing.len().min(GROUP_WARNINGS_MAX));
        warnings.extend(shown.iter().map(|group| format!("group {}: {}", group.name, group.remark)));
        if !more.is_empty() {
            let names = Vec::from_iter(more.iter().map(|group| &group.name));
            warnings.push(format!("the offsets of {} differ from the source's too", named("group", &names)));
        }
        if !differing.is_empty() {
            warnings.push("if a group must not go on from there, move it with `highwater group reset-offsets`".into());
        }
        Ok(warnings)
    }

    /// Lets every coordinator copy its groups. Fails if a group may have had no coordinator meanwhile.
    async fn copy_all_offsets(&self) -> Result<Vec<CopyMirrorOffsetsResponse>, String> {
        if self.link.settings.groups.is_empty() {
            return Ok(Vec::new());
        }
        let image = self.links.image();
        let no_coordinator = || "some groups have no coordinator in this cluster right now".to_string();
        let leaders = |image: &Image| -> Option<Vec<_>> {
            let partitions = image.topic_by_name(OFFSETS_TOPIC)?.partitions.iter();
            partitions.map(|partition| Some((partition.leader?, partition.leader_epoch))).collect()
        };
        let before = leaders(&image).ok_or_else(no_coordinator)?;
        let request = CopyMirrorOffsetsRequest {
            name: self.link.name.clone(),
            topics: self.topics.keys().cloned().collect(),
            metadata_index: image.index.0,
        };
        let brokers = BTreeSet::from_iter(before.iter().map(|(leader, _)| *leader));
        let requests = brokers.into_iter().map(|broker| (broker, request.clone()));
        let (here, terms) = (|request| copy_offsets(self.links, request), CallTerms::wait(COORDINATOR_WAIT));
        let copies = self.links.parts.nodes.ask_all(requests, rpc::mirrors::COPY_OFFSETS, terms, here).await;
        let failed =
            |error: CallError| format!("broker {} cannot copy group offsets: {}", error.node, error.reason().message());
        let copied: Vec<_> = copies.into_iter().map(|(_, copy)| copy.map_err(failed)).collect::<Result<_, _>>()?;
        let image = self.links.parts.proven_image().await.map_err(|status| status.message().to_string())?;
        if leaders(&image) == Some(before) { Ok(copied) } else { Err(no_coordinator()) }
    }
}

/// Makes the last copy of the offsets of the groups that this node coordinates.
pub(crate) async fn copy_offsets(
    links: &Links,
    request: CopyMirrorOffsetsRequest,
) -> Result<CopyMirrorOffsetsResponse, Status> {
    if !links.parts.quorum.await_applied(RaftIndex(request.metadata_index), COORDINATOR_WAIT).await {
        return Err(Status::unavailable("its metadata is behind the controller's"));
    }
    let link = links::find(&links.image(), &request.name)?;
    let groups = links.copier.copy_offsets(&link, Some(&request.topics)).await;
    let groups = groups.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(CopyMirrorOffsetsResponse { groups: status::groups(&groups, &request.topics), has_compared: true })
}

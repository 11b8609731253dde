//! Pauses, resumes and deletes links and their topics.

use super::links::{self, LinkTopics, Links};
use super::schemas;
use super::{bans, last_copies};
use highwater_ids::TopicId;
use highwater_metadata::image::mirrors::{Fault, Link, MirrorState, MirrorTopic};
use highwater_metadata::mirror_change::MirrorChange;
use highwater_proto::admin::{ChangeMirrorRequest, ChangeMirrorResponse, DeleteMirrorRequest};
use highwater_text::words::{listed, named};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::Status;

/// The topics that a command names, or all of its link, before the change.
struct Chosen {
    link: Arc<Link>,
    topics: LinkTopics,
    is_whole_link: bool,
}

pub(crate) async fn pause(links: &Links, request: ChangeMirrorRequest) -> Result<ChangeMirrorResponse, Status> {
    let chosen = Chosen::find(links, &request.name, &request.topics).await?;
    let mut response = chosen.change(links, |link, topics| MirrorChange::Pause { link, topics }).await?;
    if chosen.has_promotion() {
        response.warnings = chosen.release_bans(links).await;
    }
    Ok(response)
}

pub(crate) async fn resume(links: &Links, request: ChangeMirrorRequest) -> Result<ChangeMirrorResponse, Status> {
    let chosen = Chosen::find(links, &request.name, &request.topics).await?;
    let mut gaps = Vec::new();
    for (name, (_, topic)) in chosen.topics.iter().filter(|(_, (_, topic))| is_mirror(topic)) {
        for (number, partition) in topic.partitions.iter().enumerate() {
            if let Some(Fault::Overtaken { end, source_start }) = partition.fault {
                gaps.push(match end < source_start {
                    true => format!("{end} to {} of {name}-{number}", source_start.0 - 1),
                    false => format!("below {end} of {name}-{number}"),
                });
            }
        }
    }
    // An operator who ends a pause or a promotion has not decided about a partition that stopped for another reason.
    let has_pause = chosen.link.paused || chosen.topics.values().any(|(_, topic)| topic.state == MirrorState::Paused);
    if chosen.is_whole_link && !gaps.is_empty() && (has_pause || chosen.has_promotion()) {
        return Err(Status::failed_precondition(format!(
            "nothing was resumed, because the link would go on without offsets {}, and delete the records before them \
             here too. Resume those topics by name to accept that, or fail them over to keep the records; then repeat \
             the command",
            listed(&gaps)
        )));
    }
    let mut response = chosen.change(links, |link, topics| MirrorChange::Resume { link, topics }).await?;
    response.warnings = chosen.release_bans(links).await;
    if !gaps.is_empty() {
        let gaps = listed(gaps);
        let warning = format!("the link goes on without offsets {gaps}, and deletes the records before them here too");
        response.warnings.push(warning);
    }
    let stopped = chosen.topics.iter().filter(|(_, (_, topic))| {
        let has_parted = topic.partitions.iter().any(|partition| partition.has_parted());
        matches!(topic.state, MirrorState::Stopped(_)) || (is_mirror(topic) && has_parted)
    });
    let stopped = Vec::from_iter(stopped.map(|(name, _)| name));
    if !stopped.is_empty() {
        response.warnings.push(format!(
            "the link stops {} again within seconds unless the cause is gone; see `highwater mirror status`",
            named("topic", &stopped)
        ));
    }
    if chosen.link.paused && !chosen.is_whole_link {
        response.warnings.push(format!(
            "the link itself stays paused, so it copies no group offsets, configs or ACLs; `highwater mirror resume \
             {}` resumes it",
            request.name
        ));
    }
    Ok(response)
}

pub(crate) async fn delete(
    links: &Links,
    turns: &Semaphore,
    request: DeleteMirrorRequest,
) -> Result<ChangeMirrorResponse, Status> {
    let DeleteMirrorRequest { name, topics, delete_copies: deletes_copies, accept_loss } = request;
    if accept_loss && !deletes_copies {
        return Err(Status::invalid_argument("--accept-loss applies only together with --delete-copies"));
    }
    let chosen = Chosen::find(links, &name, &topics).await?;
    let mut copies = chosen.topics.clone();
    copies.retain(|_, (_, topic)| deletes_copies && !topic.is_promoted());
    let losses = last_copies::losses(links, turns, &chosen.link, &copies).await;
    if !losses.is_empty() && !accept_loss {
        return Err(Status::failed_precondition(format!(
            "nothing was deleted, because this may be the only copy of some records: {}. Keep them with `highwater \
             mirror failover`, or add --accept-loss",
            listed(&losses)
        )));
    }
    let mut response =
        chosen.change(links, |link, topics| MirrorChange::Delete { link, topics, deletes_copies }).await?;
    if !copies.is_empty() {
        response.warnings = chosen.release_bans(links).await;
        response.warnings.push(format!("deleted the copy of {}", named("topic", &Vec::from_iter(copies.keys()))));
    }
    if !losses.is_empty() {
        response.warnings.push(format!("records may be lost: {}", listed(&losses)));
    }
    if chosen.link.settings.schemas().is_some() {
        response.warnings.extend(schemas::after_takeover(links, &chosen.link).await);
    }
    Ok(response)
}

/// Whether the link may still copy the topic.
fn is_mirror(topic: &MirrorTopic) -> bool {
    topic.state != MirrorState::FailingOver && !topic.is_promoted()
}

impl Chosen {
    async fn find(links: &Links, link: &str, names: &[String]) -> Result<Chosen, Status> {
        let image = links.parts.proven_image().await?;
        let topics = links::topics(&image, link, names)?;
        Ok(Chosen { link: links::find(&image, link)?, topics, is_whole_link: names.is_empty() })
    }

    /// Makes a change, and responds with the topics that it has changed.
    async fn change(
        &self,
        links: &Links,
        change: impl FnOnce(String, Vec<TopicId>) -> MirrorChange,
    ) -> Result<ChangeMirrorResponse, Status> {
        let ids = if self.is_whole_link { Vec::new() } else { links::ids(&self.topics) };
        links.change(change(self.link.name.clone(), ids)).await?;
        let image = links.image();
        let changed = self.topics.iter().filter(|(name, (id, before))| {
            image.mirrors.topics.get(id).is_none_or(|it| {
                (&it.link, &it.state, it.trouble(name)) != (&before.link, &before.state, before.trouble(name))
            })
        });
        Ok(ChangeMirrorResponse { topics: changed.map(|(name, _)| name.clone()).collect(), ..Default::default() })
    }

    fn has_promotion(&self) -> bool {
        self.topics.values().any(|(_, topic)| topic.state == MirrorState::Promoting)
    }

    async fn release_bans(&self, links: &Links) -> Vec<String> {
        let names = Vec::from_iter(self.topics.keys().cloned());
        bans::release(links, &self.link, &names, self.has_promotion()).await
    }
}

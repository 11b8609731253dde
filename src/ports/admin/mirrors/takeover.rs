//! The commands by which this cluster takes topics over: a promotion, which loses nothing, and a failover.

use super::links::{self, LinkTopics, Links};
use super::promotion::{Promotion, RETRY_PAUSE};
use super::{backlogs, bans, schedules, schemas};
use crate::context::errors;
use crate::losses::access::claims_in_files;
use futures::TryFutureExt;
use highwater_admin_api::access::group_acls;
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::command::ConfigResource;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorState};
use highwater_metadata::levels::Feature;
use highwater_mirror::cutover::CutoverError;
use highwater_mirror::sync::acls;
use highwater_mirror::sync::schemas::Round;
use highwater_proto::admin::{ChangeMirrorRequest, ChangeMirrorResponse, PromoteMirrorRequest};
use highwater_text::words::named;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn promote(links: Links, request: PromoteMirrorRequest) -> Result<ChangeMirrorResponse, Status> {
    let image = links.parts.proven_image().await?;
    let link = links::find(&image, &request.name)?;
    let was_interrupted = image.mirrors.topics_of(&link.name).any(|(_, topic)| topic.state == MirrorState::Promoting);
    let failure = match try_to_promote(&links, &link, &request).await {
        Ok(response) => return Ok(response),
        Err(failure) => failure,
    };
    // An earlier run may have left its ban, so look for one also without --deny-writes.
    let mut names = Vec::from_iter(links::topics(&links.image(), &link.name, &[]).unwrap_or_default().into_keys());
    names.retain(|name| request.topics.is_empty() || request.topics.contains(name));
    let mut sentences = bans::release(&links, &link, &names, request.deny_writes || was_interrupted).await;
    sentences.insert(0, failure.message().to_string());
    Err(Status::new(failure.code(), sentences.join("; ")))
}

async fn try_to_promote(
    links: &Links,
    link: &Link,
    request: &PromoteMirrorRequest,
) -> Result<ChangeMirrorResponse, Status> {
    let timeout = Some(Duration::from_millis(request.timeout_ms.into())).filter(|timeout| !timeout.is_zero());
    let deadline = Instant::now() + timeout.unwrap_or(TIMEOUT_DEFAULT).min(TIMEOUT_MAX);
    let is_repeat = !request.topics.is_empty()
        && unpromoted(&links.image(), &link.name, &request.topics).is_ok_and(|left| left.is_empty());
    let mut warnings =
        if is_repeat { Vec::new() } else { copy_metadata(links, link, &request.topics, deadline).await? };
    let topics = unpromoted(&links.image(), &link.name, &request.topics)?;
    // Refuse now, before an ACL stops the producers.
    let obstacle = topics.iter().find_map(|(name, (_, topic))| topic.obstacle(name));
    if let Some(obstacle) = obstacle.or_else(|| split_schedule(&links.image(), &link.name, &topics)) {
        return Err(refusal(obstacle));
    }
    let names = Vec::from_iter(topics.keys().cloned());
    if names.is_empty() {
        if request.deny_writes {
            let promoted = Vec::from_iter(links::topics(&links.image(), &link.name, &request.topics)?.into_keys());
            bans::impose(links, link, &promoted).await.map_err(Status::failed_precondition)?;
        }
        warnings.extend(schemas::after_takeover(links, link).await);
        return Ok(ChangeMirrorResponse { warnings, ..Default::default() });
    }

    warnings.extend(backlogs::check(links, link, &names, deadline).await.map_err(refusal)?);
    schedules::check_paused(links, link, &names).await.map_err(refusal)?;
    if request.deny_writes {
        bans::impose(links, link, &names).await.map_err(refusal)?;
    }
    let promotion =
        Promotion { links, link, topics: &topics, allows_active_groups: request.allow_active_groups, deadline };
    match promotion.run().await {
        Ok(of_groups) => warnings.extend(of_groups),
        Err(error) => warnings.push(promoted_anyway(links, &topics, error).await?),
    }
    // Another run that was refused at the same time may have lifted the ban.
    if request.deny_writes
        && let Err(reason) = bans::impose(links, link, &names).await
    {
        warnings.push(format!("cannot confirm that the source still denies writes ({reason}); repeat the command"));
    }
    let image = links.image();
    warnings.extend(consequences(&image, link, &names));
    warnings.extend(idle_denials(links, &image).await);
    warnings.extend(schedules::left_behind(links, link, &names).await);
    warnings.extend(schemas::after_takeover(links, link).await);
    let left = Vec::from_iter(unpromoted(&image, &link.name, &request.topics).unwrap_or_default().into_keys());
    if !left.is_empty() {
        warnings.push(format!("the source has gained {} meanwhile; promote again", named("topic", &left)));
    }
    Ok(ChangeMirrorResponse { topics: names, warnings, lag_records: None })
}

/// The source may have gained a topic, a partition or an ACL since the last round. Returns warnings.
async fn copy_metadata(links: &Links, link: &Link, names: &[String], deadline: Instant) -> Result<Vec<String>, Status> {
    if link.paused {
        return Err(refusal(format!("link '{}' is paused; resume it first", link.name)));
    }
    let copied = loop {
        match schemas::copy_until(links, link, Round::Full, deadline)
            .and_then(|()| links.copier.copy_metadata(link))
            .await
        {
            Ok(copied) => break copied,
            Err(error) if error.is_denial() || Instant::now() >= deadline => return Err(refusal(error.to_string())),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    };
    let held = Vec::from_iter(copied.held.iter().filter(|topic| names.is_empty() || names.contains(topic)));
    if !held.is_empty() {
        return Err(refusal(format!(
            "deletions in {} are on hold at the source, and would begin here; correct the configs there, and run \
             `highwater cluster hold release` there",
            named("topic", &held)
        )));
    }
    match copied.problems.iter().find(|(topic, _)| names.is_empty() || names.contains(topic)) {
        Some((topic, problem)) => Err(refusal(format!("topic {topic}: {problem}"))),
        None => Ok(copied.left_behind),
    }
}

/// Looks at the topics after a failure, because another run or a lost response may have promoted them. Returns a
/// warning if all are promoted.
async fn promoted_anyway(links: &Links, topics: &LinkTopics, error: CutoverError) -> Result<String, Status> {
    let image = links.parts.proven_image().await.unwrap_or_else(|_| links.image());
    let complete = MirrorState::Promoted { by_failover: false };
    let promoted =
        topics.iter().filter(|(_, (id, _))| image.mirrors.topics.get(id).is_some_and(|it| it.state == complete));
    let promoted = Vec::from_iter(promoted.map(|(name, _)| name));
    match error {
        _ if promoted.len() == topics.len() => {
            Ok("the topics were promoted while this command waited, so it compared no group offsets".into())
        }
        CutoverError::Submit(_) => Err(errors::of_cutover(error)),
        _ if promoted.is_empty() => Err(refusal(error.to_string())),
        _ => Err(Status::failed_precondition(format!(
            "the promotion reached only {}; repeat it for the others: {error}",
            named("topic", &promoted)
        ))),
    }
}

pub(crate) async fn fail_over(links: Links, request: ChangeMirrorRequest) -> Result<ChangeMirrorResponse, Status> {
    let image = links.parts.proven_image().await?;
    let (link, topics) = (links::find(&image, &request.name)?, unpromoted(&image, &request.name, &request.topics)?);
    if topics.is_empty() {
        return Ok(ChangeMirrorResponse::default());
    }
    if let Some(obstacle) = split_schedule(&image, &link.name, &topics) {
        return Err(refusal(obstacle));
    }
    let ids = links::ids(&topics);
    let seals =
        links.copier.engine.failover(&request.name, &ids, FAILOVER_TIMEOUT).await.map_err(errors::of_cutover)?;
    let lag_records =
        seals.values().try_fold(0i64, |sum, seal| Some(sum.saturating_add((seal.source_end? - seal.end).max(0))));
    let missing = match lag_records {
        Some(_) => "records that the source took after the last contact are missing too",
        None => "it is not known how many records are missing",
    };
    let mut warnings =
        vec![format!("{missing}, and a transaction may be complete in one partition and aborted in another")];
    if link.paused {
        let unseen = "the link was paused, so topics and partitions that the source has gained since are missing and \
                      not counted; `highwater mirror verify` names them if the source responds";
        warnings.push(unseen.into());
    }
    let (image, names) = (links.image(), Vec::from_iter(topics.into_keys()));
    if !link.settings.groups.is_empty() {
        let repeats = "groups go on from older offsets, so even an exactly-once job may repeat work and write results \
                       twice; a job without transactions may lack results that were not copied";
        warnings.push(repeats.into());
        if unpromoted(&image, &link.name, &[]).is_ok_and(|left| !left.is_empty()) {
            let others = "offsets in the link's other topics are still copied; fail over a job's input with its output";
            warnings.push(others.into());
        }
    }
    warnings.extend(consequences(&image, &link, &names));
    warnings.extend(idle_denials(&links, &image).await);
    warnings.extend(schedules::running_at_source(&image, &names));
    if schemas::copy_until(&links, &link, Round::Quick, Instant::now()).await.is_err() {
        let missing = "the source's newest schemas may be missing, so some records may not be decodable; \
                       `highwater schema import` adds them once the source responds";
        warnings.push(missing.into());
    }
    warnings.extend(schemas::after_takeover(&links, &link).await);
    Ok(ChangeMirrorResponse { topics: names, warnings, lag_records })
}

/// Returns warnings about things that clients will meet in the topics that this cluster has taken over.
fn consequences(image: &Image, link: &Link, topics: &[String]) -> Vec<String> {
    let mut warnings = schedules::paused_here(image, topics);
    if link.settings.groups.is_empty() {
        warnings.push("the link copies no group offsets, so groups begin at their auto.offset.reset".into());
    }
    let frozen = Vec::from_iter(topics.iter().filter(|topic| acls::exists(image, &acls::write_ban(topic))));
    if !frozen.is_empty() {
        warnings.push(format!(
            "an ACL here denies User:* all writes to {}; if that is not wanted, use `highwater acl remove`",
            named("topic", &frozen)
        ));
    }
    warnings
}

/// A link copies the denials for groups, but not the claim without which they have no effect.
async fn idle_denials(links: &Links, image: &Image) -> Option<String> {
    let denials = Some(group_acls::denials(&image.access)).filter(|denials| !denials.is_empty())?;
    let has_claim = match image.configs.own(&ConfigResource::BrokerDefault)(GROUPS_CLAIM.name()) {
        _ if !image.allows(Feature::SignOn) => false,
        Some(stored) => !stored.is_empty(),
        None => {
            let files = claims_in_files(&links.parts).await;
            files.iter().all(|(node, claim)| !image.brokers.contains_key(node) || claim.as_deref() != Some(""))
        }
    };
    (!has_claim).then(|| {
        let denials = group_acls::quoted(&denials);
        format!("these DENIALS HAVE NO EFFECT here until all brokers have {GROUPS_CLAIM}: {denials}")
    })
}

/// Of a schedule topic and its target, the one that stayed behind would make the other lose or repeat records.
fn split_schedule(image: &Image, link: &str, chosen: &LinkTopics) -> Option<String> {
    let all = unpromoted(image, link, &[]).ok()?;
    let (topic, target) = image.schedules().find(|(topic, target)| {
        all.contains_key(&topic.name)
            && all.contains_key(*target)
            && chosen.contains_key(&topic.name) != chosen.contains_key(*target)
    })?;
    Some(format!("the schedule topic {} delivers to topic {target}; name both, or neither", topic.name))
}

fn refusal(reason: String) -> Status {
    Status::failed_precondition(format!("nothing was promoted: {reason}"))
}

fn unpromoted(image: &Image, link: &str, names: &[String]) -> Result<LinkTopics, Status> {
    let mut topics = links::topics(image, link, names)?;
    topics.retain(|_, (_, topic)| !topic.is_promoted());
    Ok(topics)
}

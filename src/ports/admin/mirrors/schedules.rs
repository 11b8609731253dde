//! Sees to it that a schedule topic delivers at exactly one site when its writes move.
//!
//! `mirror reverse` ends the source's pause after a promotion. The warning about a schedule topic outside the link
//! appears only if the link's user may describe that topic and its configs.

use super::links::Links;
use highwater_config::schedule::{PAUSED, target_in};
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Link;
use highwater_metadata::intent::Intent;
use highwater_mirror::check::{Report, Severity};
use highwater_mirror::reverse::ReversePlan;
use highwater_mirror::sync::configs::{self, value_of};
use highwater_text::quoting::operand;
use highwater_text::words::named;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Fails if one of the topics is a schedule topic that still runs at the source.
pub(super) async fn check_paused(links: &Links, link: &Link, topics: &[String]) -> Result<(), String> {
    let (image, source) = (links.image(), links.copier.engine.source(link));
    let schedules = Vec::from_iter(topics.iter().filter(|name| image.schedule_target(name).is_some()).cloned());
    for (name, described) in configs::describe(&source, &schedules).await.map_err(|error| error.to_string())? {
        let described = described.map_err(|error| format!("topic {name}: {error}"))?;
        if value_of(&described, PAUSED.name()) == Some("false") {
            return Err(format!(
                "the schedule topic {name} still runs at the source, so both clusters would deliver its records; pause \
                 it there: highwater topic config set {} {PAUSED}=true",
                operand(&name)
            ));
        }
    }
    Ok(())
}

/// Returns a warning if the source shows schedule topics that deliver to the `promoted` topics, and are not among them.
pub(super) async fn left_behind(links: &Links, link: &Link, promoted: &[String]) -> Option<String> {
    let source = links.copier.engine.source(link);
    let search = async {
        // Only Highwater has the config, so other sources are not asked about all their topics.
        let (_, sample) = configs::describe(&source, promoted.get(..1)?).await.ok()?.pop_first()?;
        value_of(&sample.ok()?, PAUSED.name())?;
        let mut others = source.metadata(None).await.ok()?.topics;
        promoted.iter().for_each(|name| drop(others.remove(name)));
        configs::describe(&source, &Vec::from_iter(others.into_keys())).await.ok()
    };
    let left =
        Vec::from_iter(timeout(SEARCH_TIMEOUT, search).await.ok()??.into_iter().filter_map(|(name, described)| {
            let target = target_in(|config| value_of(described.as_ref().ok()?, config))?;
            promoted.iter().any(|topic| topic == target).then_some(name)
        }));
    (!left.is_empty()).then(|| {
        format!(
            "the source keeps {}, whose pending records are delivered there, and not to the promoted topics; to get \
             them here, pause each there, copy it with another link, and promote that",
            named("schedule topic", &left)
        )
    })
}

/// Ends the pauses that the other cluster's promotion has demanded. A mirror delivers nothing, and must run once it is
/// promoted. Any other pause is the operator's own, and stays.
pub(super) async fn end_pauses(links: &Links, plan: &ReversePlan, report: &mut Report) -> Result<(), Status> {
    let (image, mut changes) = (links.image(), Vec::new());
    for (name, topic) in plan.topics.iter().filter(|(name, _)| is_paused(&image, name)) {
        if plan.promoted.contains(&topic.topic) {
            let set = [(PAUSED.name().to_string(), None)].into();
            changes.push(ConfigChange { resource: ConfigResource::Topic(name.clone()), set });
            let remedy = "It delivers nothing as a mirror, and runs again after a promotion or a failover.";
            report.add(Severity::Note, "topic", name, "Its schedule is no longer paused here.", remedy);
        } else {
            let remedy = format!("Set {PAUSED}=false here, if it is to deliver after a promotion or a failover.");
            report.add(Severity::Warning, "topic", name, "Its schedule stays paused here.", &remedy);
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    links.copier.context.submit_all(Intent::SetConfigs { changes, validate_only: false }).await.map_err(|error| {
        let state = "the topics are read-only mirrors now, but their schedules are still paused";
        Status::unavailable(format!("{state}; set {PAUSED}=false for them, and repeat the command: {error}"))
    })
}

/// Warns of schedule topics that a reversal separates from their targets.
pub(super) fn warn_of_split(image: &Image, report: &mut Report) {
    for (topic, target) in image.schedules() {
        let names = [topic.name.as_str(), target];
        let are_chosen = names.map(|name| report.topics.iter().any(|chosen| chosen == name));
        let left = names[usize::from(are_chosen[0])];
        if are_chosen[0] != are_chosen[1]
            && image.topic_ids.get(left).is_some_and(|id| !image.mirrors.is_read_only(*id))
        {
            let problem = format!("It is not reversed, although {} delivers to {target}.", topic.name);
            let remedy = "Reverse both, or after the next promotion some records may arrive twice or not at all.";
            report.add(Severity::Warning, "topic", left, problem, remedy);
        }
    }
}

/// Returns a warning for each of the topics that this cluster has taken over, and that delivers nothing.
pub(super) fn paused_here(image: &Image, topics: &[String]) -> Vec<String> {
    let warning = |name: &String| {
        format!(
            "the schedule topic {name} is paused here, so its records do not arrive; to deliver them: highwater topic \
             config set {} {PAUSED}=false",
            operand(name)
        )
    };
    topics.iter().filter(|name| is_paused(image, name)).map(warning).collect()
}

/// Returns a warning for a failover, which cannot ask the source.
pub(super) fn running_at_source(image: &Image, topics: &[String]) -> Option<String> {
    let schedules = Vec::from_iter(topics.iter().filter(|name| image.schedule_target(name).is_some()));
    (!schedules.is_empty()).then(|| {
        format!(
            "if the source comes back, it delivers the records of {} too; keep its workers stopped until you have run \
             `highwater mirror reverse` there",
            named("schedule topic", &schedules)
        )
    })
}

fn is_paused(image: &Image, topic: &str) -> bool {
    image.schedule_target(topic).is_some() && image.configs.is_on(topic, PAUSED)
}

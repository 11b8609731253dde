//! Looks at the source's schedule topics during a promotion.

use super::links::Links;
use highwater_config::schedule::{PAUSED, target_in};
use highwater_metadata::image::mirrors::Link;
use highwater_mirror::sync::configs::{self, value_of};
use highwater_text::quoting::operand;
use highwater_text::words::named;
use std::time::Duration;
use tokio::time::timeout;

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

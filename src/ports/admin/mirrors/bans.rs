//! Imposes the ban of `promote --deny-writes` at the source, and lifts it where no promotion needs it any more.

use super::links::Links;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorState};
use highwater_mirror::sync::write_ban::WriteBans;
use highwater_text::words::named;
use std::time::Duration;
use tokio::time::timeout;

/// A silent source must not hold up a command that works without it.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn impose(links: &Links, link: &Link, topics: &[String]) -> Result<(), String> {
    let no_authorizer = "the source has no ACLs; stop its producers, and leave out --deny-writes";
    let bans = read(links, link).await?.ok_or(no_authorizer)?;
    bans.impose(topics).await.map_err(|error| match error.is_denial() {
        true => format!("{error}; --deny-writes needs Alter on the source's cluster"),
        false => error.to_string(),
    })
}

/// Lifts this cluster's bans from those of the topics that are neither promoted nor being promoted. Returns sentences
/// for the operator. They mention a source that cannot be asked only if a ban `is_expected`.
pub(crate) async fn release(links: &Links, link: &Link, topics: &[String], mut is_expected: bool) -> Vec<String> {
    let released = timeout(RELEASE_TIMEOUT, lift_unneeded(links, link, topics, &mut is_expected)).await;
    match released.unwrap_or_else(|_| Err("the source did not respond".into())) {
        Ok(sentences) => sentences,
        Err(reason) if is_expected => vec![format!(
            "after --deny-writes the source may still deny writes to the topics ({reason}); run `highwater mirror \
             resume {}` later, or remove the Deny ACLs for User:* and User:highwater-promotion-… there",
            link.name
        )],
        Err(_) => Vec::new(),
    }
}

async fn lift_unneeded(
    links: &Links,
    link: &Link,
    topics: &[String],
    is_expected: &mut bool,
) -> Result<Vec<String>, String> {
    let Some(bans) = read(links, link).await? else { return Ok(Vec::new()) };
    let banned = Vec::from_iter(topics.iter().filter(|topic| bans.has_own(topic)).cloned());
    *is_expected = !banned.is_empty();
    if banned.is_empty() {
        return Ok(Vec::new());
    }
    let image = links.parts.proven_image().await.map_err(|status| status.message().to_string())?;
    let mut lifted = Vec::from_iter(banned.iter().filter(|topic| !needs_ban(&image, topic)).cloned());
    bans.lift(&lifted).await.map_err(|error| error.to_string())?;
    // Another promotion may have begun meanwhile, and may have found the ban still there.
    let image = links.parts.proven_image().await.map_err(|status| status.message().to_string())?;
    let needed_again = Vec::from_iter(lifted.extract_if(.., |topic| needs_ban(&image, topic)));
    if !needed_again.is_empty() {
        impose(links, link, &needed_again).await?;
    }
    let promoting = Vec::from_iter(banned.iter().filter(|topic| state(&image, topic) == Some(&MirrorState::Promoting)));
    let mut sentences = Vec::new();
    if !lifted.is_empty() {
        sentences.push(format!("the ban of --deny-writes is lifted from {} at the source", named("topic", &lifted)));
    }
    if !promoting.is_empty() {
        sentences.push(format!(
            "the source still denies writes to {} for an unfinished promotion; `highwater mirror resume {}` ends both",
            named("topic", &promoting),
            link.name
        ));
    }
    Ok(sentences)
}

async fn read(links: &Links, link: &Link) -> Result<Option<WriteBans>, String> {
    let cluster_id = links.image().cluster_id.to_string();
    WriteBans::read(links.copier.engine.source(link), cluster_id).await.map_err(|error| error.to_string())
}

fn needs_ban(image: &Image, topic: &str) -> bool {
    matches!(
        state(image, topic),
        Some(MirrorState::Promoting | MirrorState::FailingOver | MirrorState::Promoted { .. })
    )
}

fn state<'a>(image: &'a Image, topic: &str) -> Option<&'a MirrorState> {
    Some(&image.mirrors.topics.get(image.topic_ids.get(topic)?)?.state)
}

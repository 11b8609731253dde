//! Copies the source's schema registry, from its REST API or from its topic. Ours is read-only meanwhile, because an id
//! must not come from two places.

use super::context::SyncContext;
use super::error::SyncError;
use crate::memory;
use crate::source::client::Source;
use crate::source::error::SourceError;
use crate::source::offsets::OffsetQuery;
use highwater_ids::{Offset, TopicId};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, LinkSettings, SCHEMAS_OPTION};
use highwater_metadata::intent::Intent;
use highwater_metadata::mirror_change::MirrorChange;
use highwater_platform::{clock, threads};
use highwater_records::batch;
use highwater_records::error::RecordError;
use highwater_records::stream::{self, Memory};
use highwater_registry::copy::{Copied, CopyReport, Origin};
use highwater_registry::journal;
use highwater_registry::remote::{Remote, RemoteError, UNREADABLE_BYTES, text_bytes_max};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The link's option that keeps the source's registry after the copying has ended.
const FORMER_SCHEMAS: &str = "former.schemas";
const IDENTITY_WAIT: Duration = Duration::from_secs(1);
/// The longest time for one read of the whole source.
const READ_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause after an empty response of a source that throttles.
const EMPTY_PAUSE: Duration = Duration::from_millis(200);

/// The way to remove one of [`CopyReport::blockers`], although a link makes the registry read-only.
pub const BLOCKER_REMEDY: &str = "If records still need it, first `highwater schema import` it at the source. Run \
    `highwater mirror create --replace` without --schemas, then `highwater schema delete SUBJECT --version N` without \
    and with --permanent, and replace the link again with --schemas.";

/// The ways past one of [`CopyReport::skipped`], which holds up a promotion.
pub const SKIPPED_REMEDY: &str = "The link copies all others, but is not complete. If no record needs it, delete it \
    permanently at the source. To promote without it, run `highwater mirror create --replace` without --schemas.";

/// Names the versions that this cluster cannot store.
pub fn skipped(report: &CopyReport) -> Vec<String> {
    report.skipped.iter().map(|one| format!("cannot copy {one}. {SKIPPED_REMEDY}")).collect()
}

/// Returns the first blocker with its remedy, and then the conflicts and the skipped versions.
pub(super) fn problems(report: &CopyReport) -> Vec<String> {
    let blocker = report.blockers.first().map(|blocker| format!("{blocker}. {BLOCKER_REMEDY}"));
    let conflicts = report.conflicts.iter().map(|conflict| format!("cannot copy {conflict}"));
    blocker.into_iter().chain(conflicts).chain(skipped(report)).collect()
}

pub fn is_url(schemas: &str) -> bool {
    schemas.contains("://")
}

/// The part of the source's topic that is read already.
#[derive(Default)]
pub struct SchemaReader {
    topic: Option<(String, TopicId)>,
    next: Offset,
    state: Arc<Copied>,
    /// Records that could not be read, with the first of them.
    skipped: Option<(u64, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// Leaves out the configs and modes of a REST API, which take three calls for each subject.
    Quick,
    Full,
    DryRun,
}

impl SchemaReader {
    /// Does nothing for a link without a registry.
    pub async fn copy(
        &mut self,
        context: &SyncContext,
        source: &Source,
        settings: &LinkSettings,
        round: Round,
    ) -> Result<CopyReport, SyncError> {
        let Some(schemas) = settings.schemas() else { return Ok(CopyReport::default()) };
        context.registry.refresh().await;
        let image = context.registry.view().image;
        // A promotion may have ended the copying while this round waited for its turn.
        if round != Round::DryRun
            && image.mirrors.link_of_schemas().and_then(|link| link.settings.schemas()) != Some(schemas)
        {
            return Ok(CopyReport::default());
        }
        let (revision, copied) = (image.schemas.revision, self.read(source, schemas, round).await?);
        let copying = context.registry.copy(copied, Origin::Link(revision), round == Round::DryRun);
        let mut report = copying.await.map_err(|error| SyncError::Local(error.to_string()))?;
        report.warnings.extend(
            self.skipped.iter().map(|(count, first)| format!("{count} records of {schemas} are skipped; {first}")),
        );
        Ok(report)
    }

    /// Counts the source's versions that are missing after the promotion. Returns `None` if the link never copied any.
    pub async fn left_behind(
        context: &SyncContext,
        source: &Source,
        settings: &LinkSettings,
    ) -> Option<Result<usize, SyncError>> {
        let schemas = settings.options.get(FORMER_SCHEMAS).filter(|_| settings.schemas().is_none())?;
        let copied = SchemaReader::default().read(source, schemas, Round::Quick).await;
        context.registry.refresh().await;
        Some(copied.map(|copied| copied.missing_in(&context.registry.view())))
    }

    async fn read(&mut self, source: &Source, schemas: &str, round: Round) -> Result<Arc<Copied>, SyncError> {
        if !is_url(schemas) {
            return self.read_topic(source, schemas).await;
        }
        // The registry may outlive its brokers, but it is another one if they are.
        if let Ok(Err(error @ SourceError::Replaced { .. })) = timeout(IDENTITY_WAIT, source.metadata(Some(&[]))).await
        {
            return Err(error.into());
        }
        read_api(source, schemas, round).await.map(Arc::new)
    }

    async fn read_topic(&mut self, source: &Source, name: &str) -> Result<Arc<Copied>, SyncError> {
        let (metadata, deadline) = (source.metadata(Some(&[name.to_string()])).await?, clock::now() + READ_TIMEOUT);
        let topic = metadata.topics.get(name).filter(|topic| topic.error == 0 && topic.partitions.len() == 1);
        let unusable = || {
            SyncError::Local(format!("the source has no topic {name} with one partition that the link's user may read"))
        };
        let identity = Some((name.to_string(), topic.ok_or_else(unusable)?.id));
        let ask = async |query| {
            source
                .offsets(&metadata, &[(name.to_string(), 0)], query)
                .await
                .pop()
                .ok_or_else(unusable)?
                .map_err(SyncError::from)
        };
        let (start, end) = (ask(OffsetQuery::Start).await?, ask(OffsetQuery::End).await?);
        source.confirm_leader(&metadata, name, 0).await?;
        if self.topic != identity || end < self.next {
            *self = SchemaReader { topic: identity, ..SchemaReader::default() };
        }
        self.next = self.next.max(start);
        while self.next < end {
            let memory = memory::for_read();
            let (bytes, before) = (source.read(&metadata, name, 0, self.next, memory.bytes() as i32).await?, self.next);
            // If this call is cancelled, the reader begins again.
            let mut reader = std::mem::take(self);
            let replaying = threads::spawn_blocking(move || reader.replay(&bytes).map(|()| reader));
            *self = replaying
                .await
                .unwrap_or_else(|error| Err(error.to_string()))
                .map_err(|reason| SyncError::Local(format!("cannot read {name}: {reason}")))?;
            if clock::now() > deadline {
                return Err(SyncError::Local(format!("{name} is read up to offset {} of {end}", self.next)));
            }
            if self.next == before {
                tokio::time::sleep(EMPTY_PAUSE).await;
            }
        }
        match &self.skipped {
            Some((_, first)) if self.state.versions.is_empty() => {
                Err(SyncError::Local(format!("{name} holds no schemas; {first}")))
            }
            _ => Ok(self.state.clone()),
        }
    }

    fn replay(&mut self, bytes: &[u8]) -> Result<(), String> {
        let state = Arc::make_mut(&mut self.state);
        state.has_all_settings = true;
        // The last batch of a response may be cut off.
        for found in batch::batches(bytes).map_while(Result::ok) {
            if batch::compute_crc(found.of(bytes)) != found.header.crc {
                return Err(format!("the batch at offset {} is damaged", found.header.base_offset));
            }
            let replayed = stream::read(found.of(bytes), Memory::Awaited, |records| {
                while !found.header.is_control() && records.advance()?.is_some() {
                    let record = records.record()?;
                    if record.offset >= self.next
                        && let Err(reason) =
                            journal::replay(state, record.offset.0, record.key.unwrap_or_default(), record.value)
                    {
                        self.skipped.get_or_insert_with(|| (0, format!("at offset {}, {reason}", record.offset))).0 +=
                            1;
                    }
                }
                Ok(())
            });
            replayed
                .map_err(|error: RecordError| format!("the batch at offset {}: {error}", found.header.base_offset))?;
            self.next = self.next.max(found.header.end_offset());
        }
        match state.versions.values().map(|entry| entry.content.text.len() + 256).sum::<usize>()
            + state.unreadable.len() * UNREADABLE_BYTES
            > text_bytes_max()
        {
            true => Err("its schemas exceed an eighth of this node's memory, or 1 GiB".into()),
            false => Ok(()),
        }
    }
}

async fn read_api(source: &Source, url: &str, round: Round) -> Result<Copied, SyncError> {
    let (access, url, deadline) = (source.access.clone(), url.to_string(), clock::now() + READ_TIMEOUT);
    let reading = threads::spawn_blocking(move || {
        let file = access.settings.credentials.as_deref().map(|name| access.credentials.find(name)).transpose()?;
        let is_properties = |path: &&std::path::Path| path.extension().is_none_or(|ending| ending != "toml");
        let late = || RemoteError { status: 0, message: format!("the registry was not read within {READ_TIMEOUT:?}") };
        let mut progress = |_, _, _| if clock::now() < deadline { Ok(()) } else { Err(late()) };
        let remote = Remote::open(&url, file.as_deref().filter(is_properties))?;
        remote.read_all(round != Round::Quick, &mut progress).map_err(|error| error.to_string())
    });
    reading.await.unwrap_or_else(|error| Err(error.to_string())).map_err(SyncError::Local)
}

/// Returns the link if it still copies a registry, although all its topics are promoted.
pub(crate) fn finished_link<'a>(image: &'a Image, name: &str) -> Option<&'a Arc<Link>> {
    let mut topics = image.mirrors.topics_of(name).peekable();
    let is_promoted = topics.peek().is_some() && topics.all(|(_, topic)| topic.is_promoted());
    image.mirrors.links.get(name).filter(|link| is_promoted && link.settings.schemas().is_some())
}

/// Ends the copying once all topics of the link are promoted, so that this registry takes changes. Returns whether it
/// has.
pub async fn end_if_promoted(context: &SyncContext, name: &str) -> Result<bool, SyncError> {
    let image = context.quorum.image();
    let Some(link) = finished_link(&image, name) else { return Ok(false) };
    let mut settings = link.settings.clone();
    let former = settings.options.remove(SCHEMAS_OPTION);
    settings.options.extend(former.map(|schemas| (FORMER_SCHEMAS.to_string(), schemas)));
    context
        .submit_all(Intent::ChangeMirrors(vec![MirrorChange::AlterLink { name: name.to_string(), settings }]))
        .await?;
    logging::info!(
        link = name,
        "all topics are promoted, so the schema registry is no longer copied, and takes changes"
    );
    Ok(true)
}

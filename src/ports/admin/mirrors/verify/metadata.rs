//! Compares everything of a link except its records: topics, partition counts, configs, ACLs and group offsets.

use super::offsets::{FirstSeen, OffsetComparison};
use super::outcome::Outcome;
use crate::mirrors::links::{self, LinkTopics, Links};
use crate::mirrors::schemas;
use highwater_admin_api::access::sentence;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Link;
use highwater_mirror::source::client::Source;
use highwater_mirror::source::metadata::SourceMetadata;
use highwater_mirror::source::offsets::OffsetQuery;
use highwater_mirror::sync::acls::{self, AclScope, MovedClients};
use highwater_mirror::sync::configs;
use highwater_mirror::sync::error::SyncError;
use highwater_mirror::sync::schemas::{BLOCKER_REMEDY, Round, skipped};
use highwater_mirror::sync::selection::{Selection, is_brokers_topic};
use highwater_proto::admin::{MirrorSourceEnd, VerifyMirrorMetadataRequest, VerifyMirrorMetadataResponse};
use highwater_text::words::{counted, listed, named};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

const WAIT_MAX: Duration = Duration::from_secs(300);
const ROUND_PAUSE: Duration = Duration::from_millis(500);

struct Comparison<'a> {
    links: &'a Links,
    image: Arc<Image>,
    link: Arc<Link>,
    selection: Selection,
    source: Source,
    metadata: SourceMetadata,
}

/// The link copies metadata every few seconds. So while it runs, a difference counts only if it outlasts the wait.
pub(crate) async fn compare(
    links: &Links,
    request: VerifyMirrorMetadataRequest,
) -> Result<VerifyMirrorMetadataResponse, Status> {
    let deadline = Instant::now() + Duration::from_millis(request.wait_ms.into()).min(WAIT_MAX);
    let (mut first_seen, mut first_ends) = (FirstSeen::new(), Vec::<MirrorSourceEnd>::new());
    loop {
        let image = links.parts.proven_image().await?;
        let (link, mut topics) =
            (links::find(&image, &request.name)?, links::topics(&image, &request.name, &request.topics)?);
        let selection = Selection::of(&link.settings).map_err(|error| Status::internal(error.to_string()))?;
        let source = links.copier.engine.source(&link);
        let metadata = source.metadata(None).await.map_err(|error| Status::unavailable(error.to_string()))?;
        let is_running = !link.paused && (topics.is_empty() || topics.values().any(|(_, topic)| topic.is_copying()));
        let (comparison, mut outcome) =
            (Comparison { links, image, link, selection, source, metadata }, Outcome::default());

        comparison.topics(&mut topics, request.topics.is_empty(), &mut outcome);
        let mut ends = comparison.ends(&topics).await;
        let names = Vec::from_iter(topics.keys().cloned());
        if let Err(error) = comparison.source.confirm_leaders(&comparison.metadata, &names).await {
            outcome.unchecked("the source's ends", error);
            ends.iter_mut().for_each(|end| end.offset = None);
        }
        if let Err(error) = comparison.configs(&topics, &mut outcome).await {
            outcome.unchecked("configs", error);
        }
        if let Err(error) = comparison.acls(&topics, &mut outcome).await {
            outcome.unchecked("ACLs", error);
        }
        comparison.schemas(&mut outcome).await;
        let Comparison { selection, source, metadata, .. } = &comparison;
        let offsets = OffsetComparison { links, selection, source, metadata, topics: &topics };
        offsets.run(&mut first_seen, &mut outcome).await;

        for end in &mut ends {
            let first = first_ends.binary_search_by_key(&(&end.topic, end.partition), |it| (&it.topic, it.partition));
            end.offset = first.ok().and_then(|place| first_ends[place].offset).or(end.offset);
        }
        let may_pass = (is_running && outcome.has_differences()) || outcome.has_unchecked();
        if !may_pass || Instant::now() + ROUND_PAUSE >= deadline {
            return Ok(outcome.into_response(ends));
        }
        first_ends = ends;
        sleep(ROUND_PAUSE).await;
    }
}

impl Comparison<'_> {
    /// Compares the lists of topics and their partition counts. Keeps the topics whose originals the source still has.
    fn topics(&self, topics: &mut LinkTopics, is_whole_link: bool, outcome: &mut Outcome) {
        if is_whole_link {
            let (mut unselected, mut removed) = (Vec::new(), Vec::new());
            for (name, theirs) in self.metadata.topics.iter().filter(|(name, _)| !topics.contains_key(*name)) {
                match self.image.topic_ids.contains_key(name) {
                    _ if theirs.is_internal || is_brokers_topic(name) => {}
                    _ if !self.selection.has_topic(name) => unselected.push(name),
                    _ if self.link.removed_topics.contains(name) => removed.push(name),
                    true => outcome.differs(format!("topic {name}"), "this cluster's topic of that name is no copy"),
                    false => outcome.differs(format!("topic {name}"), "only the source has it"),
                }
            }
            for (names, reason) in [(unselected, "not selected by the link"), (removed, "taken out of the link")] {
                if !names.is_empty() {
                    outcome.note(named("topic", &names), format!("{reason}, and not compared"));
                }
            }
        }
        topics.retain(|name, (_, ours)| {
            let subject = format!("topic {name}");
            match self.metadata.topics.get(name) {
                None => outcome.unchecked(subject, "the source has deleted it, or hides it from the link's user"),
                Some(theirs) if theirs.error == 0 && !theirs.may_have_id(ours.source_topic_id) => {
                    outcome.differs(subject, "the source has deleted it and created it again");
                }
                Some(theirs) => {
                    let (there, here) = (theirs.partitions.len(), ours.partitions.len());
                    if there > here {
                        outcome.differs(subject, format!("it has {there} partitions at the source, and {here} here"));
                    }
                    return true;
                }
            }
            false
        });
    }

    /// Lists the partitions that both clusters have, sorted.
    async fn ends(&self, topics: &LinkTopics) -> Vec<MirrorSourceEnd> {
        let mut asked = Vec::new();
        for (name, (_, ours)) in topics {
            let theirs = self.metadata.topics.get(name).filter(|theirs| theirs.error == 0);
            let count = theirs.map_or(usize::MAX, |theirs| theirs.partitions.len()).min(ours.partitions.len());
            asked.extend((0..).take(count).map(|index| (name.clone(), index)));
        }
        let ends = self.source.offsets(&self.metadata, &asked, OffsetQuery::End).await;
        let ends = asked.into_iter().zip(ends);
        ends.map(|((topic, partition), end)| MirrorSourceEnd { topic, partition, offset: end.ok().map(|end| end.0) })
            .collect()
    }

    async fn configs(&self, topics: &LinkTopics, outcome: &mut Outcome) -> Result<(), SyncError> {
        let defaults = configs::defaults(&self.image, &self.links.parts.config, self.selection.copies_schemas);
        let mut described = configs::describe(&self.source, &Vec::from_iter(topics.keys().cloned())).await?;
        for name in topics.keys() {
            let subject = || format!("configs of {name}");
            let missing = || Err(SyncError::Local("the source's response lacks the topic".into()));
            let plan = match described.remove(name).unwrap_or_else(missing) {
                Ok(theirs) => configs::plan(&theirs, &defaults),
                Err(error) => {
                    outcome.unchecked(subject(), error);
                    continue;
                }
            };
            let present = self.image.configs.of_topic(name);
            for (config, theirs) in configs::changes(&self.image, name, &plan) {
                let default = defaults.get(config.as_str());
                let (there, here) = (theirs.as_ref().or(default), present.get(&config).or(default));
                if there != here {
                    let here = here.map_or("not set", String::as_str);
                    let there = theirs.as_deref().unwrap_or("left at its default");
                    outcome.differs(subject(), format!("{config} is {there} at the source, and {here} here"));
                }
            }
            if !plan.unsupported.is_empty() {
                outcome.note(subject(), format!("this cluster does not support {}", listed(&plan.unsupported)));
            }
            outcome.compared.configs += 1;
        }
        Ok(())
    }

    async fn schemas(&self, outcome: &mut Outcome) {
        if self.link.settings.schemas().is_none() {
            return match schemas::left_behind(self.links, &self.link).await {
                Some(Ok(Some(difference))) => outcome.differs("schemas", difference),
                Some(Err(reason)) => outcome.note("schemas", reason),
                _ => {}
            };
        }
        match self.links.copier.schemas_round(&self.link, Round::DryRun).await {
            Err(error) => outcome.unchecked("schemas", error),
            Ok(report) => {
                outcome.compared.schema_versions =
                    Some(report.present + report.copied + report.conflict_count + report.skipped_count);
                report
                    .conflicts
                    .iter()
                    .for_each(|conflict| outcome.differs("schemas", format!("cannot copy {conflict}")));
                skipped(&report).into_iter().for_each(|problem| outcome.differs("schemas", problem));
                for blocker in &report.blockers {
                    outcome.differs("schemas", format!("{blocker}. {BLOCKER_REMEDY}"));
                }
                if report.copied > 0 {
                    outcome.differs("schemas", format!("this cluster is {} behind", counted(report.copied, "version")));
                }
                if let Some(scope) = report.first_scope {
                    outcome.differs("schemas", format!("the config or the mode of {scope} is not copied yet"));
                }
            }
        }
    }

    async fn acls(&self, topics: &LinkTopics, outcome: &mut Outcome) -> Result<(), SyncError> {
        if !self.selection.copies_acls {
            outcome.note("ACLs", "not compared, because the link copies none");
            return Ok(());
        }
        let theirs = acls::describe(&self.source).await?;
        let scope = AclScope { topics: topics.keys().map(String::as_str).collect(), selection: &self.selection };
        let is_reversed = acls::is_reversed(&self.image, &self.link);
        for (acl, is_needed) in theirs.iter().flat_map(|theirs| theirs.only_here(&scope, &self.image, &self.link)) {
            let extra = format!("only this cluster has '{}'", sentence::write(&acl));
            match is_needed {
                true => outcome.note("ACLs", format!("{extra}; the clients of its other topics may need it")),
                false if is_reversed => outcome.differs("ACLs", format!("{extra}; the source may have revoked it")),
                false => outcome.note("ACLs", format!("{extra}; remove it if the source has revoked it")),
            }
        }
        let theirs = theirs.unwrap_or_default();
        for acl in theirs.acls.iter().filter(|acl| scope.has(acl)) {
            outcome.compared.acls += 1;
            if !acls::exists(&self.image, acl) {
                outcome.differs("ACLs", format!("only the source has '{}'", sentence::write(acl)));
            }
        }
        let is_left = |acl| scope.has(acl) && !theirs.acls.contains(acl) && acls::exists(&self.image, acl);
        let moved = MovedClients::of(&self.image, &self.link);
        for acl in self.link.copied_acls.iter().filter(|acl| is_left(*acl)) {
            let removed = format!("the source has removed '{}'", sentence::write(acl));
            match moved.depend_on(acl) {
                true => outcome.note("ACLs", format!("{removed}; it stays for the clients that have moved here")),
                false => outcome.differs("ACLs", format!("{removed}, and this cluster has not")),
            }
        }
        if let Some(problem) = theirs.withheld_problem(&scope, &self.image) {
            outcome.differs("ACLs", problem);
        }
        Ok(())
    }
}

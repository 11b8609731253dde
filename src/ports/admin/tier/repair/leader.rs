//! Repairs one partition, on its leader.

use crate::context::errors;
use crate::context::progress::refused;
use crate::tier::cluster::TierCluster;
use crate::tier::copies;
use futures::StreamExt;
use highwater_admin_api::ranges;
use highwater_ids::{BrokerId, LeaderEpoch, Offset};
use highwater_metadata::image::tiers::{ObjectId, TierSummary, TieredPartition};
use highwater_metadata::intent::Intent;
use highwater_metadata::tier_change::TierChange;
use highwater_proto::admin::{RepairPartitionRequest, RepairTierResponse, TierRange, UploadCopyRequest};
use highwater_records::builder::empty_batch;
use highwater_replica::partition::Partition;
use highwater_tier::bucket::garbage::attempt::Attempt;
use highwater_tier::error::TierError;
use highwater_tier::objects::manifest::SegmentRef;
use highwater_tier::objects::segment::SegmentBuilder;
use highwater_tier::objects::verify;
use highwater_tier::repair::sources::Piece;
use highwater_tier::repair::{former_owner, rebuild, replaced};
use highwater_tier::transfers::CachedObjects;
use highwater_tier::write::revision::NextRevision;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// An upload that was under way at the pause may take the revision of the first attempt.
const ATTEMPTS_MAX: usize = 3;
const PAUSE_POLL: Duration = Duration::from_millis(100);

struct Repair {
    cluster: TierCluster,
    request: RepairPartitionRequest,
    partition: Arc<Partition>,
    objects: CachedObjects,
    /// The segments that were found missing or damaged.
    damaged: BTreeSet<ObjectId>,
}

/// The new list of segments, and the offsets that were changed or are still unreadable.
#[derive(Default)]
struct Mended {
    segments: Vec<SegmentRef>,
    uploaded: Vec<Range<Offset>>,
    skipped: Vec<Range<Offset>>,
    lost: Vec<Range<Offset>>,
    problems: Vec<String>,
}

pub(crate) async fn run(cluster: TierCluster, request: RepairPartitionRequest) -> Result<RepairTierResponse, Status> {
    let partition = copies::hosted(&cluster, &request.topic, request.partition)?;
    let objects = cluster.local.objects(partition.id)?;
    let client = objects.transfers.bucket.client().clone();
    let repair = Repair { cluster, request, partition, objects, damaged: BTreeSet::new() };
    client.run(repair.run()).await.unwrap_or_else(|| Err(errors::stopping()))
}

impl Repair {
    async fn run(mut self) -> Result<RepairTierResponse, Status> {
        let (_, entry, stored) = self.current().await?;
        let found = verify::inventory(&self.objects.uncached(), &entry).await.map_err(refused)?;
        self.check(found.segments).await.map_err(refused)?;
        if found.unlisted.is_empty() && self.damaged.is_empty() && !self.lacks_state(stored).await.map_err(refused)? {
            return Ok(RepairTierResponse::default());
        }
        // A second repair waits here, and then finds nothing left to do.
        let _pause = loop {
            match self.partition.pause_bucket_steps() {
                Some(pause) => break pause,
                None => tokio::time::sleep(PAUSE_POLL).await,
            }
            self.current().await?;
        };
        let mut refusal = Status::unavailable("the partition has changed meanwhile");
        for _ in 0..ATTEMPTS_MAX {
            // An old entry leads to replaced objects, whose records would be reported as lost.
            self.cluster.parts.proven_image().await?;
            let (leader_epoch, entry, stored) = self.current().await?;
            let attempt = Arc::new(Attempt::at(entry.revision.saturating_add(1)));
            self.objects.attempt = Some(attempt.clone());
            let (report, stored) = self.write_revision(&entry, stored).await.map_err(refused)?;
            if stored.is_none() {
                return Ok(report);
            }
            self.cluster.until_writable().await?;
            attempt.confirm_directory(&self.objects.transfers.bucket).await.map_err(refused)?;
            let changes = vec![TierChange { partition: self.partition.id, leader_epoch, start: entry.start, stored }];
            let commit = Intent::CommitTier { broker: self.cluster.parts.me(), changes };
            match self.cluster.parts.submit_one(commit).await {
                Ok(()) => {
                    logging::info!(partition = ?self.partition, ?report, "repaired the partition in the bucket");
                    return Ok(RepairTierResponse { revisions: 1, ..report });
                }
                Err(status) => refusal = status,
            }
        }
        Err(refusal)
    }

    /// Returns the partition's present entry, if this node leads it and may write to the bucket.
    async fn current(&self) -> Result<(LeaderEpoch, TieredPartition, TierSummary), Status> {
        self.cluster.parts.current_image().await?;
        self.cluster.until_writable().await?;
        let (image, id) = (self.cluster.parts.image(), self.partition.id);
        let view = image.partition(id).filter(|view| view.leader == Some(self.cluster.parts.me()));
        let epoch = view.ok_or_else(|| refused("its leader has changed; run the command again"))?.leader_epoch;
        let entry = image.tiers.partitions.get(&id).copied().unwrap_or_default();
        Ok((epoch, entry, entry.stored.ok_or_else(|| refused("it has no records in the bucket"))?))
    }

    async fn check(&mut self, segments: Vec<SegmentRef>) -> Result<(), TierError> {
        let mut checks = verify::check_segments(&self.objects.uncached(), segments, self.request.deep);
        while let Some((segment, outcome)) = checks.next().await {
            if is_damage(outcome)? {
                self.damaged.insert(segment.id);
            }
        }
        Ok(())
    }

    /// Counts the segments as damaged whose records the disks have, so that those are uploaded in their place.
    async fn prefer_disks(&mut self, found: &[SegmentRef], log_start: Offset, clean_end: Offset) {
        let sources = copies::sources(&self.cluster, &self.request.topic, self.request.partition).await;
        for segment in found.iter().filter(|segment| segment.base >= clean_end) {
            let pieces = sources.pieces(segment.base.max(log_start)..segment.end, Offset::ZERO);
            if pieces.iter().all(|piece| piece.source.is_some()) {
                self.damaged.insert(segment.id);
            }
        }
    }

    async fn lacks_state(&self, stored: TierSummary) -> Result<bool, TierError> {
        let Some(id) = stored.state else { return Ok(false) };
        is_damage(self.objects.uncached().state(id).await.map(drop))
    }

    /// Writes the objects of the next revision. Returns no summary if nothing could be mended.
    async fn write_revision(
        &mut self,
        entry: &TieredPartition,
        mut stored: TierSummary,
    ) -> Result<(RepairTierResponse, Option<TierSummary>), TierError> {
        let mut next = NextRevision::empty(self.objects.clone(), entry);
        let listed = verify::inventory(&self.objects.uncached(), entry).await?;
        let (absent, mut segments): (Vec<_>, Vec<_>) = listed.segments.into_iter().partition(SegmentRef::is_absent);
        let has_lost_list = !listed.unlisted.is_empty();
        let gaps = absent.into_iter().map(|one| one.base.max(entry.start)..one.end);
        let gaps = verify::joined(gaps.chain(listed.unlisted.into_iter().map(|list| list.offsets)));
        let mut relisted = Vec::new();
        let history =
            former_owner::own_history(&self.objects.transfers.bucket, self.cluster.parts.image(), self.partition.id)
                .await?;
        if !gaps.is_empty() {
            let found = rebuild::fill(&next, entry, &gaps, &segments, &history).await?;
            self.check(found.clone()).await?;
            if former_owner::may_have_left_records(&history.image, self.partition.id) {
                self.prefer_disks(&found, entry.start, stored.compaction.clean_end).await;
            }
            let whole = found.iter().filter(|one| !self.damaged.contains(&one.id));
            relisted = verify::joined(whole.map(|one| one.base.max(entry.start)..one.end));
            segments.extend(found);
            segments.sort_unstable_by_key(|segment| segment.base);
        }
        let first_lost = segments.iter().copied().find(|one| self.damaged.contains(&one.id) && !one.is_absent());
        if let Some(lost) = first_lost.filter(|lost| lost.base < stored.compaction.clean_end)
            && let Some((list, clean_end)) =
                replaced::undo_compaction(&next, stored, &segments, &lost, &history).await?
        {
            let gone = segments.iter().filter(|one| self.damaged.contains(&one.id) && !list.contains(one));
            relisted.extend(gone.map(|one| one.base.max(entry.start)..one.end));
            (segments, stored.compaction.clean_end) = (list, clean_end);
        }
        let has_other_bytes = segments.iter().map(|segment| segment.bytes).sum::<u64>() != stored.bytes;
        let mut mended = self.mend(&next, entry, stored, segments).await?;

        next.manifest.state = stored.state;
        if self.lacks_state(stored).await? {
            let partition = self.partition.clone();
            match copies::on_disk(move || partition.producers_at_tiered_end(stored.end)).await {
                Ok(Ok(None)) => next.manifest.state = None,
                Ok(Ok(Some(state))) => {
                    let id = next.new_id();
                    self.objects.put_state(id, state).await?;
                    next.manifest.state = Some(id);
                }
                Ok(Err(error)) => mended.problems.push(format!("its producers cannot be read from the log: {error}")),
                Err(status) => mended.problems.push(status.message().to_string()),
            }
        }

        // Records from a disk are not compacted. Nor may those be that were found in place of the listed ones.
        let mut clean_end =
            mended.uploaded.iter().map(|range| range.start).fold(stored.compaction.clean_end, Offset::min);
        if !relisted.is_empty() && has_other_bytes && mended.lost.is_empty() {
            clean_end = Offset::ZERO;
        }
        let is_changed = has_lost_list
            || next.manifest.state != stored.state
            || !(relisted.is_empty() && mended.uploaded.is_empty() && mended.skipped.is_empty());
        let report = RepairTierResponse {
            relisted: self.rows(relisted),
            uploaded: self.rows(mended.uploaded),
            skipped: self.rows(mended.skipped),
            lost: self.rows(mended.lost),
            problems: mended.problems,
            ..RepairTierResponse::default()
        };
        if !is_changed {
            return Ok((report, None));
        }
        let dirty = &mended.segments[mended.segments.partition_point(|segment| segment.end <= clean_end)..];
        next.manifest.compaction = stored.compaction;
        next.manifest.compaction.clean_end = clean_end;
        next.manifest.compaction.dirty_bytes = dirty.iter().map(|segment| segment.bytes).sum();
        next.manifest.compaction.dirty_since_ms = dirty.first().map(|segment| segment.newest_ms);
        next.manifest.segments = mended.segments;
        next.check_list()?;
        Ok((report, Some(next.finish().await?)))
    }

    /// Replaces the damaged segments, as far as the disks have their records or the caller gives those up.
    ///
    /// A disk has values whose tombstones the bucket's compaction has removed. So once records below the clean end come
    /// from a disk, all later ones up to the clean end come from there too.
    async fn mend(
        &self,
        next: &NextRevision,
        entry: &TieredPartition,
        stored: TierSummary,
        segments: Vec<SegmentRef>,
    ) -> Result<Mended, TierError> {
        if !segments.iter().any(|segment| self.damaged.contains(&segment.id)) {
            return Ok(Mended { segments, ..Mended::default() });
        }
        let mut sources = copies::sources(&self.cluster, &self.request.topic, self.request.partition).await;
        let clean_end = stored.compaction.clean_end;
        let clean_part_end = segments.iter().map(|one| one.end).find(|end| *end >= clean_end).unwrap_or(stored.end);
        // Each round that fails has one source less.
        'round: loop {
            let mut mended = Mended::default();
            for segment in &segments {
                let is_clean = segment.base < clean_end;
                if !self.damaged.contains(&segment.id) && (!is_clean || mended.uploaded.is_empty()) {
                    mended.segments.push(*segment);
                    continue;
                }
                let needed_end = if is_clean { clean_part_end } else { Offset::ZERO };
                let pieces = sources.pieces(segment.base.max(entry.start)..segment.end, needed_end);
                let lost = pieces.iter().filter(|piece| piece.source.is_none()).map(|piece| piece.offsets.clone());
                let lost: Vec<_> = lost.collect();
                if !lost.iter().all(|offsets| sources.unknown.is_empty() && self.may_skip(offsets)) {
                    mended.lost.extend(lost);
                    mended.segments.push(*segment);
                    continue;
                }
                for Piece { offsets, source } in pieces {
                    let Some(node) = source else {
                        mended.segments.push(put_empty(next, offsets.clone(), stored, segment.newest_ms).await?);
                        mended.skipped.push(offsets);
                        continue;
                    };
                    match self.upload(node, next.new_id().revision, offsets.clone()).await {
                        Ok(uploaded) => mended.segments.extend(uploaded),
                        Err(status) => {
                            sources.give_up(node, status.message().to_string());
                            continue 'round;
                        }
                    }
                    mended.uploaded.push(offsets);
                }
            }
            if !mended.lost.is_empty() {
                let advice = "nothing is skipped while a replica may have the records";
                mended.problems = sources.unknown.iter().map(|reason| format!("{reason}; {advice}")).collect();
            }
            return Ok(mended);
        }
    }

    /// Has a replica upload `offsets`, and checks that this node's bucket has the new segments.
    async fn upload(&self, node: BrokerId, revision: u64, offsets: Range<Offset>) -> Result<Vec<SegmentRef>, Status> {
        let (mut segments, mut base) = (Vec::new(), offsets.start);
        while base < offsets.end {
            let request = UploadCopyRequest { offsets: self.rows(Some(base..offsets.end)).pop(), revision };
            let copy = self.cluster.upload_copy(node, request).await?;
            let (id, end) = (ObjectId { revision, random: copy.random }, Offset(copy.end));
            if end <= base || end > offsets.end {
                return Err(refused(format!("node {node} has uploaded other offsets than it was asked for")));
            }
            let (bytes, trailer_bytes, newest_ms) = (copy.bytes, copy.trailer_bytes, copy.newest_ms);
            let segment = SegmentRef { id, base, end, bytes, trailer_bytes, newest_ms };
            self.cluster.until_writable().await?;
            verify::check_segment(&self.objects.uncached(), &segment, false).await.map_err(refused)?;
            segments.push(segment);
            base = end;
        }
        Ok(segments)
    }

    fn may_skip(&self, offsets: &Range<Offset>) -> bool {
        self.request.skip.iter().any(|agreed| agreed.start <= offsets.start.0 && offsets.end.0 <= agreed.end)
    }

    fn rows(&self, offsets: impl IntoIterator<Item = Range<Offset>>) -> Vec<TierRange> {
        ranges::rows(&self.request.topic, self.request.partition, verify::joined(offsets))
    }
}

/// Writes a segment without records, which readers pass as they pass one that compaction has emptied.
async fn put_empty(
    next: &NextRevision,
    offsets: Range<Offset>,
    stored: TierSummary,
    newest_ms: i64,
) -> Result<SegmentRef, TierError> {
    let mut builder = SegmentBuilder::new(offsets.start, 0);
    if offsets.end == stored.end {
        // Only a batch moves a consumer to the tiered end.
        let (header, batch) = empty_batch(offsets.end + -1, stored.last_epoch);
        builder.add(&header, &batch);
    }
    let segment = builder.finish(next.new_id(), offsets.end, &[], newest_ms);
    let listed = segment.listed;
    next.objects.put_segment(segment).await?;
    Ok(listed)
}

/// Tells whether a check has found a missing or damaged object. Fails if the bucket has failed.
fn is_damage(outcome: Result<(), TierError>) -> Result<bool, TierError> {
    match outcome {
        Err(error) if error.damaged_object().is_none() => Err(error),
        outcome => Ok(outcome.is_err()),
    }
}

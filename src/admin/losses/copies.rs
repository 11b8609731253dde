//! Finds the changes that delete a last copy: a mirror whose source may lack its records, or records in the bucket.

use super::inquiry::{Inquiry, loss};
use crate::mirrors::service::MirrorsService;
use highwater_admin_api::ranges::in_words;
use highwater_backup::service::TierService;
use highwater_ids::TopicId;
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::levels::Feature;
use highwater_metadata::losses::LossyChange;
use highwater_proto::admin::mirrors_server::Mirrors;
use highwater_proto::admin::tier_server::Tier;
use highwater_proto::admin::{DescribeMirrorsRequest, DescribeTierRequest, Loss, LossKind, MirrorState, TierRange};
use highwater_text::quoting::operand;
use highwater_text::words::listed;
use tonic::Request;

pub(super) async fn find(
    inquiry: &Inquiry,
    mirrors: &MirrorsService,
    tier: &TierService,
    changes: &[LossyChange],
) -> Vec<Vec<Loss>> {
    let mut all = Vec::new();
    for change in changes {
        all.push(Vec::from_iter(match change {
            LossyChange::Delete(topic) => of_mirror(inquiry, mirrors, *topic).await,
            LossyChange::Configs(change) if inquiry.image.ends_tiering(change) => {
                of_bucket(inquiry, tier, change).await
            }
            _ => None,
        }));
    }
    all
}

/// A mirror is a mere copy only while its link sees the source's records.
async fn of_mirror(inquiry: &Inquiry, mirrors: &MirrorsService, id: TopicId) -> Option<Loss> {
    let link = inquiry.image.mirrors.topics.get(&id).filter(|topic| !topic.is_promoted())?.link.as_ref()?;
    let name = &inquiry.image.topic(id)?.name;
    let request = DescribeMirrorsRequest { name: link.clone(), topics: vec![name.clone()], with_partitions: false };
    let described = inquiry.ask(mirrors.describe(Request::new(request))).await.and_then(Result::ok);
    let links = described.map(|response| response.into_inner().links).unwrap_or_default();
    let is_copied = links.iter().filter(|link| link.problems.is_empty()).flat_map(|link| &link.topics).any(|copy| {
        let has_lag = copy.lag.is_some_and(|lag| lag.records.is_some());
        copy.name == *name && copy.state() == MirrorState::Mirroring && has_lag && copy.reason.is_empty()
    });
    let words = format!(
        "link {link} is paused or has a problem, so {name} may be the only copy of some records. A new copy has only \
         the records that the source has now. To keep these, run `highwater mirror failover {link} {name}`"
    );
    loss(LossKind::LastCopy, None, words).filter(|_| !is_copied)
}

async fn of_bucket(inquiry: &Inquiry, tier: &TierService, change: &ConfigChange) -> Option<Loss> {
    let ConfigResource::Topic(topic) = &change.resource else { return None };
    let advice = format!("`highwater tier disable {}` keeps them.", operand(topic));
    let request = Request::new(DescribeTierRequest { topic: topic.clone(), with_disks: true });
    let Some(Ok(described)) = inquiry.ask(tier.describe(request)).await else {
        let words =
            format!("turning the tiering off deletes the records of {topic} that only the bucket has. {advice}");
        return loss(LossKind::Tiered, None, words);
    };
    let (described, mut lost, mut fullest) = (described.into_inner(), Vec::new(), Vec::new());
    for (one, disks) in described.partitions.iter().zip(described.disks.chunk_by(|a, b| a.partition == b.partition)) {
        // A silent replica may lack all records. Below level 6 any replica may lead next, and its start then counts.
        let starts = disks.iter().map(|disk| disk.start).chain([one.log.as_ref().map(|log| log.local_start)]);
        let starts = starts.map(|start| start.unwrap_or(i64::MAX));
        let kept_from = if inquiry.image.allows(Feature::TierNotes) { starts.min() } else { starts.max() };
        let end = kept_from.unwrap_or(i64::MAX).min(one.tiered_end);
        if one.start < end {
            let lowest = disks.iter().filter_map(|disk| Some((disk.start?.max(one.start), disk.node))).min();
            if let Some((start, node)) = lowest.filter(|(start, _)| *start < end) {
                fullest.push(format!("node {node} has {topic}-{} from offset {start} on", one.partition));
            }
            lost.push(TierRange { topic: topic.clone(), partition: one.partition, start: one.start, end });
        }
    }
    let mut words =
        format!("turning the tiering off deletes {}, which not all replicas have. {advice}", in_words(&lost));
    if !fullest.is_empty() {
        words += &format!(
            " If the bucket is lost, first leave each partition only its fullest replica with `highwater topic \
             reassign`: {}.",
            listed(&fullest)
        );
    }
    loss(LossKind::Tiered, Some(lost.iter().map(|range| range.end.abs_diff(range.start)).sum()), words)
}

//! Reads where the source's groups and transactions stand, for a switch of sites.

use crate::memory;
use crate::source::client::Source;
use crate::source::error::SourceError;
use crate::source::metadata::SourceMetadata;
use crate::sync::error::SyncError;
use crate::sync::source_groups;
use highwater_ids::Offset;
use std::collections::BTreeMap;

/// The offsets of groups, by topic and partition and then by group.
pub type Positions = BTreeMap<(String, i32), BTreeMap<String, Offset>>;

/// Returns the offsets of all groups that the link's user may see.
pub async fn of_groups(source: &Source) -> Result<Positions, SyncError> {
    let (metadata, mut positions) = (source.metadata(None).await?, Positions::new());
    source_groups::confirm_coordinators(source, &metadata).await?;
    for broker in metadata.brokers.keys() {
        let groups = source_groups::list(source, *broker).await?;
        let found = source_groups::positions(source, *broker, &groups, false).await?;
        for (group, found) in groups.iter().zip(found) {
            if found.as_ref().is_err_and(SyncError::is_denial) {
                continue;
            }
            for one in found?.offsets {
                positions.entry((one.topic, one.partition)).or_default().insert(group.name.clone(), one.offset);
            }
        }
    }
    source_groups::confirm_coordinators(source, &metadata).await?;
    Ok(positions)
}

/// Returns the first offset of the transactions that were open at `cut`, and that the source has not committed.
pub async fn first_uncommitted(
    source: &Source,
    metadata: &SourceMetadata,
    partition: (&str, i32),
    cut: Offset,
) -> Result<Option<Offset>, SourceError> {
    let _memory = memory::for_probe();
    let (data, _) = source.fetch(metadata, partition, cut, 1, true).await?;
    let aborted = data.aborted_transactions.unwrap_or_default().into_iter().map(|it| it.first_offset);
    Ok(aborted.chain([data.last_stable_offset]).filter(|first| (0..cut.0).contains(first)).min().map(Offset))
}

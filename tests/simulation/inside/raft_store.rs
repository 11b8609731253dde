//! Checks each claim of a node's metadata store against its disk (docs/internals/metadata-store.md).

use crate::machine::host::Host;
use crate::machine::process::ProcessId;
use crate::machine::{disk, seam};
use crate::report;
use highwater_metadata::encoding::{decode, encode};
use highwater_metadata::raft::change::LogStoreChange;
use highwater_metadata::raft::types::{LogId, RaftTypes};
use openraft::type_config::alias::SnapshotMetaOf;
use serde::Serialize;
use std::path::Path;

const RAFT_LOG: &str = "/data/highwater/metadata/db";
const SNAPSHOT: &str = "/data/highwater/metadata/snapshot";

/// Checks a change that the store of the running node has just confirmed.
pub(super) fn check(change: &LogStoreChange) {
    let host = ProcessId::current().host();
    match change {
        LogStoreChange::VoteSaved(vote) => {
            seam::reach("vote saved");
            if !has_stored(host, vote) {
                report::fail("vote not stored", format_args!("{host} has saved {vote}, and its disk lacks it"));
            }
        }
        LogStoreChange::Appended(last) => {
            if let Some(last) = last.filter(|last| !has_stored(host, last)) {
                report::fail("entry not stored", format_args!("{host} has confirmed {last}, and its disk lacks it"));
            }
        }
        LogStoreChange::Purged(last) => check_snapshot(last),
    }
}

/// Checks that a power cut would leave the running node a snapshot which covers this entry.
pub(super) fn check_snapshot(entry: &LogId) {
    let host = ProcessId::current().host();
    let end = disk::of(host, |disk| {
        let file = disk.content(Path::new(SNAPSHOT), true);
        let header_bytes = u32::from_be_bytes(file.get(8..12)?.try_into().ok()?) as usize;
        decode::<(SnapshotMetaOf<RaftTypes>, u64, u64)>(file.get(16..16 + header_bytes)?, usize::MAX)
            .ok()?
            .0
            .last_log_id
    });
    if end.is_none_or(|end| end.index < entry.index) {
        report::fail(
            "snapshot not stored",
            format_args!("{host} relies on one up to {entry}, and its disk has {end:?}"),
        );
    }
}

/// Whether a power cut would leave this value in the host's Raft log.
pub(super) fn has_stored(host: Host, value: &impl Serialize) -> bool {
    let bytes = encode(value, usize::MAX).expect("the value has a bounded size");
    disk::of(host, |disk| disk.has_durably(&[Path::new(RAFT_LOG)], &bytes))
}

//! The rare branches that a run counts. A branch that no seed reaches needs a better fault or workload.

/// The name of each branch, and a part of its log line. A branch without a line calls `simulated::reached`.
pub const ALL: &[(&str, &str)] = &[
    // The log and its disk.
    ("journal replayed", "restored records from the journal"),
    ("journal damaged", "the journal is damaged: its intact entries"),
    ("replay postponed", "the disk has no room for the records of the journal"),
    ("first segment made by a replay", ""),
    ("direct write of a segment", ""),
    ("fetch beside a slow flush", ""),
    ("recovery cuts a log", "recovery cuts the log at offset"),
    ("recovery removes segments", "do not follow the log's end and are removed"),
    ("recovery finds old damage", "the log is damaged below its recovery point"),
    ("time index damaged", "the time index of this segment is damaged"),
    ("producer snapshot unusable", "a producer snapshot cannot be used"),
    ("retry of a written batch", ""),
    ("directory full", "the log folder is full and refuses records"),
    ("directory offline", "goes offline; replace the disk"),
    ("directory lost", "a log folder has failed, is missing or was emptied"),
    ("log not opened", "because its log cannot be opened now"),
    // Groups and queues.
    ("offsets partition loaded", "loaded an offsets partition"),
    ("group write without a response", "the metadata will show which groups' states are committed"),
    ("tombstones of offsets retried", "cannot delete the offsets of a deleted topic"),
    ("share state retried", "a share group cannot "),
    ("reset refused for dead letters", "refused to reset or delete a share group whose dead letters wait"),
    ("keys read again", ""),
    ("step of a former leader", ""),
    ("checkpoint of a schedule", ""),
    ("schedule held up", "a schedule cannot deliver records"),
    // Transactions and compaction.
    ("transactional ids loaded", "loaded transactional ids"),
    ("transaction timed out", "aborting a transaction that timed out"),
    ("marker held up", "a transaction cannot complete until this partition takes its marker"),
    ("aborted file made again", "a file of aborted transactions was missing or damaged"),
    ("replica missed deletions", "this copy missed deletions of a compacted topic"),
    ("compaction outdated", ""),
    ("compaction meets damage", ""),
    ("compaction without room", "because the disk has no room for their copies"),
    ("compaction fails on the disk", "this log could not be compacted"),
    // Tiered storage.
    ("replica begins at the tiered end", "this log begins at the tiered end"),
    ("log differs from the bucket", "this log differs from the bucket"),
    ("transaction ended from the bucket", "ended a transaction as the bucket records it"),
    ("step of tiering failed", "a step of tiered storage failed"),
    ("checkpoint failed", "cannot write a checkpoint to the bucket"),
    ("garbage not deleted", "cannot delete the garbage in the bucket"),
    ("object damaged", "an object in the bucket is missing or damaged"),
    ("bucket repaired", "repaired the partition in the bucket"),
    ("coordinator skips damage", "a coordinator skips damaged records"),
    ("cluster restored", "restoring the cluster from the bucket"),
    // Replication.
    ("truncation", "truncated this log to where it agrees"),
    ("election from the ELR", ""),
    ("unclean election", "UNCLEAN ELECTION"),
    ("ISR proposal refused", "the controller refused an ISR proposal"),
    ("replica begins at the log start", "starts again at the leader's log start"),
    ("damage found", "records on this disk are damaged"),
    ("log ends below its high watermark", ""),
    ("damage repaired in place", "the damaged records were replaced with the leader's copy"),
    ("damage cut off", "this log was truncated where the damage begins"),
    ("leadership given up", "fitter replicas lead where there are any"),
    ("broker keeps crashing", "keeps crashing"),
    ("slow broker", "so it leaves the in-sync replicas that can spare it"),
    ("slow broker well again", "no longer counts as slow"),
    ("listeners closed", "closing the client listeners"),
    // Links.
    ("link loses its source", "a link cannot read its source"),
    ("mirror partition stopped", "a mirror partition stopped"),
    ("mirror skips deleted records", "a mirror skips records that its source has deleted"),
    ("mirror missed tombstones", "a mirror has other keys than its source"),
    ("promotion left unfinished", "cannot end a promotion that failed"),
    ("reversal cuts a tail", "cut off records that were never mirrored"),
    // The control plane.
    ("snapshot installed", ""),
    ("metadata lives on its reserve", "the metadata store lives on its reserve"),
    ("change of voters begun", "changing the voters of the quorum"),
    ("voters changed", "the voters of the quorum changed"),
    ("voters not changed", "the voters of the quorum were not changed"),
    ("controller loses its vote", "has lost its vote"),
    ("admission interrupted", "lost the leadership while a node joined"),
    ("learner forgotten", "removed a learner from the quorum"),
    ("empty broker stopped", "an operator removes this broker"),
    ("replica left its broker", "removed the folder: the partition left this broker"),
    ("replica moved between directories", "the replica has moved to this log folder"),
    ("move between directories cancelled", "the move to another log folder was cancelled"),
    ("move between directories failed", "because its move failed"),
    ("replica in two directories", "two log folders hold this replica"),
    ("balancer moves", "the balancer moves a partition"),
    ("balancer's change not committed", "a change of the balancer was not committed"),
    ("balancer cancels", "the balancer cancels its moves"),
    ("lost vote replaced", "this data folder votes now, in place of the lost one"),
    // Upgrades and recoveries.
    ("a node was not prepared for a level", ""),
    ("format lowered after a failed finalization", ""),
    ("recovery given up", ""),
    ("a lost node retired", ""),
    ("a second cluster dissolved", ""),
];

/// The moments that the checks inside the nodes count, so that faults can wait for them.
const OBSERVED: [&str; 12] = [
    "leader elected",
    "follower proposed for the ISR",
    "ISR below its minimum",
    "log start raised",
    "segments swapped",
    "marker appended",
    "transaction decided",
    "group changed",
    "share state stored",
    "upload committed",
    "mirror sealed",
    "vote saved",
];

pub fn names() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name).chain(OBSERVED)
}

#[cfg(test)]
mod tests {
    use super::ALL;
    use std::fs;
    use std::path::Path;

    fn sources(directory: &Path) -> String {
        let read =
            |path: &Path| if path.is_dir() { sources(path) } else { fs::read_to_string(path).unwrap_or_default() };
        fs::read_dir(directory).unwrap().map(|entry| read(&entry.unwrap().path())).collect()
    }

    #[test]
    fn the_list_and_the_sources_name_the_same_branches() {
        let sources = sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../src"));
        for (name, line) in ALL {
            let sign = if line.is_empty() { format!("simulated::reached({name:?})") } else { line.to_string() };
            assert!(sources.contains(&sign), "no source has `{sign}`, the sign of the branch {name:?}");
        }
        for name in sources.split("simulated::reached(\"").skip(1).filter_map(|call| call.split('"').next()) {
            assert!(ALL.contains(&(name, "")), "add the branch {name:?} to the list");
        }
    }
}

//! The state of this node's log folders for the admin API, the metrics and the health pages.

use highwater_log::disk::folder_set::FolderSet;
use highwater_log::disk::folder_set::member::{FolderState, FolderStatus};
use highwater_proto::admin::{LogFolder, LogFolderState};
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;

pub(crate) fn describe(folders: &FolderSet) -> Vec<LogFolder> {
    let describe = |FolderStatus { path, state, space, replicas, incoming }| {
        let state = match state {
            FolderState::Online => LogFolderState::Online,
            FolderState::Full => LogFolderState::Full,
            FolderState::Offline => LogFolderState::Offline,
        };
        LogFolder {
            path: path.display().to_string(),
            state: state.into(),
            total_bytes: space.total_bytes,
            free_bytes: space.free_bytes,
            reserve_bytes: space.reserve_bytes,
            replicas,
            arriving: incoming,
        }
    };
    folders.statuses().into_iter().map(describe).collect()
}

pub(crate) fn write_metrics(page: &Page, folders: &FolderSet) {
    for FolderStatus { path, state, space, replicas, incoming } in folders.statuses() {
        for (metric, value) in [
            (&names::LOG_FOLDER_OFFLINE, u64::from(state == FolderState::Offline)),
            (&names::LOG_FOLDER_FULL, u64::from(state == FolderState::Full)),
            (&names::LOG_FOLDER_SIZE_BYTES, space.total_bytes),
            (&names::LOG_FOLDER_FREE_BYTES, space.free_bytes),
            (&names::LOG_FOLDER_REPLICAS, replicas),
            (&names::LOG_FOLDER_ARRIVING, incoming),
        ] {
            page.set_with_labels(metric, [&path.to_string_lossy()], value);
        }
    }
}

/// Returns one line for each folder that is full or offline.
pub(crate) fn troubles(folders: &FolderSet) -> String {
    let line = |FolderStatus { path, state, .. }| match state {
        FolderState::Online => None,
        FolderState::Full => Some(format!("log folder {} is full\n", path.display())),
        FolderState::Offline => Some(format!("log folder {} is offline\n", path.display())),
    };
    folders.statuses().into_iter().filter_map(line).collect()
}

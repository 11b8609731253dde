//! The space in a node's log folders, in the form in which nodes exchange it.

use highwater_controller::replica_states::FolderSpace;
use highwater_log::disk::folder_set::member::{FolderState, FolderStatus};
use highwater_proto::cluster as proto;
use highwater_replica::local_partitions::LocalPartitions;
use tonic::Status;

/// The usable bytes of a file system that reports no size, as some FUSE mounts do.
const UNLIMITED_BYTES: u64 = 1 << 50;

/// Returns the working folders of this node, as last measured.
pub(crate) fn of_local(local_partitions: Option<LocalPartitions>) -> Result<Vec<proto::FolderSpace>, Status> {
    let local_partitions = local_partitions.ok_or_else(|| Status::unavailable("the logs are not open yet"))?;
    let encode = |FolderStatus { state, space, .. }| {
        let usable_bytes = match space.total_bytes {
            0 => UNLIMITED_BYTES,
            _ => space.free_bytes.saturating_sub(space.reserve_bytes),
        };
        let folder =
            proto::FolderSpace { total_bytes: space.total_bytes, usable_bytes, is_full: state == FolderState::Full };
        (state != FolderState::Offline).then_some(folder)
    };
    Ok(local_partitions.folders().statuses().into_iter().filter_map(encode).collect())
}

pub(crate) fn decode(proto::FolderSpace { total_bytes, usable_bytes, is_full }: proto::FolderSpace) -> FolderSpace {
    FolderSpace { total_bytes, usable_bytes, is_full }
}

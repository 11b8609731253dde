//! Makes the indexes of a closed segment again, if somebody has removed them.

use super::walk::Walk;
use super::{Segment, file_name};
use crate::disk::folder::open_files::OpenFiles;
use crate::error::ReadError;
use highwater_ids::Offset;
use highwater_platform::disk::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Writes both indexes of the segment at `base`, which has `size` bytes, and makes them durable.
pub(crate) fn make_indexes(
    files: &Arc<OpenFiles>,
    folder: &Arc<Path>,
    (base, size): (Offset, u64),
    index_interval_bytes: u32,
) -> Result<(), ReadError> {
    let paths = ["index", "timeindex"].map(|extension| folder.join(file_name(base, extension)));
    for path in &paths {
        disk::remove_file(path)?;
    }
    let segment = Segment::empty(files, folder, base);
    let content = segment.content()?;
    let (mut walk, mut since_index) = (Walk::for_pass(&content, 0, size), 0);
    while let Some(step) = walk.step()? {
        segment.note(&step.header, step.position, &mut since_index, index_interval_bytes)?;
        segment.spill_if_many()?;
    }
    for index in segment.write_indexes()? {
        // A failed sync is final, even for want of space.
        index.sync_data().map_err(io::Error::other)?;
    }
    for path in &paths {
        // An index without rows gets an empty file, so that the next opening does not miss it.
        File::open_or_create(path)?;
    }
    Ok(())
}

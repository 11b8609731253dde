//! The files in the metadata directory through which a recovery from a lost majority survives restarts and power cuts.
//!
//! ```text
//! recovery-order       the node takes part in a recovery, and starts frozen
//! recovered-snapshot   the first snapshot of the new history; the next start installs it
//! before-<id>/         the Raft log, the snapshot and the order that this recovery has replaced
//! ```

use super::snapshot::{self, FILE_BYTES_MAX, SnapshotError};
use super::types::SnapshotMeta;
use super::{folder, identity, reserve};
use crate::image::Image;
use crate::image::layout::{decode_image, encode_image};
use crate::lineage::Lineage;
use highwater_platform::disk;
use highwater_proto::cluster::Order;
use prost::Message;
use std::io;
use std::path::Path;

const ORDER: &str = "recovery-order";
const ORDER_BYTES_MAX: usize = 1 << 20;
const STAGED: &str = "recovered-snapshot";
const SET_ASIDE: &str = "before-";

pub(crate) fn load_order(dir: &Path) -> io::Result<Option<Order>> {
    let path = dir.join(ORDER);
    let Some(bytes) = folder::read(&path, ORDER_BYTES_MAX)? else { return Ok(None) };
    let checked = bytes.split_last_chunk().filter(|(order, crc)| crc32fast::hash(order) == u32::from_le_bytes(**crc));
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged; remove it", path.display()));
    checked.and_then(|(order, _)| Order::decode(order).ok()).map(Some).ok_or_else(damaged)
}

/// `None` removes the order.
pub(crate) fn store_order(dir: &Path, order: Option<&Order>) -> io::Result<()> {
    match order.map(Order::encode_to_vec) {
        Some(bytes) => folder::replace(dir, ORDER, &[&bytes, &crc32fast::hash(&bytes).to_le_bytes()]),
        None => disk::remove_file(&dir.join(ORDER)).and_then(|()| disk::sync_dir(dir)),
    }
}

/// Returns the whole file of a snapshot.
pub(crate) fn snapshot_file(meta: &SnapshotMeta, image: &Image) -> Result<Vec<u8>, SnapshotError> {
    let body = encode_image(image)?;
    Ok([snapshot::head(meta, &body)?, body].concat())
}

pub(crate) fn read_snapshot_file(dir: &Path) -> io::Result<Option<Vec<u8>>> {
    folder::read(&dir.join(snapshot::FILE), FILE_BYTES_MAX)
}

/// Checks the file of a snapshot, and leaves it for the next start.
pub(crate) fn stage(dir: &Path, file: &[u8]) -> Result<(), SnapshotError> {
    match lineage_of(file)?.recovery {
        Some(_) => Ok(folder::replace(dir, STAGED, &[file])?),
        None => Err(SnapshotError::Damaged("it is not from a recovery")),
    }
}

pub(crate) fn has_staged(dir: &Path) -> bool {
    disk::exists(&dir.join(STAGED))
}

/// Replaces the Raft log and the snapshot by the staged snapshot, if there is one. The last rename completes the work,
/// so after a crash the next start repeats it.
pub(crate) fn install_staged(dir: &Path) -> Result<(), SnapshotError> {
    let Some(file) = folder::read(&dir.join(STAGED), FILE_BYTES_MAX)? else { return Ok(()) };
    let lineage = lineage_of(&file)?;
    let aside = dir.join(format!("{SET_ASIDE}{}", lineage.recovery.unwrap_or_default()));
    folder::create(&aside)?;
    for disk::Entry { name, is_folder } in disk::list(dir)? {
        if ![STAGED, identity::FILE, reserve::FILE].contains(&name.as_str()) && !name.starts_with(SET_ASIDE) {
            let rename = if is_folder { disk::rename_folder } else { disk::rename };
            rename(&dir.join(&name), &aside.join(&name))?;
        }
    }
    disk::sync_dir(&aside)?;
    folder::replace(dir, identity::FILE, &[lineage.to_string().as_bytes()])?;
    disk::rename(&dir.join(STAGED), &dir.join(snapshot::FILE))?;
    disk::sync_dir(dir)?;
    logging::warn!(%lineage, earlier = %aside.display(), "this node goes on with the recovered metadata");
    Ok(())
}

fn lineage_of(file: &[u8]) -> Result<Lineage, SnapshotError> {
    let (_, body_at) = snapshot::check(file)?;
    Ok(decode_image(&file[body_at..])?.lineage())
}

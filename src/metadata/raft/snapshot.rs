//! The snapshot: one file with the image and openraft's metadata of it.
//!
//! ```text
//! magic(8) header length(4) header CRC-32C(4) header body
//! ```
//!
//! The body is the encoded image, and is also sent to followers as it is. The file is replaced atomically, and it is
//! durable before the log is purged below it.

use super::folder;
use super::reserve::Reserve;
use super::types::*;
use crate::image::Image;
use crate::image::layout::decode_image;
use highwater_platform::disk;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

pub(super) const FILE: &str = "snapshot";
const MAGIC: &[u8; 8] = b"HWSNAP\0\x01";
const PREFIX_BYTES: usize = 16;
const HEADER_BYTES_MAX: usize = 1 << 20;
pub const FILE_BYTES_MAX: usize = SNAPSHOT_BYTES_MAX + PREFIX_BYTES + HEADER_BYTES_MAX;

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(
        "the disk is full and the metadata store's reserve is used up: make room below {0} and start the node again"
    )]
    Full(PathBuf),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("the snapshot file is damaged ({0}); restore it, or let the node join again with an empty folder")]
    Damaged(&'static str),
}

#[derive(Serialize, Deserialize)]
struct Header {
    meta: SnapshotMeta,
    body_bytes: u64,
    body_crc: u64,
}

/// A snapshot as it was read back.
pub(crate) type StoredSnapshot = (SnapshotMeta, Image);

/// The node's one snapshot file.
/// The last entry that the snapshot on disk covers, or the reason why a received snapshot was not stored.
pub(crate) type StoredEnd = Result<Option<LogId>, String>;

pub(crate) struct SnapshotStore {
    folder: PathBuf,
    reserve: Arc<Reserve>,
    /// The metadata of the snapshot in the file. Locked while the file is written, so that there is one writer at a
    /// time.
    current: Mutex<Option<SnapshotMeta>>,
    pub stored_end: watch::Sender<StoredEnd>,
}

impl SnapshotStore {
    /// Opens the store, and returns the content of its file.
    pub(crate) fn open(
        folder: PathBuf,
        reserve: Arc<Reserve>,
    ) -> Result<(Arc<SnapshotStore>, Option<StoredSnapshot>), SnapshotError> {
        folder::create(&folder)?;
        let store =
            SnapshotStore { folder, reserve, current: Mutex::new(None), stored_end: watch::Sender::new(Ok(None)) };
        let kept = match store.read()? {
            None => None,
            Some((meta, body)) => Some((meta, decode_image(&body)?)),
        };
        *store.current.lock() = kept.as_ref().map(|(meta, _)| meta.clone());
        store.stored_end.send_modify(|end| *end = Ok(kept.as_ref().and_then(|(meta, _)| meta.last_log_id)));
        Ok((Arc::new(store), kept))
    }

    /// The file's meta and body.
    pub(crate) fn read(&self) -> Result<Option<(SnapshotMeta, Vec<u8>)>, SnapshotError> {
        let Some(mut bytes) = folder::read(&self.folder.join(FILE), FILE_BYTES_MAX)? else { return Ok(None) };
        let (meta, body_at) = check(&bytes)?;
        Ok(Some((meta, bytes.split_off(body_at))))
    }

    /// Saves a snapshot. If a newer one was installed while this one was built, this one is dropped: the file never
    /// goes back.
    pub(crate) fn save(&self, meta: &SnapshotMeta, body: &[u8]) -> Result<(), SnapshotError> {
        let mut current = self.current.lock();
        if current.as_ref().is_some_and(|kept| kept.last_log_id > meta.last_log_id) {
            return Ok(());
        }
        let head = head(meta, body)?;
        self.reserve.make_room((head.len() + body.len()) as u64);
        folder::replace(&self.folder, FILE, &[&head, body]).map_err(|error| {
            if disk::is_full(&error) { SnapshotError::Full(self.folder.clone()) } else { error.into() }
        })?;
        *current = Some(meta.clone());
        self.stored_end.send_modify(|end| end.iter_mut().for_each(|end| *end = meta.last_log_id));
        Ok(())
    }
}

/// Returns the bytes that come before `body` in the file.
pub(super) fn head(meta: &SnapshotMeta, body: &[u8]) -> Result<Vec<u8>, CodecError> {
    let header = Header { meta: meta.clone(), body_bytes: body.len() as u64, body_crc: crc_fast::crc64_nvme(body) };
    let header = encode(&header, HEADER_BYTES_MAX)?;
    let length = u32::try_from(header.len()).expect("bounded above").to_be_bytes();
    Ok([&MAGIC[..], &length, &crc_fast::crc32_iscsi(&header).to_be_bytes(), &header].concat())
}

/// Checks a whole file. Returns its meta, and the place where its body begins.
pub(super) fn check(bytes: &[u8]) -> Result<(SnapshotMeta, usize), SnapshotError> {
    let (header, body_at) = parse(bytes)?;
    let body = &bytes[body_at..];
    if body.len() as u64 != header.body_bytes {
        return Err(SnapshotError::Damaged("its length is wrong"));
    }
    if crc_fast::crc64_nvme(body) != header.body_crc {
        return Err(SnapshotError::Damaged("its checksum is wrong"));
    }
    Ok((header.meta, body_at))
}

fn parse(bytes: &[u8]) -> Result<(Header, usize), SnapshotError> {
    let damaged = SnapshotError::Damaged;
    let (prefix, rest) = bytes.split_first_chunk::<PREFIX_BYTES>().ok_or(damaged("it is too short"))?;
    if &prefix[..8] != MAGIC {
        return Err(damaged("it does not begin as a snapshot does"));
    }
    let number = |at: usize| u32::from_be_bytes([prefix[at], prefix[at + 1], prefix[at + 2], prefix[at + 3]]);
    let header_bytes = number(8) as usize;
    let header = rest.get(..header_bytes).ok_or(damaged("its header is cut short"))?;
    if crc_fast::crc32_iscsi(header) != number(12) {
        return Err(damaged("its header's checksum is wrong"));
    }
    Ok((decode(header, HEADER_BYTES_MAX)?, PREFIX_BYTES + header_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::layout::encode_image;
    use highwater_ids::RaftIndex;

    fn meta(index: u64) -> SnapshotMeta {
        let leader = openraft::CommittedLeaderId::new(1, RaftNodeId::from(1));
        SnapshotMeta { last_log_id: Some(LogId::new(leader, index)), ..SnapshotMeta::default() }
    }

    #[test]
    fn the_newest_snapshot_is_kept_over_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (store, kept) = SnapshotStore::open(folder.path().into(), Reserve::none(folder.path())).unwrap();
        assert!(kept.is_none());
        let image = Image { index: RaftIndex(7), ..Image::default() };
        store.save(&meta(7), &encode_image(&image).unwrap()).unwrap();
        let older = Image { index: RaftIndex(3), ..Image::default() };
        store.save(&meta(3), &encode_image(&older).unwrap()).unwrap();

        let (_, kept) = SnapshotStore::open(folder.path().into(), Reserve::none(folder.path())).unwrap();
        assert_eq!(kept, Some((meta(7), image)));
    }

    #[test]
    fn any_damage_is_seen() {
        let folder = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(folder.path().into(), Reserve::none(folder.path())).unwrap();
        store.save(&meta(7), &encode_image(&Image::default()).unwrap()).unwrap();
        let whole = folder::read(&folder.path().join(FILE), 1 << 20).unwrap().unwrap();
        for at in 0..whole.len() {
            let mut bad = whole.clone();
            bad[at] ^= 0x40;
            folder::replace(folder.path(), FILE, &[&bad]).unwrap();
            assert!(store.read().is_err(), "a flipped bit in byte {at} went unseen");
            folder::replace(folder.path(), FILE, &[&whole[..at]]).unwrap();
            assert!(store.read().is_err(), "the file cut at {at} passed");
        }
    }

    #[test]
    fn acls_and_quotas_are_part_of_the_snapshot_and_the_hash() {
        use crate::access::acl::*;
        use crate::access::change::AccessChange;
        use crate::access::principal::Principal;
        let pattern = ResourcePattern {
            resource_type: ResourceType::Group,
            pattern_type: PatternType::Prefixed,
            name: "g".into(),
        };
        let (principal, host) = (Principal::anonymous(), "*".into());
        let entry = AclEntry { principal, host, operation: Operation::Read, permission: Permission::Deny };
        let quota = AccessChange::SetQuotas { entity: Default::default(), values: vec![("rate".into(), Some(0.5))] };
        let changes = vec![AccessChange::AddAcl(Acl { pattern, entry }), quota];
        let mut image = Image::default();
        image.apply(image.index, &crate::command::Command::ChangeAccess { changes });
        assert_eq!(decode_image(&encode_image(&image).unwrap()).unwrap(), image);
        assert_ne!(image.hash(), Image::default().hash());
    }
}

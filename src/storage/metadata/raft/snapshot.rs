//! The snapshot: one file with the image and openraft's metadata of it.
//!
//! ```text
//! magic(8) header length(4) header CRC-32C(4) header body
//! ```
//!
//! The body is the encoded image, and is also sent to followers as it is. The file is replaced atomically, and it is
//! durable before the log is purged below it.
//!
//! The store keeps this file and the next one open, so a snapshot seldom needs a free descriptor.

use super::folder::{self, Replacement};
use super::messages::NamedMeta;
use super::reserve::Reserve;
use super::snapshot_body::{BUFFER_BYTES, Snapshot, SnapshotBody, StoredBody};
use super::types::*;
use crate::image::Image;
use crate::image::layout::{check_size, read_image, write_image};
use highwater_platform::disk::{self, File};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io::{self, BufReader, BufWriter, Write};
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
    meta: NamedMeta,
    body_bytes: u64,
    body_crc: u64,
}

/// A snapshot as it was read back.
pub(crate) type StoredSnapshot = (SnapshotMeta, Image);

/// The last entry that the snapshot on disk covers, or the reason why a received snapshot was not stored.
pub(crate) type StoredEnd = Result<Option<LogId>, String>;

/// The node's one snapshot file.
pub(crate) struct SnapshotStore {
    folder: PathBuf,
    reserve: Arc<Reserve>,
    current: Mutex<Option<(SnapshotMeta, StoredBody)>>,
    /// The empty file for the next snapshot. Locked while that is written, so that there is one writer at a time.
    next: Mutex<Option<Replacement>>,
    pub stored_end: watch::Sender<StoredEnd>,
}

impl SnapshotStore {
    /// Opens the store, and returns the content of its file.
    pub(crate) fn open(
        folder: PathBuf,
        reserve: Arc<Reserve>,
    ) -> Result<(Arc<SnapshotStore>, Option<StoredSnapshot>), SnapshotError> {
        folder::create(&folder)?;
        let current = match File::open_to_read(&folder.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => Some(check_file(file?)?),
        };
        let kept =
            current.as_ref().map(|(meta, body)| image_of(body).map(|image| (meta.clone(), image))).transpose()?;
        let stored_end = watch::Sender::new(Ok(kept.as_ref().and_then(|(meta, _)| meta.last_log_id)));
        let (current, next) = (Mutex::new(current), Mutex::new(Replacement::open(&folder, FILE).ok()));
        Ok((Arc::new(SnapshotStore { folder, reserve, current, next, stored_end }), kept))
    }

    pub(super) fn current(&self) -> Option<Snapshot> {
        let (meta, body) = self.current.lock().clone()?;
        Some(Snapshot { meta, snapshot: SnapshotBody::Stored(body) })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.current.lock().as_ref().map_or(0, |(_, body)| body.bytes_left())
    }

    pub(super) fn save(&self, meta: &SnapshotMeta, image: &Image) -> Result<StoredBody, SnapshotError> {
        self.replace(meta, |file| {
            let body = self.write(file, meta, &|into| write_image(image, into))?;
            Ok((body.clone(), body))
        })
    }

    /// Saves the snapshot of a leader, unless it cannot be decoded. Frees its bytes before it decodes the image from the
    /// file, because the old image is in memory too.
    pub(super) fn install(&self, meta: &SnapshotMeta, sent: &mut SnapshotBody) -> Result<Image, SnapshotError> {
        self.replace(meta, |file| {
            let body = self.write(file, meta, &|into| match &*sent {
                SnapshotBody::Stored(stored) => io::copy(&mut stored.clone(), into).map(drop),
                SnapshotBody::Received { bytes, .. } => into.write_all(bytes),
            })?;
            *sent = SnapshotBody::Stored(body.clone());
            Ok((image_of(&body)?, body))
        })
    }

    /// Lets `fill` write the next file. If a newer snapshot was installed while this one was built, this one is dropped:
    /// the file never goes back.
    fn replace<T>(
        &self,
        meta: &SnapshotMeta,
        fill: impl FnOnce(&Arc<File>) -> Result<(T, StoredBody), SnapshotError>,
    ) -> Result<T, SnapshotError> {
        let mut next = self.next.lock();
        let opened = next.take().map_or_else(|| Replacement::open(&self.folder, FILE), Ok)?;
        let temporary = opened.temporary.clone();
        let replaced = fill(&opened.file).and_then(|(result, body)| {
            if self.current.lock().as_ref().is_none_or(|(kept, _)| kept.last_log_id <= meta.last_log_id) {
                opened.publish()?;
                // Closing the old file frees its blocks, which may take long. So that happens outside of the lock.
                let _old = self.current.lock().replace((meta.clone(), body));
                self.stored_end.send_modify(|end| end.iter_mut().for_each(|end| *end = meta.last_log_id));
            }
            Ok(result)
        });
        if let Err(SnapshotError::Io(error)) = &replaced {
            folder::note_failed_replacement(&self.folder, FILE, error);
            // The next try may still read from this file, so it gets a new one.
            let _ = disk::remove_file(&temporary);
        }
        // This takes the descriptors that were just freed.
        *next = Replacement::open(&self.folder, FILE).ok();
        replaced.map_err(|error| match error {
            SnapshotError::Io(error) if disk::is_full(&error) => SnapshotError::Full(self.folder.clone()),
            other => other,
        })
    }

    /// Writes the body and then the head before it, and makes both durable. The head's length depends on the body's size
    /// and checksum. The first guess is wrong for a small body, which is then written again.
    fn write(
        &self,
        file: &Arc<File>,
        meta: &SnapshotMeta,
        write_body: &dyn Fn(&mut dyn Write) -> io::Result<()>,
    ) -> Result<StoredBody, SnapshotError> {
        let mut head = head_of(meta, u32::MAX.into(), u64::MAX)?;
        loop {
            let (start, crc) = (head.len() as u64, crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme));
            let mut into =
                BufWriter::with_capacity(BUFFER_BYTES, BodyWriter { file, reserve: &self.reserve, end: start, crc });
            write_body(&mut into).and_then(|()| into.flush())?;
            let BodyWriter { end, crc, .. } = into.into_parts().0;
            let body = StoredBody { file: file.clone(), start, end, crc: crc.finalize() };
            check_size(body.bytes_left())?;
            head = head_of(meta, body.bytes_left(), body.crc)?;
            if head.len() as u64 == start {
                file.write_at(&head, 0)?;
                file.set_len(end)?;
                file.sync_data()?;
                return Ok(body);
            }
        }
    }
}

struct BodyWriter<'a> {
    file: &'a File,
    reserve: &'a Reserve,
    end: u64,
    crc: crc_fast::Digest,
}

impl Write for BodyWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reserve.make_room(bytes.len() as u64);
        self.file.write_at(bytes, self.end)?;
        self.crc.update(bytes);
        self.end += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn image_of(body: &StoredBody) -> Result<Image, CodecError> {
    read_image(&mut BufReader::with_capacity(BUFFER_BYTES, body.clone()), body.bytes_left())
}

/// As [`check`], without holding the file in memory.
fn check_file(file: File) -> Result<(SnapshotMeta, StoredBody), SnapshotError> {
    let end = file.len()?;
    let (header, start) = parse(&file.read_vec_at((PREFIX_BYTES + HEADER_BYTES_MAX).min(end as usize), 0)?)?;
    let body = StoredBody { file: Arc::new(file), start: start as u64, end, crc: header.body_crc };
    if body.bytes_left() != header.body_bytes {
        return Err(SnapshotError::Damaged("its length is wrong"));
    }
    check_body(&body).map(|()| (header.meta.into_meta(), body))
}

pub(super) fn check_body(body: &StoredBody) -> Result<(), SnapshotError> {
    if body.is_whole()? { Ok(()) } else { Err(SnapshotError::Damaged("its checksum is wrong")) }
}

/// Returns the bytes that come before `body` in the file.
pub(super) fn head(meta: &SnapshotMeta, body: &[u8]) -> Result<Vec<u8>, CodecError> {
    head_of(meta, body.len() as u64, crc_fast::crc64_nvme(body))
}

fn head_of(meta: &SnapshotMeta, body_bytes: u64, body_crc: u64) -> Result<Vec<u8>, CodecError> {
    let header = encode(&Header { meta: NamedMeta::new(meta, body_crc), body_bytes, body_crc }, HEADER_BYTES_MAX)?;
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
    Ok((header.meta.into_meta(), body_at))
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
    use crate::image::layout::{decode_image, encode_image};
    use highwater_ids::RaftIndex;

    fn meta(index: u64) -> SnapshotMeta {
        let leader = LeaderId { term: 1, node_id: RaftNodeId::from(1) };
        SnapshotMeta { last_log_id: Some(LogId::new(leader, index)), ..SnapshotMeta::default() }
    }

    #[test]
    fn the_newest_snapshot_is_kept_over_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (store, kept) = SnapshotStore::open(folder.path().into(), Reserve::none(folder.path())).unwrap();
        assert!(kept.is_none());
        let image = Image { index: RaftIndex(7), ..Image::default() };
        store.save(&meta(7), &image).unwrap();
        let older = Image { index: RaftIndex(3), ..Image::default() };
        store.save(&meta(3), &older).unwrap();

        let (_, kept) = SnapshotStore::open(folder.path().into(), Reserve::none(folder.path())).unwrap();
        assert_eq!(kept, Some((meta(7), image)));
    }

    #[test]
    fn any_damage_is_seen() {
        let folder = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(folder.path().into(), Reserve::none(folder.path())).unwrap();
        store.save(&meta(7), &Image::default()).unwrap();
        let whole = folder::read(&folder.path().join(FILE), 1 << 20).unwrap().unwrap();
        assert!(check(&whole).is_ok());
        let is_refused = || check_file(File::open(&folder.path().join(FILE)).unwrap()).is_err();
        for at in 0..whole.len() {
            let mut bad = whole.clone();
            bad[at] ^= 0x40;
            folder::replace(folder.path(), FILE, &[&bad]).unwrap();
            assert!(is_refused(), "a flipped bit in byte {at} went unseen");
            folder::replace(folder.path(), FILE, &[&whole[..at]]).unwrap();
            assert!(is_refused(), "the file cut at {at} passed");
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

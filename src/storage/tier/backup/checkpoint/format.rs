//! The bytes of a checkpoint. Numbers are big-endian.
//!
//! ```text
//! "HWCP" │ version u8 │ owner 16 │ writer 16 │ Raft index u64 │ time i64 │ CRC-32C of the body │ CRC-32C of all before │ body
//!
//! body: a skippable zstd frame with the supplement │ a zstd frame with the contents and the secrets
//! ```

use super::contents::Contents;
use super::error::CheckpointError;
use super::secrets::SealedSecrets;
use super::supplement::Supplement;
use bytes::{Buf, BufMut, Bytes};
use crc_fast::crc32_iscsi;
use highwater_ids::{ClusterId, RaftIndex};
use highwater_metadata::access::acl::{Acl, ResourceType};
use highwater_metadata::raft::types::{SNAPSHOT_BYTES_MAX, decode, encode};
use serde::Serialize;
use std::io::{self, BufReader, BufWriter, Read};
use uuid::Uuid;

const MAGIC: &[u8; 4] = b"HWCP";
const VERSION: u8 = 1;
pub(super) const HEADER_BYTES: usize = 61;
pub(super) const BYTES_MAX: usize = SNAPSHOT_BYTES_MAX;
const ZSTD_LEVEL: i32 = 3;
/// Begins a frame that zstd decoders skip (RFC 8878, section 3.1.2). Its length follows, as a little-endian `u32`.
const SKIPPABLE_FRAME: [u8; 4] = [0x50, 0x2A, 0x4D, 0x18];

/// Tells who owns the bucket, without the need to download the body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    pub owner: ClusterId,
    /// The random id of one controller's term, or of a restore.
    pub writer: Uuid,
    /// The index of the owner's image; zero in the checkpoint with which a restore claims the bucket.
    pub index: RaftIndex,
    /// When the contents were read.
    pub time_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Checkpoint {
    pub header: Header,
    pub contents: Contents,
    /// `None` if the cluster has no secrets, or no key.
    pub secrets: Option<SealedSecrets>,
    pub supplement: Supplement,
}

/// A supplement as the bucket has it.
#[derive(Serialize)]
struct StoredSupplement<'a> {
    #[serde(flatten)]
    supplement: &'a Supplement,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    role_acls: &'a [&'a Acl],
}

impl Checkpoint {
    pub fn encode(&self) -> Result<Vec<Bytes>, CheckpointError> {
        let Contents { cluster, topics, configs, acls, quotas, links, user_count, offsets } = &self.contents;
        let (roles, acls): (Vec<_>, Vec<_>) =
            acls.iter().partition(|acl| acl.pattern.resource_type == ResourceType::Role);
        // The tuple has the bytes of the struct.
        let contents = (cluster, topics, configs, acls, quotas, links, user_count, offsets);
        let plain = encode(&(contents, &self.secrets), BYTES_MAX).map_err(CheckpointError::encoding)?;
        let mut body = encode_supplement(&StoredSupplement { supplement: &self.supplement, role_acls: &roles })?;
        body.extend(zstd::bulk::compress(&plain, ZSTD_LEVEL).map_err(CheckpointError::encoding)?);
        let mut head = [&MAGIC[..], &[VERSION]].concat();
        head.put_u128(self.header.owner.0.as_u128());
        head.put_u128(self.header.writer.as_u128());
        head.put_u64(self.header.index.0);
        head.put_i64(self.header.time_ms);
        head.put_u32(crc32_iscsi(&body));
        head.put_u32(crc32_iscsi(&head));
        Ok(vec![head.into(), body.into()])
    }

    pub fn decode(bytes: &[u8]) -> Result<Checkpoint, CheckpointError> {
        let (header, body_crc) = decode_header(bytes)?;
        let body = bytes.get(HEADER_BYTES..).unwrap_or_default();
        if crc32_iscsi(body) != body_crc {
            return Err(CheckpointError::damaged("its checksum does not match"));
        }
        // The decoder skips the supplement's frame, if there is one.
        let mut plain = Vec::new();
        decompress(body)?.read_to_end(&mut plain).map_err(CheckpointError::damaged)?;
        let (mut contents, secrets): (Contents, _) = decode(&plain, BYTES_MAX).map_err(CheckpointError::damaged)?;
        // Release 0.4 wrote no supplement. The default says that each of its facts is unknown.
        let mut supplement =
            body.strip_prefix(&SKIPPABLE_FRAME).map(decode_supplement).transpose()?.unwrap_or_default();
        contents.acls.append(&mut supplement.role_acls);
        Ok(Checkpoint { header, contents, secrets, supplement })
    }
}

fn decompress(frames: &[u8]) -> Result<impl Read, CheckpointError> {
    Ok(zstd::Decoder::with_buffer(frames).map_err(CheckpointError::damaged)?.take(BYTES_MAX as u64 + 1))
}

fn encode_supplement(supplement: &StoredSupplement<'_>) -> Result<Vec<u8>, CheckpointError> {
    // The JSON is ten times as large as the offsets, so it is never in memory as a whole.
    let mut writer = BufWriter::new(zstd::Encoder::new(Vec::new(), ZSTD_LEVEL).map_err(CheckpointError::encoding)?);
    serde_json::to_writer(&mut writer, supplement).map_err(CheckpointError::encoding)?;
    let packed = writer.into_inner().map_err(CheckpointError::encoding)?.finish().map_err(CheckpointError::encoding)?;
    if io::copy(&mut decompress(&packed)?, &mut io::sink()).map_err(CheckpointError::encoding)? > BYTES_MAX as u64 {
        return Err(CheckpointError::encoding("its supplement is too large"));
    }
    let length = u32::try_from(packed.len()).map_err(CheckpointError::encoding)?;
    Ok([&SKIPPABLE_FRAME[..], &length.to_le_bytes(), &packed].concat())
}

/// `frame` begins behind the magic number.
fn decode_supplement(frame: &[u8]) -> Result<Supplement, CheckpointError> {
    let packed = frame.split_first_chunk().and_then(|(length, rest)| rest.get(..u32::from_le_bytes(*length) as usize));
    let json = decompress(packed.ok_or_else(|| CheckpointError::damaged("its supplement is cut off"))?)?;
    serde_json::from_reader(BufReader::new(json)).map_err(CheckpointError::damaged)
}

/// Returns the header and the checksum of the body.
pub(super) fn decode_header(bytes: &[u8]) -> Result<(Header, u32), CheckpointError> {
    let head = bytes.get(..HEADER_BYTES).ok_or_else(|| CheckpointError::damaged("it is cut off"))?;
    let (covered, mut crc) = head.split_at(HEADER_BYTES - 4);
    let Some(mut fields) = covered.strip_prefix(MAGIC).filter(|_| crc32_iscsi(covered) == crc.get_u32()) else {
        return Err(CheckpointError::damaged("the checksum of its header does not match"));
    };
    let version = fields.get_u8();
    if version != VERSION {
        return Err(CheckpointError::NewerFormat(version));
    }
    let (owner, writer) = (ClusterId(Uuid::from_u128(fields.get_u128())), Uuid::from_u128(fields.get_u128()));
    let header = Header { owner, writer, index: RaftIndex(fields.get_u64()), time_ms: fields.get_i64() };
    Ok((header, fields.get_u32()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::checkpoint::contents::Secrets;
    use highwater_config::secret::Secret;
    use highwater_metadata::command::ConfigResource;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_checkpoint_returns_whole_or_not_at_all(links: Vec<String>, time_ms: i64, place: prop::sample::Index) {
            let header = Header { time_ms, writer: Uuid::max(), ..Header::default() };
            let supplement = Supplement { new_groups: links.clone(), ..Supplement::default() };
            let contents = Contents { links, ..Contents::default() };
            let checkpoint = Checkpoint { header, contents, secrets: None, supplement };
            let mut bytes = checkpoint.encode().unwrap().concat();
            prop_assert_eq!(Checkpoint::decode(&bytes), Ok(checkpoint));
            let place = place.index(bytes.len());
            prop_assert!(matches!(Checkpoint::decode(&bytes[..place]), Err(CheckpointError::Damaged(_))));
            bytes[place] ^= 1;
            prop_assert!(matches!(Checkpoint::decode(&bytes), Err(CheckpointError::Damaged(_))));
        }
    }

    /// Never write the sample again: add one for a new format beside it.
    #[test]
    fn a_checkpoint_of_the_first_release_keeps_opening() {
        let Checkpoint { contents, secrets, .. } = Checkpoint::decode(include_bytes!("sample")).unwrap();
        assert_eq!(contents.tiered_partitions().map(|(_, entry)| entry.end().0).sum::<i64>(), 20_000);
        assert_eq!((contents.topics.len(), contents.acls.len(), contents.quotas.len()), (2, 1, 1));
        assert_eq!(contents.offsets.values().next().unwrap()[0].group, "billing");
        assert_eq!(secrets.unwrap().open(&Secret("the key of highwater dev".into())).unwrap().users[0].0, "alice");
    }

    #[test]
    fn roles_stand_where_an_older_release_does_not_look() {
        let mut checkpoint = Checkpoint::decode(include_bytes!("sample")).unwrap();
        let (older, mut role) = (checkpoint.contents.clone(), checkpoint.contents.acls[0].clone());
        role.pattern.resource_type = ResourceType::Role;
        checkpoint.contents.acls.push(role);
        let bytes = checkpoint.encode().unwrap().concat();
        let plain = zstd::decode_all(&bytes[HEADER_BYTES..]).unwrap();
        assert_eq!(decode::<(Contents, Option<SealedSecrets>)>(&plain, BYTES_MAX).unwrap().0, older);
        assert_eq!(Checkpoint::decode(&bytes), Ok(checkpoint));
    }

    #[test]
    fn only_the_key_opens_the_secrets() {
        let configs = [(ConfigResource::BrokerDefault, [("password".to_string(), "swordfish".to_string())].into())];
        let (secrets, key) = (Secrets { configs: configs.into(), ..Secrets::default() }, Secret("k".repeat(16)));
        let sealed = SealedSecrets::seal(&secrets, &key).unwrap();
        assert!(!String::from_utf8_lossy(&encode(&sealed, 1_000).unwrap()).contains("swordfish"));
        assert!(sealed.open(&key) == Ok(secrets));
        assert!(sealed.open(&Secret("x".repeat(16))) == Err(CheckpointError::WrongKey));
    }
}

//! The objects `schemas/<number of a checkpoint, 20 digits>-<random id>`, which hold the schema registry. Checkpoints
//! are written every minute, and schemas seldom change, so many checkpoints name one object.
//!
//! ```text
//! "HWSC" │ version u8 │ CRC-32C of the body, big-endian │ body: the registry's section of the image
//! ```

use super::error::CheckpointError;
use crate::bucket::handle::Bucket;
use crc_fast::crc32_iscsi;
use highwater_metadata::raft::types::SNAPSHOT_BYTES_MAX;
use highwater_metadata::schemas::state::Schemas;
use highwater_platform::bucket::{RequestError, RequestErrorKind};
use highwater_platform::{random, threads};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

pub const DIRECTORY: &str = "schemas";
const MAGIC: &[u8; 4] = b"HWSC";
const VERSION: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemasObject {
    /// The first checkpoint that may name it.
    pub checkpoint: u64,
    id: Uuid,
}

impl SchemasObject {
    pub fn name(self) -> String {
        format!("{DIRECTORY}/{:020}-{}", self.checkpoint, self.id)
    }

    pub async fn write(
        bucket: &Bucket,
        checkpoint: u64,
        schemas: Arc<Schemas>,
    ) -> Result<SchemasObject, CheckpointError> {
        let object = SchemasObject { checkpoint, id: random::uuid() };
        let bytes = threads::spawn_blocking(move || encode(&schemas)).await.map_err(CheckpointError::encoding)?;
        bucket.client().put(&object.name(), vec![bytes.into()]).await?;
        Ok(object)
    }

    /// A missing object counts as damaged.
    pub async fn read(self, bucket: &Bucket) -> Result<Schemas, CheckpointError> {
        match bucket.client().get(&self.name(), SNAPSHOT_BYTES_MAX as u64).await {
            Ok(bytes) => threads::spawn_blocking(move || decode(&bytes)).await.map_err(CheckpointError::encoding)?,
            Err(error) if matches!(error.kind, RequestErrorKind::NotFound | RequestErrorKind::WrongSize) => {
                Err(CheckpointError::damaged("its schemas are missing"))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Deletes the objects that are not `needed`, unless a checkpoint after `newest` may come to name them.
pub(crate) async fn delete_others(
    bucket: &Bucket,
    needed: &BTreeSet<SchemasObject>,
    newest: u64,
) -> Result<(), RequestError> {
    let listed = bucket.client().list(DIRECTORY, None).await?.into_iter().filter_map(|listed| {
        let (checkpoint, id) = listed.name.strip_prefix(DIRECTORY)?.strip_prefix('/')?.split_once('-')?;
        Some(SchemasObject { checkpoint: checkpoint.parse().ok()?, id: id.parse().ok()? })
    });
    let garbage = Vec::from_iter(
        listed.filter(|object| object.checkpoint <= newest && !needed.contains(object)).map(SchemasObject::name),
    );
    if garbage.is_empty() { Ok(()) } else { bucket.delete(garbage).await }
}

pub fn encode(schemas: &Schemas) -> Vec<u8> {
    let body = schemas.encode();
    [&MAGIC[..], &[VERSION], &crc32_iscsi(&body).to_be_bytes(), &body].concat()
}

pub fn decode(bytes: &[u8]) -> Result<Schemas, CheckpointError> {
    match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk::<5>) {
        Some(([VERSION, crc @ ..], body)) if crc32_iscsi(body) == u32::from_be_bytes(*crc) => {
            Schemas::decode(body).map_err(CheckpointError::damaged)
        }
        Some(([version, crc @ ..], body)) if crc32_iscsi(body) == u32::from_be_bytes(*crc) => {
            Err(CheckpointError::NewerFormat(*version))
        }
        _ => Err(CheckpointError::damaged("the checksum of its schemas does not match")),
    }
}

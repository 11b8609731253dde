//! Carries a schema that is too large for one command: its body comes in parts, and a last command adds the version.
//!
//! The state holds one upload. If two run at once, one is refused as stale and repeated.

use super::state::Schemas;
use crate::raft::types::COMMAND_BYTES_MAX;
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::{BodyPart, SchemaEdit};
use prost::Message;
use std::sync::Arc;

/// The largest `StoredSchema` in one command. It leaves space for the subject and the revisions.
pub const WHOLE_BYTES_MAX: usize = COMMAND_BYTES_MAX - 64 - (8 << 10);
/// Release 0.5 unpacks no larger body.
pub const OLD_BODY_BYTES_MAX: usize = 2 << 20;

/// Takes the body out of an edit that is too large, and returns the edits that must come before it.
pub fn take_parts(edit: &mut SchemaEdit) -> Vec<SchemaEdit> {
    let Some(Kind::Put(put)) = &mut edit.kind else { return Vec::new() };
    let Some(schema) = put.schema.as_mut().filter(|schema| schema.encoded_len() > WHOLE_BYTES_MAX) else {
        return Vec::new();
    };
    let body = std::mem::take(&mut schema.body);
    let checksum = *put.upload_checksum.insert(checksum(&body));
    let parts = body.chunks(WHOLE_BYTES_MAX).zip((0..).step_by(WHOLE_BYTES_MAX));
    parts.map(|(bytes, offset)| Kind::Part(BodyPart { checksum, offset, bytes: bytes.to_vec() }).into()).collect()
}

/// Tells whether release 0.5 could not apply the edit, or could not read its schema.
pub(crate) fn is_large(edit: &SchemaEdit) -> bool {
    match &edit.kind {
        Some(Kind::Put(put)) => {
            put.upload_checksum.is_some() || put.schema.iter().any(|it| it.body_bytes as usize > OLD_BODY_BYTES_MAX)
        }
        kind => matches!(kind, Some(Kind::Part(_))),
    }
}

impl Schemas {
    /// Returns false if another upload has replaced the earlier parts. A part may come twice.
    pub(super) fn add_part(&mut self, part: &BodyPart) -> bool {
        let own = self.upload.as_deref().filter(|upload| upload.checksum == part.checksum);
        let earlier = own.map_or(&[][..], |upload| &upload.bytes);
        let order = part.offset.cmp(&(earlier.len() as u64));
        if order.is_eq() {
            let bytes = [earlier, &part.bytes].concat();
            self.set_upload(Some(BodyPart { checksum: part.checksum, offset: 0, bytes }));
        }
        order.is_le()
    }

    /// Returns the body, if it is complete.
    pub(super) fn uploaded(&self, wanted: u64) -> Option<Vec<u8>> {
        self.upload.as_ref().filter(|upload| checksum(&upload.bytes) == wanted).map(|upload| upload.bytes.clone())
    }

    pub(super) fn set_upload(&mut self, upload: Option<BodyPart>) {
        self.bytes -= self.upload.as_ref().map_or(0, |old| old.bytes.len() as u64);
        self.bytes += upload.as_ref().map_or(0, |new| new.bytes.len() as u64);
        self.upload = upload.map(Arc::new);
    }
}

fn checksum(body: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, body)
}

//! The bytes of the registry's state.

use super::names::context_of;
use super::state::{ID_BYTES, Schemas, Subject, as_guid, settings_bytes};
use crate::encoding::CodecError;
use highwater_proto::metadata::{self as stored, StoredContext, StoredSchema, StoredSubject};
use prost::Message;
use std::mem::take;
use std::sync::Arc;

impl Schemas {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encoded_pieces().for_each(|piece| bytes.extend(piece));
        bytes
    }

    /// Returns the bytes of [`Schemas::encode`], one schema at a time. The fields stand in the order of their numbers.
    pub(crate) fn encoded_pieces(&self) -> impl Iterator<Item = Vec<u8>> {
        let (mut head, mut tail) = (self.outline(), stored::Schemas::default());
        (tail.contexts, tail.subjects) = (take(&mut head.contexts), take(&mut head.subjects));
        (tail.settings, tail.upload) = (take(&mut head.settings), head.upload.take());
        let alone = |schema: &Arc<StoredSchema>| stored::Schemas {
            schemas: vec![StoredSchema::clone(schema)],
            ..Default::default()
        };
        [head].into_iter().chain(self.schemas.values().map(alone)).chain([tail]).map(|piece| piece.encode_to_vec())
    }

    /// Returns the bytes that the image's hash covers. The GUIDs stand in for the texts.
    pub(crate) fn encode_outline(&self) -> Vec<u8> {
        self.outline().encode_to_vec()
    }

    pub fn decode(bytes: &[u8]) -> Result<Schemas, CodecError> {
        let malformed = |why: &dyn ToString| CodecError::Malformed(format!("the schemas: {}", why.to_string()));
        let stored = stored::Schemas::decode(bytes).map_err(|error| malformed(&error))?;
        let mut state = Schemas::default();
        (state.revision, state.settings_revision) = (stored.revision, stored.settings_revision);
        state.next_id_min = stored.next_id_min;
        state.set_upload(stored.upload);
        stored.schemas.into_iter().for_each(|schema| state.add_schema(schema));
        for StoredContext { name, ids, guids } in stored.contexts {
            state.bytes += ID_BYTES * ids.len() as u64;
            state.ids.insert(name, ids.into_iter().zip(guids.chunks(16).map(as_guid)).collect());
        }
        for StoredSubject { name, revision, versions } in stored.subjects {
            let name = Arc::<str>::from(name);
            for version in &versions {
                let guid = state.guid_of(context_of(&name), version.id).filter(|guid| state.schemas.contains_key(guid));
                state.index_version(&name, version, guid.ok_or_else(|| malformed(&"a version has no schema"))?);
            }
            let versions = versions.into_iter().map(|version| (version.version, version)).collect();
            state.subjects.insert(name, Subject { revision, versions });
        }
        state.bytes += stored.settings.iter().map(|(scope, settings)| settings_bytes(scope, settings)).sum::<u64>();
        state.settings = stored.settings.into_iter().collect();
        Ok(state)
    }

    fn outline(&self) -> stored::Schemas {
        let contexts = self.ids.iter().map(|(name, ids)| StoredContext {
            name: name.clone(),
            ids: ids.keys().copied().collect(),
            guids: ids.values().flat_map(|guid| guid.into_bytes()).collect(),
        });
        let subjects = self.subjects.iter().map(|(name, Subject { revision, versions })| StoredSubject {
            name: name.to_string(),
            revision: *revision,
            versions: versions.values().copied().collect(),
        });
        stored::Schemas {
            revision: self.revision,
            settings_revision: self.settings_revision,
            next_id_min: self.next_id_min,
            schemas: Vec::new(),
            contexts: contexts.collect(),
            subjects: subjects.collect(),
            settings: self.settings.clone().into_iter().collect(),
            upload: self.upload.as_deref().cloned(),
        }
    }
}

//! Applies the changes of the registry. A node tries a change on its own image first, to learn why it would be refused.

use super::names::context_of;
use super::state::{ID_BYTES, Schemas, as_guid, settings_bytes};
use super::upload::take_parts;
use crate::raft::types::COMMAND_BYTES_MAX;
use highwater_platform::bugs::{self, Bug};
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::*;
use std::sync::Arc;
use uuid::Uuid;

/// The encoded size of a change, with space for the command around it.
pub const CHANGE_BYTES_MAX: usize = COMMAND_BYTES_MAX - 64;
/// The edits of one change, so that applying it is quick.
const EDITS_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditRefusal {
    #[error("the registry has changed meanwhile")]
    Stale,
    #[error("the id {0} names another schema here, or did so before that was deleted")]
    IdTaken(i32),
    #[error("version {version} of subject '{subject}' exists here with the id {id}")]
    VersionTaken { subject: String, version: i32, id: i32 },
    #[error("another schema has the same GUID, {0}; make any change to this one, such as to its documentation")]
    GuidTaken(Uuid),
    #[error("version {version} of subject '{subject}' is referenced by version {} of '{}'; delete that first",
        .by.1, .by.0)]
    Referenced { subject: String, version: i32, by: (Arc<str>, i32) },
    #[error("the context has used up its ids")]
    NoIdLeft,
    #[error("the change is malformed")]
    Malformed,
}

impl Schemas {
    /// Changes nothing if it fails.
    pub fn apply(&mut self, change: &SchemasChange) -> Result<(), EditRefusal> {
        let is_current = change.revision.is_none_or(|seen| seen == self.revision)
            && change.settings_revision.is_none_or(|seen| seen == self.settings_revision)
            && change.subject_revisions.iter().all(|(subject, seen)| *seen == self.subject_revision(subject));
        if !is_current {
            return Err(EditRefusal::Stale);
        }
        let mut next = Schemas::clone(self);
        next.revision += 1;
        change.edits.iter().try_for_each(|edit| next.edit(edit))?;
        *self = next;
        Ok(())
    }

    /// Makes one edit within the present revision. A failed `put` changes nothing.
    pub fn edit(&mut self, edit: &SchemaEdit) -> Result<(), EditRefusal> {
        match edit.kind.as_ref().ok_or(EditRefusal::Malformed)? {
            Kind::Put(put) => self.put(put)?,
            Kind::Delete(deletion) => self.delete(deletion)?,
            Kind::Settings(settings) => self.set(settings),
            Kind::Retire(RetireId { context, id, guid }) => self.bind_id(context, *id, as_guid(guid))?,
            Kind::NextIdMin(id) => self.next_id_min = self.next_id_min.max(*id),
            Kind::Part(part) => self.add_part(part).then_some(()).ok_or(EditRefusal::Stale)?,
        }
        Ok(())
    }

    /// Returns the edits that rebuild this state in another cluster. They may be repeated.
    pub fn as_edits(&self) -> Vec<SchemaEdit> {
        let mut edits = vec![Kind::NextIdMin(self.next_id_min)];
        for (context, ids) in &self.ids {
            let retire = |(id, guid): (&i32, &Uuid)| RetireId {
                context: context.clone(),
                id: *id,
                guid: guid.as_bytes().into(),
            };
            edits.extend(ids.iter().map(retire).map(Kind::Retire));
        }
        for (name, subject) in &self.subjects {
            edits.extend(subject.versions.values().map(|version| {
                let schema = self.guid_of(context_of(name), version.id).and_then(|guid| self.schemas.get(&guid));
                let (version, schema) =
                    (StoredVersion { is_mirrored: false, ..*version }, schema.map(|it| StoredSchema::clone(it)));
                Kind::Put(PutVersion {
                    subject: name.to_string(),
                    version: Some(version),
                    schema,
                    ..PutVersion::default()
                })
            }));
        }
        edits.extend(self.settings.iter().map(|(scope, SchemaSettings { config, mode })| {
            Kind::Settings(SetSchemaSettings {
                scope: scope.clone(),
                config: Some(config.clone()),
                mode: Some(mode.clone()),
            })
        }));
        edits.into_iter().map(SchemaEdit::from).collect()
    }

    fn put(&mut self, put: &PutVersion) -> Result<(), EditRefusal> {
        let (Some(mut version), Some(schema)) = (put.version, &put.schema) else { return Err(EditRefusal::Malformed) };
        let (subject, context, guid) =
            (Arc::<str>::from(&*put.subject), context_of(&put.subject), as_guid(&schema.guid));
        if self.schemas.get(&guid).is_some_and(|known| known.fingerprint != schema.fingerprint) {
            return Err(EditRefusal::GuidTaken(guid));
        }
        let uploaded = put.upload_checksum.map(|sum| self.uploaded(sum).ok_or(EditRefusal::Stale)).transpose()?;
        if put.picks_id {
            let shared =
                self.uses(guid, context).find(|((other, _), _)| context_of(other) == context).map(|(_, id)| id);
            version.id = shared.or(self.next_id(context)).ok_or(EditRefusal::NoIdLeft)?;
        }
        let present = self.version(&subject, version.version).copied();
        if let Some(StoredVersion { id, version, .. }) =
            present.filter(|it| it.id != version.id && !(it.is_mirrored && version.is_mirrored))
        {
            return Err(EditRefusal::VersionTaken { subject: put.subject.clone(), version, id });
        }
        self.bind_id(context, version.id, guid)?;
        if let Some(present) = present {
            self.remove(&subject, &present);
        }
        if uploaded.is_some() {
            self.set_upload(None);
        }
        if !self.schemas.contains_key(&guid) {
            self.add_schema(StoredSchema { body: uploaded.unwrap_or_else(|| schema.body.clone()), ..schema.clone() });
        }
        let subject = self.subjects.get_key_value(&subject).map_or(subject.clone(), |(shared, _)| shared.clone());
        self.index_version(&subject, &version, guid);
        let stored = self.subjects.entry(subject).or_default();
        stored.revision = self.revision;
        stored.versions.insert(version.version, version);
        Ok(())
    }

    fn bind_id(&mut self, context: &str, id: i32, guid: Uuid) -> Result<(), EditRefusal> {
        match self.guid_of(context, id) {
            Some(known) if known != guid => return Err(EditRefusal::IdTaken(id)),
            Some(_) => return Ok(()),
            None => self.bytes += ID_BYTES,
        }
        self.ids.entry(context.to_string()).or_default().insert(id, guid);
        Ok(())
    }

    /// A version stays while another one needs it. A marked version needs its references only for its old records.
    fn delete(&mut self, deletion: &DeleteVersions) -> Result<(), EditRefusal> {
        let (name, subject) = self.subjects.get_key_value(&*deletion.subject).ok_or(EditRefusal::Stale)?;
        let range = deletion.version.map_or(i32::MIN..=i32::MAX, |only| only..=only);
        let (name, versions) = (name.clone(), Vec::from_iter(subject.versions.range(range.clone()).map(|(_, it)| *it)));
        for version in versions {
            let stays = |(other, number): &&(Arc<str>, i32)| {
                let is_marked = self.version(other, *number).is_some_and(|referrer| referrer.is_deleted);
                !(*other == name && range.contains(number)) && (deletion.is_permanent || !is_marked)
            };
            if let Some(by) = self.referrers(&name, version.version).find(stays).cloned() {
                return Err(EditRefusal::Referenced { subject: name.to_string(), version: version.version, by });
            }
            if deletion.is_permanent {
                self.remove(&name, &version);
                // People delete to gain space, and an interrupted upload would keep some.
                self.set_upload(None);
            } else if let Some(subject) = self.subjects.get_mut(&name) {
                subject.revision = self.revision;
                subject.versions.insert(version.version, StoredVersion { is_deleted: true, ..version });
            }
        }
        Ok(())
    }

    fn remove(&mut self, name: &Arc<str>, version: &StoredVersion) {
        let guid = self.guid_of(context_of(name), version.id).unwrap_or_default();
        self.unindex_version(name, version, guid);
        if bugs::is(Bug::ReuseSchemaIds) && !self.schemas.contains_key(&guid) {
            self.ids.entry(context_of(name).to_string()).or_default().remove(&version.id);
        }
        let Some(subject) = self.subjects.get_mut(name) else { return };
        subject.revision = self.revision;
        subject.versions.remove(&version.version);
        if subject.versions.is_empty() {
            self.subjects.remove(name);
        }
    }

    fn set(&mut self, SetSchemaSettings { scope, config, mode }: &SetSchemaSettings) {
        let old = self.settings.remove(scope);
        self.bytes -= old.as_ref().map_or(0, |old| settings_bytes(scope, old));
        let old = old.unwrap_or_default();
        let new =
            SchemaSettings { config: config.clone().unwrap_or(old.config), mode: mode.clone().unwrap_or(old.mode) };
        if new != SchemaSettings::default() {
            self.bytes += settings_bytes(scope, &new);
            self.settings.insert(scope.clone(), new);
        }
        self.settings_revision = self.revision;
    }
}

/// Packs edits into changes that each fit one command.
pub fn in_changes(edits: Vec<SchemaEdit>) -> Vec<SchemasChange> {
    let (mut changes, mut bytes) = (Vec::<SchemasChange>::new(), 0);
    for edit in edits.into_iter().flat_map(|mut edit| take_parts(&mut edit).into_iter().chain([edit])) {
        let size = prost::encoding::message::encoded_len(4, &edit);
        bytes += size;
        match changes.last_mut().filter(|last| bytes <= CHANGE_BYTES_MAX && last.edits.len() < EDITS_MAX) {
            Some(last) => last.edits.push(edit),
            None => {
                changes.push(SchemasChange { edits: vec![edit], ..SchemasChange::default() });
                bytes = size;
            }
        }
    }
    changes
}

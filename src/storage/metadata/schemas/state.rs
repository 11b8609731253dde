//! The registry's state, and its lookups.

use super::names::{context_of, qualified};
use highwater_proto::metadata::{BodyPart, SchemaSettings, StoredSchema, StoredVersion};
use imbl::{OrdMap, OrdSet};
use prost::Message;
use std::sync::Arc;
use uuid::Uuid;

/// Clients may have cached ids that a checkpoint or a survivor has missed, so new ids begin this far above the known
/// ones.
pub const ID_DISTANCE: i32 = 100_000;
const ID_SPREAD: i64 = 1_000_000;

/// Returns the first id after a return to an older state, in which `next` was free. The time picks the distance,
/// because the same state may have been left by a jump before, as when one backup is restored twice. If ten ids
/// followed that jump, the next ten meet them with a chance of about 1 in 50,000.
pub fn id_after_loss(next: i32, now_ms: i64) -> i32 {
    next.saturating_add(ID_DISTANCE).saturating_add(now_ms.rem_euclid(ID_SPREAD) as i32)
}

/// The bytes that count for an id, and for a version besides its subject's name.
pub(super) const ID_BYTES: u64 = 24;
const VERSION_BYTES: u64 = 24;

/// A subject with a version.
pub type Place = (Arc<str>, i32);

/// Invariant: an id in `ids` keeps its GUID for ever. `schemas` holds exactly the GUIDs that some version has.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schemas {
    /// Counts the changes. Zero until the first one.
    pub revision: u64,
    pub settings_revision: u64,
    pub next_id_min: i32,
    pub schemas: OrdMap<Uuid, Arc<StoredSchema>>,
    /// By context. The ids of deleted schemas stay.
    pub ids: OrdMap<String, OrdMap<i32, Uuid>>,
    pub subjects: OrdMap<Arc<str>, Subject>,
    pub settings: OrdMap<String, SchemaSettings>,
    pub(super) upload: Option<Arc<BodyPart>>,
    /// The stored size of all of the above, roughly. This and the following fields are derived.
    pub bytes: u64,
    /// The id of each version, by its GUID.
    uses: OrdMap<(Uuid, Place), i32>,
    /// Each alias with a GUID that has it.
    aliases: OrdSet<(Uuid, Uuid)>,
    /// Each referenced version with a version that refers to it.
    referrers: OrdSet<(Place, Place)>,
}

/// Invariant: it has a version.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Subject {
    pub revision: u64,
    pub versions: OrdMap<i32, StoredVersion>,
}

impl Subject {
    pub fn latest(&self, with_deleted: bool) -> Option<&StoredVersion> {
        self.versions.values().rev().find(|version| with_deleted || !version.is_deleted)
    }
}

impl Schemas {
    /// Tells whether there is nothing that a backup would have to keep.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty() && self.settings.is_empty()
    }

    pub fn version_count(&self) -> usize {
        self.uses.len()
    }

    pub fn version(&self, subject: &str, version: i32) -> Option<&StoredVersion> {
        self.subjects.get(subject)?.versions.get(&version)
    }

    pub fn subject_revision(&self, subject: &str) -> u64 {
        self.subjects.get(subject).map_or(0, |subject| subject.revision)
    }

    pub fn guid_of(&self, context: &str, id: i32) -> Option<Uuid> {
        self.ids.get(context)?.get(&id).copied()
    }

    /// Returns an id above all that any context has given out.
    pub fn id_above_all(&self) -> i32 {
        self.ids.keys().filter_map(|context| self.next_id(context)).max().unwrap_or(1).max(self.next_id_min)
    }

    /// Returns the versions that have a GUID, each with its id. Their subjects begin with `prefix`, and are sorted.
    pub fn uses<'a>(&'a self, guid: Uuid, prefix: &'a str) -> impl Iterator<Item = (&'a Place, i32)> {
        let uses = self.uses.range((guid, (Arc::from(prefix), i32::MIN))..);
        uses.take_while(move |((own, (subject, _)), _)| *own == guid && subject.starts_with(prefix))
            .map(|((_, place), id)| (place, *id))
    }

    /// Returns the GUIDs of the schemas that a lookup of this GUID may mean, itself first.
    pub fn with_aliases(&self, guid: Uuid) -> impl Iterator<Item = Uuid> + '_ {
        [guid].into_iter().chain(self.aliases.range((guid, Uuid::nil())..=(guid, Uuid::max())).map(|(_, own)| *own))
    }

    /// Returns the versions that refer to this one, deleted ones too.
    pub fn referrers(&self, subject: &str, version: i32) -> impl Iterator<Item = &Place> + use<'_> {
        let target = (Arc::<str>::from(subject), version);
        let from = self.referrers.range((target.clone(), (Arc::from(""), i32::MIN))..);
        from.take_while(move |(own, _)| *own == target).map(|(_, referrer)| referrer)
    }

    /// Returns `None` once the context has used up all ids.
    pub(super) fn next_id(&self, context: &str) -> Option<i32> {
        let highest = self.ids.get(context).and_then(OrdMap::get_max).map_or(0, |(id, _)| *id);
        Some(highest.checked_add(1)?.max(self.next_id_min)).filter(|id| *id < i32::MAX)
    }

    /// Enters a new version of a stored schema into the derived fields.
    pub(super) fn index_version(&mut self, subject: &Arc<str>, version: &StoredVersion, guid: Uuid) {
        let place = (subject.clone(), version.version);
        for target in self.targets(subject, guid) {
            self.referrers.insert((target, place.clone()));
        }
        self.uses.insert((guid, place), version.id);
        self.bytes += self.version_bytes(subject, guid);
    }

    /// The reverse of [`Schemas::index_version`]. Drops the schema with its last version.
    pub(super) fn unindex_version(&mut self, subject: &Arc<str>, version: &StoredVersion, guid: Uuid) {
        let place = (subject.clone(), version.version);
        for target in self.targets(subject, guid) {
            self.referrers.remove(&(target, place.clone()));
        }
        self.uses.remove(&(guid, place));
        self.bytes -= self.version_bytes(subject, guid);
        if self.uses(guid, "").next().is_none()
            && let Some(schema) = self.schemas.remove(&guid)
        {
            for alias in &schema.aliases {
                self.aliases.remove(&(as_guid(alias), guid));
            }
            self.bytes -= schema.encoded_len() as u64;
        }
    }

    pub(super) fn add_schema(&mut self, schema: StoredSchema) {
        let guid = as_guid(&schema.guid);
        self.aliases.extend(schema.aliases.iter().map(|alias| (as_guid(alias), guid)));
        self.bytes += schema.encoded_len() as u64;
        self.schemas.insert(guid, Arc::new(schema));
    }

    fn targets(&self, subject: &str, guid: Uuid) -> Vec<Place> {
        let references = self.schemas.get(&guid).into_iter().flat_map(|schema| &schema.references);
        references.map(|link| (qualified(context_of(subject), &link.subject).into(), link.version)).collect()
    }

    /// Each reference of a version has an entry in `referrers`.
    fn version_bytes(&self, subject: &str, guid: Uuid) -> u64 {
        let references = self.schemas.get(&guid).into_iter().flat_map(|schema| &schema.references);
        let names = references.map(|link| link.subject.len()).chain([subject.len()]);
        names.map(|length| length as u64 + VERSION_BYTES).sum()
    }
}

/// Bytes of another length give the nil GUID.
pub(super) fn as_guid(bytes: &[u8]) -> Uuid {
    Uuid::from_slice(bytes).unwrap_or_default()
}

pub(super) fn settings_bytes(scope: &str, settings: &SchemaSettings) -> u64 {
    (scope.len() + settings.encoded_len()) as u64
}

//! Reads the registry in one image.

use super::cache::{Cache, Purpose};
use super::content::{Content, Entry, Reference};
use super::error::{ErrorKind, Outcome, RegistryError};
use super::names::{self, Version, context_of, qualified};
use highwater_metadata::image::Image;
use highwater_metadata::schemas::names::split;
use highwater_metadata::schemas::state::{Place, Schemas, Subject};
use highwater_proto::metadata::{SchemasChange, StoredSchema, StoredVersion};
use highwater_schema::Schema;
use highwater_schema::breaks::Direction;
use highwater_schema::framing::SchemaId;
use highwater_schema::source::Import;
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// Bounds of the schemas that one schema imports, directly or through others.
pub(crate) const IMPORTS_MAX: usize = 1_000;
const IMPORT_DEPTH_MAX: usize = 100;
const IMPORT_BYTES_MAX: usize = 16 << 20;

/// Cheap to clone. Methods that unpack or parse a schema may take milliseconds.
#[derive(Clone)]
pub struct View {
    pub image: Arc<Image>,
    /// Those of the image, unless a plan tries out its edits here.
    pub(crate) schemas: Arc<Schemas>,
    pub(crate) cache: Arc<Cache>,
    /// The node's `highwater.schemas.new.max.bytes`.
    pub(crate) new_bytes_max: usize,
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    pub subject: Arc<str>,
    pub version: i32,
    pub id: i32,
    pub guid: Uuid,
    pub is_deleted: bool,
    pub registered_ms: i64,
    pub(crate) stored: Arc<StoredSchema>,
}

/// The versions that a list shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shown {
    Live,
    All,
    Deleted,
}

impl Shown {
    pub fn has(self, is_deleted: bool) -> bool {
        self == Shown::All || is_deleted == (self == Shown::Deleted)
    }
}

impl Found {
    /// Returns the size of its text, metadata and rules.
    pub fn bytes(&self) -> usize {
        self.stored.body_bytes as usize
    }

    pub fn format_name(&self) -> &str {
        &self.stored.format
    }
}

impl View {
    /// Returns the view that a change would lead to.
    pub fn after(&self, change: &SchemasChange) -> Outcome<View> {
        let mut after = self.clone();
        Arc::make_mut(&mut after.schemas).apply(change)?;
        Ok(after)
    }

    /// Lists the subjects that begin with a prefix. A subject counts as deleted if all its versions are.
    pub fn subjects<'a>(&'a self, prefix: &'a str, shown: Shown) -> impl Iterator<Item = &'a Arc<str>> {
        let first = names::first_with(prefix);
        let candidates =
            self.schemas.subjects.range(Arc::from(first)..).take_while(move |(name, _)| name.starts_with(first));
        let matches = move |(name, subject): &(&Arc<str>, &Subject)| {
            names::has_prefix(name, prefix) && shown.has(subject.latest(false).is_none())
        };
        candidates.filter(matches).map(|(name, _)| name)
    }

    /// Lists the contexts that have subjects or settings, the default one first.
    pub fn contexts(&self) -> BTreeSet<&str> {
        let has_subjects = |context: &&str| self.subjects(context, Shown::All).next().is_some();
        let configured =
            self.schemas.settings.keys().map(|scope| context_of(scope)).filter(|it| *it != names::ALL_CONTEXTS);
        self.schemas.ids.keys().map(String::as_str).filter(has_subjects).chain(configured).chain([""]).collect()
    }

    /// Lists a subject's versions, the oldest first. It may have none.
    pub fn versions(&self, subject: &str, shown: Shown) -> impl DoubleEndedIterator<Item = Found> + use<'_> {
        let subject = self.schemas.subjects.get_key_value(subject).into_iter();
        let all = subject.flat_map(|(name, subject)| subject.versions.values().map(move |version| (name, version)));
        all.filter(move |(_, version)| shown.has(version.is_deleted))
            .filter_map(|(name, version)| self.found(name, version))
    }

    /// Fails unless the subject has a version.
    pub fn check_subject(&self, subject: &str, shown: Shown) -> Outcome<()> {
        let latest = self.schemas.subjects.get(subject).and_then(|subject| subject.latest(shown != Shown::Live));
        latest.map(drop).ok_or_else(|| RegistryError::no_subject(subject))
    }

    /// The latest version is the newest that is not deleted, as long as there is one.
    pub fn version(&self, subject: &str, wanted: Version, shown: Shown) -> Outcome<Found> {
        let found = match wanted {
            Version::Latest => {
                self.versions(subject, Shown::Live).next_back().or_else(|| self.versions(subject, shown).next_back())
            }
            Version::Number(number) => self.at(subject, number).filter(|found| shown.has(found.is_deleted)),
        };
        found.ok_or_else(|| match (self.check_subject(subject, shown), wanted) {
            (Ok(()), Version::Number(number)) => ErrorKind::NoVersion.because(format!("Version {number} not found.")),
            _ => RegistryError::no_subject(subject),
        })
    }

    /// Finds a version that has an id, deleted or not. `scope` is a context or a subject. For a subject of the default
    /// context that lacks the id, the subjects of that name in other contexts come first.
    pub fn by_id(&self, id: SchemaId, scope: &str) -> Outcome<Found> {
        let (context, name) = split(scope);
        let in_subject =
            (!name.is_empty()).then_some(scope).and_then(|subject| self.in_subject(id, subject, Shown::All));
        let in_context = || match id {
            SchemaId::Number(number) => self.uses_of_id(context, number).next(),
            SchemaId::Guid(guid) => self.uses_of_guid(guid).next(),
        };
        in_subject.or_else(in_context).ok_or_else(|| RegistryError::no_schema(id))
    }

    /// Finds the newest version with this id in a subject. A subject without a context is also sought in the others.
    pub(crate) fn in_subject(&self, id: SchemaId, subject: &str, shown: Shown) -> Option<Found> {
        let within = |subject: &str| {
            let (guid, number) = match id {
                SchemaId::Number(number) => (self.schemas.guid_of(context_of(subject), number)?, Some(number)),
                SchemaId::Guid(guid) => (guid, None),
            };
            self.uses_in(guid, subject)
                .filter(|found| shown.has(found.is_deleted) && number.is_none_or(|it| it == found.id))
                .last()
        };
        let mut others = self.schemas.ids.keys().filter(|other| !other.is_empty() && context_of(subject).is_empty());
        within(subject).or_else(|| others.find_map(|context| within(&format!("{context}{subject}"))))
    }

    /// Lists the versions of a context that have an id.
    pub(crate) fn uses_of_id<'a>(&'a self, context: &'a str, id: i32) -> impl Iterator<Item = Found> + 'a {
        let uses = self.schemas.guid_of(context, id).into_iter().flat_map(move |guid| self.schemas.uses(guid, context));
        uses.filter(move |((subject, _), own)| *own == id && context_of(subject) == context)
            .filter_map(|(place, _)| self.at_place(place))
    }

    /// Lists all versions with the id by which `found` was found.
    pub(crate) fn uses_like(&self, id: SchemaId, found: &Found) -> Vec<Found> {
        match id {
            SchemaId::Number(number) => self.uses_of_id(context_of(&found.subject), number).collect(),
            SchemaId::Guid(guid) => self.uses_of_guid(guid).collect(),
        }
    }

    pub(crate) fn uses_of_guid(&self, guid: Uuid) -> impl Iterator<Item = Found> + '_ {
        self.schemas.uses(guid, "").filter_map(|(place, _)| self.at_place(place))
    }

    pub(crate) fn uses_in<'a>(&'a self, guid: Uuid, subject: &'a str) -> impl Iterator<Item = Found> + 'a {
        let own = self.schemas.uses(guid, subject).take_while(move |((other, _), _)| &**other == subject);
        own.filter_map(|(place, _)| self.at_place(place))
    }

    /// Lists the versions that refer to this one, deleted ones too.
    pub fn referrers(&self, found: &Found) -> impl Iterator<Item = Found> + use<'_> {
        self.schemas.referrers(&found.subject, found.version).filter_map(|place| self.at_place(place))
    }

    pub fn content(&self, found: &Found) -> Outcome<Arc<Content>> {
        self.cache.content(&found.stored)
    }

    /// Returns a version as the REST API shows it.
    pub fn entry(&self, found: &Found) -> Outcome<Entry> {
        Ok(Entry {
            subject: Some(found.subject.to_string()),
            version: Some(found.version),
            id: Some(found.id),
            guid: Some(found.guid.to_string()),
            content: Content::clone(&*self.content(found)?),
            registered_ms: Some(found.registered_ms).filter(|ms| *ms > 0),
            deleted: Some(found.is_deleted),
        })
    }

    /// Returns the changes from the first schema to the second that hurt in this direction.
    pub fn breaks(&self, schemas: (&Schema, &Schema), direction: Direction, is_lenient: bool) -> Vec<String> {
        self.cache.breaks(schemas, direction, is_lenient)
    }

    pub fn parsed(&self, found: &Found) -> Outcome<Arc<Schema>> {
        self.parsed_for(found, Purpose::Request)
    }

    pub(crate) fn parsed_for(&self, found: &Found, purpose: Purpose) -> Outcome<Arc<Schema>> {
        let imported = self.imported_by(found)?;
        let key = [found]
            .into_iter()
            .chain(imported.iter().map(|(_, one)| one))
            .flat_map(|one| one.stored.fingerprint.iter().copied());
        self.cache.parsed(&Vec::from_iter(key), purpose, || {
            let content = self.content(found)?;
            Ok(self.cache.parse(content.format, &content.text, &self.imports(&imported)?)?)
        })
    }

    /// Lists all that a version imports, each with the name under which it does. Each follows those that it needs.
    pub fn imported_by(&self, found: &Found) -> Outcome<Vec<(String, Found)>> {
        self.imported(context_of(&found.subject), &Vec::from_iter(found.stored.references.iter().map(Reference::from)))
    }

    pub(crate) fn imported(&self, context: &str, references: &[Reference]) -> Outcome<Vec<(String, Found)>> {
        let mut walk = ImportWalk { view: self, found: Vec::new(), names: BTreeSet::new(), path: Vec::new(), bytes: 0 };
        references.iter().try_for_each(|reference| walk.visit(context, reference))?;
        Ok(walk.found)
    }

    pub fn imports(&self, imported: &[(String, Found)]) -> Outcome<Vec<Import>> {
        imported
            .iter()
            .map(|(name, found)| Ok(Import { name: name.clone(), text: self.content(found)?.text.clone() }))
            .collect()
    }

    pub(crate) fn at(&self, subject: &str, version: i32) -> Option<Found> {
        let (name, subject) = self.schemas.subjects.get_key_value(subject)?;
        self.found(name, subject.versions.get(&version)?)
    }

    fn at_place(&self, (subject, version): &Place) -> Option<Found> {
        self.at(subject, *version)
    }

    fn found(&self, subject: &Arc<str>, stored: &StoredVersion) -> Option<Found> {
        let StoredVersion { version, id, is_deleted, registered_ms, .. } = *stored;
        let guid = self.schemas.guid_of(context_of(subject), id)?;
        let stored = self.schemas.schemas.get(&guid)?.clone();
        Some(Found { subject: subject.clone(), version, id, guid, is_deleted, registered_ms, stored })
    }
}

/// Follows references. Of two with the same name, the first counts.
struct ImportWalk<'a> {
    view: &'a View,
    found: Vec<(String, Found)>,
    names: BTreeSet<String>,
    /// The versions whose references are being followed. Only copies from another registry can form a circle.
    path: Vec<Place>,
    bytes: usize,
}

impl ImportWalk<'_> {
    fn visit(&mut self, context: &str, Reference { name, subject, version }: &Reference) -> Outcome<()> {
        let subject = qualified(context, subject);
        let invalid = |problem: &str| {
            RegistryError::invalid_schema(format!("the reference to version {version} of '{subject:.200}' {problem}"))
        };
        let found =
            self.view.at(&subject, *version).ok_or_else(|| invalid("leads nowhere; register that schema first"))?;
        let place = (found.subject.clone(), found.version);
        if self.path.contains(&place) {
            return Err(invalid("leads in a circle"));
        }
        if !self.names.insert(name.clone()) {
            return Ok(());
        }
        self.bytes += found.bytes();
        if self.names.len() > IMPORTS_MAX || self.path.len() >= IMPORT_DEPTH_MAX || self.bytes > IMPORT_BYTES_MAX {
            return Err(invalid(&format!(
                "makes more than {IMPORTS_MAX} imports, {IMPORT_DEPTH_MAX} levels or 16 MiB"
            )));
        }
        self.path.push(place);
        found.stored.references.iter().try_for_each(|link| self.visit(context_of(&subject), &link.into()))?;
        self.path.pop();
        self.found.push((name.clone(), found));
        Ok(())
    }
}

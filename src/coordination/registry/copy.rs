//! Plans the edits that give this registry the schemas of another one, with their ids and versions. Texts stay byte for
//! byte, even those that cannot be parsed. A version that cannot be stored is left out, and holds up no other.

use super::content::{BODY_BYTES_MAX, Entry, check_size, json};
use super::error::{ErrorKind, Outcome, RegistryError};
use super::names::{self, context_of, is_context};
use super::settings::{self, Config, Mode};
use super::skipped::{REFERRERS_MAX, SETTINGS, Skipped};
use super::view::{IMPORTS_MAX, Shown, View};
use highwater_metadata::schemas::state::{ID_DISTANCE, Schemas};
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::{PutVersion, RetireId, SchemaEdit, StoredSchema, StoredVersion};
use highwater_schema::Schema;
use highwater_schema::source::Import;
use highwater_schema::spelling;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The highest id that a copy or a client may bring along. Ids are never used twice, so some must remain above it.
pub(crate) const COPIED_ID_MAX: i32 = 2_000_000_000;
/// The most conflicts and warnings that a report words.
const REMARKS_MAX: usize = 20;
const SKIPPED_MAX: usize = 200;

/// The state of another registry, or a part of it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Copied {
    /// By subject and version. Each has an id.
    pub versions: BTreeMap<(String, i32), Entry>,
    /// By subject or context.
    pub configs: BTreeMap<String, Config>,
    pub modes: BTreeMap<String, Mode>,
    pub has_all_settings: bool,
    /// A dry run comes in several calls, so a reference may lead to a version that an earlier call has only tried.
    pub may_lack_references: bool,
    /// The highest id that the source may have given out, also in the parts that are not here.
    pub highest_id: i32,
    /// The versions and settings that the source has, but that cannot be read or held.
    pub unreadable: BTreeMap<(String, i32), Skipped>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Adds versions, and marks deleted ones. It takes nothing back.
    Import,
    /// Follows the source in everything, but never removes a schema. The source's contexts give their modes only to an
    /// import, because the last step before a promotion is to make the source read-only.
    ///
    /// The number is this registry's revision from before the source was read. If another node has copied since, its
    /// state of the source may be the newer one.
    Link(u64),
}

impl Origin {
    pub(crate) fn is_link(self) -> bool {
        self != Origin::Import
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyReport {
    /// Versions that are added or changed, and those that were here already.
    pub copied: u64,
    pub present: u64,
    pub settings: u64,
    /// The first subject or context whose settings are changed, in words.
    pub first_scope: Option<String>,
    /// The versions whose ids or numbers are taken here.
    pub conflicts: Vec<String>,
    pub conflict_count: u64,
    /// The first versions and settings that this cluster cannot store.
    pub skipped: Vec<Skipped>,
    pub skipped_count: u64,
    /// Versions and configs that are not copied as the source has them.
    pub warnings: Vec<String>,
    /// Describes this registry's own versions whose numbers a link's source has used or will use.
    pub blockers: Vec<String>,
}

impl Copied {
    /// Ignores an entry without subject, version or id. Returns whether the version is new here.
    pub fn add(&mut self, mut entry: Entry) -> bool {
        let (Some(subject), Some(version), Some(id)) = (entry.subject.take(), entry.version, entry.id) else {
            return false;
        };
        let subject = names::qualified("", &subject);
        let place = (subject.clone(), version);
        if entry.content.text.len() > BODY_BYTES_MAX {
            let guid = entry.copied_guid();
            entry.guid = Some(guid.to_string());
            entry.content.text = spelling::compact(entry.content.format, &entry.content.text).into_owned();
            if let Err(reason) = check_size(entry.content.text.len()) {
                return self.add_unreadable(Skipped { id: Some(id), guid: Some(guid), ..Skipped::new(place, reason) });
            }
        }
        self.note_id(id);
        self.unreadable.remove(&place);
        self.versions.insert(place, Entry { subject: Some(subject), ..entry }).is_none()
    }

    /// Adds a version in the JSON of the REST API or of a registry's topic, or notes why it cannot be read.
    pub(crate) fn add_json(&mut self, place: (String, i32), json: serde_json::Value) {
        let id = json["id"].as_i64().and_then(|id| i32::try_from(id).ok());
        match serde_json::from_value::<Entry>(json) {
            Ok(entry) if id.is_some() => self.add(Entry { subject: Some(place.0), version: Some(place.1), ..entry }),
            Ok(_) => self.add_unreadable(Skipped::new(place, "it has no id")),
            Err(error) => {
                self.add_unreadable(Skipped { id, ..Skipped::new(place, format!("{:.200}", error.to_string())) })
            }
        };
    }

    /// Returns whether the version is new here.
    pub fn add_unreadable(&mut self, skipped: Skipped) -> bool {
        let place = (skipped.subject.clone(), skipped.version);
        self.note_id(skipped.id.unwrap_or(0));
        self.versions.remove(&place);
        self.unreadable.insert(place, skipped).is_none()
    }

    /// A higher id is not copied, and no new schema will reach it.
    fn note_id(&mut self, id: i32) {
        self.highest_id = self.highest_id.max(if id <= COPIED_ID_MAX { id } else { 0 });
    }

    /// Fills in the versions that need each skipped one.
    pub fn name_referrers(&self, skipped: &mut [Skipped]) {
        let mut referrers = BTreeMap::<_, Vec<_>>::new();
        for (place, entry) in self.versions.iter().filter(|_| !skipped.is_empty()) {
            for reference in &entry.content.references {
                let target = (names::qualified(context_of(&place.0), &reference.subject), reference.version);
                referrers.entry(target).or_default().push(place);
            }
        }
        for one in skipped {
            let (own, mut found) = ((one.subject.clone(), one.version), BTreeSet::new());
            let mut pending = vec![&own];
            while let Some(place) = pending.pop() {
                let direct = referrers.get(place).into_iter().flatten().copied();
                pending.extend(direct.filter(|referrer| found.len() < REFERRERS_MAX && found.insert(*referrer)));
            }
            one.needed_by = found.into_iter().cloned().collect();
        }
    }

    /// Returns the versions so that each follows those that it refers to, and the earlier ones of its subject.
    pub fn in_order(&self) -> Vec<&Entry> {
        let (mut ordered, mut is_placed) = (Vec::new(), BTreeMap::new());
        let mut pending = Vec::from_iter(self.versions.iter().rev());
        while let Some((place, entry)) = pending.pop() {
            match is_placed.insert(place, true) {
                Some(true) => {}
                Some(false) => ordered.push(entry),
                None => {
                    is_placed.insert(place, false);
                    let referred = entry.content.references.iter().filter_map(|reference| {
                        self.versions.get_key_value(&(
                            names::qualified(context_of(&place.0), &reference.subject),
                            reference.version,
                        ))
                    });
                    let earlier =
                        self.versions.range(..place.clone()).next_back().filter(|(earlier, _)| earlier.0 == place.0);
                    pending.push((place, entry));
                    pending.extend(referred.chain(earlier).filter(|(needed, _)| !is_placed.contains_key(needed)));
                }
            }
        }
        ordered
    }

    /// Counts the versions that a registry lacks. One whose schema it has removed altogether does not count.
    pub fn missing_in(&self, view: &View) -> usize {
        let is_missing = |((subject, _), entry): &(&(String, i32), &Entry)| {
            let guid = entry.copied_guid();
            entry.id.and_then(|id| view.schemas.guid_of(context_of(subject), id)) != Some(guid)
                || match view.schemas.schemas.contains_key(&guid) {
                    true => view.uses_in(guid, subject).next().is_none(),
                    // A copy has kept the id of a version that it left out.
                    false => names::check_subject(subject).and(entry.content.pack(guid, &view.image)).is_err(),
                }
        };
        let is_absent = |(subject, version): &&(String, i32)| view.at(subject, *version).is_none();
        self.versions.iter().filter(is_missing).count() + self.unreadable.keys().filter(is_absent).count()
    }

    pub(crate) fn versions_of(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Entry> {
        self.versions.range((subject.to_string(), 0)..=(subject.to_string(), i32::MAX)).map(|(_, entry)| entry)
    }

    /// Returns the comparable text of a version, or its own if it cannot be parsed.
    pub fn comparable_text(&self, entry: &Entry) -> String {
        let (mut imports, mut names) = (Vec::new(), BTreeSet::new());
        self.gather_imports(entry, &mut names, &mut imports);
        let parsed = Schema::parse(entry.content.format, &entry.content.text, &imports);
        let comparable = parsed.and_then(|schema| schema.comparable());
        comparable.unwrap_or_else(|_| String::from_iter(entry.content.text.split_whitespace()))
    }

    fn gather_imports<'a>(&'a self, entry: &'a Entry, names: &mut BTreeSet<&'a str>, imports: &mut Vec<Import>) {
        for reference in &entry.content.references {
            let subject = names::qualified(context_of(&entry.place().0), &reference.subject);
            let imported = self.versions.get(&(subject, reference.version));
            if let Some(imported) = imported.filter(|_| names.len() < IMPORTS_MAX && names.insert(&reference.name)) {
                self.gather_imports(imported, names, imports);
                imports.push(Import { name: reference.name.clone(), text: imported.content.text.clone() });
            }
        }
    }

    /// Moves the default context into another one. The settings for all contexts are dropped.
    pub fn into_context(self, context: &str) -> Copied {
        if context.is_empty() {
            return self;
        }
        let renamed = |scope: String| (scope != names::ALL_CONTEXTS).then(|| names::qualified(context, &scope));
        let mut moved = Copied {
            configs: self.configs.into_iter().filter_map(|(scope, config)| Some((renamed(scope)?, config))).collect(),
            modes: self.modes.into_iter().filter_map(|(scope, mode)| Some((renamed(scope)?, mode))).collect(),
            has_all_settings: self.has_all_settings,
            highest_id: self.highest_id,
            ..Copied::default()
        };
        for ((subject, _), entry) in self.versions {
            moved.add(Entry { subject: renamed(subject), ..entry });
        }
        for skipped in self.unreadable.into_values() {
            moved.add_unreadable(Skipped { subject: names::qualified(context, &skipped.subject), ..skipped });
        }
        moved
    }
}

/// Returns the edits, the state after them, and the report.
pub(crate) fn plan(
    view: &View,
    copied: &Copied,
    origin: Origin,
) -> Outcome<(Vec<SchemaEdit>, Arc<Schemas>, CopyReport)> {
    view.check_open()?;
    if !origin.is_link() {
        view.check_not_followed()?;
    }
    let mut plan = Plan { view: view.clone(), origin, edits: Vec::new(), report: CopyReport::default() };
    // This comes first, so that no client gets an id that a later edit needs. The source may have removed its newest
    // schemas, and may give out more ids.
    match copied.highest_id {
        highest if highest > COPIED_ID_MAX => plan.conflict(format!("the id {highest}: it is above {COPIED_ID_MAX}")),
        highest if view.schemas.next_id_min <= highest + ID_DISTANCE && (highest > 0 || origin.is_link()) => {
            plan.make(Kind::NextIdMin(highest + ID_DISTANCE + 1).into())?;
        }
        _ => {}
    }
    copied.unreadable.values().for_each(|skipped| plan.skip(skipped.clone()));
    for entry in copied.in_order() {
        let (subject, version) = entry.place();
        match plan.keep_replaced(copied, entry).and_then(|()| plan.version(copied, entry)) {
            Ok(()) if origin.is_link() => {}
            Ok(()) => plan.warn_if_deleted_here(entry),
            Err(error) if error.kind == ErrorKind::NotPermitted => {
                plan.conflict(format!("version {version} of '{}': {error}", subject.escape_debug()));
            }
            Err(error) => {
                let (id, guid) = (entry.id, Some(entry.copied_guid()));
                plan.skip(Skipped { id, guid, ..Skipped::new((subject, version), error) });
            }
        }
    }
    if origin.is_link() && is_stranger(view, copied, plan.report.conflict_count > 0) {
        let problem = "the source's schemas, because it has lost most of the copied subjects; it may be another \
            registry. If they were removed on purpose, replace the link without --schemas, delete them here, and \
            replace it again with --schemas";
        let report = CopyReport { conflicts: vec![problem.into()], conflict_count: 1, ..CopyReport::default() };
        return Ok((Vec::new(), view.schemas.clone(), report));
    }
    if origin.is_link() {
        plan.mark_vanished(view, copied)?;
        plan.report.blockers = blockers(view, copied);
    }
    plan.settings(copied);
    copied.name_referrers(&mut plan.report.skipped);
    Ok((plan.edits, plan.view.schemas, plan.report))
}

fn blockers(view: &View, copied: &Copied) -> Vec<String> {
    let mut found = Vec::new();
    for (name, subject) in &view.schemas.subjects {
        let Some(newest) = copied.versions_of(name).next_back().and_then(|entry| entry.version) else { continue };
        for own in subject.versions.values().filter(|version| !version.is_mirrored) {
            let theirs = copied.versions.get(&(name.to_string(), own.version));
            if found.len() < REMARKS_MAX && theirs.map_or(own.version > newest, |theirs| theirs.id != Some(own.id)) {
                found.push(format!(
                    "version {} of '{}' is this cluster's own, and blocks the source's version with that number",
                    own.version,
                    name.escape_debug()
                ));
            }
        }
    }
    found
}

/// Tells whether a link's source was wiped or replaced. Its clients then register again, and some get their old ids by
/// chance. One subject may also have been removed between two rounds.
fn is_stranger(view: &View, copied: &Copied, has_conflicts: bool) -> bool {
    let (mut kept, mut lost) = (0, 0);
    for (name, subject) in &view.schemas.subjects {
        let mut mirrored =
            subject.versions.values().filter(|version| version.is_mirrored && !version.is_deleted).peekable();
        if mirrored.peek().is_none() {
            continue;
        }
        let is_theirs = |version: &StoredVersion| {
            let place = (name.to_string(), version.version);
            copied.unreadable.contains_key(&place)
                || copied.versions.get(&place).is_some_and(|theirs| {
                    theirs.id == Some(version.id)
                        && Some(theirs.copied_guid()) == view.schemas.guid_of(context_of(name), version.id)
                })
        };
        if mirrored.any(is_theirs) { kept += 1 } else { lost += 1 }
    }
    lost > kept && lost + usize::from(has_conflicts) > 1
}

struct Plan {
    /// Has the edits so far.
    view: View,
    origin: Origin,
    edits: Vec<SchemaEdit>,
    report: CopyReport,
}

impl Plan {
    fn version(&mut self, copied: &Copied, entry: &Entry) -> Outcome<()> {
        let (subject, version) = entry.place();
        let subject = subject.as_str();
        names::check_subject(subject)?;
        let id = entry.id.filter(|id| (0..=COPIED_ID_MAX).contains(id) && version > 0).ok_or_else(|| {
            RegistryError::invalid_schema(format!("its version must be positive, and its id from 0 to {COPIED_ID_MAX}"))
        })?;
        let (content, is_deleted, is_mirrored) = (&entry.content, entry.deleted == Some(true), self.origin.is_link());
        let guid = entry.copied_guid();
        let here = self.view.at(subject, version).filter(|here| (here.id, here.guid) == (id, guid));
        if here.is_some_and(|here| here.is_deleted == is_deleted || (here.is_deleted && !is_mirrored)) {
            self.report.present += 1;
            return Ok(());
        }
        let taken = self.view.at(subject, version).filter(|here| here.id != id && !is_mirrored);
        if taken.is_some() && self.view.uses_in(guid, subject).any(|here| here.id == id) {
            self.report.present += 1;
            return Ok(());
        }
        // After a failover both registries have added a version with this number. Its records must stay readable.
        let newest = self.view.versions(subject, Shown::All).next_back().filter(|_| taken.is_some());
        let (version_there, version) = (version, newest.map_or(version, |newest| newest.version.saturating_add(1)));
        let is_deleted = is_deleted || taken.is_some();
        let packed = content.pack(guid, &self.view.image)?;
        let imports =
            self.view.imported(context_of(subject), &content.references).and_then(|found| self.view.imports(&found));
        let is_excused = imports.is_err() && copied.may_lack_references;
        let parsed = imports.and_then(|imports| Ok(self.view.cache.parse(content.format, &content.text, &imports)?));
        let stored =
            StoredVersion { version, id, is_deleted, registered_ms: entry.registered_ms.unwrap_or(0), is_mirrored };
        self.put(
            subject,
            stored,
            StoredSchema { aliases: content.aliases(guid, parsed.as_ref().ok(), true), ..packed },
        )?;
        self.report.copied += 1;
        if taken.is_some() {
            self.warn(format!(
                "'{subject}' has its own version {version_there} here, so the source's is kept as the deleted \
                 version {version}; clients still get it by its id {id}"
            ));
        }
        if let Some(flaw) = parsed.as_ref().ok().and_then(|parsed| parsed.unchecked()) {
            self.warn(format!("version {version} of '{subject}' is copied, but is checked only in part: {flaw}"));
        }
        if let (Err(error), false) = (parsed, is_excused) {
            self.warn(format!("version {version} of '{subject}' is copied, but this cluster cannot read it: {error}"));
        }
        Ok(())
    }

    /// A source uses the number of a removed version again. The version that a link has under it moves behind all
    /// others as a deleted one, so that its records stay readable.
    fn keep_replaced(&mut self, copied: &Copied, entry: &Entry) -> Outcome<()> {
        let ((subject, version), view) = (entry.place(), &self.view);
        let Some((&stored, found)) = view.schemas.version(&subject, version).zip(view.at(&subject, version)) else {
            return Ok(());
        };
        let owner = entry.id.and_then(|id| view.schemas.guid_of(context_of(&subject), id));
        let is_replaced = self.origin.is_link()
            && stored.is_mirrored
            && entry.id != Some(found.id)
            && owner.is_none_or(|guid| guid == entry.copied_guid());
        if !is_replaced || view.uses_in(found.guid, &subject).filter(|other| other.id == found.id).count() > 1 {
            return Ok(());
        }
        let newest_here = view.versions(&subject, Shown::All).next_back().map(|newest| newest.version);
        let newest = newest_here.max(copied.versions_of(&subject).next_back().and_then(|newest| newest.version));
        let version = newest.unwrap_or(version).saturating_add(1);
        self.put(&subject, StoredVersion { version, is_deleted: true, ..stored }, (*found.stored).clone())
    }

    /// An import revives nothing, because the version may have been deleted here on purpose.
    fn warn_if_deleted_here(&mut self, entry: &Entry) {
        let (subject, version) = entry.place();
        if entry.deleted != Some(true) && self.view.uses_in(entry.copied_guid(), &subject).all(|here| here.is_deleted) {
            self.warn(format!(
                "version {version} of '{subject}' is in use at the source, but deleted here; if clients need it, \
                 register it again"
            ));
        }
    }

    /// Marks the mirrored versions as deleted that the source no longer has. Their records stay readable.
    fn mark_vanished(&mut self, before: &View, copied: &Copied) -> Outcome<()> {
        for found in before.subjects(":*:", Shown::Live).flat_map(|subject| before.versions(subject, Shown::Live)) {
            let (subject, stored) = (found.subject.to_string(), before.schemas.version(&found.subject, found.version));
            let Some(stored) = stored.filter(|stored| stored.is_mirrored) else { continue };
            let place = (subject, found.version);
            if !copied.versions.contains_key(&place) && !copied.unreadable.contains_key(&place) {
                self.put(&place.0, StoredVersion { is_deleted: true, ..*stored }, (*found.stored).clone())?;
                self.report.copied += 1;
            }
        }
        Ok(())
    }

    fn settings(&mut self, copied: &Copied) {
        let (mut edits, mut kept, is_link) = (Vec::new(), Vec::new(), self.origin.is_link());
        for (scope, config) in
            copied.configs.iter().filter(|(scope, config)| self.view.own_config(scope).as_ref() != Some(config))
        {
            match !is_link {
                true if is_context(scope) && self.view.config(scope) == *config => {}
                true if self.view.own_config(scope).is_some() => kept.push(("config", scope)),
                _ => edits.push((scope.clone(), Some(json(&Some(config))), None)),
            }
        }
        for (scope, mode) in copied.modes.iter().filter(|(scope, _)| !(is_link && is_context(scope))) {
            let in_force = self.view.own_mode(scope).or(is_context(scope).then_some(Mode::ReadWrite));
            match in_force {
                Some(own) if own == *mode => {}
                Some(_) if !is_link => kept.push(("mode", scope)),
                _ => edits.push((scope.clone(), None, Some(mode.name().to_string()))),
            }
        }
        // A link also takes back the settings that the source has removed from its own subjects.
        let is_theirs = |scope: &String| {
            copied.versions_of(scope).next().is_some() && !copied.unreadable.contains_key(&(scope.clone(), SETTINGS))
        };
        for (scope, own) in self
            .view
            .schemas
            .settings
            .iter()
            .filter(|(scope, _)| is_link && copied.has_all_settings && is_theirs(scope))
        {
            let config = (!own.config.is_empty() && !copied.configs.contains_key(scope)).then(String::new);
            let mode = (!own.mode.is_empty() && !copied.modes.contains_key(scope)).then(String::new);
            edits.extend((config.is_some() || mode.is_some()).then(|| (scope.clone(), config, mode)));
        }
        for (noun, scope) in kept {
            self.warn(format!("{} keeps its own {noun}, although the source has another", names::worded(scope)));
        }
        for (scope, config, mode) in edits {
            let sized =
                names::check_scope(&scope).and_then(|()| settings::check_size(config.as_deref().unwrap_or_default()));
            match sized.and_then(|()| self.make(settings::edit(&scope, config, mode))) {
                Ok(()) => {
                    self.report.settings += 1;
                    self.report.first_scope.get_or_insert_with(|| names::worded(&scope));
                }
                Err(error) => self.skip(Skipped::new((scope, SETTINGS), error)),
            }
        }
    }

    /// Leaves a version out, and keeps its id for it.
    fn skip(&mut self, skipped: Skipped) {
        let context = context_of(&skipped.subject);
        let is_valid = |id: &i32| (0..=COPIED_ID_MAX).contains(id) && names::check_scope(context).is_ok();
        if let Some((id, guid)) = skipped.id.filter(is_valid).zip(skipped.guid)
            && self.view.schemas.guid_of(context, id) != Some(guid)
            && let Err(error) =
                self.make(Kind::Retire(RetireId { context: context.into(), id, guid: guid.as_bytes().into() }).into())
        {
            return self.conflict(Skipped { reason: error.to_string(), ..skipped }.to_string());
        }
        self.report.skipped_count += 1;
        self.report.skipped.extend((self.report.skipped.len() < SKIPPED_MAX).then_some(skipped));
    }

    fn put(&mut self, subject: &str, version: StoredVersion, schema: StoredSchema) -> Outcome<()> {
        let (subject, version, schema) = (subject.to_string(), Some(version), Some(schema));
        self.make(Kind::Put(PutVersion { subject, version, schema, ..PutVersion::default() }).into())
    }

    fn make(&mut self, edit: SchemaEdit) -> Outcome<()> {
        Arc::make_mut(&mut self.view.schemas).edit(&edit)?;
        self.edits.push(edit);
        Ok(())
    }

    fn warn(&mut self, text: String) {
        self.report.warnings.extend((self.report.warnings.len() < REMARKS_MAX).then_some(text));
    }

    fn conflict(&mut self, text: String) {
        self.report.conflict_count += 1;
        self.report.conflicts.extend((self.report.conflicts.len() < REMARKS_MAX).then_some(text));
    }
}

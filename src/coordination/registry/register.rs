//! Looks a schema up in a subject, tests it, or plans its next version.

use super::admission;
use super::compatibility;
use super::content::{BODY_BYTES_MAX, Content, Entry, check_size, loose_guid, plain_guid};
use super::contract::{Layered, Metadata, RuleSet, VERSION_PROPERTY};
use super::copy::COPIED_ID_MAX;
use super::error::{ErrorKind, Outcome, RegistryError};
use super::meaning;
use super::names::{self, Version, context_of, qualified};
use super::settings::{Config, Mode};
use super::unparsed;
use super::view::{Found, Shown, View};
use highwater_metadata::levels::Feature;
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::{DeleteVersions, PutVersion, SchemasChange, StoredSchema, StoredVersion};
use highwater_schema::Schema;
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Clone, Debug, Default)]
pub struct Request {
    pub subject: String,
    /// Its id and version are those that the client asks for.
    pub entry: Entry,
    pub normalizes: bool,
}

pub enum Registration {
    Known(Found),
    New { change: SchemasChange, version: i32, guid: Uuid },
}

/// The schema of a request.
struct Candidate {
    /// Its text is the printed one, unless it cannot be parsed.
    content: Content,
    /// The request's own text, if that differs.
    given_text: Option<String>,
    parsed: Outcome<Schema>,
    parsing_bytes: usize,
    normalizes: bool,
    config: Config,
    /// The revisions of the subjects that it imports from.
    revisions: BTreeMap<String, u64>,
}

/// Finds the newest version that has the request's schema.
pub fn lookup(view: &View, request: &Request, shown: Shown) -> Outcome<Found> {
    view.check_subject(&request.subject, shown)?;
    let candidate = candidate(view, request)?;
    let found = find(view, &request.subject, &candidate, Shown::Live)?;
    let found = found.map_or_else(|| find(view, &request.subject, &candidate, shown), |live| Ok(Some(live)))?;
    found.ok_or_else(|| candidate.parsed.err().unwrap_or_else(|| ErrorKind::NoSchema.because("Schema not found")))
}

/// Returns the changes that the subject's level forbids, against one version or as a registration would compare.
pub fn test(view: &View, request: &Request, against: Option<Version>) -> Outcome<Vec<String>> {
    let only = match against.map(|version| view.version(&request.subject, version, Shown::Live)) {
        Some(Err(_)) if against == Some(Version::Latest) => None,
        found => found.transpose()?,
    };
    let mut candidate = candidate(view, request)?;
    let known = find(view, &request.subject, &candidate, Shown::Live)?;
    if known.is_some_and(|known| only.as_ref().is_none_or(|only| only.id == known.id)) {
        return Ok(Vec::new());
    }
    check_as_new(view, &request.subject, &mut candidate)?;
    inherit(view, &request.subject, &mut candidate)?;
    breaks(view, &request.subject, &candidate, only)
}

pub fn plan(view: &View, request: &Request, now_ms: i64) -> Outcome<Registration> {
    let (subject, wanted) = (&request.subject, &request.entry);
    names::check_subject(subject)?;
    let mut candidate = candidate(view, request)?;
    let (wanted_id, wanted_version) = (wanted.id.filter(|id| *id > 0), wanted.version.filter(|version| *version > 0));
    let known = |candidate: &Candidate| {
        let is_wanted = |found: &Found| {
            wanted_id.is_none_or(|id| id == found.id) && wanted_version.is_none_or(|it| it == found.version)
        };
        Ok::<_, RegistryError>(find(view, subject, candidate, Shown::Live)?.filter(is_wanted))
    };
    if let Some(found) = known(&candidate)? {
        return Ok(Registration::Known(found));
    }
    let is_import = view.mode(subject) == Mode::Import;
    if !is_import {
        let asked = candidate.content.clone();
        inherit(view, subject, &mut candidate)?;
        if candidate.content != asked
            && let Some(found) = known(&candidate)?
        {
            return Ok(Registration::Known(found));
        }
    }
    view.check_writable(subject)?;
    if candidate.parsed.as_ref().is_ok_and(Schema::has_new_syntax) {
        view.image.require(Feature::ProtobufEditions).map_err(|it| ErrorKind::Unavailable.because(it.to_string()))?;
    }
    admission::check_references(view, subject, &candidate.content)?;
    let newest = view.versions(subject, Shown::All).next_back().map_or(0, |newest| newest.version);
    let next = newest
        .checked_add(1)
        .ok_or_else(|| ErrorKind::NotPermitted.because("The subject has used up its versions."))?;
    let version = match (is_import, wanted_id) {
        (true, Some(id)) if id > COPIED_ID_MAX => {
            return Err(ErrorKind::NotPermitted.because(format!("An imported id may be {COPIED_ID_MAX} at most.")));
        }
        (true, Some(_)) => {
            if let Err(reason) = &candidate.parsed {
                unparsed::check_plausible(view, subject, &candidate.content, reason)?;
            }
            wanted_version.unwrap_or(next)
        }
        (false, None) => check_next(view, request, &mut candidate, next).map(|()| next)?,
        (true, None) => {
            return Err(ErrorKind::NotPermitted
                .because(format!("Subject {subject} is in import mode, so a schema needs its id.")));
        }
        (false, Some(_)) => {
            return Err(ErrorKind::NotPermitted
                .because(format!("Subject {subject} is not in import mode, so the registry chooses the id.")));
        }
    };

    let Candidate { content, parsed, mut revisions, .. } = candidate;
    let guid = content.guid();
    let stored =
        StoredVersion { version, id: wanted_id.unwrap_or(0), registered_ms: now_ms, ..StoredVersion::default() };
    let aliases = content.aliases(guid, parsed.as_ref().ok(), is_import);
    let schema = Some(StoredSchema { aliases, ..content.pack(guid, &view.image)? });
    let put = PutVersion { subject: subject.clone(), version: Some(stored), schema, ..PutVersion::default() };
    let mut edits = vec![Kind::Put(PutVersion { picks_id: !is_import, ..put }).into()];
    // The new version takes the place of deleted ones with the same schema.
    let replaced =
        view.uses_in(guid, subject).filter(|old| !is_import && old.is_deleted && view.referrers(old).next().is_none());
    let shared_id =
        view.uses_of_guid(guid).find(|other| context_of(&other.subject) == context_of(subject)).map(|other| other.id);
    edits.extend(replaced.filter(|old| Some(old.id) == shared_id).map(|old| {
        Kind::Delete(DeleteVersions { subject: subject.clone(), version: Some(old.version), is_permanent: true }).into()
    }));
    revisions.insert(subject.clone(), view.schemas.subject_revision(subject));
    let settings_revision = Some(view.schemas.settings_revision);
    Ok(Registration::New {
        change: SchemasChange { subject_revisions: revisions, settings_revision, revision: None, edits },
        version,
        guid,
    })
}

/// Checks a schema that is to become version `next`, and writes that number into its metadata if the client asks for
/// it.
fn check_next(view: &View, request: &Request, candidate: &mut Candidate, next: i32) -> Outcome<()> {
    let subject = &request.subject;
    let in_request =
        request.entry.content.metadata.as_ref().and_then(|own| own.properties.get(VERSION_PROPERTY)?.parse().ok());
    let wanted = request.entry.version.filter(|version| *version != 0).or(in_request);
    if let Some(wanted) = wanted.filter(|wanted| *wanted > 0 && *wanted != next) {
        return Err(RegistryError::invalid_schema(format!("it asks for version {wanted}, but the next one is {next}")));
    }
    let metadata = &mut candidate.content.metadata;
    if wanted.is_some()
        || metadata.as_ref().is_some_and(|inherited| inherited.properties.contains_key(VERSION_PROPERTY))
    {
        metadata.get_or_insert_default().properties.insert(VERSION_PROPERTY.into(), next.to_string());
    }
    check_as_new(view, subject, candidate)?;
    for reference in &candidate.content.references {
        let target = qualified(context_of(subject), &reference.subject);
        if view.at(&target, reference.version).is_some_and(|found| found.is_deleted) {
            return Err(RegistryError::invalid_schema(format!(
                "it refers to version {} of '{target}', which is deleted",
                reference.version
            )));
        }
    }
    match &breaks(view, subject, candidate, None)?[..] {
        [] => Ok(()),
        breaks => Err(ErrorKind::Incompatible.because(format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\": {}",
            breaks.join("; ")
        ))),
    }
}

/// A schema that another subject has passes, because its producer may write to any topic.
fn check_as_new(view: &View, subject: &str, candidate: &mut Candidate) -> Outcome<()> {
    let Candidate { content, parsed, parsing_bytes, config, .. } = candidate;
    if let Some(rules) = &content.rule_set {
        let latest = view.versions(subject, Shown::Live).next_back().and_then(|latest| view.content(&latest).ok());
        let is_inherited = latest.is_some_and(|latest| latest.rule_set.as_ref() == Some(rules));
        rules.check().or_else(|refusal| is_inherited.then_some(()).ok_or(refusal))?;
    }
    let stored_text = unparsed::in_context(view, context_of(subject), content);
    let has_id = |content: &Content| {
        view.uses_of_guid(content.guid()).any(|other| context_of(&other.subject) == context_of(subject))
    };
    match (stored_text, parsed) {
        (Some(text), parsed) => {
            // A copy keeps the spelling of its source, and its id belongs to that spelling.
            let stored = Content { text, ..content.clone() };
            if parsed.is_err() || (has_id(&stored) && !has_id(content)) {
                *content = stored;
            }
            Ok(())
        }
        (None, Ok(parsed)) => {
            admission::check_size(view, subject, content, *parsing_bytes)?;
            let is_checked = config.validate_new_schemas != Some(false);
            if is_checked { admission::check_lapses(view, subject, parsed) } else { Ok(()) }
        }
        (None, Err(reason)) => admission::check_unparsed(view, subject, content, reason),
    }
}

fn breaks(view: &View, subject: &str, candidate: &Candidate, only: Option<Found>) -> Outcome<Vec<String>> {
    let Candidate { content, parsed, config, .. } = candidate;
    let is_compared = config.level() != "NONE" && config.validate_new_schemas != Some(false);
    match parsed {
        Ok(parsed) => compatibility::breaks(view, subject, config, (parsed, content.metadata.as_ref()), only),
        Err(reason) if is_compared && view.check_subject(subject, Shown::Live).is_ok() => Ok(vec![format!(
            "the schema cannot be read ({reason}); to store it without a comparison, {}",
            unparsed::remedy(subject)
        )]),
        Err(_) => Ok(Vec::new()),
    }
}

/// Release 0.5 lost parts of some Protobuf descriptors. Its text stays in use where the subject has it, so that
/// producers keep their ids, and everywhere while nodes of that release may run.
fn candidate(view: &View, request: &Request) -> Outcome<Candidate> {
    let (current, former_text) = read_request(view, request)?;
    let Some(text) = former_text else { return Ok(current) };
    let mut request = request.clone();
    request.entry.content.text = text;
    let (former, _) = read_request(view, &request)?;
    let is_in_use = view.image.require(Feature::ProtobufEditions).is_err()
        || find_by_text(view, &request.subject, &former, Shown::All)?.is_some();
    Ok(if is_in_use && former.parsed.is_ok() { former } else { current })
}

/// A request without a text keeps that of the latest version, and changes only its metadata or rules. Also returns
/// [`Schema::former_text`].
fn read_request(view: &View, request: &Request) -> Outcome<(Candidate, Option<String>)> {
    let (subject, mut content) = (&request.subject, request.entry.content.clone());
    if content.text.len() > BODY_BYTES_MAX {
        check_size(content.compact_bytes())?;
    }
    if content.text.trim().is_empty() {
        let has_contract = content.metadata.is_some() || content.rule_set.is_some();
        let latest = view.version(subject, Version::Latest, Shown::Live).ok().filter(|_| has_contract);
        let latest = view.content(&latest.ok_or_else(|| RegistryError::invalid_schema("it is empty"))?)?;
        content = Content { metadata: content.metadata, rule_set: content.rule_set, ..Content::clone(&latest) };
    }
    let context = context_of(subject);
    for reference in content.references.iter_mut().filter(|reference| reference.version == -1) {
        let latest = view.version(&qualified(context, &reference.subject), Version::Latest, Shown::Live);
        reference.version = latest.map_or(-1, |latest| latest.version);
    }
    let config = view.config(subject);
    let normalizes = request.normalizes || config.normalize == Some(true);
    let (parsed, parsing_bytes, former_text) = match parse(view, subject, &content, normalizes) {
        Ok((parsed, bytes, former_text)) => (Ok(parsed), bytes, former_text),
        Err(reason) => (Err(reason), 0, None),
    };
    if normalizes && parsed.is_ok() {
        content.references.sort();
        content.references.dedup();
    }
    let printed = parsed.as_ref().ok().map(Schema::text).filter(|printed| *printed != content.text);
    let given_text = printed.map(|printed| std::mem::replace(&mut content.text, printed.to_string()));
    let targets = content.references.iter().map(|reference| qualified(context, &reference.subject));
    let revisions = targets.map(|target| (target.clone(), view.schemas.subject_revision(&target))).collect();
    Ok((Candidate { content, given_text, parsed, parsing_bytes, normalizes, config, revisions }, former_text))
}

/// Also returns the memory that parsing takes, and the former text of a descriptor.
fn parse(view: &View, subject: &str, content: &Content, normalizes: bool) -> Outcome<(Schema, usize, Option<String>)> {
    let imports = view.imports(&view.imported(context_of(subject), &content.references)?)?;
    let parsing_bytes = Schema::element_bytes(content.format, &content.text, &imports);
    if view.mode(subject) != Mode::Import {
        admission::check_look_up(view, subject, parsing_bytes)?;
    }
    let mut parsed = view.cache.parse(content.format, &content.text, &imports)?;
    let former_text = parsed.former_text().map(str::to_string);
    if normalizes {
        parsed = view.cache.parse(content.format, &parsed.normalized()?, &imports)?;
    }
    Ok((parsed, parsing_bytes, former_text))
}

/// Gives a schema the metadata and rules of the latest version unless it has its own, and then those of the config.
fn inherit(view: &View, subject: &str, Candidate { content, config, .. }: &mut Candidate) -> Outcome<()> {
    let latest = view.versions(subject, Shown::Live).next_back().map(|latest| view.content(&latest)).transpose()?;
    let metadata = content.metadata.as_ref().or(latest.as_ref().and_then(|latest| latest.metadata.as_ref()));
    let rules = content.rule_set.as_ref().or(latest.as_ref().and_then(|latest| latest.rule_set.as_ref()));
    let metadata = Metadata::merged([config.default_metadata.as_ref(), metadata, config.override_metadata.as_ref()]);
    let rules = RuleSet::merged([config.default_rule_set.as_ref(), rules, config.override_rule_set.as_ref()]);
    (content.metadata, content.rule_set) = (metadata, rules);
    Ok(())
}

fn find(view: &View, subject: &str, candidate: &Candidate, shown: Shown) -> Outcome<Option<Found>> {
    let Candidate { content, parsed, normalizes, .. } = candidate;
    let found = find_by_text(view, subject, candidate, shown)?;
    let (None, Ok(parsed)) = (&found, parsed) else { return Ok(found) };
    let versions = meaning::candidates(view, subject, *normalizes || parsed.has_new_syntax(), shown);
    let Some(wanted) = versions.first().and_then(|_| parsed.meaning()) else { return Ok(None) };
    first_with_contract(view, content, versions, &|found| {
        meaning::is_alike(view, found, (content, &wanted), *normalizes)
    })
}

/// Finds the newest version with this text and these references. Metadata and rules count only if the
/// candidate has them. A copied version also matches a text that differs only in order and spelling.
fn find_by_text(view: &View, subject: &str, candidate: &Candidate, shown: Shown) -> Outcome<Option<Found>> {
    let Candidate { content: wanted, given_text, .. } = candidate;
    let Ok(parsed) = &candidate.parsed else {
        return first_with_contract(view, wanted, unparsed::alike(view, subject, wanted, shown), &|_| true);
    };
    let found = find_parsed(view, subject, (wanted, parsed), shown)?;
    let Some(given) = given_text.as_ref().filter(|_| found.is_none()) else { return Ok(found) };
    // A copy has only the alias of its own text if it could not be parsed when it was made.
    let is_copy = |found: &Found| {
        view.content(found).is_ok_and(|stored| stored.text == *given)
            && view.parsed(found).is_ok_and(|parsed| parsed.text() != given)
    };
    find_by(view, subject, wanted, shown, plain_guid(given, &wanted.references), &is_copy)
}

fn find_parsed(
    view: &View,
    subject: &str,
    (wanted, parsed): (&Content, &Schema),
    shown: Shown,
) -> Outcome<Option<Found>> {
    // An MD5 alone proves nothing, because two texts can be made to share one.
    let has_text = |found: &Found| {
        let is_printed =
            |parsed: &Schema| parsed.text() == wanted.text || parsed.resolved().as_ref() == Some(&wanted.text);
        view.content(found).is_ok_and(|stored| stored.text == wanted.text)
            || view.parsed(found).is_ok_and(|parsed| is_printed(&parsed))
    };
    let exact = find_by(view, subject, wanted, shown, plain_guid(&wanted.text, &wanted.references), &has_text)?;
    let Some(comparable) = exact.is_none().then(|| parsed.comparable().ok()).flatten() else {
        return Ok(exact);
    };
    let is_alike =
        |found: &Found| view.parsed(found).is_ok_and(|parsed| parsed.comparable().as_ref() == Ok(&comparable));
    find_by(view, subject, wanted, shown, loose_guid(&comparable, &wanted.references), &is_alike)
}

fn find_by(
    view: &View,
    subject: &str,
    wanted: &Content,
    shown: Shown,
    alias: Uuid,
    has_text: &dyn Fn(&Found) -> bool,
) -> Outcome<Option<Found>> {
    let guids = view.schemas.with_aliases(alias);
    let mut alike =
        Vec::from_iter(guids.flat_map(|guid| view.uses_in(guid, subject)).filter(|found| shown.has(found.is_deleted)));
    alike.sort_by_key(|found| std::cmp::Reverse(found.version));
    first_with_contract(view, wanted, alike, has_text)
}

fn first_with_contract(
    view: &View,
    wanted: &Content,
    alike: Vec<Found>,
    has_text: &dyn Fn(&Found) -> bool,
) -> Outcome<Option<Found>> {
    for found in alike {
        let stored = view.content(&found)?;
        let has_contract =
            wanted.metadata.as_ref().is_none_or(|metadata| is_same(metadata, stored.metadata.as_ref(), found.version))
                && wanted.rule_set.as_ref().is_none_or(|rules| *rules == stored.rule_set.clone().unwrap_or_default());
        if stored.format == wanted.format && has_contract && has_text(&found) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The number of the version counts only if the request names one.
fn is_same(wanted: &Metadata, stored: Option<&Metadata>, version: i32) -> bool {
    let (mut wanted, mut stored) = (wanted.clone(), stored.cloned().unwrap_or_default());
    stored.properties.remove(VERSION_PROPERTY);
    let named = wanted.properties.remove(VERSION_PROPERTY).and_then(|text| text.parse::<i32>().ok());
    wanted == stored && named.is_none_or(|named| named <= 0 || named == version)
}

//! Builds the responses that only read.

use super::access;
use crate::hidden::HIDDEN;
use highwater_budget::Piece;
use highwater_metadata::access::acl::Operation;
use highwater_proto::admin::*;
use highwater_registry::access::Access;
use highwater_registry::error::{ErrorKind, Outcome};
use highwater_registry::messages;
use highwater_registry::names::{Version, context_of, is_context, qualified, topic_of};
use highwater_registry::settings::Config;
use highwater_registry::view::{Found, Shown, View};
use highwater_schema::breaks::Direction;
use highwater_schema::framing::SchemaId;
use highwater_schema::json::Json;
use highwater_schema::source::{Format, Import};
use similar::{Algorithm, capture_diff_slices};

const SUBJECTS_MAX: u32 = 1_000;
const VERSIONS_MAX: usize = 1_000;
const REFERRERS_MAX: usize = 100;
/// Texts that differ in more lines are shown as replaced whole, because a comparison takes quadratic time.
const COMPARED_LINES_MAX: usize = 5_000;
/// A response of an export ends with the version that takes it past this size.
const EXPORT_BYTES: usize = 2 << 20;

pub(super) fn list(view: &View, access: &Access, request: &ListSubjectsRequest) -> Outcome<ListSubjectsResponse> {
    let (filter, shown) =
        (request.filter.to_lowercase(), if request.include_deleted { Shown::All } else { Shown::Live });
    let named = view.subjects(":*:", shown).filter(|name| filter.is_empty() || name.to_lowercase().contains(&filter));
    let matching = Vec::from_iter(named.filter(|name| access.lists(name)));
    let limit = if request.limit == 0 { SUBJECTS_MAX } else { request.limit.min(SUBJECTS_MAX) };
    let page = matching.iter().skip(request.skip as usize).take(limit as usize);
    Ok(ListSubjectsResponse {
        subjects: page.map(|subject| summary(view, subject)).collect::<Outcome<_>>()?,
        total: matching.len() as u64,
        link: view.image.mirrors.link_of_schemas().map(|link| link.name.clone()),
    })
}

pub(super) fn describe(
    view: &View,
    access: &Access,
    request: &DescribeSubjectRequest,
) -> Outcome<DescribeSubjectResponse> {
    let subject = access::resolve(view, access, &qualified("", &request.subject))?;
    let found = view.version(&subject, request.version.map_or(Version::Latest, Version::Number), Shown::All)?;
    let other = match request.compare_with {
        Some(number) => Some(view.version(&subject, Version::Number(number), Shown::All)?),
        None => view.versions(&subject, Shown::All).rev().find(|earlier| earlier.version < found.version),
    };
    let brief = |one: Found| SchemaVersion {
        subject: subject.clone(),
        version: one.version,
        id: one.id,
        guid: one.guid.to_string(),
        format: one.format_name().to_string(),
        deleted: one.is_deleted,
        registered_ms: Some(one.registered_ms).filter(|ms| *ms > 0),
        ..SchemaVersion::default()
    };
    let referrers =
        view.referrers(&found).filter(|one| !one.is_deleted && access.lists(&one.subject)).take(REFERRERS_MAX);
    let mut described = DescribeSubjectResponse {
        summary: Some(summary(view, &subject)?),
        versions: view.versions(&subject, Shown::All).rev().take(VERSIONS_MAX).map(brief).collect(),
        schema: Some(messages::of_entry(view.entry(&found)?)),
        lines: text_lines(view, &found)?,
        referenced_by: referrers
            .map(|one| SchemaReference { name: String::new(), subject: one.subject.to_string(), version: one.version })
            .collect(),
        topic: topic_of(&subject).filter(|topic| view.image.topic_ids.contains_key(*topic)).map(str::to_string),
        ..DescribeSubjectResponse::default()
    };
    for reference in described.schema.iter_mut().flat_map(|schema| &mut schema.references) {
        reference.subject = qualified(context_of(&subject), &reference.subject);
    }
    if let Some(other) = other {
        let (older, newer) = if other.version <= found.version { (&other, &found) } else { (&found, &other) };
        let is_lenient = view.config(&subject).compatibility_policy.as_deref() == Some("LENIENT");
        let breaks = |direction| match (view.parsed(older), view.parsed(newer)) {
            (Ok(older), Ok(newer)) => view.breaks((&older, &newer), direction, is_lenient),
            (Err(error), _) | (_, Err(error)) => vec![error.to_string()],
        };
        (described.backward_breaks, described.forward_breaks) =
            (breaks(Direction::Backward), breaks(Direction::Forward));
        described.changes = changes(&all_lines(view, older)?, &all_lines(view, newer)?);
        described.compared_with = Some(other.version);
    }
    Ok(described)
}

pub(super) fn find(view: &View, access: &Access, request: &FindSchemaRequest) -> Outcome<FindSchemaResponse> {
    let asked = qualified("", &request.subject);
    let subject = view.resolve_alias(&asked);
    let found = match request.id.parse().map(SchemaId::Number).or_else(|_| request.id.parse().map(SchemaId::Guid)) {
        _ if request.id.is_empty() => {
            let found = view.version(&subject, request.version.map_or(Version::Latest, Version::Number), Shown::Live);
            access.reveal(view, &subject, found).map_err(access::as_asked(view, access, Operation::Describe, &asked))?
        }
        Ok(id) => access.by_id(view, id, &subject)?,
        Err(_) => return Err(ErrorKind::InvalidVersion.because("An id is a number or a GUID.")),
    };
    // A schema whose references are broken can still be shown.
    let imports = view.imported_by(&found).and_then(|imported| view.imports(&imported)).unwrap_or_default();
    let imports = imports.into_iter().map(|Import { name, text }| SchemaImport { name, text }).collect();
    let mut entry = view.entry(&found)?;
    // The readers of a topic get the schemas of the records that brokers copy there, but not their topic's name.
    if *found.subject != *asked && !access.lists(&found.subject) {
        entry.subject = Some(format!("{}{HIDDEN}", context_of(&found.subject)));
    }
    let changes_records = entry.content.rule_set.as_ref().is_some_and(|rules| rules.changes_records());
    Ok(FindSchemaResponse { schema: Some(messages::of_entry(entry)), imports, changes_records })
}

pub(super) fn settings(view: &View, access: &Access, scope: &str) -> SchemaSettingsInForce {
    let (mut config, mut own) =
        (view.config(scope), view.image.schemas.settings.get(scope).cloned().unwrap_or_default());
    if config.alias.is_some() && !access.lists(&view.resolve_alias(scope)) {
        config.alias = Some(HIDDEN.into());
        let concealed = Config { alias: config.alias.clone(), ..view.own_config(scope).unwrap_or_default() };
        own.config = serde_json::to_string(&concealed).unwrap_or_default();
    }
    let config = serde_json::to_string(&config).unwrap_or_default();
    let in_force = SchemaScope { scope: scope.to_string(), config, mode: view.mode(scope).name().to_string() };
    SchemaSettingsInForce {
        in_force: Some(in_force),
        own: Some(SchemaScope { scope: scope.to_string(), config: own.config, mode: own.mode }),
    }
}

pub(super) fn export(view: &View, access: &Access, request: &ExportSchemasRequest) -> Outcome<ExportSchemasResponse> {
    let (from, schemas) = (request.from.clone().unwrap_or_default(), &view.image.schemas);
    let (mut response, mut bytes) =
        (ExportSchemasResponse { revision: schemas.revision, ..ExportSchemasResponse::default() }, 0);
    let subjects = view.subjects(":*:", Shown::All).skip_while(|subject| ***subject < *from.subject);
    for found in subjects.filter(|subject| access.lists(subject)).flat_map(|subject| view.versions(subject, Shown::All))
    {
        if *found.subject == *from.subject && found.version < from.version {
            continue;
        }
        if bytes > EXPORT_BYTES {
            response.next = Some(SchemaReference {
                name: String::new(),
                subject: found.subject.to_string(),
                version: found.version,
            });
            return Ok(response);
        }
        let version = messages::of_entry(view.entry(&found)?);
        bytes += prost::Message::encoded_len(&version);
        response.versions.push(version);
    }
    let scopes = schemas.settings.keys().filter(|scope| is_context(scope) || access.lists(scope));
    // An export must be fit for an import, so it keeps each alias.
    response.scopes = scopes.filter_map(|scope| settings(view, &Access::default(), scope).own).collect();
    Ok(response)
}

fn summary(view: &View, subject: &str) -> Outcome<SubjectSummary> {
    let latest = view.version(subject, Version::Latest, Shown::All)?;
    Ok(SubjectSummary {
        subject: subject.to_string(),
        format: latest.format_name().to_string(),
        version: latest.version,
        id: latest.id,
        versions: view.versions(subject, Shown::Live).count() as u64,
        compatibility: view.config(subject).level().to_string(),
        mode: view.mode(subject).name().to_string(),
        registered_ms: Some(latest.registered_ms).filter(|ms| *ms > 0),
    })
}

fn text_lines(view: &View, found: &Found) -> Outcome<Vec<String>> {
    Ok(laid_out(&view.content(found)?.text))
}

/// Also has lines for the references, the metadata and the rules, because a version may differ only in those.
fn all_lines(view: &View, found: &Found) -> Outcome<Vec<String>> {
    let SchemaVersion { text, references, metadata, rule_set, .. } = messages::of_entry(view.entry(found)?);
    // A copied text may have its keys in another order than the next version.
    let printed = view.parsed(found).ok().and_then(|parsed| match parsed.format() {
        Format::Protobuf => Some(parsed.text().to_string()),
        Format::Avro | Format::Json => parsed.normalized().ok(),
    });
    let mut lines = laid_out(&printed.unwrap_or(text));
    lines.extend(
        references.iter().map(|one| format!("reference {}: version {} of {}", one.name, one.version, one.subject)),
    );
    for (name, json) in [("metadata", metadata), ("rules", rule_set)].into_iter().filter(|(_, json)| !json.is_empty()) {
        lines.extend([format!("{name}:")].into_iter().chain(laid_out(&json)));
    }
    Ok(lines)
}

fn laid_out(text: &str) -> Vec<String> {
    let json = (Json::tree_bytes(text.as_bytes()) <= Piece::FilteredValue.bytes_max()).then(|| Json::parse(text).ok());
    json.flatten().map_or_else(|| text.to_string(), |json| json.indented()).lines().map(str::to_string).collect()
}

/// A comma at the end of a line is no change, so a field that is added last marks only its own line.
fn changes(old: &[String], new: &[String]) -> Vec<String> {
    let [bare_old, bare_new] =
        [old, new].map(|lines| Vec::from_iter(lines.iter().map(|line| line.trim_end_matches(','))));
    let same = |pair: &(&&str, &&str)| pair.0 == pair.1;
    let head = bare_old.iter().zip(&bare_new).take_while(same).count();
    let tail = bare_old[head..].iter().rev().zip(bare_new[head..].iter().rev()).take_while(same).count();
    let (middle_old, middle_new) = (&bare_old[head..old.len() - tail], &bare_new[head..new.len() - tail]);
    let marked = |mark: char, lines: &[String]| Vec::from_iter(lines.iter().map(|line| format!("{mark}{line}")));
    let mut lines = marked(' ', &new[..head]);
    if middle_old.len().max(middle_new.len()) > COMPARED_LINES_MAX {
        lines.extend([marked('-', &old[head..old.len() - tail]), marked('+', &new[head..new.len() - tail])].concat());
    } else {
        for step in capture_diff_slices(Algorithm::Myers, middle_old, middle_new) {
            let (gone, come) = (&old[head..][step.old_range()], &new[head..][step.new_range()]);
            let is_same = step.tag() == similar::DiffTag::Equal;
            lines.extend(if is_same { marked(' ', come) } else { [marked('-', gone), marked('+', come)].concat() });
        }
    }
    lines.extend(marked(' ', &new[new.len() - tail..]));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_fields_are_marked() {
        let old = laid_out(r#"{"fields":[{"name":"a"},{"name":"b"},{"name":"c"}]}"#);
        let new = laid_out(r#"{"fields":[{"name":"x"},{"name":"b"},{"name":"c"},{"name":"d"}]}"#);
        let marked = Vec::from_iter(changes(&old, &new).into_iter().filter(|line| !line.starts_with(' ')));
        assert_eq!(marked, [r#"-    {"name": "a"},"#, r#"+    {"name": "x"},"#, r#"+    {"name": "d"}"#]);
    }
}

//! The rules for new schemas: their size, their memory, and their names and defaults.
//!
//! A copied registry may hold schemas that break these rules. Their subjects must be able to evolve, so a rule does not
//! refuse what the subject has already.
//!
//! After a copied Avro default that does not fit its field, later versions may have further such defaults of the same
//! JSON type. After an invalid name they may keep that name, but get no other invalid one.

use super::content::Content;
use super::error::{ErrorKind, Outcome, RegistryError};
use super::names::context_of;
use super::unparsed;
use super::view::{Found, Shown, View};
use highwater_budget::Piece;
use highwater_config::schemas::NEW_BYTES_MAX;
use highwater_metadata::levels::Feature;
use highwater_schema::Schema;
use highwater_schema::lapse::{Lapse, Lapses};
use highwater_schema::source::Format;
use highwater_telemetry::limits;
use highwater_text::amounts::thousands;
use highwater_text::words::size;

/// A version may be this many times as large as its subject's largest, if that one is above a limit.
const GROWTH_FACTOR: usize = 2;
const OLD_IMPORT_BYTES_MAX: usize = 8 << 20;

/// Refuses a schema before it is parsed. It passes one that the subject may hold already, so that its producers work on
/// a smaller node.
pub(crate) fn check_look_up(view: &View, subject: &str, parsing_bytes: usize) -> Outcome<()> {
    check_memory(parsing_bytes, || parsing_bytes_held(view, subject))
}

/// Refuses more references than release 0.5 reads, while a node may return to that.
pub(crate) fn check_references(view: &View, subject: &str, content: &Content) -> Outcome<()> {
    let Err(waiting) = view.image.require(Feature::LargeSchemas) else { return Ok(()) };
    let imports = view.imported(context_of(subject), &content.references).and_then(|found| view.imports(&found));
    match imports.iter().flatten().map(|import| import.text.len()).sum::<usize>() {
        ..=OLD_IMPORT_BYTES_MAX => Ok(()),
        bytes => Err(ErrorKind::TooLarge.because(format!("Its references have {}, and {waiting}", size(bytes as u64)))),
    }
}

pub(crate) fn check_size(view: &View, subject: &str, content: &Content, parsing_bytes: usize) -> Outcome<()> {
    let above = |max: usize, held: usize| if held > max { held } else { 0 };
    check_memory(parsing_bytes, || above(Piece::NewSchema.bytes_max(), parsing_bytes_held(view, subject)))?;
    let (bytes, max) = (content.compact_bytes(), view.new_bytes_max);
    let held = || largest(view, subject).and_then(|found| view.content(&found).ok()).map_or(0, |it| it.compact_bytes());
    if bytes <= max {
        limits::NEW_SCHEMA_BYTES.note_usage(bytes, max);
    } else if bytes > GROWTH_FACTOR * above(max, held()) {
        let name = subject.escape_debug();
        limits::NEW_SCHEMA_BYTES.note_refusal(format!("a schema of {bytes} bytes for the subject '{name}' is refused"));
        return Err(ErrorKind::TooLarge.because(format!(
            "The schema has {} bytes without its indentation and comments, and may have {}. Split it into schemas \
             that refer to each other, or raise {NEW_BYTES_MAX}.",
            thousands(bytes as u64),
            thousands(max as u64)
        )));
    }
    Ok(())
}

/// Refuses a lapse that no version of the subject has. A namespace may also come from another subject, because it often
/// names the producer, as Debezium's does in the subjects of all its tables.
pub(crate) fn check_lapses(view: &View, subject: &str, parsed: &Schema) -> Outcome<()> {
    let mut fresh = parsed.lapses();
    for found in view.versions(subject, Shown::All).rev() {
        if fresh.is_empty() {
            return Ok(());
        }
        forgive(view, &found, &mut fresh);
    }
    let others =
        view.subjects(context_of(subject), Shown::All).filter(|other| context_of(other) == context_of(subject));
    for found in others.filter_map(|other| view.versions(other, Shown::All).next_back()) {
        let Some((Lapse::Namespace(part), _)) = fresh.first() else { break };
        let has_part = || Content::unpack(&found.stored).is_ok_and(|stored| stored.text.contains(part));
        if found.format_name() == Format::Avro.name() && has_part() {
            let theirs = view.parsed(&found).map(|parsed| parsed.lapses()).unwrap_or_default();
            fresh.retain(|lapse, _| !(matches!(lapse, Lapse::Namespace(_)) && theirs.contains_key(lapse)));
        }
    }
    fresh.into_values().next().map_or(Ok(()), |flaw| {
        Err(RegistryError::invalid_schema(format!("{flaw}. To take it as it is, {}.", unparsed::remedy(subject))))
    })
}

/// A text that cannot be parsed is taken only where a stored one shows that the parser may be at fault, and only if the
/// subject's checks are off.
pub(crate) fn check_unparsed(view: &View, subject: &str, content: &Content, reason: &RegistryError) -> Outcome<()> {
    unparsed::check_plausible(view, subject, content, reason)?;
    let imported = view.imported(context_of(subject), &content.references)?.into_iter().map(|(_, found)| found);
    let mut related = imported.chain(view.versions(subject, Shown::All).next_back());
    let Some(unreadable) = related.find(|found| view.parsed(found).is_err()) else { return Err(reason.clone()) };
    if view.config(subject).validate_new_schemas == Some(false) {
        return check_size(view, subject, content, 0);
    }
    Err(reason.kind.because(format!(
        "{reason}. This cluster cannot read version {} of '{}' either. To store the new schema unchecked, {}.",
        unreadable.version,
        unreadable.subject,
        unparsed::remedy(subject)
    )))
}

fn forgive(view: &View, found: &Found, fresh: &mut Lapses) {
    let known = view.parsed(found).map(|parsed| parsed.lapses()).unwrap_or_default();
    fresh.retain(|lapse, _| !known.contains_key(lapse));
}

fn check_memory(parsing_bytes: usize, held: impl FnOnce() -> usize) -> Outcome<()> {
    if parsing_bytes <= Piece::NewSchema.bytes_max() || parsing_bytes <= GROWTH_FACTOR * held() {
        return Ok(());
    }
    Err(ErrorKind::TooLarge.because(format!(
        "The schema with its references needs nodes with {} of memory. Give the nodes more, or use fewer fields or \
         references.",
        size(Piece::NewSchema.node_bytes_for(parsing_bytes) as u64)
    )))
}

fn largest(view: &View, subject: &str) -> Option<Found> {
    view.versions(subject, Shown::Live).max_by_key(Found::bytes)
}

/// Returns the memory for parsing the subject's latest or its largest version, whichever needs more.
fn parsing_bytes_held(view: &View, subject: &str) -> usize {
    let of = |found: Found| -> Outcome<usize> {
        let (content, imports) = (view.content(&found)?, view.imports(&view.imported_by(&found)?)?);
        Ok(Schema::element_bytes(content.format, &content.text, &imports))
    };
    let versions = [view.versions(subject, Shown::Live).next_back(), largest(view, subject)];
    versions.into_iter().flatten().flat_map(of).max().unwrap_or(0)
}

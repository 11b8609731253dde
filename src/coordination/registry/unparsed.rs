//! Recognizes a stored schema by its text alone. Other registries take schemas that this one cannot parse, and their
//! producers must still get their ids.

use super::content::{Content, Reference, plain_guid};
use super::error::{Outcome, RegistryError};
use super::names::{context_of, qualified};
use super::view::{Found, Shown, View};
use highwater_schema::source::Format;
use highwater_schema::spelling;
use highwater_text::quoting;
use std::collections::BTreeSet;

/// The way to go on with schemas that cannot be parsed.
pub(crate) fn remedy(subject: &str) -> String {
    format!("run `highwater schema config set {} validateNewSchemas=false`", quoting::option("--subject", subject))
}

/// Lists the subject's versions that differ from `wanted` at most in blanks, comments, the order of keys and the
/// spelling of numbers. Those with the very same text come first, and among equals the newest.
pub(crate) fn alike(view: &View, subject: &str, wanted: &Content, shown: Shown) -> Vec<Found> {
    let references = |references: &mut dyn Iterator<Item = Reference>| {
        BTreeSet::from_iter(references.map(|one| (one.name, qualified(context_of(subject), &one.subject), one.version)))
    };
    let wanted_references = references(&mut wanted.references.iter().cloned());
    let compact = spelling::compact(wanted.format, &wanted.text);
    let hash = spelling::unordered_hash(wanted.format, &compact);
    let mut found = Vec::new();
    for one in view.versions(subject, shown).rev().filter(|one| one.format_name() == wanted.format.name()) {
        let has_references = references(&mut one.stored.references.iter().map(Reference::from)) == wanted_references;
        let Some(stored) = has_references.then(|| view.content(&one).ok()).flatten() else { continue };
        let own = spelling::compact(stored.format, &stored.text);
        if own == compact || (hash.is_some() && spelling::unordered_hash(stored.format, &own) == hash) {
            found.push((stored.text != wanted.text, one));
        }
    }
    found.sort_by_key(|(differs, _)| *differs);
    found.into_iter().map(|(_, one)| one).collect()
}

/// Returns the stored text, if any subject of the context has this schema.
pub(crate) fn in_context(view: &View, context: &str, wanted: &Content) -> Option<String> {
    let compact = spelling::compact(wanted.format, &wanted.text);
    [wanted.text.as_str(), &compact].into_iter().find_map(|text| {
        let guids = view.schemas.with_aliases(plain_guid(text, &wanted.references));
        let uses = guids.filter_map(|guid| view.uses_of_guid(guid).find(|found| context_of(&found.subject) == context));
        uses.filter(|found| found.format_name() == wanted.format.name()).find_map(|found| {
            let stored = view.content(&found).ok()?;
            // An MD5 alone proves nothing, because two texts can be made to share one.
            let is_same = stored.text == text || view.parsed(&found).is_ok_and(|parsed| parsed.text() == text);
            is_same.then(|| stored.text.clone())
        })
    })
}

/// Refuses a text that no registry would take, with the parser's reason.
pub(crate) fn check_plausible(view: &View, subject: &str, content: &Content, reason: &RegistryError) -> Outcome<()> {
    view.imported(context_of(subject), &content.references)?;
    let compact = spelling::compact(content.format, &content.text);
    let is_plausible = match content.format {
        Format::Protobuf => compact.ends_with([';', '}']),
        // Skipping a value has no limit of depth.
        Format::Avro | Format::Json => serde_json::from_str::<serde::de::IgnoredAny>(&compact).is_ok(),
    };
    if is_plausible { Ok(()) } else { Err(reason.clone()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_stays_one_word_of_the_advised_command() {
        for subject in ["orders-value", "o'; touch x; 'k", "two words"] {
            let words = quoting::split(remedy(subject).split('`').nth(1).unwrap()).unwrap();
            assert_eq!(words[4..], ["--subject", subject, "validateNewSchemas=false"]);
        }
        assert!(remedy("-x").contains(" --subject=-x "));
    }
}

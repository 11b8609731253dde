//! Finds Protobuf versions that say the same as a request in another spelling, as a text and its descriptor do.
//!
//! A version must be a copy, or be normalized like the request. Another text may count its nested messages in another
//! way than the client.

use super::content::{Content, loose_guid};
use super::view::{Found, Shown, View};
use highwater_schema::Meaning;
use highwater_schema::source::Format;
use std::collections::BTreeSet;

/// Lists the versions that may match, the newest first. Each copy that could be parsed has an alias.
pub(crate) fn candidates(view: &View, subject: &str, needs_no_alias: bool, shown: Shown) -> Vec<Found> {
    let versions = view.versions(subject, shown).rev().filter(|found| found.format_name() == Format::Protobuf.name());
    versions.filter(|found| needs_no_alias || !found.stored.aliases.is_empty()).collect()
}

pub(crate) fn is_alike(view: &View, found: &Found, (wanted, meaning): (&Content, &Meaning), normalizes: bool) -> bool {
    let compare = || {
        let stored = view.content(found).ok()?;
        let [ours, theirs] = [wanted, &*stored]
            .map(|one| BTreeSet::from_iter(one.references.iter().filter(|it| meaning.needs_reference(&it.name))));
        let parsed = (ours == theirs).then(|| view.parsed(found))?.ok()?;
        let normalized = parsed.normalized().ok()?;
        let alias = loose_guid(&normalized, &stored.references);
        // Release 0.5 copied editions without parsing them. Only the spelling tells such a copy.
        let is_copy = found.stored.aliases.iter().any(|own| own[..] == alias.as_bytes()[..])
            || (parsed.has_new_syntax() && parsed.text() != stored.text);
        Some((is_copy || (normalizes && normalized == stored.text)) && parsed.meaning()?.matches(meaning))
    };
    compare() == Some(true)
}

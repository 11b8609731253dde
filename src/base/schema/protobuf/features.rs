//! The features that decide how values are written. An element inherits them from the one around it, and a file from
//! its syntax or edition. The others, such as the style of names, only guide `protoc` and its generators.

use super::elements::{Constant, Field, FieldKind, File, Setting, find};
use super::print;
use crate::flaw::{Flaw, brief};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Presence {
    Explicit,
    /// The default value is not written, so a reader cannot tell it from an absent one.
    Implicit,
    Required,
}

#[derive(Clone, Copy)]
pub(super) struct Features {
    pub presence: Presence,
    /// Readers take an enum's number without a name for an unknown field.
    pub is_closed: bool,
    pub is_packed: bool,
    pub needs_utf8: bool,
    /// A message is written like a group of proto2.
    pub is_delimited: bool,
    /// The fields of a message must differ in their names for JSON.
    pub needs_json_names: bool,
}

/// Each feature with its values, which are numbered from 1 on.
const VALUES: [(&str, &[&str]); 6] = [
    ("field_presence", &["EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"]),
    ("enum_type", &["OPEN", "CLOSED"]),
    ("repeated_field_encoding", &["PACKED", "EXPANDED"]),
    ("utf8_validation", &["", "VERIFY", "NONE"]),
    ("message_encoding", &["LENGTH_PREFIXED", "DELIMITED"]),
    ("json_format", &["ALLOW", "LEGACY_BEST_EFFORT"]),
];
const OTHER_FEATURES: [&str; 2] = ["enforce_naming_style", "default_symbol_visibility"];

impl Features {
    pub(super) fn of_syntax(is_proto3: bool) -> Features {
        Features {
            presence: if is_proto3 { Presence::Implicit } else { Presence::Explicit },
            is_closed: !is_proto3,
            is_packed: is_proto3,
            needs_utf8: is_proto3,
            is_delimited: false,
            needs_json_names: is_proto3,
        }
    }

    pub(super) fn of_file(file: &File) -> Result<Features, Flaw> {
        if file.edition.is_none() {
            return Ok(Features::of_syntax(file.is_proto3()));
        }
        Features { presence: Presence::Explicit, ..Features::of_syntax(true) }.with(&file.options)
    }

    /// Returns the features of an element with these options.
    pub(super) fn with(mut self, options: &[Setting]) -> Result<Features, Flaw> {
        for (name, value) in stated(options).filter(|(name, _)| !name.starts_with(['(', '['])) {
            match value_of(name, value)? {
                Some("EXPLICIT") => self.presence = Presence::Explicit,
                Some("IMPLICIT") => self.presence = Presence::Implicit,
                Some("LEGACY_REQUIRED") => self.presence = Presence::Required,
                Some(word @ ("OPEN" | "CLOSED")) => self.is_closed = word == "CLOSED",
                Some(word @ ("PACKED" | "EXPANDED")) => self.is_packed = word == "PACKED",
                Some(word @ ("VERIFY" | "NONE")) => self.needs_utf8 = word == "VERIFY",
                Some(word @ ("LENGTH_PREFIXED" | "DELIMITED")) => self.is_delimited = word == "DELIMITED",
                Some(word) => self.needs_json_names = word == "ALLOW",
                None => {}
            }
        }
        Ok(self)
    }

    /// Refuses the spellings that editions have replaced, and features that contradict the field. `is_plain` is false
    /// for an extension and for a member of a oneof.
    pub(super) fn check_field(self, field: &Field, is_plain: bool) -> Result<(), Flaw> {
        let states_presence = stated(&field.options).any(|(name, _)| name == "field_presence");
        let is_single = is_plain && field.label.is_none() && !matches!(field.kind, FieldKind::Map { .. });
        let has_default = find(&field.options, "default").is_some();
        Err(Flaw::new(match field.label {
            Some("optional") => "editions have no label optional; leave it out",
            Some("required") => "editions have no label required; use features.field_presence = LEGACY_REQUIRED",
            _ if matches!(field.kind, FieldKind::Group(_)) => {
                "editions have no groups; use a message with features.message_encoding = DELIMITED"
            }
            _ if find(&field.options, "packed").is_some() => {
                "editions have no option packed; use features.repeated_field_encoding"
            }
            _ if states_presence && !is_single => {
                "a list, a map, an extension or a member of a oneof takes no presence"
            }
            _ if self.presence == Presence::Required && !states_presence => "only a field can be LEGACY_REQUIRED",
            _ if self.presence == Presence::Implicit && is_single && has_default => {
                "a field with implicit presence takes no default"
            }
            _ => return Ok(()),
        }))
    }
}

/// Lists the features in both spellings: `features.a = B` and `features = { a: B }`.
fn stated(options: &[Setting]) -> impl Iterator<Item = (&str, &Constant)> {
    options.iter().flat_map(|(name, value)| {
        let members = if let ("features", Constant::Fields(members)) = (&**name, value) { &members[..] } else { &[] };
        let members = members.iter().map(|(name, value)| (name.as_str(), value));
        name.strip_prefix("features.").map(|name| (name, value)).into_iter().chain(members)
    })
}

/// Returns `None` for a feature that does not concern values.
fn value_of(name: &str, value: &Constant) -> Result<Option<&'static str>, Flaw> {
    let Some((_, words)) = VALUES.iter().find(|(own, _)| *own == name) else {
        let unknown = || Flaw::new(format!("editions 2023 and 2024 have no feature {}", brief(name)));
        return if OTHER_FEATURES.contains(&name) { Ok(None) } else { Err(unknown()) };
    };
    let given = print::constant(value);
    let words = words.iter().copied().zip(1..).filter(|(word, _)| !word.is_empty());
    let found = words.clone().find(|(word, number): &(&str, u8)| *word == given || number.to_string() == given);
    let choice = || Vec::from_iter(words.map(|(word, _)| word)).join(" or ");
    found.map(|(word, _)| Some(word)).ok_or_else(|| Flaw::new(format!("features.{name} must be {}", choice())))
}

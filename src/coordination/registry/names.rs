//! Checks the names of subjects and contexts, and reads versions.

use super::error::{ErrorKind, Outcome};
use highwater_metadata::schemas::names::split;
pub use highwater_metadata::schemas::names::{context_of, qualified};
use highwater_schema::framing::Part;

/// The scope whose config and mode apply to all contexts.
pub const ALL_CONTEXTS: &str = ":.__GLOBAL:";
/// In a prefix, stands for every context.
const ANY_CONTEXT: &str = ":*:";
const NAME_BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Latest,
    Number(i32),
}

impl Version {
    pub fn parse(text: &str) -> Outcome<Version> {
        match text.trim().parse() {
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Version::Latest),
            Ok(-1) => Ok(Version::Latest),
            Ok(number @ 1..) => Ok(Version::Number(number)),
            _ => Err(ErrorKind::InvalidVersion.because(format!(
                "The specified version '{text:.40}' is not a valid version id. Give a number from 1 on, or \"latest\"."
            ))),
        }
    }
}

/// Checks the name of a subject that is to get a version.
pub(crate) fn check_subject(subject: &str) -> Outcome<()> {
    check_scope(subject)?;
    match split(subject) {
        (ALL_CONTEXTS, _) | (_, "" | "__GLOBAL" | "__EMPTY") => Err(invalid(subject, "it is empty or reserved")),
        _ => Ok(()),
    }
}

/// Checks the name of a subject or a context.
pub(crate) fn check_scope(scope: &str) -> Outcome<()> {
    if scope.len() > NAME_BYTES_MAX {
        return Err(invalid(scope, &format!("it has more than {NAME_BYTES_MAX} bytes")));
    }
    if scope.contains(char::is_control) || scope.starts_with(ANY_CONTEXT) || qualified("", scope) != scope {
        return Err(invalid(scope, "it has a control character or a malformed context"));
    }
    Ok(())
}

fn invalid(name: &str, reason: &str) -> super::error::RegistryError {
    ErrorKind::InvalidSubject
        .because(format!("The subject '{:.100}' is not valid, because {reason}.", name.escape_debug().to_string()))
}

pub fn is_context(scope: &str) -> bool {
    split(scope).1.is_empty()
}

/// Returns a context as the REST API lists it: `.` or `.eu`.
pub fn context_label(context: &str) -> &str {
    if context.is_empty() { "." } else { context.trim_matches(':') }
}

/// Names a subject or a context in a message.
pub(crate) fn worded(scope: &str) -> String {
    match scope {
        "" => "the default context".into(),
        _ if is_context(scope) => format!("the context '{}'", context_label(scope).escape_debug()),
        _ => format!("the subject '{}'", scope.escape_debug()),
    }
}

/// The reverse of [`context_label`]. The dot and the colons may be left out.
pub fn context_named(label: &str) -> String {
    qualified("", &format!(":.{}:", label.trim_matches(':').trim_start_matches('.')))
}

/// Tells whether a subject begins with a prefix, which lies in one context or in `:*:`.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(rest) => split(subject).1.starts_with(rest),
        None => subject.starts_with(prefix) && context_of(subject) == context_of(prefix),
    }
}

/// Returns the first stored name that can have the prefix.
pub(crate) fn first_with(prefix: &str) -> &str {
    if prefix.starts_with(ANY_CONTEXT) { "" } else { prefix }
}

/// Returns the topic to which a subject such as `orders-value` belongs, in any context.
pub fn topic_of(subject: &str) -> Option<&str> {
    let name = split(subject).1;
    Part::BOTH
        .iter()
        .find_map(|part| name.strip_suffix(part.name())?.strip_suffix('-'))
        .filter(|topic| !topic.is_empty())
}

pub fn subject_of(topic: &str, part: Part) -> String {
    format!("{topic}-{}", part.name())
}

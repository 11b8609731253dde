//! Subjects and their contexts. A subject is stored as `orders-value` in the default context, and as
//! `:.eu:orders-value` in the context `.eu`. A context alone is `:.eu:`, and the default one is the empty text.

/// Splits a stored name into its context and the rest.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(":.").and_then(|rest| rest.find(':')) {
        Some(end) => subject.split_at(end + 3),
        None => ("", subject),
    }
}

pub fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// Returns the stored form of a name, which lies in `context` unless it has its own.
pub fn qualified(context: &str, name: &str) -> String {
    match split(name) {
        (":.:", rest) => rest.to_string(),
        ("", ":.") => String::new(),
        ("", own) if own.starts_with(":.") => format!("{own}:"),
        ("", _) => format!("{context}{name}"),
        _ => name.to_string(),
    }
}

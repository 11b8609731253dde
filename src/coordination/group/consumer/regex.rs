//! Subscriptions by pattern (RE2's syntax), resolved on the coordinator, which knows all topics.

use crate::error::GroupError;
use crate::settings::REGEX_NESTING_MAX;
use highwater_ids::TopicId;
use highwater_metadata::image::Image;
use regex::{Regex, RegexBuilder};
use std::collections::BTreeSet;

/// Length of a pattern that is not a subscription, in UTF-8.
const REGEX_BYTES_MAX: usize = 4_096;
/// A compiled pattern may take this many times the longest allowed text.
const COMPILED_GROWTH_MAX: usize = 256;
/// Memory for the states that are cached while topics are matched.
const CACHE_BYTES_MAX: usize = 1 << 20;

/// A compiled pattern, which must match a topic's whole name.
pub struct Pattern(Regex);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PatternError {
    #[error("the pattern is invalid")]
    Invalid,
    #[error("the pattern is too large")]
    TooLarge,
}

impl Pattern {
    pub fn new(text: &str) -> Result<Pattern, GroupError> {
        Pattern::within(text, REGEX_BYTES_MAX).map_err(|_| GroupError::InvalidRegex)
    }

    /// Compiles a text of at most `bytes_max`.
    pub(crate) fn within(text: &str, bytes_max: usize) -> Result<Pattern, PatternError> {
        if text.len() > bytes_max {
            return Err(PatternError::TooLarge);
        }
        let (text, compiled_bytes_max) = (translated(text), bytes_max * COMPILED_GROWTH_MAX);
        // Compile the text by itself first. A text like `a)|(b` is invalid, but would compile between the parentheses
        // that `build_whole` adds.
        build(&text, compiled_bytes_max)?;
        Ok(Pattern(build_whole(&text, compiled_bytes_max)?))
    }

    /// Compiles a text that was accepted before, perhaps under a higher limit. It is compiled once, not twice.
    pub(crate) fn recompile(text: &str) -> Result<Pattern, PatternError> {
        Ok(Pattern(build_whole(&translated(text), usize::MAX)?))
    }

    /// Returns the topics that match. Internal topics match like any other, as in Kafka. A consumer that does not want
    /// them must use a pattern that excludes them.
    pub(crate) fn resolve(&self, image: &Image) -> BTreeSet<TopicId> {
        self.among(&image.topic_ids)
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }

    pub(crate) fn among<'a>(&self, topics: impl IntoIterator<Item = (&'a String, &'a TopicId)>) -> BTreeSet<TopicId> {
        let matching = topics.into_iter().filter(|(name, _)| self.0.is_match(name));
        matching.map(|(_, id)| *id).collect()
    }
}

fn build(text: &str, compiled_bytes_max: usize) -> Result<Regex, PatternError> {
    let built = RegexBuilder::new(text)
        .size_limit(compiled_bytes_max)
        .dfa_size_limit(CACHE_BYTES_MAX)
        .nest_limit(REGEX_NESTING_MAX)
        .build();
    built.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => PatternError::TooLarge,
        _ => PatternError::Invalid,
    })
}

fn build_whole(text: &str, compiled_bytes_max: usize) -> Result<Regex, PatternError> {
    build(&format!("\\A(?:{text})\\z"), compiled_bytes_max)
}

/// Translates a pattern from RE2's syntax to that of the regex crate, where the two differ. RE2 quotes with `\Q…\E`. It
/// knows neither classes within classes, nor the operators `&&`, `--` and `~~` between them.
fn translated(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 8);
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix("\\Q") {
            // A quotation without `\E` lasts to the end of the pattern.
            let (literal, after) = quoted.split_once("\\E").unwrap_or((quoted, ""));
            out.push_str(&regex::escape(literal));
            rest = after;
        } else if next == '[' {
            rest = translate_class(rest, &mut out);
        } else {
            rest = take(rest, if next == '\\' { 2 } else { 1 }, &mut out);
        }
    }
    out
}

/// Translates the class at the beginning of `text`, and returns the text after it. A class without an end is copied as
/// it is, and the compiler refuses it.
fn translate_class<'a>(text: &'a str, out: &mut String) -> &'a str {
    let mut rest = take(text, if text.starts_with("[^") { 2 } else { 1 }, out);
    // A `]` that comes first in its class stands for itself.
    let mut is_first = true;
    while !rest.is_empty() && (is_first || !rest.starts_with(']')) {
        is_first = false;
        if let Some(name) = named_class(rest) {
            rest = take(rest, name, out);
            continue;
        }
        rest = translate_item(rest, out);
        // A `-` begins a range, unless the class ends after it.
        if let Some(end) = rest.strip_prefix('-').filter(|end| !end.is_empty() && !end.starts_with(']')) {
            out.push('-');
            rest = translate_item(end, out);
        }
    }
    take(rest, 1, out)
}

/// Returns the length, in characters, of a named class at the beginning of `text`: `[:alpha:]`, `\d` or `\p{Greek}`. A
/// range cannot begin with a named class.
fn named_class(text: &str) -> Option<usize> {
    let through = |end: &str| text.find(end).map(|at| text[..at + end.len()].chars().count());
    if text.starts_with("[:") {
        return through(":]");
    }
    match text.strip_prefix('\\')?.chars().next()? {
        'd' | 'D' | 's' | 'S' | 'w' | 'W' => Some(2),
        'p' | 'P' if text[2..].starts_with('{') => through("}"),
        'p' | 'P' => Some(3),
        _ => None,
    }
}

/// Translates one item of a class: an escape, or a character that stands for itself.
fn translate_item<'a>(text: &'a str, out: &mut String) -> &'a str {
    match text.chars().next() {
        Some('\\') if text.starts_with("\\x{") => take(text, text.find('}').map_or(3, |at| at + 1), out),
        Some('\\') if text.starts_with("\\x") => take(text, 4, out),
        Some('\\') => take(text, 2, out),
        Some('[' | ']' | '&' | '-' | '~') => {
            out.push('\\');
            take(text, 1, out)
        }
        _ => take(text, 1, out),
    }
}

/// Copies `count` characters to `out`, and returns the text after them.
fn take<'a>(text: &'a str, count: usize, out: &mut String) -> &'a str {
    let end = text.char_indices().nth(count).map_or(text.len(), |(at, _)| at);
    out.push_str(&text[..end]);
    &text[end..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::testing::topic;

    fn matching(text: &str) -> Vec<String> {
        let mut image = Image::default();
        for name in ["a", "ab", "b", "orders.1", "__consumer_offsets"] {
            topic(&mut image, name, 1);
        }
        let found = Pattern::new(text).unwrap().resolve(&image);
        found.into_iter().map(|id| image.topic(id).unwrap().name.clone()).collect()
    }

    #[test]
    fn a_pattern_matches_whole_names_and_internal_topics_too() {
        assert_eq!(matching("a|ab"), ["a", "ab"]);
        assert_eq!(matching("a"), ["a"]);
        assert_eq!(matching("orders\\.\\d+"), ["orders.1"]);
        assert_eq!(matching(".*"), ["__consumer_offsets", "a", "ab", "b", "orders.1"]);
        assert_eq!(matching("[^_].*"), ["a", "ab", "b", "orders.1"]);
        assert_eq!(matching(""), Vec::<String>::new());
    }

    #[test]
    fn a_pattern_that_is_compiled_again_is_the_same() {
        for text in ["a|ab", "\\Qa\\E", "[a[b]"] {
            assert_eq!(Pattern::recompile(text).unwrap().0.as_str(), Pattern::new(text).unwrap().0.as_str());
        }
    }

    #[test]
    fn text_quoted_as_in_re2_matches_literally() {
        assert_eq!(matching("\\Qorders.1\\E"), ["orders.1"]);
        assert_eq!(matching("\\Qorders.\\E\\d"), ["orders.1"]);
        assert_eq!(matching("\\Qo.ders.1"), Vec::<String>::new());
        assert_eq!(matching("(\\Qa\\E|\\Qb\\E)"), ["a", "b"]);
        let same = |text: &str, expected: &str| assert_eq!(translated(text), expected, "{text}");
        same("\\Qa.b\\E+\\\\Q", "a\\.b+\\\\Q");
        same("\\Q(", "\\(");
        same("\\[\\Q[\\E]", "\\[\\[]");
    }

    #[test]
    fn character_classes_work_as_in_re2() {
        let holds = |class: &str, all: &str, none: &str| {
            let pattern = Pattern::new(class).unwrap_or_else(|_| panic!("{class}"));
            assert!(all.chars().all(|one| pattern.0.is_match(&one.to_string())), "{class}");
            assert!(!none.chars().any(|one| pattern.0.is_match(&one.to_string())), "{class}");
        };
        holds("[a[b]", "a[b", "]c");
        holds("[a&&b]", "a&b", "c");
        holds("[a~~b]", "a~b", "c");
        holds("[+--]", "+,-", ".a");
        holds("[--/]", "-./", "a,");
        holds("[]a-c-]", "]abc-", "d");
        holds("[^]a]", "b[", "]a");
        holds("[[:digit:]_-]", "09_-", "a:[");
        holds("[\\d-z]", "0-z", "ay");
        holds("[\\p{Greek}\\pN.]", "α1.", "a{");
        holds("[\\x{61}-\\x63\\]]", "abc]", "dx{");
    }

    #[test]
    fn invalid_and_too_large_patterns_are_refused() {
        let nested = "(".repeat(500) + &")".repeat(500);
        for bad in [
            "(",
            "a)|(b",
            "[z-a]",
            "[a--]",
            "[",
            "[]",
            "[a",
            "[[:",
            "\\",
            "[\\",
            "a\\E",
            "\\1",
            "(?=a)",
            "(?:a{1000}){1000}",
            &nested,
            &"a".repeat(REGEX_BYTES_MAX + 1),
        ] {
            assert_eq!(Pattern::new(bad).err(), Some(GroupError::InvalidRegex), "{bad:.20}");
        }
    }
}

//! Compiles the regular expressions of a schema. They match in linear time, so look-around and back-references do not
//! exist. A pattern that has them, or flags such as `(?i)`, is registered but not checked.

use crate::bounds::Steps;
use crate::flaw::{Flaw, brief};
use regex::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

/// The bounds of a compiled pattern that are tried in turn.
const SIZES: [usize; 4] = [16 << 10, 128 << 10, 1 << 20, 8 << 20];
const TEXT_BYTES_MAX: usize = 64 << 10;
/// The sizes of all patterns of a schema together.
const BYTES_MAX: usize = 32 << 20;
const SEARCH_CACHE_BYTES: usize = 128 << 10;
/// A step moves this many positions of a pattern over one byte.
const POSITIONS_PER_STEP: usize = 16;

/// Finds one piece of a pattern: a count such as `{1,50}`, a class, an escape, the start of flags, or a letter.
static PIECE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?s)\{[0-9]+(?:,[0-9]*)?\}|\[(?:\\.|[^\]\\])*\]?|\\[pP]\{[0-9A-Za-z_=]*\}|\\.|\(\?[-a-zRU]|.")
        .expect("the pattern is valid")
});

pub(super) struct Pattern {
    pub text: String,
    regex: Option<Regex>,
    /// The letters that a matching text may have.
    lengths: RangeInclusive<usize>,
    /// The letters and classes of the pattern, with all counts written out. A search may be at all of them at once.
    positions: usize,
}

impl Pattern {
    /// Returns `None` if the pattern is not checked.
    pub(super) fn matches(&self, text: &str, steps: &mut Steps) -> Result<Option<bool>, Flaw> {
        let Some(regex) = &self.regex else { return steps.spend(1).map(|()| None) };
        steps.spend(4 + text.len().saturating_mul(1 + self.positions.min(text.len()) / POSITIONS_PER_STEP))?;
        Ok(Some(self.lengths.contains(&text.chars().count()) && regex.is_match(text)))
    }
}

#[derive(Default)]
pub(super) struct Patterns {
    known: BTreeMap<String, Arc<Pattern>>,
    pub bytes: usize,
    pub oversized: Option<Flaw>,
}

impl Patterns {
    pub(super) fn get(&mut self, text: &str) -> Arc<Pattern> {
        if let Some(known) = self.known.get(text) {
            return known.clone();
        }
        let mut pieces = Vec::from_iter(PIECE.find_iter(text).map(|piece| piece.as_str()));
        let mut lengths = 0..=usize::MAX;
        // Each repetition would compile to a copy of its class, so the common `^[…]{1,500}$` counts letters instead.
        if let ["^", class, count, "$"] = &mut pieces[..]
            && (*class == "." || class.starts_with('[') || class.starts_with("\\p") || *class == "\\S")
            && let Some(range) = counts(count)
        {
            (*count, lengths) = ("*", range);
        }
        // Flags are no part of JSON Schema, and ignoring the case of a large class takes milliseconds.
        let has_flags = pieces.iter().any(|piece| piece.starts_with("(?"));
        let regex = if has_flags { None } else { self.compile(text, &translate(&pieces.concat())) };
        let pattern = Arc::new(Pattern { text: text.to_string(), regex, lengths, positions: positions(&pieces) });
        self.known.insert(text.to_string(), pattern.clone());
        pattern
    }

    fn compile(&mut self, text: &str, translated: &str) -> Option<Regex> {
        for size in SIZES {
            if self.bytes + size > BYTES_MAX || text.len() > TEXT_BYTES_MAX.min(size / 16) {
                continue;
            }
            self.bytes += size;
            match RegexBuilder::new(translated).size_limit(size).dfa_size_limit(SEARCH_CACHE_BYTES).build() {
                Ok(regex) => return Some(regex),
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(_) => return None,
            }
        }
        let problem =
            format!("the pattern {} is too large, or the schema has too many; use fewer repetitions", brief(text));
        self.oversized.get_or_insert_with(|| Flaw::new(problem));
        None
    }
}

/// Reads `{3}`, `{3,}` or `{3,5}`.
fn counts(piece: &str) -> Option<RangeInclusive<usize>> {
    let inner = piece.strip_prefix('{')?.strip_suffix('}')?;
    let (least, most) = inner.split_once(',').unwrap_or((inner, inner));
    Some(least.parse().ok()?..=most.parse().unwrap_or(usize::MAX))
}

fn positions(pieces: &[&str]) -> usize {
    let (mut total, mut last, mut group_starts) = (0_usize, 0_usize, Vec::new());
    for piece in pieces {
        match (*piece, counts(piece)) {
            ("(", _) => group_starts.push(total),
            (")", _) => last = total.saturating_sub(group_starts.pop().unwrap_or(0)),
            (_, Some(range)) => {
                let times = if *range.end() == usize::MAX { range.start() } else { range.end() };
                total = total.saturating_add(last.saturating_mul(times.saturating_sub(1)));
                last = last.saturating_mul(*times);
            }
            _ => (total, last) = (total.saturating_add(1), 1),
        }
    }
    total
}

/// In JSON Schema `\d` and `\w` are ASCII, `\s` takes a byte-order mark, and `[` within a class is a letter.
fn translate(pattern: &str) -> String {
    let (mut out, mut letters, mut is_in_class) = (String::new(), pattern.chars(), false);
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => match letters.next() {
                Some('d') => out += "[0-9]",
                Some('D') => out += "[^0-9]",
                Some('w') => out += "[0-9A-Za-z_]",
                Some('W') => out += "[^0-9A-Za-z_]",
                Some('s') => out += r"[\s\x{feff}]",
                Some('S') => out += r"[^\s\x{feff}]",
                Some('b') if !is_in_class => out += r"(?-u:\b)",
                Some(sign @ ('<' | '>')) => out.push(sign),
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '[' | '&' | '~' if is_in_class => out.extend(['\\', letter]),
            _ => {
                is_in_class = letter == '[' || (is_in_class && letter != ']');
                out.push(letter);
            }
        }
    }
    out
}

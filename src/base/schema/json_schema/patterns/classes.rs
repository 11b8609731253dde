//! The sets of letters that have names.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

pub(super) const LINE_ENDS: &str = r"[\n\r\u2028\u2029]";
pub(super) const WORD: &str = "[0-9A-Za-z_]";

/// Java's names, where Unicode lacks them or means other letters. ECMA-262 defines `Alpha`, `Lower` and `Upper` itself.
const OF_JAVA: [(&str, &str); 18] = [
    ("Alnum", "[[:alnum:]]"),
    ("Blank", "[[:blank:]]"),
    ("Cntrl", "[[:cntrl:]]"),
    ("Digit", "[[:digit:]]"),
    ("Graph", "[[:graph:]]"),
    ("Print", "[[:print:]]"),
    ("Punct", "[[:punct:]]"),
    ("Space", "[[:space:]]"),
    ("XDigit", "[[:xdigit:]]"),
    ("IsAlnum", r"[\p{Alphabetic}\p{Nd}]"),
    ("InBasicLatin", "[[:ascii:]]"),
    ("InLatin-1Supplement", r"[\x80-\xff]"),
    ("javaDigit", r"\p{Nd}"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"[\p{L}\p{Nd}]"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaWhitespace", r"[\t-\r\x1c-\x1f\p{Z}--[\xa0\u2007\u202f]]"),
];

/// Returns the class of `\d`, `\h`, `\s` or `\w`. Java's flag `U` widens two of them to Unicode.
pub(super) fn of_escape(letter: char, is_unicode: bool) -> Option<&'static str> {
    Some(match letter {
        'd' if is_unicode => r"\d",
        'w' if is_unicode => r"\w",
        'd' => "[0-9]",
        'w' => WORD,
        's' => r"[\t-\r\p{Z}\ufeff]",
        'h' => r"[\t\p{Zs}\u180e]",
        _ => return None,
    })
}

/// Returns the class of `\p{name}`.
pub(super) fn of_property(name: &str) -> Option<ClassUnicode> {
    match OF_JAVA.iter().find(|(own, _)| *own == name) {
        Some((_, class)) => written(class),
        // A text of Rust has no surrogates.
        None if matches!(name, "Cs" | "Surrogate") => Some(ClassUnicode::empty()),
        None => written(&format!(r"\p{{{name}}}")),
    }
}

/// Reads a class in the syntax of the crate `regex`.
pub(super) fn written(class: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(class).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(bytes) => {
            str::from_utf8(&bytes.0).ok()?.chars().next().map(|one| between(one.into(), one.into()))
        }
        _ => None,
    }
}

/// Returns the letters from `first` to `last`. Either may be a surrogate, which is no letter.
pub(super) fn between(first: u32, last: u32) -> ClassUnicode {
    let (first, last) = (char::from_u32(first).unwrap_or('\u{e000}'), char::from_u32(last).unwrap_or('\u{d7ff}'));
    ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

pub(super) fn contains(ranges: &[ClassUnicodeRange], letter: char) -> bool {
    ranges.get(ranges.partition_point(|range| range.end() < letter)).is_some_and(|range| range.start() <= letter)
}

//! Rewrites a pattern from Java's syntax into that of the regex crate, where the two differ.

use std::iter::Peekable;
use std::str::Chars;

/// Java's named classes that the regex crate lacks, or extends beyond ASCII.
const NAMED_CLASSES: [(&str, &str); 19] = [
    ("Alnum", "[:alnum:]"),
    ("Alpha", "[:alpha:]"),
    ("Blank", "[:blank:]"),
    ("Cntrl", "[:cntrl:]"),
    ("Digit", "[:digit:]"),
    ("Graph", "[:graph:]"),
    ("Lower", "[:lower:]"),
    ("Print", "[:print:]"),
    ("Punct", "[:punct:]"),
    ("Space", "[:space:]"),
    ("Upper", "[:upper:]"),
    ("XDigit", "[:xdigit:]"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDigit", r"\p{Nd}"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"\p{L}\p{Nd}"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaSpaceChar", r"\p{Z}"),
    ("javaUpperCase", r"\p{Uppercase}"),
];

/// The last part of a class in brackets. It decides the meaning of a `-` or `]` after it.
#[derive(Clone, Copy, PartialEq)]
enum Previous {
    OpeningBracket,
    Character,
    RangeDash,
    Other,
}

/// Returns the same pattern for the regex crate. Anything unknown passes unchanged, so that the crate reports it.
pub(crate) fn translate(pattern: &str) -> String {
    let pattern = expand_quotes(pattern);
    let (mut letters, mut translated) = (pattern.chars().peekable(), String::new());
    let (mut depth, mut previous) = (0_usize, Previous::Other);
    while let Some(letter) = letters.next() {
        let begins_range = previous == Previous::Character && !matches!(letters.peek(), Some('[' | ']'));
        let (text, part) = match letter {
            '\\' => escape(&mut letters),
            '[' => {
                depth += 1;
                (if letters.next_if_eq(&'^').is_some() { "[^" } else { "[" }.into(), Previous::OpeningBracket)
            }
            _ if depth == 0 => (letter.into(), Previous::Other),
            ']' if previous != Previous::OpeningBracket => {
                depth -= 1;
                (letter.into(), Previous::Other)
            }
            '&' if letters.next_if_eq(&'&').is_some() => ("&&".into(), Previous::Other),
            '-' if begins_range => (letter.into(), Previous::RangeDash),
            // The regex crate would read operators in `--` and `~~`, and a range in `\w-.`.
            '-' | '~' | ']' => (literal(letter), Previous::Character),
            _ => (letter.into(), Previous::Character),
        };
        translated.push_str(&text);
        previous = if previous == Previous::RangeDash { Previous::Other } else { part };
    }
    translated
}

/// Replaces each `\Q…\E` by its escaped text. A missing `\E` means the end of the pattern.
fn expand_quotes(pattern: &str) -> String {
    let (mut expanded, mut rest) = (String::new(), pattern);
    while let Some((before, after)) = rest.split_once('\\') {
        expanded.push_str(before);
        let mut letters = after.chars();
        rest = match letters.next() {
            Some('Q') => {
                let (quoted, rest) = letters.as_str().split_once(r"\E").unwrap_or((letters.as_str(), ""));
                expanded.extend(quoted.chars().map(literal));
                rest
            }
            escaped => {
                expanded.extend(['\\'].into_iter().chain(escaped));
                letters.as_str()
            }
        };
    }
    expanded + rest
}

/// Translates the letters after a backslash.
fn escape(letters: &mut Peekable<Chars<'_>>) -> (String, Previous) {
    let Some(letter) = letters.next() else { return ("\\".into(), Previous::Other) };
    let class = |members: &str| format!("[{}{members}]", if letter.is_uppercase() { "^" } else { "" });
    match letter {
        'p' | 'P' => {
            let name = argument(letters, 1);
            let known = NAMED_CLASSES.iter().find(|(known, _)| *known == name);
            (known.map_or_else(|| format!(r"\{letter}{{{name}}}"), |(_, members)| class(members)), Previous::Other)
        }
        'h' | 'H' => (class(r"\t\p{Zs}"), Previous::Other),
        'd' | 'D' | 's' | 'S' | 'w' | 'W' => (format!(r"\{letter}"), Previous::Other),
        'Z' => (r"\z".into(), Previous::Other),
        'x' | 'u' => (format!(r"\x{{{}}}", argument(letters, if letter == 'x' { 2 } else { 4 })), Previous::Character),
        _ if letter.is_ascii_alphanumeric() => (format!(r"\{letter}"), Previous::Character),
        // The regex crate would read `\<` as the start of a word.
        _ => (literal(letter), Previous::Character),
    }
}

/// Takes a text in braces, or else `length` letters.
fn argument(letters: &mut Peekable<Chars<'_>>, length: usize) -> String {
    match letters.next_if_eq(&'{') {
        Some(_) => letters.by_ref().take_while(|letter| *letter != '}').collect(),
        None => letters.by_ref().take(length).collect(),
    }
}

fn literal(letter: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_java() {
        for (pattern, matched, other) in [
            (r"[\w-.]+", "a-b.c", "a,b"),
            (r"[.-\x{30}\d-_]+", "/7-_", "A"),
            (r"[a-c-e]+", "b-e", "d"),
            (r"[+--]", ",", "."),
            (r"[^]~~-]", "a", "~"),
            (r"[a-z&&[^m]]-[0-9]", "a-1", "m-1"),
            (r"\p{Alnum}+\P{Alpha}", "a1ö", "ö11"),
            (r"[\p{Punct}\p{Lower}-]+", "$a-", "A"),
            (r"\pL\p{IsLatin}\p{javaLetterOrDigit}\h", "öö1 ", "öö- "),
            (r"\Qa.b\\E+\Q(", r"a.b\\(", r"axb\("),
            (r"\\Q[\Q^a-c\E]", r"\Q-", r"\Qb"),
            (r"\<\u0041\x42\>\Z", "<AB>", "AB"),
        ] {
            let regex = regex::Regex::new(&format!(r"\A(?:{})\z", translate(pattern))).unwrap();
            assert!(regex.is_match(matched) && !regex.is_match(other), "{pattern}: {regex}");
        }
    }
}

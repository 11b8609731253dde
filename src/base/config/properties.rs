//! Reads Java's properties format, in which Kafka's brokers and clients keep their settings.
//!
//! The rules are those of `java.util.Properties.load`. In addition a byte-order mark is skipped, and a file that is
//! valid UTF-8 is read as UTF-8.
//!
//! A PLAIN user from a node's file may log in with the UTF-8 or the garbled spelling, but ACLs must spell the name as
//! the file does. Apache Kafka expects only the garbled form, so a client file for it needs `\u` escapes.

/// One setting of a file. It has no `Debug`, because the value may be a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Property {
    pub key: String,
    /// The value with its trailing blanks. Kafka trims them later.
    pub value: String,
    /// The line on which the setting begins, counted from 1.
    pub line: usize,
}

/// The only fault that Java finds in a properties file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: \\u must be followed by four hexadecimal digits; write a backslash as \\\\")]
pub struct MalformedEscape {
    line: usize,
}

const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

/// Returns the text of a file: UTF-16 after its byte-order mark, else UTF-8 if it is valid, else ISO 8859-1.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&rest.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect::<Vec<_>>())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => match std::str::from_utf8(rest) {
            Ok(text) => text.to_string(),
            Err(_) => rest.iter().map(|byte| char::from(*byte)).collect(),
        },
    }
}

/// Returns the text that a user saved as UTF-8, given the text that Java read from it as ISO 8859-1: `grÃ¼n` becomes
/// `grün`. Characters that come from `\u` escapes stay.
pub fn undo_latin1(read: &str) -> String {
    let mut text = String::new();
    let is_wide = |c: char| u8::try_from(c).is_err();
    for run in read.split_inclusive(is_wide) {
        let bytes: Vec<u8> = run.chars().filter_map(|c| u8::try_from(c).ok()).collect();
        for chunk in bytes.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().copied().map(char::from));
        }
        text.extend(run.matches(is_wide));
    }
    text
}

/// Returns the settings in the order of the text. If a key stands twice, Java takes the later value.
pub fn parse(text: &str) -> Result<Vec<Property>, MalformedEscape> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).replace("\r\n", "\n");
    let property = |(line, text): (usize, String)| {
        let (key, value) = split(&text);
        let (key, value) = unescape(key).zip(unescape(value)).ok_or(MalformedEscape { line })?;
        Ok(Property { key, value, line })
    };
    logical_lines(&text).into_iter().map(property).collect()
}

/// Drops comments and empty lines, and joins each line that ends in a backslash with the next one.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let (mut lines, mut joined, mut first) = (Vec::new(), String::new(), 0);
    for (index, line) in text.split(['\n', '\r']).enumerate() {
        let line = line.trim_start_matches(BLANKS);
        if joined.is_empty() {
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            first = index + 1;
        }
        joined.push_str(line);
        if (line.len() - line.trim_end_matches('\\').len()) % 2 == 1 {
            joined.pop();
        } else {
            lines.push((first, std::mem::take(&mut joined)));
        }
    }
    lines.extend((!joined.is_empty()).then_some((first, joined)));
    lines
}

/// Splits a line at the first `=`, `:` or blank that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|c: char| {
        let ends_key = !is_escaped && (c == '=' || c == ':' || BLANKS.contains(&c));
        is_escaped = c == '\\' && !is_escaped;
        ends_key
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS))
}

fn unescape(text: &str) -> Option<String> {
    // Two \u escapes may form one character.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = match (c == '\\').then(|| chars.next()).flatten() {
            None => c,
            Some('u') => {
                let unit = (0..4).try_fold(0, |unit, _| Some(unit * 16 + chars.next()?.to_digit(16)?))?;
                units.push(unit as u16);
                continue;
            }
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\u{c}',
            Some(other) => other,
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<String> {
        parse(text).unwrap().into_iter().map(|one| format!("{}→{}", one.key, one.value)).collect()
    }

    #[test]
    fn separators_escapes_and_continuations_are_javas() {
        for (text, expected) in [
            ("a=1\nb:2\nc 3\n d \t= 4 \ne\nf==5\ng : :6", &["a→1", "b→2", "c→3", "d→4 ", "e→", "f→=5", "g→:6"][..]),
            ("# a=1\\\nb=2 # no comment\n  ! c", &["b→2 # no comment"]),
            ("a=1,\\\n   2,\\\r\n\t#3\rb=4", &["a→1,2,#3", "b→4"]),
            ("a=1\\\n\nb=2\\\\\nc=3\\", &["a→1", "b→2\\", "c→3"]),
            (r"a\ b\:c\==\t\n\u00e4\ud83d\ude00\q", &["a b:c=→\t\nä😀q"]),
            ("\u{feff}a=1\r\n=2", &["a→1", "→2"]),
        ] {
            assert_eq!(pairs(text), expected, "{text}");
        }
    }

    #[test]
    fn lines_are_counted_across_continuations() {
        assert_eq!(parse("#\r\na=\\\r\n1\r\nb=2").unwrap().iter().map(|one| one.line).collect::<Vec<_>>(), [2, 4]);
        assert_eq!(parse("a=1\nb=C:\\users").err(), Some(MalformedEscape { line: 2 }));
    }

    #[test]
    fn files_are_decoded_as_editors_save_them() {
        for bytes in [&b"\xe4"[..], b"\xc3\xa4", b"\xef\xbb\xbf\xc3\xa4", b"\xff\xfe\xe4\0", b"\xfe\xff\0\xe4"] {
            assert_eq!(decode(bytes), "ä");
        }
    }
}

//! Escapes text that users choose, such as group ids and certificate subjects, for the console, terminals and logs.

use std::borrow::Cow;

/// Returns the text as one line that cannot control a terminal. A line feed becomes `\n`, and ESC becomes `\u{1b}`.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escaped_except(text, &[])
}

/// Like [`escaped`], but the characters in `kept` stay, such as the line feeds in a record's value.
pub fn escaped_except<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let is_escaped = |character| needs_escape(character) && !kept.contains(&character);
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_escaped(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Escapes the control characters that JSON allows in strings. The value stays the same.
pub fn escaped_json(json: String) -> String {
    let is_unsafe = |character: char| character != '\n' && needs_escape(character);
    if !json.contains(is_unsafe) {
        return json;
    }
    json.chars().map(|c| if is_unsafe(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

/// Tells whether the character ends a line, controls a terminal, or changes the direction of the text.
pub(crate) fn needs_escape(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_characters_that_break_lines_or_control_terminals_change() {
        assert_eq!(escaped(r#"Größe 中 C:\x "a""#), r#"Größe 中 C:\x "a""#);
        assert_eq!(escaped("a\r\n\tb\x1b[2J\x7f\u{9b}"), r"a\r\n\tb\u{1b}[2J\u{7f}\u{9b}");
        assert_eq!(escaped("\u{2028}\u{202e}"), r"\u{2028}\u{202e}");
    }
}

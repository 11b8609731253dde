//! Shows keys, values and headers: as text where they are text, and otherwise as hexadecimal digits.

use highwater_records::json::hex;
pub use highwater_records::json::{put, put_headers};
use highwater_text::escape::escaped;

/// Returns the bytes on one line. Control characters are escaped, because they could change the terminal.
pub fn shown(bytes: Option<&[u8]>) -> String {
    let Some(bytes) = bytes else { return "null".to_string() };
    let Ok(text) = std::str::from_utf8(bytes) else { return format!("0x{}", hex(bytes)) };
    escaped(text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn text_stays_text_and_cannot_change_the_terminal() {
        let cases: [(&[u8], &str); 6] = [
            ("ein Größenmaß 中".as_bytes(), "ein Größenmaß 中"),
            (br#"{"path":"C:\\x"}"#, r#"{"path":"C:\\x"}"#),
            (b"a\n\tb\x1b[31m", r"a\n\tb\u{1b}[31m"),
            ("\u{202e}txt".as_bytes(), r"\u{202e}txt"),
            (b"", ""),
            (&[0xff, 0, 7], "0xff0007"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(shown(Some(bytes)), expected);
        }
        assert_eq!(shown(None), "null");
        let mut object = json!({});
        put(&mut object, "key", Some(b"a\x1b"));
        put(&mut object, "value", Some(&[0xff, 1]));
        put(&mut object, "other", None);
        assert_eq!(object, json!({ "key": "a\u{1b}", "value_hex": "ff01", "other": null }));
    }
}

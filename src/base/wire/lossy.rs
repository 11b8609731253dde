//! Reads a string that is not UTF-8 as Kafka does: each malformed sequence becomes U+FFFD.
//!
//! One byte can thus grow to three. The result is cut to the longest string of the protocol, so it fits into every
//! response and every stored record.

use std::borrow::Cow;

/// The length of the longest string. Kafka keeps to it in flexible versions too.
pub const TEXT_BYTES_MAX: usize = i16::MAX.unsigned_abs() as usize;

/// Borrows `bytes` if they are UTF-8. Otherwise returns the text that Java's `new String(bytes, UTF_8)` gives.
pub(crate) fn text(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return Cow::Borrowed(text);
    }
    let (mut text, mut rest) = (String::new(), bytes);
    while let Some(chunk) = rest.utf8_chunks().next().filter(|_| text.len() < TEXT_BYTES_MAX) {
        text.push_str(chunk.valid());
        rest = &rest[chunk.valid().len()..];
        let malformed_bytes = match rest {
            [] => break,
            // Java replaces an encoded surrogate as a whole, and Rust byte by byte.
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, ..] => 3,
            [0xed, 0xa0..=0xbf, ..] => 2,
            _ => chunk.invalid().len(),
        };
        text.push(char::REPLACEMENT_CHARACTER);
        rest = &rest[malformed_bytes..];
    }
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    Cow::Owned(text)
}

/// Tells whether several byte strings give this text. It must then not become the name of a principal.
pub fn is_ambiguous(text: &str) -> bool {
    text.contains(char::REPLACEMENT_CHARACTER)
}

/// Tells whether this text may have lost its end. A value that must be stored whole is then too large.
pub fn may_be_cut(text: &str) -> bool {
    text.len() + char::MAX.len_utf8() > TEXT_BYTES_MAX && is_ambiguous(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_sequences_are_replaced_as_in_java() {
        let cases: [(&[u8], &str); 9] = [
            (b"\x08\x96\x01", "\u{8}?\u{1}"),
            (b"m\xfcller", "m?ller"),
            (b"\xc3\xa4\xc3", "ä?"),
            (b"\xe2\x82x", "?x"),
            (b"\xc0\x80", "??"),
            (b"\xf0\x9f\x98", "?"),
            (b"\xf4\x90\x80\x80", "????"),
            (b"\xed\xa0\xbd\xed\xb8\x80", "??"),
            (b"\xed\xa0x\xed\xa0", "?x?"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(text(bytes), expected.replace('?', "\u{fffd}"), "{bytes:x?}");
        }
    }

    #[test]
    fn a_text_that_grows_too_long_is_cut_and_known_as_cut() {
        for front in 0..4 {
            for unit in [&b"\xff"[..], b"\xff\xf0\x9f\x98\x80"] {
                let bytes = [b"x".repeat(front), unit.repeat(30_000 / unit.len())].concat();
                let cut = text(&bytes);
                assert!(cut.len() <= TEXT_BYTES_MAX && may_be_cut(&cut), "{} bytes", cut.len());
            }
        }
        assert!(!may_be_cut(&text(&[0xff; 10_000])) && !may_be_cut(&"x".repeat(TEXT_BYTES_MAX)));
    }
}

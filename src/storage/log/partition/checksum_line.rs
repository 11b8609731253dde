//! The last line of a small text file: the CRC of the lines before it. A flipped bit turns one digit into another, so
//! the text alone would still be read.
//!
//! Files of earlier versions have no such line, and those versions ignore it.

const PREFIX: &str = "crc ";

/// Returns the text, which ends with a line break, followed by its checksum.
pub(crate) fn append(text: &str) -> String {
    format!("{text}{PREFIX}{:08x}\n", crc32fast::hash(text.as_bytes()))
}

/// Returns the text without its checksum, or `None` if the bytes are damaged. A file without a checksum must have
/// exactly `lines` lines.
pub(crate) fn strip(bytes: &[u8], lines: usize) -> Option<&str> {
    let whole = std::str::from_utf8(bytes).ok().filter(|whole| whole.ends_with('\n'))?;
    match whole.rsplit_once(PREFIX) {
        Some((text, _)) => (append(text) == whole).then_some(text),
        None => (whole.lines().count() == lines).then_some(whole),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "0\nclean_end 1000\n";

    #[test]
    fn every_flipped_bit_is_found() {
        let whole = append(TEXT).into_bytes();
        assert_eq!(strip(&whole, 2), Some(TEXT));
        for bit in 0..whole.len() * 8 {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(strip(&flipped, 2), None, "bit {bit}");
        }
    }

    #[test]
    fn a_whole_file_of_an_earlier_version_is_taken() {
        assert_eq!(strip(TEXT.as_bytes(), 2), Some(TEXT));
        assert_eq!(strip(TEXT.as_bytes(), 3), None);
    }
}

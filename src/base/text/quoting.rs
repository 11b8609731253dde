//! Quotes words as bash does, so that a printed sentence can be pasted into a command or read back from a file.

use crate::escape::needs_escape;

/// Returns the word, in quotes if it needs them. Control characters are escaped, so a sentence is always one line.
pub fn quote(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-:@/=,+".contains(c)) {
        return word.to_string();
    }
    let escape = |c: char| match c {
        '\'' => r"'\''".to_string(),
        c if needs_escape(c) => format!(r"'$'\u{:04x}''", u32::from(c)),
        c => c.to_string(),
    };
    format!("'{}'", word.chars().map(escape).collect::<String>())
}

/// Returns a name as the last word of a command, so that neither a shell nor the command takes it for anything else.
pub fn operand(name: &str) -> String {
    format!("{}{}", if name.starts_with('-') { "-- " } else { "" }, quote(name))
}

/// Returns an option with a name as its value, with the same care as [`operand`].
pub fn option(flag: &str, name: &str) -> String {
    format!("{flag}{}{}", if name.starts_with('-') { '=' } else { ' ' }, quote(name))
}

/// Splits a line into words, and removes their quotes.
pub fn split(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        rest = &rest[first.len_utf8()..];
        if first.is_whitespace() {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        if matches!(first, '\'' | '"') {
            let (quoted, after) = rest.split_once(first).ok_or_else(|| format!("a closing {first} is missing"))?;
            word.push_str(quoted);
            rest = after;
        } else {
            let (character, after) = unescape(first, rest).unwrap_or((first, rest));
            word.push(character);
            rest = after;
        }
    }
    words.extend(word);
    Ok(words)
}

/// Reads one of the escapes that [`quote`] writes. Returns its character and the text after it.
fn unescape(first: char, rest: &str) -> Option<(char, &str)> {
    match first {
        '\\' => Some(('\'', rest.strip_prefix('\'')?)),
        '$' => {
            let (code, after) = rest.strip_prefix(r"'\u")?.split_once('\'')?;
            Some((char::from_u32(u32::from_str_radix(code, 16).ok()?)?, after))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_names_in_commands() {
        assert_eq!(operand("orders"), "orders");
        assert_eq!(operand("--help; $(x)'"), r"-- '--help; $(x)'\'''");
        assert_eq!([option("--topic", "a"), option("--topic", "-a")], ["--topic a", "--topic=-a"]);
    }
}

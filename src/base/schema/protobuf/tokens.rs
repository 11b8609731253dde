//! Cuts the text of a `.proto` file into words, strings and signs.

use crate::flaw::{Flaw, brief};
use crate::json::place;

/// The longest name, with its dots. Each member of a message holds a copy of the message's full name.
pub(super) const NAME_BYTES_MAX: usize = 512;

pub(super) struct Tokens<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Tokens<'a> {
        Tokens { text: text.strip_prefix('\u{feff}').unwrap_or(text), at: 0 }
    }

    /// Returns the next word or sign, or the opening quote of a string. It is empty at the end.
    pub(super) fn peek(&mut self) -> &'a str {
        loop {
            let rest = self.text[self.at..].trim_start();
            self.at = self.text.len() - rest.len();
            self.at += match (rest.strip_prefix("//"), rest.strip_prefix("/*")) {
                (Some(line), _) => 2 + line.find(['\n', '\r']).unwrap_or(line.len()),
                (_, Some(block)) if block.contains("*/") => block.find("*/").unwrap_or(0) + 4,
                _ => return &rest[..token_length(rest)],
            };
        }
    }

    /// Passes the next token if it is this one.
    pub(super) fn skip(&mut self, token: &str) -> bool {
        let is_next = self.peek() == token;
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    /// Passes a keyword, unless it is the name of a type: `message` in `message text = 1;` declares a field.
    pub(super) fn skip_keyword(&mut self, keyword: &str, sign_after_name: &str) -> bool {
        let start = self.at;
        let is_keyword = self.skip(keyword) && {
            let after = self.at;
            let opens = self.word().is_ok() && self.skip(sign_after_name);
            self.at = after;
            opens
        };
        self.at = if is_keyword { self.at } else { start };
        is_keyword
    }

    /// Passes `export` or `local` in front of a message or an enum, and returns it with a blank.
    pub(super) fn skip_visibility(&mut self) -> &'static str {
        let start = self.at;
        let word = ["export ", "local "].into_iter().find(|word| self.skip(word.trim_end()));
        let after = self.at;
        let word = word.filter(|_| self.skip_keyword("message", "{") || self.skip_keyword("enum", "{"));
        self.at = if word.is_some() { after } else { start };
        word.unwrap_or_default()
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<(), Flaw> {
        if self.skip(token) { Ok(()) } else { Err(self.expected(token)) }
    }

    /// Takes a name with or without dots, or a number without its sign.
    pub(super) fn word(&mut self) -> Result<&'a str, Flaw> {
        let word = self.peek();
        if !word.starts_with(is_word_letter) || word.len() > NAME_BYTES_MAX {
            return Err(self.expected(&format!("a name or a number of at most {NAME_BYTES_MAX} bytes")));
        }
        self.at += word.len();
        Ok(word)
    }

    pub(super) fn name(&mut self) -> Result<String, Flaw> {
        if is_name(self.peek()) { self.word().map(str::to_string) } else { Err(self.expected("a name")) }
    }

    /// Takes a name such as `.shop.Order`. Long ones are often broken before or after a dot.
    pub(super) fn dotted_name(&mut self) -> Result<String, Flaw> {
        let (start, mut name) = (self.at, self.word()?.to_string());
        while (name.ends_with('.') || self.peek().starts_with('.')) && name.len() <= NAME_BYTES_MAX {
            name.push_str(self.word()?);
        }
        if name.strip_prefix('.').unwrap_or(&name).split('.').all(is_name) && name.len() <= NAME_BYTES_MAX {
            return Ok(name);
        }
        self.at = start;
        Err(self.expected("a name"))
    }

    pub(super) fn number(&mut self) -> Result<i32, Flaw> {
        let sign = if self.skip("-") { -1 } else { 1 };
        let number = integer(self.peek()).and_then(|number| i32::try_from(sign * number).ok());
        let number = number.ok_or_else(|| self.expected("a whole number"))?;
        self.word().map(|_| number)
    }

    pub(super) fn is_at_string(&mut self) -> bool {
        matches!(self.peek(), "\"" | "'")
    }

    /// Takes a string, together with those that follow it directly.
    pub(super) fn string(&mut self) -> Result<Vec<u8>, Flaw> {
        if !self.is_at_string() {
            return Err(self.expected("a string"));
        }
        let mut value = Vec::new();
        while self.is_at_string() {
            let rest = unescape(&self.text[self.at..], &mut value).ok_or_else(|| self.expected("a valid string"))?;
            self.at = self.text.len() - rest.len();
        }
        Ok(value)
    }

    pub(super) fn text(&mut self) -> Result<String, Flaw> {
        Ok(String::from_utf8_lossy(&self.string()?).into_owned())
    }

    pub(super) fn expected(&mut self, wanted: &str) -> Flaw {
        let found = Some(self.peek()).filter(|token| !token.is_empty()).unwrap_or("the end");
        self.error(&format!("expected {wanted}, but found {}", brief(found)))
    }

    pub(super) fn error(&self, problem: &str) -> Flaw {
        Flaw::new(format!("{}: {problem}", place(self.text, self.at)))
    }
}

fn is_word_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '.')
}

pub(super) fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_') && !word.contains('.')
}

fn token_length(rest: &str) -> usize {
    let word = |text: &str| text.find(|letter| !is_word_letter(letter)).unwrap_or(text.len());
    match word(rest) {
        0 => rest.chars().next().map_or(0, char::len_utf8),
        // The sign of an exponent belongs to its number.
        length
            if rest.starts_with(|first: char| first.is_ascii_digit())
                && rest[..length].ends_with(['e', 'E'])
                && rest[length..].starts_with(['+', '-']) =>
        {
            length + 1 + word(&rest[length + 1..])
        }
        length => length,
    }
}

/// Reads a decimal, octal or hexadecimal number without a sign.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (digits, radix) = match word.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&word[2..], 16),
        [b'0', _, ..] => (&word[1..], 8),
        _ => (word, 10),
    };
    u64::from_str_radix(digits, radix).ok().map(i128::from)
}

/// Appends the value of the quoted string at the start of `text`, and returns the text behind it.
pub(super) fn unescape<'a>(text: &'a str, value: &mut Vec<u8>) -> Option<&'a str> {
    let mut letters = text.chars();
    let quote = letters.next()?;
    loop {
        let letter = match letters.next()? {
            letter if letter == quote => return Some(letters.as_str()),
            '\\' => {
                let rest = letters.as_str();
                let (skip, radix, digits_max) = match letters.next()? {
                    '0'..='7' => (0, 8, 3),
                    'x' | 'X' => (1, 16, 2),
                    'u' => (1, 16, 4),
                    'U' => (1, 16, 8),
                    other => {
                        let control = "abtnvfr".find(other).and_then(|place| u8::try_from(place + 7).ok());
                        value.extend(control.map_or(other, char::from).encode_utf8(&mut [0; 4]).bytes());
                        continue;
                    }
                };
                let digits = rest[skip..].chars().take(digits_max).take_while(|digit| digit.is_digit(radix)).count();
                let number = u32::from_str_radix(&rest[skip..skip + digits], radix).ok()?;
                letters = rest[skip + digits..].chars();
                if digits_max <= 3 {
                    value.push(u8::try_from(number).ok()?);
                    continue;
                }
                char::from_u32(number)?
            }
            letter => letter,
        };
        value.extend(letter.encode_utf8(&mut [0; 4]).bytes());
    }
}

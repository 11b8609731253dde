//! Parses JSON into a tree that borrows its strings and numbers from the text. Each checked record passes through here.

use super::{place, put_text};
use crate::bounds::{DEPTH_MAX, too_deep};
use crate::flaw::{Flaw, brief};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The most values in one text. Each takes far more memory than its bytes.
const VALUES_MAX: usize = 1 << 20;
/// The memory of a smaller text is not counted.
const COUNTED_BYTES_MIN: usize = 64 << 10;
/// An object with more members has an index by name.
const SCANNED_MEMBERS_MAX: usize = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Plain,
    UniqueKeys,
    Comments,
}

pub(crate) enum Value<'t> {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(&'t str),
    Text(Cow<'t, str>),
    List(Box<[Value<'t>]>),
    /// In the order of the text. Of two equal names, the place of the first counts and the value of the last.
    Object(Box<[Member<'t>]>),
}

pub(crate) struct Member<'t> {
    pub name: Cow<'t, str>,
    pub value: Value<'t>,
    /// In an object with an index: the place of the member that would stand here if they were sorted by name.
    sorted: usize,
}

impl<'t> Value<'t> {
    pub(crate) fn of_bytes(bytes: &'t [u8]) -> Result<Value<'t>, Flaw> {
        Value::parse(
            str::from_utf8(bytes).map_err(|_| Flaw::new("it is not JSON, because it is not UTF-8"))?,
            Dialect::Plain,
        )
    }

    pub(super) fn parse(text: &'t str, dialect: Dialect) -> Result<Value<'t>, Flaw> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let (items, members) = (Vec::with_capacity(16), Vec::with_capacity(32));
        let mut parser = Parser { text, at: 0, values: 0, dialect, items, members };
        let value = parser.value(0)?;
        if parser.peek().is_some() { Err(parser.expected("the end")) } else { Ok(value) }
    }

    /// Estimates the memory of a text's tree, with the parser's own lists.
    pub(crate) fn tree_bytes(text: &[u8]) -> usize {
        let (item, member) = (2 * size_of::<Value<'_>>(), 2 * size_of::<Member<'_>>());
        // A rough figure is enough for a small text, and counting would take half as long as parsing.
        if text.len() < COUNTED_BYTES_MIN {
            return text.len() * (1 + item / 2);
        }
        let (mut bytes, mut at) = (0, 0);
        while let Some(byte) = text.get(at) {
            at += 1;
            match byte {
                b',' | b'[' | b'{' => bytes += item,
                b':' => bytes += member - item,
                b'"' => {
                    at = plain_end(text, at);
                    while text.get(at).is_some_and(|byte| *byte != b'"') {
                        at = plain_end(text, at + if text[at] == b'\\' { 2 } else { 1 });
                    }
                    at += 1;
                }
                _ => {}
            }
        }
        text.len() + bytes.min(member * VALUES_MAX)
    }

    /// Returns the text without spaces.
    pub(crate) fn compact(&self) -> String {
        let mut out = String::new();
        self.write(&mut out, None);
        out
    }

    /// Prints without spaces. With `spelling` for the numbers, it also sorts the keys, as `Json::rewritten` does.
    pub(crate) fn write(&self, out: &mut String, spelling: Option<fn(&str) -> String>) {
        match self {
            Value::Null => out.push_str("null"),
            Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Value::Number(digits) => {
                out.push_str(&spelling.map_or(Cow::Borrowed(*digits), |spell| spell(digits).into()))
            }
            Value::Text(text) => put_text(out, text),
            Value::List(items) => {
                out.push('[');
                for (place, item) in items.iter().enumerate() {
                    out.extend((place > 0).then_some(','));
                    item.write(out, spelling);
                }
                out.push(']');
            }
            Value::Object(members) => {
                let mut members = Vec::from_iter(members);
                if spelling.is_some() {
                    members.sort_by(|one, other| one.name.encode_utf16().cmp(other.name.encode_utf16()));
                }
                out.push('{');
                for (place, member) in members.into_iter().enumerate() {
                    out.extend((place > 0).then_some(','));
                    put_text(out, &member.name);
                    out.push(':');
                    member.value.write(out, spelling);
                }
                out.push('}');
            }
        }
    }
}

/// Finds a member of an object.
#[inline]
pub(crate) fn find<'a, 't>(members: &'a [Member<'t>], name: &str) -> Option<&'a Value<'t>> {
    if members.len() <= SCANNED_MEMBERS_MAX {
        return members.iter().find(|member| member.name == name).map(|member| &member.value);
    }
    let rank = members.binary_search_by(|member| (*members[member.sorted].name).cmp(name)).ok()?;
    Some(&members[members[rank].sorted].value)
}

/// Merges the members with equal names, and writes the index.
fn object(mut members: Vec<Member<'_>>) -> Value<'_> {
    let is_repeated = |place: usize| members[..place].iter().any(|earlier| earlier.name == members[place].name);
    if members.len() <= SCANNED_MEMBERS_MAX && !(1..members.len()).any(is_repeated) {
        return Value::Object(members.into());
    }
    let mut sorted = Vec::from_iter(0..members.len());
    sorted.sort_by_key(|place| &members[*place].name);
    let mut is_kept = vec![true; members.len()];
    for rank in (1..sorted.len()).rev() {
        let (earlier, later) = (sorted[rank - 1], sorted[rank]);
        members[rank].sorted = later;
        if members[earlier].name == members[later].name {
            members[earlier].value = std::mem::replace(&mut members[later].value, Value::Null);
            is_kept[later] = false;
        }
    }
    members[0].sorted = sorted[0];
    match is_kept.contains(&false) {
        true => object(members.into_iter().zip(is_kept).filter_map(|(one, is_kept)| is_kept.then_some(one)).collect()),
        false => Value::Object(members.into()),
    }
}

struct Parser<'t> {
    text: &'t str,
    at: usize,
    values: usize,
    dialect: Dialect,
    /// The items and members of all open arrays and objects. Each then needs only one allocation of its own.
    items: Vec<Value<'t>>,
    members: Vec<Member<'t>>,
}

impl<'t> Parser<'t> {
    #[inline(always)]
    fn value(&mut self, depth: usize) -> Result<Value<'t>, Flaw> {
        self.values += 1;
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        if self.values > VALUES_MAX {
            return Err(Flaw::limit(format!("it has more than {VALUES_MAX} JSON values")));
        }
        match self.peek() {
            Some(b'"') => self.string().map(Value::Text),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b'[') => self.list(depth + 1),
            Some(b'{') => self.object(depth + 1),
            _ => self.word(),
        }
    }

    fn list(&mut self, depth: usize) -> Result<Value<'t>, Flaw> {
        let first = self.items.len();
        while self.has_member(self.items.len() == first, b']')? {
            let item = self.value(depth)?;
            self.items.push(item);
        }
        Ok(Value::List(self.items.split_off(first).into()))
    }

    fn object(&mut self, depth: usize) -> Result<Value<'t>, Flaw> {
        let (first, mut names) = (self.members.len(), (self.dialect == Dialect::UniqueKeys).then(BTreeSet::new));
        while self.has_member(self.members.len() == first, b'}')? {
            if self.peek() != Some(b'"') {
                return Err(self.expected("a key in double quotes"));
            }
            let name = self.string()?;
            if self.peek() != Some(b':') {
                return Err(self.expected("a colon"));
            }
            self.at += 1;
            if names.as_mut().is_some_and(|names| !names.insert(name.clone())) {
                let (name, place) = (brief(&name), place(self.text, self.at));
                return Err(Flaw::new(format!("it has the key '{name}' twice, at {place}")));
            }
            let value = self.value(depth)?;
            self.members.push(Member { name, value, sorted: 0 });
        }
        Ok(object(self.members.split_off(first)))
    }

    /// Passes the opening bracket or a comma. Returns false behind the closing bracket.
    #[inline(always)]
    fn has_member(&mut self, is_first: bool, close: u8) -> Result<bool, Flaw> {
        self.at += usize::from(is_first);
        match self.peek() {
            Some(byte) if byte == close => self.at += 1,
            _ if is_first => return Ok(true),
            Some(b',') => {
                self.at += 1;
                return Ok(true);
            }
            _ => return Err(self.expected(if close == b']' { "a comma or ]" } else { "a comma or }" })),
        }
        Ok(false)
    }

    fn word(&mut self) -> Result<Value<'t>, Flaw> {
        let (length, value) = match self.text.as_bytes()[self.at..] {
            [b'n', b'u', b'l', b'l', ..] => (4, Value::Null),
            [b't', b'r', b'u', b'e', ..] => (4, Value::Bool(true)),
            [b'f', b'a', b'l', b's', b'e', ..] => (5, Value::Bool(false)),
            _ => return Err(self.expected("a value")),
        };
        self.at += length;
        Ok(value)
    }

    #[inline(always)]
    fn string(&mut self) -> Result<Cow<'t, str>, Flaw> {
        let (start, bytes) = (self.at + 1, self.text.as_bytes());
        let end = plain_end(bytes, start);
        if bytes.get(end) != Some(&b'"') {
            return self.escaped_string(end).map(Cow::Owned);
        }
        self.at = end + 1;
        Ok(Cow::Borrowed(&self.text[start..end]))
    }

    /// Reads a string that is plain up to `end`.
    fn escaped_string(&mut self, mut end: usize) -> Result<String, Flaw> {
        let bytes = self.text.as_bytes();
        while *bytes.get(end).ok_or_else(|| self.expected("a string with an end"))? != b'"' {
            end = plain_end(bytes, end + if bytes[end] == b'\\' { 2 } else { 1 });
        }
        let text = serde_json::from_str(&self.text[self.at..=end]).map_err(|_| self.expected("a valid string"))?;
        self.at = end + 1;
        Ok(text)
    }

    #[inline]
    fn number(&mut self) -> Result<Value<'t>, Flaw> {
        let bytes = self.text.as_bytes();
        let skip = |at: usize, signs: &[u8]| at + usize::from(bytes.get(at).is_some_and(|one| signs.contains(one)));
        let digits = |at: usize| {
            Some(at + bytes[at..].iter().take_while(|one| one.is_ascii_digit()).count()).filter(|end| *end > at)
        };
        let start = skip(self.at, b"-");
        let end = if bytes.get(start) == Some(&b'0') { Some(start + 1) } else { digits(start) };
        let end = end.and_then(|at| if skip(at, b".") > at { digits(at + 1) } else { Some(at) });
        let end = end.and_then(|at| if skip(at, b"eE") > at { digits(skip(at + 1, b"+-")) } else { Some(at) });
        let end = end.filter(|end| !matches!(bytes.get(*end), Some(b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')));
        let end = end.ok_or_else(|| self.expected("a valid number"))?;
        Ok(Value::Number(&self.text[std::mem::replace(&mut self.at, end)..end]))
    }

    /// Skips blanks, and returns the next byte.
    #[inline(always)]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                byte if byte > b'/' || byte == b'"' || byte == b',' => return Some(byte),
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                b'/' if self.dialect == Dialect::Comments && self.skip_comment() => {}
                byte => return Some(byte),
            }
        }
    }

    #[cold]
    fn skip_comment(&mut self) -> bool {
        let rest = &self.text[self.at..];
        let length = match rest.as_bytes() {
            [_, b'/', ..] => Some(rest.find(['\n', '\r']).unwrap_or(rest.len())),
            [_, b'*', ..] => rest[2..].find("*/").map(|end| end + 4),
            _ => None,
        };
        length.map(|length| self.at += length).is_some()
    }

    #[cold]
    fn expected(&self, wanted: &str) -> Flaw {
        Flaw::new(format!("it is not JSON: expected {wanted} at {}", place(self.text, self.at)))
    }
}

/// Returns the place of the next quote, backslash or control byte, or else a place behind the end.
#[inline(always)]
fn plain_end(bytes: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::MAX / 255;
    // Looks at eight bytes at once. Subtracting sets the top bit of the first byte that is below the bound.
    let below = |word: u64, bound: u8| word.wrapping_sub(ONES * u64::from(bound)) & !word & (ONES << 7);
    while let Some(chunk) = bytes.get(at..).and_then(<[u8]>::first_chunk) {
        let word = u64::from_le_bytes(*chunk);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        match equal(b'"') | equal(b'\\') | below(word, b' ') {
            0 => at += 8,
            found => return at + found.trailing_zeros() as usize / 8,
        }
    }
    at + bytes.iter().skip(at).take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count()
}

//! Reads the text of a filter. A text that is probably meant otherwise is refused, because it would find nothing.
//!
//! Conditions are joined by `and`, and their signs are `=`, `!=`, `<`, `<=`, `>`, `>=` and `~`. A name in quotes is one
//! whole key, so `"$key"` is a field of the value, while `$key.id` is a field of the record's key.

use super::paths::Step;
use super::values::Wanted;
use highwater_schema::framing::Part;
use std::cmp::Ordering;

const FILTER_BYTES_MAX: usize = 1_024;
const KEY: &str = "$key";
const SIGN_LETTERS: [char; 5] = ['=', '!', '<', '>', '~'];
const SIGNS: [(&str, Sign); 8] = [
    ("<=", Sign::Ordered(Ordering::is_le)),
    (">=", Sign::Ordered(Ordering::is_ge)),
    ("!=", Sign::Unequal),
    ("==", Sign::Equal),
    ("=", Sign::Equal),
    ("<", Sign::Ordered(Ordering::is_lt)),
    (">", Sign::Ordered(Ordering::is_gt)),
    ("~", Sign::Contains),
];
const EXAMPLE: &str = r#"write for example: customer.age >= 18 and "first name" = "Mary Ann""#;

pub(super) struct Condition {
    /// The field as it was written.
    pub field: String,
    pub part: Part,
    pub path: Vec<Step>,
    pub sign: Sign,
    pub wanted: Wanted,
}

#[derive(Clone, Copy)]
pub(super) enum Sign {
    Equal,
    Unequal,
    Contains,
    Ordered(fn(Ordering) -> bool),
}

pub(super) fn parse(text: &str) -> Result<Vec<Condition>, String> {
    if text.len() > FILTER_BYTES_MAX {
        return Err(format!("a filter may have {FILTER_BYTES_MAX} bytes"));
    }
    let (mut rest, mut conditions) = (text.trim(), Vec::new());
    while !rest.is_empty() {
        let whole = rest;
        let refusal = |problem: &str| format!("'{whole}' is no condition, because {problem}; {EXAMPLE}");
        conditions.push(condition(&mut rest).map_err(refusal)?);
        match rest.trim_start().split_once(char::is_whitespace) {
            _ if rest.is_empty() => {}
            Some((word, next)) if word.eq_ignore_ascii_case("and") => rest = next.trim_start(),
            _ => return Err(refusal("only `and` with another condition may follow its value")),
        }
    }
    Ok(conditions)
}

fn condition(rest: &mut &str) -> Result<Condition, &'static str> {
    let (start, mut path) = (*rest, path(rest)?);
    let field = start[..start.len() - rest.len()].to_string();
    let is_of_key = matches!(path.first(), Some(Step::Bare(first)) if first == KEY);
    path.drain(..usize::from(is_of_key));
    let (sign, after) = SIGNS
        .iter()
        .find_map(|(text, sign)| Some((*sign, rest.trim_start().strip_prefix(text)?)))
        .ok_or("no sign follows its field (a name with blanks or signs needs quotes)")?;
    *rest = after.trim_start();
    let wanted = match quoted(rest)? {
        Some(text) => Wanted::new(text, true),
        None => match take_until(rest, char::is_whitespace) {
            "" => return Err("it has no value"),
            word if word.starts_with(SIGN_LETTERS) => return Err("its sign is none of =, !=, <, <=, >, >= and ~"),
            word if word.contains("&&") || word.contains("||") => return Err("only `and` joins conditions"),
            word => Wanted::new(word.to_string(), false),
        },
    };
    Ok(Condition { field, part: if is_of_key { Part::Key } else { Part::Value }, path, sign, wanted })
}

/// Reads names between dots, each with or without quotes, and with indexes such as `[0]` behind it.
fn path(rest: &mut &str) -> Result<Vec<Step>, &'static str> {
    let ends = |letter: char| letter == '.' || letter.is_whitespace() || SIGN_LETTERS.contains(&letter);
    let mut path = Vec::new();
    loop {
        let quoted = quoted(rest)?;
        let (mut name, mut indexes) = (take_until(rest, ends), Vec::new());
        while let Some((before, index)) = name.strip_suffix(']').and_then(|open| open.rsplit_once('['))
            && let Ok(index) = index.parse()
        {
            name = before;
            indexes.push(Step::Index(index));
        }
        match quoted {
            Some(_) if !name.is_empty() => return Err("no dot follows a name in quotes"),
            Some(name) => path.push(Step::Quoted(name)),
            None if name.is_empty() && !indexes.is_empty() => {}
            None if name.is_empty() => return Err("the name of a field is missing"),
            None => path.push(Step::Bare(name.to_string())),
        }
        path.extend(indexes.into_iter().rev());
        let Some(after) = rest.strip_prefix('.') else { return Ok(path) };
        *rest = after;
    }
}

/// Takes a text in quotes. Double quotes have the escapes of JSON, and the others have none.
fn quoted(rest: &mut &str) -> Result<Option<String>, &'static str> {
    if rest.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let text = strings.next().and_then(Result::ok).ok_or("a double quote has no end, or a \\ is not doubled")?;
        *rest = &rest[strings.byte_offset()..];
        return Ok(Some(text));
    }
    // Phones and editors put in typographic quotes.
    let pairs = [('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];
    let Some((inner, close)) = pairs.into_iter().find_map(|(open, close)| Some((rest.strip_prefix(open)?, close)))
    else {
        return Ok(None);
    };
    let text;
    (text, *rest) = inner.split_once(close).ok_or("a quote has no end")?;
    Ok(Some(text.to_string()))
}

fn take_until<'a>(rest: &mut &'a str, ends: impl Fn(char) -> bool) -> &'a str {
    let taken;
    (taken, *rest) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
    taken
}

//! Builds bounded trees from the events of the YAML parser. An alias counts with the whole size of its anchor.

use super::node::{Entry, Node, Value};
use crate::error::{Mistake, Place};
use saphyr_parser::{Event, Parser, ScalarStyle, Tag};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

/// The size of all documents, once their aliases are expanded.
pub(super) const EXPANDED_BYTES_MAX: usize = 256 << 20;
/// The memory of a value without its text.
const NODE_BYTES: usize = 128;
const DEPTH_MAX: usize = 32;

#[derive(Clone)]
struct Measured {
    node: Node,
    bytes: usize,
    depth: usize,
}

/// A list or a map whose end has not been read.
struct Open {
    place: Place,
    anchor: usize,
    children: Vec<Node>,
    bytes: usize,
    depth: usize,
}

/// Returns the documents of a text. Takes their expanded size from `bytes_left`.
pub(super) fn parse(file: &str, text: &str, bytes_left: &mut usize) -> Result<Vec<Node>, Mistake> {
    let file: Arc<str> = file.into();
    let at = |line| Place { file: file.clone(), line };
    // Files that were joined with `cat` have a byte-order mark at the start of each.
    let text = text.replace("\n\u{feff}", "\n");
    check_text(&text, *bytes_left).map_err(|(line, reason)| at(line).mistake(reason))?;
    let (mut documents, mut open, mut anchors) = (Vec::new(), Vec::<Open>::new(), HashMap::<usize, Measured>::new());
    for event in Parser::new_from_str(&text) {
        let (event, span) = event.map_err(|error| at(error.marker().line()).mistake(error.info()))?;
        let place = at(span.start.line());
        let mut spend = |bytes: usize| {
            *bytes_left = bytes_left.checked_sub(bytes).ok_or_else(|| place.mistake(TOO_LARGE))?;
            Ok::<usize, Mistake>(bytes)
        };
        let (anchor, done) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                check_tag(tag.as_deref(), &place)?;
                let (bytes, is_plain) = (spend(NODE_BYTES + text.len())?, style == ScalarStyle::Plain && tag.is_none());
                let value = Rc::new(Value::Scalar { text: text.into_owned(), is_plain });
                (anchor, Measured { node: Node { place, value }, bytes, depth: 0 })
            }
            Event::Alias(anchor) => {
                let known =
                    anchors.get(&anchor).ok_or_else(|| place.mistake("an alias stands inside its own anchor"))?;
                spend(known.bytes)?;
                (0, Measured { node: Node { place, value: known.node.value.clone() }, ..*known })
            }
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                check_tag(tag.as_deref(), &place)?;
                open.push(Open { bytes: spend(NODE_BYTES)?, place, anchor, children: Vec::new(), depth: 0 });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Open { place, anchor, children, bytes, depth }) = open.pop() else { continue };
                if depth > DEPTH_MAX {
                    return Err(place.mistake(format!("values are nested more than {DEPTH_MAX} deep")));
                }
                let value =
                    if event == Event::MappingEnd { Value::Map(entries(&children)?) } else { Value::List(children) };
                (anchor, Measured { node: Node { place, value: Rc::new(value) }, bytes, depth })
            }
            _ => continue,
        };
        if anchor != 0 {
            anchors.insert(anchor, done.clone());
        }
        match open.last_mut() {
            None => documents.push(done.node),
            Some(parent) => {
                (parent.bytes, parent.depth) = (parent.bytes + done.bytes, parent.depth.max(done.depth + 1));
                parent.children.push(done.node);
            }
        }
    }
    Ok(documents)
}

const TOO_LARGE: &str = "the files have too many values, once their aliases are expanded";

/// The parser takes a zero byte for the end of the text, and holds all tokens between two brackets in memory.
fn check_text(text: &str, bytes_left: usize) -> Result<(), (usize, &'static str)> {
    let (mut line, mut tokens) = (1, 0);
    for byte in text.bytes() {
        match byte {
            b'\n' => line += 1,
            0 => return Err((line, "the file has a zero byte, so it is damaged or no text")),
            b',' | b'[' | b'{' | b':' if tokens * NODE_BYTES >= bytes_left => return Err((line, TOO_LARGE)),
            b',' | b'[' | b'{' | b':' => tokens += 1,
            _ => {}
        }
    }
    Ok(())
}

/// Another tool was meant to replace a value with a tag such as `!vault`.
fn check_tag(tag: Option<&Tag>, place: &Place) -> Result<(), Mistake> {
    match tag.filter(|tag| !tag.is_yaml_core_schema()) {
        Some(_) => Err(place.mistake("a value that begins with '!' is a tag, which has no meaning here; quote it")),
        None => Ok(()),
    }
}

/// Pairs keys with their values, and adds the entries of the merge key `<<` that the map does not have itself.
fn entries(children: &[Node]) -> Result<Vec<Entry>, Mistake> {
    let (mut entries, mut places, mut merged) = (Vec::new(), HashMap::new(), Vec::new());
    for [key, value] in children.as_chunks::<2>().0 {
        let text = key.text()?;
        if let Some(first) = places.insert(text, &key.place) {
            return Err(key.place.mistake(format!("the key '{text:.100}' is given twice; the other place is {first}")));
        }
        match &*value.value {
            Value::List(maps) if text == "<<" => merged.extend(maps),
            _ if text == "<<" => merged.push(value),
            _ => entries.push(Entry { key: text.into(), place: key.place.clone(), value: value.clone() }),
        }
    }
    if !merged.is_empty() {
        let mut known: HashSet<&str> = places.into_keys().collect();
        for map in merged {
            entries.extend(map.entries()?.iter().filter(|entry| known.insert(&entry.key)).cloned());
        }
    }
    Ok(entries)
}

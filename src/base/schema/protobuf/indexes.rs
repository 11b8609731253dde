//! Finds the messages that a record's *message indexes* may name.
//!
//! The indexes stand in front of the data: a count, and the place of the message at each level of nesting. A count of 0
//! stands for the file's first message. Clients disagree on the places, because `protoc` adds a nested message for the
//! entries of each map, where the map stands in the file:
//!
//! | serializer | counts the entries |
//! |---|---|
//! | Python, Go, .NET | always |
//! | JavaScript, and Java with `normalize.schemas` | never |
//! | Java otherwise | if its text writes them out, as the text of a descriptor does |
//!
//! A stored text with `map<…>` has lost the place of the entries, because it lists all fields before all messages. The
//! same holds for the message of a group.

use super::elements::*;
use super::types::Types;
use crate::flaw::Flaw;
use crate::framing::{Payload, put_zigzag, take_zigzag};
use prost_reflect::{FileDescriptor, MessageDescriptor};

/// The most messages that are tried for one record. Each costs a pass over the data.
pub(super) const CANDIDATES_MAX: usize = 32;

/// The messages of a file or of a message.
#[derive(Default)]
pub(super) struct Scope {
    /// In the order of the descriptor that we serve: the written ones, and then those of maps and groups.
    members: Vec<Member>,
    /// The places of the written members that are no entries of a map.
    plain: Vec<usize>,
    /// The number of members whose place the text has lost.
    unplaced: usize,
    /// A client that skips written entries may have registered this text.
    may_skip_entries: bool,
}

struct Member {
    /// Its place in [`Types`]. Absent for the entries of a map, which no record holds.
    message: Option<usize>,
    nested: Scope,
}

#[derive(Clone, Copy)]
pub(super) struct Candidate {
    /// Its place in [`Types`].
    pub message: usize,
    /// It is the message of a group, or only a client that did not register this text counts so.
    pub is_unlikely: bool,
}

impl Scope {
    pub(super) fn of_file(file: &File, types: &Types) -> Scope {
        Scope::new(file.package.as_deref().unwrap_or_default(), &file.messages, fields_of(&file.extends), types)
    }

    fn new<'a>(name: &str, messages: &[Message], fields: impl Iterator<Item = &'a Field>, types: &Types) -> Scope {
        let member = |message: &Message| {
            let name = scoped(name, &message.name);
            let fields = message.fields.iter().chain(fields_of(&message.oneofs)).chain(fields_of(&message.extends));
            let nested = Scope::new(&name, &message.messages, Vec::from_iter(fields).into_iter(), types);
            Member { message: types.place_of(&name).filter(|_| !message.is_map_entry()), nested }
        };
        let unplaced = fields.filter_map(|field| match &field.kind {
            FieldKind::Named(_) => None,
            FieldKind::Map { .. } => Some(Member { message: None, nested: Scope::default() }),
            FieldKind::Group(body) => Some(member(body)),
        });
        let members = Vec::from_iter(messages.iter().map(member).chain(unplaced));
        // JavaScript's descriptors give each field a `json_name`. Those in the code that `protoc` writes do not.
        let mut entry_fields = messages.iter().filter(|one| one.is_map_entry()).flat_map(|entry| &entry.fields);
        Scope {
            plain: (0..messages.len()).filter(|place| !messages[*place].is_map_entry()).collect(),
            unplaced: members.len() - messages.len(),
            may_skip_entries: entry_fields.any(|field| find(&field.options, "json_name").is_some()),
            members,
        }
    }

    /// Lists the members that an index may name, the one of Java's count first. Each comes with `is_unlikely`.
    fn named_by(&self, index: usize) -> impl Iterator<Item = (&Member, bool)> {
        let written = self.members.len() - self.unplaced;
        let shifted = index.saturating_sub(self.unplaced)..index.min(written);
        let skipping = self.plain.get(index).filter(|place| **place != index);
        let places = [index].into_iter().chain(shifted.rev()).map(|place| (place, false));
        let places = places.chain(skipping.map(|place| (*place, !self.may_skip_entries)));
        // The message of a group may stand anywhere, but hardly any record holds one.
        let groups = (written..self.members.len()).filter(move |place| *place != index && index < self.members.len());
        let places = places.chain(groups.map(|place| (place, true)));
        let members = places.filter_map(|(place, is_unlikely)| Some((self.members.get(place)?, is_unlikely)));
        members.filter(|(member, _)| member.message.is_some())
    }

    /// `path` holds `levels` indexes, which are known to be valid numbers.
    fn gather(&self, mut path: &[u8], levels: u64, is_unlikely: bool, found: &mut Vec<Candidate>) {
        let index = if levels == 0 { Ok(0) } else { take_zigzag(&mut path) };
        let Some(index) = index.ok().and_then(|index| usize::try_from(index).ok()) else { return };
        for (member, is_own_unlikely) in self.named_by(index) {
            let is_unlikely = is_unlikely || is_own_unlikely;
            match member.message {
                _ if found.len() > CANDIDATES_MAX => return,
                Some(message) if levels <= 1 => found.push(Candidate { message, is_unlikely }),
                _ => member.nested.gather(path, levels - 1, is_unlikely, found),
            }
        }
    }

    /// Returns at least one message, and the data behind the indexes. More than [`CANDIDATES_MAX`] are not all.
    pub(super) fn candidates<'a>(&self, payload: Payload<'a>) -> Result<(Vec<Candidate>, &'a [u8]), Flaw> {
        let unknown = || Flaw::new("its message indexes name no message of the schema");
        let mut rest = payload.in_header.unwrap_or(payload.bytes);
        let count = if payload.in_header == Some(&[]) { 0 } else { take_zigzag(&mut rest)? };
        let (levels, path, mut found) = (u64::try_from(count).map_err(|_| unknown())?, rest, Vec::new());
        (0..levels).try_for_each(|_| take_zigzag(&mut rest).map(drop))?;
        self.gather(path, levels, false, &mut found);
        if found.is_empty() { Err(unknown()) } else { Ok((found, payload.in_header.map_or(rest, |_| payload.bytes))) }
    }
}

fn fields_of(sets: &[FieldSet]) -> impl Iterator<Item = &Field> {
    sets.iter().flat_map(|set| &set.fields)
}

/// Returns the indexes as Java writes them. They are the places in the descriptor that we serve.
pub(super) fn indexes_of(message: &MessageDescriptor) -> Vec<u8> {
    let (indexes, mut out) = (Vec::from_iter(message.path().iter().skip(1).step_by(2)), Vec::new());
    let written = if indexes == [&0] { &[] } else { &indexes[..] };
    put_zigzag(&mut out, i64::try_from(written.len()).unwrap_or(0));
    written.iter().for_each(|index| put_zigzag(&mut out, (**index).into()));
    out
}

/// Returns the only import of a file that does nothing but pass it on. Java's indexes then name that file's messages.
pub(super) fn passed_on(file: &File, linked: &FileDescriptor) -> Option<FileDescriptor> {
    let [("public ", path)] = &file.imports[..] else { return None };
    linked.parent_pool().get_file_by_name(path).filter(|_| file.messages.is_empty())
}

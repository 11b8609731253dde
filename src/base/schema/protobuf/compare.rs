//! Finds the changes between two Protobuf files that hurt a reader. Fields are matched by their numbers.
//!
//! These changes break: another package, a removed message, a type with another encoding, a required field that comes
//! or goes, a list of numbers that becomes one number, and most moves into or out of a `oneof`. A move to an edition is
//! compatible if each field keeps its encoding.

use super::link::ProtobufSchema;
use super::normalize::type_name;
use super::types::{FieldType, MessageType};
use crate::breaks::{self, Direction};
use crate::flaw::{Flaw, brief};
use prost_reflect::Kind;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Visits each message once, so the work needs no limit.
pub(crate) fn compare(writer: &ProtobufSchema, reader: &ProtobufSchema, direction: Direction) -> Vec<Flaw> {
    let (package, other_package) = (writer.linked.package_name(), reader.linked.package_name());
    if package != other_package {
        let [ours, theirs] = [package, other_package].map(|name| format!("'{name}'"));
        return breaks::one(format!("the package {}", direction.became(ours, theirs)));
    }
    let (mut all, file) = (Vec::new(), &writer.of_records);
    let (mut waiting, mut seen) = (VecDeque::from_iter(file.messages()), BTreeSet::new());
    while let Some(message) = waiting.pop_front() {
        let name = message.full_name();
        let Some(own) = writer.types.named(name).filter(|_| seen.insert(name.to_string())) else { continue };
        let path = name.strip_prefix(&format!("{package}.")).unwrap_or(name);
        let is_own = message.parent_file() == *file;
        match reader.types.named(name) {
            // The field that holds the map compares its entries.
            _ if message.is_map_entry() => {}
            Some(other) => breaks::add(&mut all, path, messages(own, other, direction)),
            None if is_own => {
                breaks::add(&mut all, path, breaks::one(format!("the message was {}", direction.only_in_writer())));
                continue;
            }
            None => continue,
        }
        waiting.extend(message.child_messages().filter(|_| is_own));
        waiting.extend(message.fields().filter_map(|field| field.kind().as_message().cloned()));
    }
    all
}

fn messages(writer: &MessageType, reader: &MessageType, direction: Direction) -> Vec<Flaw> {
    // For each new oneof: the writer's fields and oneofs that it takes in, and the number of its fields.
    let (mut all, mut gathered) = (Vec::new(), BTreeMap::<&str, (BTreeSet<&str>, usize)>::new());
    let required = |verb| breaks::one(format!("a required field was {verb}"));
    let [writer_oneofs, reader_oneofs] = [writer, reader]
        .map(|message| BTreeSet::from_iter(message.fields.iter().filter_map(|field| field.oneof.as_deref())));
    for field in writer.fields.iter().filter(|field| !field.is_extension) {
        let other = reader.field(field.number).filter(|other| !other.is_extension);
        let (ours, theirs) = (field.oneof.as_deref(), other.and_then(|other| other.oneof.as_deref()));
        let mut found = match other {
            Some(other) => fields(field, other, direction),
            None if field.is_required => required(direction.only_in_writer()),
            None => Vec::new(),
        };
        let moved = |name: &str, [backward, forward]: [&str; 2]| {
            Flaw::new(format!("the field {} the oneof {}", direction.pick(backward, forward), brief(name)))
        };
        match (ours, theirs) {
            (ours, theirs) if ours == theirs => {}
            (Some(ours), _) if reader_oneofs.contains(ours) => found.push(moved(ours, ["left", "joined"])),
            (_, Some(theirs)) if writer_oneofs.contains(theirs) => found.push(moved(theirs, ["moved into", "left"])),
            (_, Some(theirs)) => {
                let (sources, count) = gathered.entry(theirs).or_default();
                sources.insert(ours.unwrap_or(&field.name));
                *count += 1;
            }
            _ => {}
        }
        breaks::add(&mut all, &direction.pick(other, None).unwrap_or(field).name, found);
    }
    for field in reader.fields.iter().filter(|field| field.is_required && writer.field(field.number).is_none()) {
        breaks::add(&mut all, &field.name, required(direction.only_in_reader()));
    }
    for (oneof, (_, count)) in gathered.into_iter().filter(|(_, (sources, _))| sources.len() > 1) {
        let verb = direction.pick("moved into", "left");
        let problem = format!("{count} fields {verb} this oneof, of which only one can be set");
        breaks::add(&mut all, oneof, breaks::one(problem));
    }
    all
}

fn fields(writer: &FieldType, reader: &FieldType, direction: Direction) -> Vec<Flaw> {
    let (ours, theirs) = (types(writer), types(reader));
    if ours.len() != theirs.len() || !ours.iter().zip(&theirs).all(|(ours, theirs)| are_alike(ours, theirs)) {
        return breaks::one(direction.became(describe(&ours), describe(&theirs)));
    }
    let encoding = |field: &FieldType| if field.is_group { "a delimited message" } else { "a length-prefixed message" };
    if writer.is_group != reader.is_group {
        return breaks::one(direction.became(encoding(writer), encoding(reader)));
    }
    let label = |field: &FieldType| match (field.is_repeated, field.is_required) {
        (true, _) => "repeated",
        (_, true) => "required",
        _ if field.has_presence => "optional",
        _ => "singular",
    };
    // A reader of one number skips a packed list. Confluent's registry also refuses `optional` to `repeated`.
    let is_optional = writer.has_presence && writer.oneof.is_none();
    let breaks_list =
        writer.is_number() && writer.is_repeated != reader.is_repeated && (writer.is_repeated || is_optional);
    match breaks_list || (reader.is_required && !writer.is_required) {
        true => breaks::one(direction.became(label(writer), label(reader))),
        false => Vec::new(),
    }
}

/// Returns the type of a field, or the key and the value of a map.
fn types(field: &FieldType) -> Vec<Kind> {
    match &field.kind {
        Kind::Message(entry) if field.is_map => entry.fields().map(|field| field.kind()).collect(),
        kind => vec![kind.clone()],
    }
}

fn are_alike(one: &Kind, other: &Kind) -> bool {
    use Kind::*;
    let family = |kind: &Kind| match kind {
        Int32 | Uint32 | Int64 | Uint64 | Bool | Enum(_) => type_name(&Int64),
        Sint32 => type_name(&Sint64),
        Bytes => type_name(&String),
        Sfixed32 => type_name(&Fixed32),
        Sfixed64 => type_name(&Fixed64),
        other => type_name(other),
    };
    family(one) == family(other)
}

fn describe(types: &[Kind]) -> String {
    let names = Vec::from_iter(types.iter().map(|kind| type_name(kind).trim_start_matches('.').to_string())).join(", ");
    if types.len() > 1 { format!("map<{names}>") } else { names }
}

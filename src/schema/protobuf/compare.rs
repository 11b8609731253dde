//! Finds the changes between two Protobuf files that hurt a reader. Fields are matched by their numbers.

use super::link::ProtobufSchema;
use super::normalize::type_name;
use crate::bounds::Steps;
use crate::breaks::{self, Direction};
use crate::flaw::{Flaw, brief};
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) fn compare(
    writer: &ProtobufSchema,
    reader: &ProtobufSchema,
    direction: Direction,
) -> Result<Vec<Flaw>, Flaw> {
    let (writer, reader) = (&writer.linked, &reader.linked);
    if writer.package_name() != reader.package_name() {
        let [ours, theirs] = [writer, reader].map(|file| format!("'{}'", file.package_name()));
        return Ok(breaks::one(format!("the package {}", direction.became(ours, theirs))));
    }
    let (mut all, mut steps) = (Vec::new(), Steps::for_comparison());
    let (mut waiting, mut seen) = (VecDeque::from_iter(writer.messages()), BTreeSet::new());
    while let Some(message) = waiting.pop_front() {
        if !seen.insert(message.full_name().to_string()) {
            continue;
        }
        steps.spend(1 + message.fields().len())?;
        let path =
            message.full_name().strip_prefix(&format!("{}.", writer.package_name())).unwrap_or(message.full_name());
        let is_own = message.parent_file() == *writer;
        match reader.parent_pool().get_message_by_name(message.full_name()) {
            // The field that holds the map compares its entries.
            _ if message.is_map_entry() => {}
            Some(other) => breaks::add(&mut all, path, messages(&message, &other, direction)),
            None if is_own => {
                breaks::add(&mut all, path, breaks::one(format!("the message was {}", direction.only_in_writer())));
                continue;
            }
            None => continue,
        }
        waiting.extend(message.child_messages().filter(|_| is_own));
        waiting.extend(message.fields().filter_map(|field| field.kind().as_message().cloned()));
    }
    Ok(all)
}

fn messages(writer: &MessageDescriptor, reader: &MessageDescriptor, direction: Direction) -> Vec<Flaw> {
    let (mut all, mut gathered) = (Vec::new(), BTreeMap::<String, usize>::new());
    let required = |verb| breaks::one(format!("a required field was {verb}"));
    let oneofs =
        |message: &MessageDescriptor| BTreeSet::from_iter(message.oneofs().map(|oneof| oneof.name().to_string()));
    let (writer_oneofs, reader_oneofs) = (oneofs(writer), oneofs(reader));
    for field in writer.fields() {
        let other = reader.get_field(field.number());
        let (ours, theirs) = (oneof_of(&field), other.as_ref().and_then(oneof_of));
        let mut found = match &other {
            Some(other) => fields(&field, other, direction),
            None if field.cardinality() == Cardinality::Required => required(direction.only_in_writer()),
            None => Vec::new(),
        };
        let moved = |name: &str, [backward, forward]: [&str; 2]| {
            Flaw::new(format!("the field {} the oneof {}", direction.pick(backward, forward), brief(name)))
        };
        match (ours, theirs) {
            (ours, theirs) if ours == theirs => {}
            (Some(ours), _) if reader_oneofs.contains(&ours) => found.push(moved(&ours, ["left", "joined"])),
            (_, Some(theirs)) if writer_oneofs.contains(&theirs) => found.push(moved(&theirs, ["moved into", "left"])),
            (None, Some(theirs)) => *gathered.entry(theirs).or_default() += 1,
            _ => {}
        }
        breaks::add(&mut all, direction.pick(other.as_ref(), None).unwrap_or(&field).name(), found);
    }
    for field in reader.fields().filter(|field| field.cardinality() == Cardinality::Required) {
        if writer.get_field(field.number()).is_none() {
            breaks::add(&mut all, field.name(), required(direction.only_in_reader()));
        }
    }
    for (oneof, count) in gathered.into_iter().filter(|(_, count)| *count > 1) {
        let verb = direction.pick("moved into", "left");
        breaks::add(
            &mut all,
            &oneof,
            breaks::one(format!("{count} fields {verb} this oneof, of which only one can be set")),
        );
    }
    all
}

fn fields(writer: &FieldDescriptor, reader: &FieldDescriptor, direction: Direction) -> Vec<Flaw> {
    let (ours, theirs) = (types(writer), types(reader));
    if ours.len() != theirs.len() || !ours.iter().zip(&theirs).all(|(ours, theirs)| are_alike(ours, theirs)) {
        return breaks::one(direction.became(describe(&ours), describe(&theirs)));
    }
    let is_number = !matches!(writer.kind(), Kind::String | Kind::Bytes | Kind::Message(_));
    match (written_label(writer), written_label(reader)) {
        (Some(ours), Some(theirs)) if is_number && writer.is_list() != reader.is_list() => {
            breaks::one(direction.became(ours, theirs))
        }
        _ => Vec::new(),
    }
}

/// Returns the type of a field, or the key and the value of a map.
fn types(field: &FieldDescriptor) -> Vec<Kind> {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.fields().map(|field| field.kind()).collect(),
        kind => vec![kind],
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

fn written_label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_proto2 = field.parent_file().syntax() == Syntax::Proto2;
    match field.cardinality() {
        Cardinality::Repeated => Some("repeated"),
        Cardinality::Required => Some("required"),
        Cardinality::Optional if field.field_descriptor_proto().proto3_optional() => Some("optional"),
        Cardinality::Optional => (is_proto2 && field.containing_oneof().is_none()).then_some("optional"),
    }
}

/// Leaves out the oneof that stands for proto3's `optional`.
fn oneof_of(field: &FieldDescriptor) -> Option<String> {
    let oneof = field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional());
    oneof.as_ref().map(OneofDescriptor::name).map(str::to_string)
}

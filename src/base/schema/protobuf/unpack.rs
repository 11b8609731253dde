//! Turns an encoded `FileDescriptorProto` into the text of its file. Most serializers register those.

use super::elements::*;
use super::{builtin, parse, print, tokens};
use crate::flaw::Flaw;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, Value};
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::{BTreeMap, BTreeSet};

/// Chooses between today's reading of a descriptor and that of release 0.5, whose results are still stored.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Reading {
    Current,
    /// Loses the options that the file defines itself or that came with the editions, and the groups in an `extend`.
    Former,
}

/// `known` defines `FileDescriptorProto`, and the extensions that its options may have. Other options are lost.
pub(super) fn text_of(bytes: &[u8], known: &DescriptorPool, reading: Reading) -> Result<String, Flaw> {
    const NAME: &str = "google.protobuf.FileDescriptorProto";
    let descriptor = known.get_message_by_name(NAME).or_else(|| builtin::standard().get_message_by_name(NAME));
    let decoded = descriptor.and_then(|descriptor| DynamicMessage::decode(descriptor, bytes).ok());
    let decoded =
        decoded.ok_or_else(|| Flaw::new("it is neither the text of a .proto file nor a descriptor in base64"))?;
    let file = Node(&decoded);
    let syntax = file.text("syntax").filter(|syntax| !syntax.is_empty());
    let edition = syntax.as_ref().filter(|syntax| *syntax == "editions").map(|_| edition(file)).transpose()?;
    let unpacker = Unpacker { is_proto3: syntax.as_deref() == Some("proto3"), has_edition: edition.is_some(), reading };
    let is_public = BTreeSet::from_iter(file.list("public_dependency").iter().filter_map(Value::as_i32));
    let imports = (0..)
        .zip(file.list("dependency"))
        .map(|(place, path)| (if is_public.contains(&place) { "public " } else { "" }, path))
        .chain(file.list("option_dependency").iter().map(|path| ("option ", path)));
    let mut messages = Nested::new(file.each("message_type", |one| unpacker.message(one)));
    Ok(print::print(&File {
        syntax: syntax.filter(|_| edition.is_none()),
        edition,
        package: file.text("package").filter(|package| !package.is_empty()),
        imports: imports.filter_map(|(modifier, path)| Some((modifier, path.as_str()?.to_string()))).collect(),
        options: file.options(),
        extends: unpacker.extends(file, &mut messages),
        messages: messages.rest(),
        enums: file.each("enum_type", |one| unpacker.enumeration(one)),
        services: file.each("service", service),
    }))
}

fn edition(file: Node<'_>) -> Result<u16, Flaw> {
    let number = file.number("edition").unwrap_or(0);
    let known = EDITIONS.iter().find(|(_, own)| *own == number).map(|(year, _)| *year);
    known.ok_or_else(|| {
        let editions = builtin::standard().get_enum_by_name("google.protobuf.Edition");
        let name = editions.and_then(|all| Some(all.get_value(number)?.name().replace("EDITION_", "")));
        Flaw::new(parse::unknown_edition(&name.unwrap_or_else(|| format!("with the number {number}"))))
    })
}

/// Returns an element's options, with one setting for each item of a list.
pub(super) fn options_of(options: &DynamicMessage) -> Vec<Setting> {
    let settings = settings(options, ['(', ')']).into_iter().filter(|(name, _)| name != "uninterpreted_option");
    let repeated = settings.flat_map(|(name, value)| match value {
        Constant::List(items) => items.into_iter().map(|item| (name.clone(), item)).collect(),
        value => vec![(name, value)],
    });
    repeated.collect()
}

#[derive(Clone, Copy)]
struct Node<'a>(&'a DynamicMessage);

impl<'a> Node<'a> {
    fn get(self, name: &str) -> Option<&'a Value> {
        self.0.fields().find(|(field, _)| field.name() == name).map(|(_, value)| value)
    }

    fn text(self, name: &str) -> Option<String> {
        self.get(name)?.as_str().map(str::to_string)
    }

    fn name(self) -> String {
        self.text("name").unwrap_or_default()
    }

    fn number(self, name: &str) -> Option<i32> {
        self.get(name).and_then(|value| value.as_i32().or(value.as_enum_number()))
    }

    fn flag(self, name: &str) -> bool {
        self.get(name).and_then(Value::as_bool) == Some(true)
    }

    fn list(self, name: &str) -> &'a [Value] {
        self.get(name).and_then(Value::as_list).unwrap_or_default()
    }

    fn each<T>(self, name: &str, convert: impl FnMut(Node<'a>) -> T) -> Vec<T> {
        self.list(name).iter().filter_map(Value::as_message).map(Node).map(convert).collect()
    }

    fn options(self) -> Vec<Setting> {
        self.get("options").and_then(Value::as_message).map(options_of).unwrap_or_default()
    }

    fn visibility(self) -> &'static str {
        match self.number("visibility") {
            Some(1) => "local ",
            Some(2) => "export ",
            _ => "",
        }
    }

    /// Returns one statement for each range. `shift` is 1 where the ends are exclusive.
    fn ranges(self, name: &str, shift: i32) -> Vec<Vec<Reserved>> {
        let number = |range: Node<'_>, name| range.number(name).unwrap_or(0);
        self.each(name, |range| {
            vec![Reserved::Numbers(number(range, "start")..=number(range, "end").saturating_sub(shift))]
        })
    }
}

fn settings(message: &DynamicMessage, [open, close]: [char; 2]) -> Vec<Setting> {
    let fields = message.fields().map(|(field, value)| (field.name().to_string(), constant(&field.kind(), value)));
    let extensions = message
        .extensions()
        .map(|(one, value)| (format!("{open}{}{close}", one.full_name()), constant(&one.kind(), value)));
    fields.chain(extensions).collect()
}

pub(super) fn constant(kind: &Kind, value: &Value) -> Constant {
    match (value, kind) {
        (Value::String(text), _) => Constant::Text(text.clone().into_bytes()),
        (Value::Bytes(bytes), _) => Constant::Text(bytes.to_vec()),
        (Value::Message(message), _) => Constant::Fields(settings(message, ['[', ']'])),
        (Value::List(items), _) => Constant::List(items.iter().map(|item| constant(kind, item)).collect()),
        (Value::Map(entries), Kind::Message(entry)) => {
            let (mut entries, value_kind) = (Vec::from_iter(entries), entry.map_entry_value_field().kind());
            entries.sort_by_key(|(key, _)| *key);
            let entry = |(key, value): (&prost_reflect::MapKey, &Value)| {
                let members = [("key", constant(kind, &key.clone().into())), ("value", constant(&value_kind, value))];
                Constant::Fields(members.map(|(name, value)| (name.to_string(), value)).into())
            };
            Constant::List(entries.into_iter().map(entry).collect())
        }
        (Value::EnumNumber(number), Kind::Enum(values)) => Constant::Word(
            values.get_value(*number).map_or_else(|| number.to_string(), |value| value.name().to_string()),
        ),
        (plain, _) => Constant::Word(plain.to_string()),
    }
}

/// The messages of one scope. The groups take theirs out.
struct Nested {
    messages: Vec<Option<Message>>,
    places: BTreeMap<String, usize>,
}

impl Nested {
    fn new(messages: Vec<Message>) -> Nested {
        let places = messages.iter().enumerate().map(|(place, one)| (one.name.clone(), place)).collect();
        Nested { messages: messages.into_iter().map(Some).collect(), places }
    }

    fn take(&mut self, type_name: &str) -> Option<Message> {
        self.messages[*self.places.get(type_name.rsplit('.').next()?)?].take()
    }

    fn rest(self) -> Vec<Message> {
        self.messages.into_iter().flatten().collect()
    }
}

struct Unpacker {
    is_proto3: bool,
    has_edition: bool,
    reading: Reading,
}

impl Unpacker {
    fn message(&self, node: Node<'_>) -> Message {
        let mut nested = Nested::new(node.each("nested_type", |one| self.message(one)));
        let (mut fields, mut oneofs) = (
            Vec::new(),
            node.each("oneof_decl", |one| FieldSet { name: one.name(), options: one.options(), fields: Vec::new() }),
        );
        for one in node.each("field", |one| one) {
            let field = self.field(one, Some(&mut nested));
            let oneof = one.number("oneof_index").filter(|_| !one.flag("proto3_optional"));
            match oneof.and_then(|place| oneofs.get_mut(usize::try_from(place).ok()?)) {
                Some(oneof) => oneof.fields.push(Field { label: None, ..field }),
                None => fields.push(field),
            }
        }
        oneofs.retain(|oneof| !oneof.fields.is_empty());
        Message {
            name: node.name(),
            visibility: node.visibility(),
            reserved: self.reserved(node, 1),
            options: node.options(),
            fields,
            oneofs,
            extensions: node.ranges("extension_range", 1),
            extends: self.extends(node, &mut nested),
            messages: nested.rest(),
            enums: node.each("enum_type", |one| self.enumeration(one)),
        }
    }

    fn field(&self, node: Node<'_>, groups: Option<&mut Nested>) -> Field {
        let label = match node.number("label").map(Label::try_from) {
            Some(Ok(Label::Repeated)) => Some("repeated"),
            _ if self.has_edition => None,
            Some(Ok(Label::Required)) => Some("required"),
            _ => (!self.is_proto3 || node.flag("proto3_optional")).then_some("optional"),
        };
        let mut field = field(node, label);
        if let (Some(Ok(Type::Group)), FieldKind::Named(name)) = (node.number("type").map(Type::try_from), &field.kind)
            && let Some(body) = groups.filter(|_| !self.has_edition).and_then(|groups| groups.take(name))
        {
            (field.name, field.kind) = (body.name.clone(), FieldKind::Group(Box::new(body)));
        }
        field
    }

    fn extends(&self, node: Node<'_>, nested: &mut Nested) -> Vec<FieldSet> {
        let mut by_message = indexmap::IndexMap::<String, Vec<Field>>::new();
        node.each("extension", |one| {
            let field = self.field(one, (self.reading == Reading::Current).then_some(nested));
            by_message.entry(one.text("extendee").unwrap_or_default()).or_default().push(field);
        });
        by_message.into_iter().map(|(name, fields)| FieldSet { name, options: Vec::new(), fields }).collect()
    }

    fn enumeration(&self, node: Node<'_>) -> Enum {
        Enum {
            name: node.name(),
            visibility: node.visibility(),
            reserved: self.reserved(node, 0),
            options: node.options(),
            values: node.each("value", |value| (value.name(), value.number("number").unwrap_or(0), value.options())),
        }
    }

    fn reserved(&self, node: Node<'_>, shift: i32) -> Vec<Vec<Reserved>> {
        let spelled = if self.has_edition { Reserved::Identifier } else { Reserved::Name };
        let names = node.list("reserved_name").iter().filter_map(Value::as_str).map(|name| vec![spelled(name.into())]);
        node.ranges("reserved_range", shift).into_iter().chain(names).collect()
    }
}

fn field(node: Node<'_>, label: Option<&'static str>) -> Field {
    let kind = node.number("type").and_then(|kind| Type::try_from(kind).ok());
    let scalar = || kind.map_or("", |kind| kind.as_str_name()).trim_start_matches("TYPE_").to_ascii_lowercase();
    let default = node.text("default_value").map(|text| match kind {
        Some(Type::String) => Constant::Text(text.into_bytes()),
        Some(Type::Bytes) => {
            let mut bytes = Vec::new();
            tokens::unescape(&format!("\"{text}\""), &mut bytes);
            Constant::Text(bytes)
        }
        _ => Constant::Word(text),
    });
    let special = [("default", default), ("json_name", node.text("json_name").map(|name| Constant::Text(name.into())))];
    let special = special.into_iter().filter_map(|(name, value)| Some((name.to_string(), value?)));
    Field {
        label,
        kind: FieldKind::Named(node.text("type_name").unwrap_or_else(scalar)),
        name: node.name(),
        number: node.number("number").unwrap_or(0),
        options: node.options().into_iter().chain(special).collect(),
    }
}

fn service(node: Node<'_>) -> Service {
    let methods = node.each("method", |method| {
        let sides = [("client_streaming", "input_type"), ("server_streaming", "output_type")];
        let types = sides.map(|(streams, name)| (method.flag(streams), method.text(name).unwrap_or_default()));
        Method { name: method.name(), types, options: method.options() }
    });
    Service { name: node.name(), options: node.options(), methods }
}

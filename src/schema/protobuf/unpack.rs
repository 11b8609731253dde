//! Turns an encoded `FileDescriptorProto` into the text of its file. Python's serializer registers those.

use super::elements::*;
use super::{print, tokens};
use crate::flaw::Flaw;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, Value};
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::{BTreeMap, BTreeSet};

/// `known` defines `FileDescriptorProto`, and the extensions that its options may have. Other options are lost.
pub(super) fn text_of(bytes: &[u8], known: DescriptorPool) -> Result<String, Flaw> {
    const NAME: &str = "google.protobuf.FileDescriptorProto";
    let descriptor = known.get_message_by_name(NAME).or_else(|| DescriptorPool::global().get_message_by_name(NAME));
    let decoded = descriptor.and_then(|descriptor| DynamicMessage::decode(descriptor, bytes).ok());
    let decoded =
        decoded.ok_or_else(|| Flaw::new("it is neither the text of a .proto file nor a descriptor in base64"))?;
    let file = Node(&decoded);
    let is_proto3 = file.text("syntax").as_deref() == Some("proto3");
    let is_public = BTreeSet::from_iter(file.list("public_dependency").iter().filter_map(Value::as_i32));
    let imports = (0..).zip(file.list("dependency")).filter_map(|(place, path)| {
        Some((if is_public.contains(&place) { "public " } else { "" }, path.as_str()?.to_string()))
    });
    Ok(print::print(&File {
        syntax: file.text("syntax").filter(|syntax| !syntax.is_empty()),
        package: file.text("package").filter(|package| !package.is_empty()),
        imports: imports.collect(),
        options: file.options(),
        messages: file.each("message_type", |one| message(one, is_proto3)),
        enums: file.each("enum_type", enumeration),
        extends: extends(file, is_proto3),
        services: file.each("service", service),
    }))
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
        let Some(options) = self.get("options").and_then(Value::as_message) else { return Vec::new() };
        let settings = settings(options, ['(', ')']).into_iter().filter(|(name, _)| name != "uninterpreted_option");
        let repeated = settings.flat_map(|(name, value)| match value {
            Constant::List(items) => items.into_iter().map(|item| (name.clone(), item)).collect(),
            value => vec![(name, value)],
        });
        repeated.collect()
    }

    /// Returns one statement for each range. `shift` is 1 where the ends are exclusive.
    fn ranges(self, name: &str, shift: i32) -> Vec<Vec<Reserved>> {
        let number = |range: Node<'_>, name| range.number(name).unwrap_or(0);
        self.each(name, |range| {
            vec![Reserved::Numbers(number(range, "start")..=number(range, "end").saturating_sub(shift))]
        })
    }

    fn reserved(self, shift: i32) -> Vec<Vec<Reserved>> {
        let names = self.list("reserved_name").iter().filter_map(Value::as_str);
        self.ranges("reserved_range", shift)
            .into_iter()
            .chain(names.map(|name| vec![Reserved::Name(name.into())]))
            .collect()
    }
}

fn settings(message: &DynamicMessage, [open, close]: [char; 2]) -> Vec<Setting> {
    let fields = message.fields().map(|(field, value)| (field.name().to_string(), constant(&field.kind(), value)));
    let extensions = message
        .extensions()
        .map(|(one, value)| (format!("{open}{}{close}", one.full_name()), constant(&one.kind(), value)));
    fields.chain(extensions).collect()
}

fn constant(kind: &Kind, value: &Value) -> Constant {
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

fn message(node: Node<'_>, is_proto3: bool) -> Message {
    let mut out = Message {
        name: node.name(),
        reserved: node.reserved(1),
        options: node.options(),
        fields: Vec::new(),
        oneofs: node.each("oneof_decl", |one| FieldSet {
            name: one.name(),
            options: one.options(),
            fields: Vec::new(),
        }),
        extensions: node.ranges("extension_range", 1),
        messages: Vec::new(),
        enums: node.each("enum_type", enumeration),
        extends: extends(node, is_proto3),
    };
    let mut nested = node.each("nested_type", |one| Some(message(one, is_proto3)));
    let places = BTreeMap::from_iter(node.each("nested_type", Node::name).into_iter().zip(0..nested.len()));
    for one in node.each("field", |one| one) {
        let mut field = field(one, is_proto3);
        if let (Some(Ok(Type::Group)), FieldKind::Named(name)) = (one.number("type").map(Type::try_from), &field.kind)
            && let Some(body) = name.rsplit('.').next().and_then(|name| nested[*places.get(name)?].take())
        {
            (field.name, field.kind) = (body.name.clone(), FieldKind::Group(Box::new(body)));
        }
        let oneof = one.number("oneof_index").filter(|_| !one.flag("proto3_optional"));
        match oneof.and_then(|place| out.oneofs.get_mut(usize::try_from(place).ok()?)) {
            Some(oneof) => oneof.fields.push(Field { label: None, ..field }),
            None => out.fields.push(field),
        }
    }
    out.messages.extend(nested.into_iter().flatten());
    out.oneofs.retain(|oneof| !oneof.fields.is_empty());
    out
}

fn field(node: Node<'_>, is_proto3: bool) -> Field {
    let label = match node.number("label").map(Label::try_from) {
        Some(Ok(Label::Repeated)) => Some("repeated"),
        Some(Ok(Label::Required)) => Some("required"),
        _ => (!is_proto3 || node.flag("proto3_optional")).then_some("optional"),
    };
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

fn extends(node: Node<'_>, is_proto3: bool) -> Vec<FieldSet> {
    let mut by_message = indexmap::IndexMap::<String, Vec<Field>>::new();
    node.each("extension", |one| {
        by_message.entry(one.text("extendee").unwrap_or_default()).or_default().push(field(one, is_proto3))
    });
    by_message.into_iter().map(|(name, fields)| FieldSet { name, options: Vec::new(), fields }).collect()
}

fn enumeration(node: Node<'_>) -> Enum {
    let values = node.each("value", |value| (value.name(), value.number("number").unwrap_or(0), value.options()));
    Enum { name: node.name(), reserved: node.reserved(0), options: node.options(), values }
}

fn service(node: Node<'_>) -> Service {
    let methods = node.each("method", |method| {
        let sides = [("client_streaming", "input_type"), ("server_streaming", "output_type")];
        let types = sides.map(|(streams, name)| (method.flag(streams), method.text(name).unwrap_or_default()));
        Method { name: method.name(), types, options: method.options() }
    });
    Service { name: node.name(), options: node.options(), methods }
}

//! Writes a schema as the `FileDescriptorProto` that `protoc` would make of it. Unknown options are left out.

use super::builtin::FEATURE_FILES;
use super::elements::{EDITIONS, json_name, scoped};
use super::link::ProtobufSchema;
use super::options;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexSet;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Value};
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::BTreeMap;

/// The lists in a descriptor that hold elements.
const MEMBERS: [&str; 9] =
    ["message_type", "nested_type", "field", "extension", "oneof_decl", "enum_type", "value", "service", "method"];

/// Returns the descriptor in base64.
pub(crate) fn pack(schema: &ProtobufSchema) -> String {
    let (pool, linked) = (schema.linked.parent_pool(), schema.linked.file_descriptor_proto());
    let mut packer = Packer { pool, has_edition: schema.file.edition.is_some(), written: BTreeMap::new() };
    options::visit(&mut schema.file.clone(), &mut |element| {
        let options = Some(options::interpret(pool, &element).0).filter(|options| options.encoded_len() > 0);
        packer.written.insert(scoped(element.scope, element.name), (element.visibility, options));
    });
    // Unlike the structs of `prost-types`, a dynamic message can hold extensions and editions.
    let mut file = DynamicMessage::new(options::standard_message(pool, "FileDescriptorProto"));
    if file.transcode_from(linked).is_err() {
        return STANDARD.encode(linked.encode_to_vec());
    }
    packer.complete(&mut file, linked.package());

    // A client fails on an import that it lacks. Python's has no files with features, and needs none for values.
    let is_loaded = |path: &&String| linked.dependency.contains(path) && !FEATURE_FILES.contains(&path.as_str());
    let paths = IndexSet::<&String>::from_iter(schema.file.imports.iter().map(|(_, path)| path).filter(is_loaded));
    let public = schema.file.imports_with("public ").filter_map(|path| i32::try_from(paths.get_index_of(path)?).ok());
    file.set_field_by_name("public_dependency", Value::List(public.map(Value::I32).collect()));
    file.set_field_by_name("dependency", Value::List(paths.into_iter().cloned().map(Value::String).collect()));
    let for_options = schema.file.imports_with("option ").cloned().map(Value::String);
    file.set_field_by_name("option_dependency", Value::List(for_options.collect()));
    if schema.file.is_proto3() {
        file.set_field_by_name("syntax", Value::String("proto3".into()));
    } else if let Some((_, number)) = EDITIONS.iter().find(|(year, _)| Some(*year) == schema.file.edition) {
        file.set_field_by_name("syntax", Value::String("editions".into()));
        file.set_field_by_name("edition", Value::EnumNumber(*number));
    }
    STANDARD.encode(file.encode_to_vec())
}

struct Packer<'a> {
    pool: &'a DescriptorPool,
    has_edition: bool,
    /// The visibility and the options of each element, by its full name. The file's name is its package and a dot.
    written: BTreeMap<String, (&'static str, Option<DynamicMessage>)>,
}

impl Packer<'_> {
    /// Adds all that the linker was not told. Does the same for the members.
    fn complete(&mut self, element: &mut DynamicMessage, scope: &str) {
        let is_file = element.get_field_by_name("package").is_some();
        let name = scoped(scope, &if is_file { String::new() } else { text(element, "name") });
        if let Some((visibility, options)) = self.written.remove(&name) {
            element.clear_field_by_name("options");
            options.into_iter().for_each(|options| element.set_field_by_name("options", Value::Message(options)));
            if !visibility.is_empty() {
                element.set_field_by_name("visibility", Value::EnumNumber(if visibility == "local " { 1 } else { 2 }));
            }
        }
        if element.has_field_by_name("label") {
            self.complete_field(element);
        }
        for list in MEMBERS {
            let scope = if is_file || list == "value" { scope } else { &name };
            members(element, list).for_each(|member| self.complete(member, scope));
        }
        if self.has_edition {
            pass_features_to_entries(element);
        }
    }

    fn complete_field(&self, field: &mut DynamicMessage) {
        // The linker adds a `json_name` to each field. With those, a descriptor would be registered as another schema.
        if text(field, "json_name") == json_name(&text(field, "name")) {
            field.clear_field_by_name("json_name");
        }
        // The linker got the label and the type of proto2 in place of the features.
        let number = |field: &DynamicMessage, name| field.get_field_by_name(name)?.as_enum_number();
        if self.has_edition && number(field, "label") == Some(Label::Required.into()) {
            field.set_field_by_name("label", Value::EnumNumber(Label::Optional.into()));
        }
        if self.has_edition && number(field, "type") == Some(Type::Group.into()) {
            let is_enum = self.pool.get_enum_by_name(&text(field, "type_name")).is_some();
            field.set_field_by_name("type", Value::EnumNumber(if is_enum { Type::Enum } else { Type::Message }.into()));
        }
    }
}

/// The key and the value of a map do not inherit from its field, so `protoc` copies the field's features to them.
fn pass_features_to_entries(message: &mut DynamicMessage) {
    let member = |message: &DynamicMessage, name| {
        Some(message.get_field_by_name(name).filter(|_| message.has_field_by_name(name))?.as_message()?.clone())
    };
    let features = BTreeMap::from_iter(members(message, "field").filter_map(|field| {
        let entry = text(field, "type_name").rsplit('.').next()?.to_string();
        Some((entry, member(&member(field, "options")?, "features")?))
    }));
    for entry in members(message, "nested_type") {
        let is_entry = member(entry, "options").is_some_and(|options| options.has_field_by_name("map_entry"));
        let Some(features) = features.get(&text(entry, "name")).filter(|_| is_entry) else { continue };
        let options =
            members(entry, "field").filter_map(|field| field.get_field_by_name_mut("options")?.as_message_mut());
        options.for_each(|options| options.set_field_by_name("features", Value::Message(features.clone())));
    }
}

fn members<'a>(element: &'a mut DynamicMessage, list: &str) -> impl Iterator<Item = &'a mut DynamicMessage> + use<'a> {
    element
        .get_field_by_name_mut(list)
        .and_then(Value::as_list_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_message_mut)
}

fn text(element: &DynamicMessage, name: &str) -> String {
    element.get_field_by_name(name).and_then(|value| value.as_str().map(str::to_string)).unwrap_or_default()
}

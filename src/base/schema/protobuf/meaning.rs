//! Decides whether two files say the same, as a text and its compiled descriptor do. The forms here are only compared
//! and never stored, so a release may change them.

use super::builtin::{self, FEATURE_FILES};
use super::elements::*;
use super::link::{ProtobufSchema, is_standard};
use super::normalize::{normalize_all, sort_options};
use super::options::{self, Element};
use super::{print, unpack};
use prost::Message as _;
use prost_reflect::{DynamicMessage, FileDescriptor, Kind, ReflectMessage, Value};
use std::collections::BTreeSet;

/// A Protobuf file with one spelling for everything.
#[derive(Debug)]
pub struct Meaning {
    whole: String,
    /// The same without the options that its descriptor may lack.
    compiled: Vec<String>,
    /// The imports that only define options. Serializers send no reference for them.
    option_imports: Vec<String>,
}

/// The options that are left out.
#[derive(Clone, Copy)]
struct Loss {
    /// Those with `retention = RETENTION_SOURCE`.
    of_source: bool,
    /// Those from an `import option`.
    of_imports: bool,
}

impl Meaning {
    pub(crate) fn of(schema: &ProtobufSchema) -> Meaning {
        let (file, mut imported) = (structure(schema), BTreeSet::new());
        gather_imports(&schema.linked, &mut imported);
        let form = |(of_source, of_imports)| {
            let loss = Loss { of_source, of_imports };
            let (mut file, speller) = (file.clone(), Speller { schema, imported: &imported, loss });
            options::visit(&mut file, &mut |element| speller.respell(element));
            print::print(&file)
        };
        let option_imports = Vec::from_iter(schema.file.imports_with("option ").cloned());
        let losses = [(true, false), (true, true), (false, true)].into_iter();
        let compiled = losses.filter(|(_, of_imports)| !of_imports || !option_imports.is_empty()).map(form).collect();
        Meaning { whole: form((false, false)), compiled, option_imports }
    }

    /// Two texts that differ in an option stay different, even if their descriptors are equal.
    pub fn matches(&self, other: &Meaning) -> bool {
        self.whole == other.whole || self.compiled.contains(&other.whole) || other.compiled.contains(&self.whole)
    }

    /// Whether the reference with this name matters to the file's types.
    pub fn needs_reference(&self, name: &str) -> bool {
        !is_standard(name) && !FEATURE_FILES.contains(&name) && !self.option_imports.iter().any(|path| path == name)
    }
}

fn gather_imports(file: &FileDescriptor, names: &mut BTreeSet<String>) {
    if names.insert(file.name().to_string()) {
        file.dependencies().for_each(|needed| gather_imports(&needed, names));
    }
}

/// Returns the normalized file without the choices that a descriptor does not keep.
fn structure(schema: &ProtobufSchema) -> File {
    let mut file = normalize_all(schema);
    file.imports.retain(|(modifier, path)| *modifier != "option " && !FEATURE_FILES.contains(&path.as_str()));
    file.imports.iter_mut().filter(|(modifier, _)| *modifier == "weak ").for_each(|(modifier, _)| *modifier = "");
    file.imports.sort();
    let is_proto2 = !file.is_proto3() && file.edition.is_none();
    file.messages.iter_mut().for_each(|message| simplify(message, is_proto2));
    simplify_extends(&mut file.extends, is_proto2);
    file
}

fn simplify(message: &mut Message, is_proto2: bool) {
    // The `max` of a message set lies above all numbers of fields.
    for reserved in message.extensions.iter_mut().chain(&mut message.reserved).flatten() {
        if let Reserved::Numbers(range) = reserved {
            *range = *range.start()..=FIELD_NUMBER_MAX.min(*range.end());
        }
    }
    let members = message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields);
    message.fields.iter_mut().chain(members).for_each(|field| simplify_field(field, is_proto2));
    message.messages.iter_mut().for_each(|nested| simplify(nested, is_proto2));
    simplify_extends(&mut message.extends, is_proto2);
}

/// Gives each extension a block of its own.
fn simplify_extends(extends: &mut Vec<FieldSet>, is_proto2: bool) {
    for FieldSet { name, fields, .. } in std::mem::take(extends) {
        for mut field in fields {
            simplify_field(&mut field, is_proto2);
            extends.push(FieldSet { name: name.clone(), options: Vec::new(), fields: vec![field] });
        }
    }
    extends.sort_by_cached_key(|extend| (extend.name.clone(), extend.fields[0].number));
}

fn simplify_field(field: &mut Field, is_proto2: bool) {
    field.label.take_if(|label| is_proto2 && *label == "optional");
    if let FieldKind::Group(body) = &mut field.kind {
        simplify(body, is_proto2);
    }
}

struct Speller<'a> {
    schema: &'a ProtobufSchema,
    /// The file and all that it imports for its types.
    imported: &'a BTreeSet<String>,
    loss: Loss,
}

impl Speller<'_> {
    fn respell(&self, element: Element<'_>) {
        if element.options.is_empty() {
            return;
        }
        let (mut known, rest) = options::interpret(self.schema.linked.parent_pool(), &element);
        self.prune(&mut known);
        let rest = rest.into_iter().filter_map(|(name, value)| match (name.as_str(), &value) {
            ("json_name", Constant::Text(text)) if *text == json_name(element.name).as_bytes() => None,
            ("default", _) => Some((name, self.default(&element, &value).unwrap_or(value))),
            _ => (!self.loss.of_imports || !name.contains('(')).then_some((name, value)),
        });
        let mut all = Vec::from_iter(unpack::options_of(&known).into_iter().chain(rest));
        all.retain(|(name, value)| name != "features" || !matches!(value, Constant::Fields(set) if set.is_empty()));
        sort_options(&mut all);
        *element.options = all;
    }

    fn default(&self, field: &Element<'_>, value: &Constant) -> Option<Constant> {
        let pool = self.schema.linked.parent_pool();
        let own = || Some(pool.get_message_by_name(field.scope)?.get_field_by_name(field.name)?.kind());
        let kind = own().or_else(|| Some(pool.get_extension_by_name(&scoped(field.scope, field.name))?.kind()))?;
        // The first of two names for one number depends on the order of the values, which `normalize` changes.
        let kind = Some(kind).filter(|kind| !matches!(kind, Kind::Enum(_)))?;
        Some(unpack::constant(&kind, &options::scalar(&kind, value)?))
    }

    /// Removes the lost options at every level, and the zeros that a field without presence does not keep.
    fn prune(&self, message: &mut DynamicMessage) {
        let is_source_only = |name: &str| {
            self.loss.of_source && (self.schema.source_only.contains(name) || builtin::SOURCE_ONLY.contains(&name))
        };
        let own = self.schema.types.named(message.descriptor().full_name());
        let lost = message.fields().filter(|(field, value)| {
            let is_implicit = own.and_then(|own| own.field(field.number())).is_some_and(|field| !field.has_presence);
            is_source_only(field.full_name()) || (is_implicit && value.is_default_for_field(field))
        });
        Vec::from_iter(lost.map(|(field, _)| field)).iter().for_each(|field| message.clear_field(field));
        let lost = message.extensions().map(|(extension, _)| extension).filter(|extension| {
            let file = extension.parent_file();
            let is_known = self.imported.contains(file.name()) || FEATURE_FILES.contains(&file.name());
            is_source_only(extension.full_name()) || (self.loss.of_imports && !is_known)
        });
        Vec::from_iter(lost).iter().for_each(|extension| message.clear_extension(extension));
        message.fields_mut().for_each(|(_, value)| self.prune_value(value));
        message.extensions_mut().for_each(|(_, value)| self.prune_value(value));
        if message.descriptor().full_name() == "google.protobuf.Any" {
            self.rewrite_any(message);
        }
    }

    fn prune_value(&self, value: &mut Value) {
        match value {
            Value::Message(message) => self.prune(message),
            Value::List(items) => items.iter_mut().for_each(|item| self.prune_value(item)),
            Value::Map(entries) => entries.values_mut().for_each(|item| self.prune_value(item)),
            _ => {}
        }
    }

    /// Replaces the bytes of an `Any` with their text, because one message has many encodings.
    fn rewrite_any(&self, any: &mut DynamicMessage) -> Option<()> {
        let (url, bytes) = (any.get_field_by_name("type_url")?, any.get_field_by_name("value")?);
        let descriptor = self.schema.linked.parent_pool().get_message_by_name(url.as_str()?.rsplit('/').next()?)?;
        let mut content = DynamicMessage::new(descriptor.clone());
        content.merge(&bytes.as_bytes()?[..]).ok()?;
        let text = print::constant(&unpack::constant(&Kind::Message(descriptor), &Value::Message(content)));
        any.try_set_field_by_name("value", Value::Bytes(text.into())).ok()
    }
}

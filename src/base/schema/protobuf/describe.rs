//! Turns a parsed file into the descriptor that `prost-reflect` links, and checks the rules that it does not.
//!
//! `prost-reflect` knows no editions. It gets their files as proto2, and [`Notes`] keeps the rest.

use super::elements::*;
use super::features::{Features, Presence};
use super::print;
use super::tokens::{NAME_BYTES_MAX, integer};
use crate::flaw::{Flaw, brief};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, MessageOptions, MethodDescriptorProto, OneofDescriptorProto, ServiceDescriptorProto,
    descriptor_proto, enum_descriptor_proto,
};
use std::collections::{BTreeMap, BTreeSet};

/// The linker compares each field with each reserved range of its message.
const RANGES_MAX: usize = 1_000;

/// The facts about fields and enums that the linker cannot hold, by their full names.
#[derive(Clone, Default)]
pub(super) struct Notes {
    /// Only those of the files for which [`is_linked_as_proto2`] holds.
    pub features: BTreeMap<String, Features>,
    /// The options that `protoc` leaves out of a descriptor.
    pub source_only: BTreeSet<String>,
    /// Two fields have the same `json_name`, which release 0.5 refuses.
    pub repeats_json_names: bool,
}

/// `dependency` names the files whose types this one may use.
pub(super) fn describe(
    name: &str,
    file: &File,
    dependency: Vec<String>,
    notes: &mut Notes,
) -> Result<FileDescriptorProto, Flaw> {
    let (has_edition, is_noted) = (file.edition.is_some(), is_linked_as_proto2(file));
    let mut describer = Describer { is_proto3: file.is_proto3(), has_edition, is_noted, notes };
    let (scope, features) = (file.package.as_deref().unwrap_or_default(), Features::of_file(file)?);
    let mut types = describer.types(scope, features, &file.messages, &file.enums)?;
    describer.extends(scope, features, &file.extends, &mut types)?;
    Ok(FileDescriptorProto {
        name: Some(name.to_string()),
        package: file.package.clone(),
        dependency,
        message_type: types.nested_type,
        enum_type: types.enum_type,
        extension: types.extension,
        service: file.services.iter().map(service).collect(),
        syntax: file.syntax.clone().filter(|_| file.is_proto3() && !is_noted),
        ..FileDescriptorProto::default()
    })
}

/// True for editions. In proto3 the linker refuses `user_id` beside `userid`, which `protoc` allows.
pub(super) fn is_linked_as_proto2(file: &File) -> bool {
    fn has_like_names(message: &Message) -> bool {
        let (mut fields, mut seen) =
            (message.oneofs.iter().flat_map(|it| &it.fields).chain(&message.fields), BTreeSet::new());
        fields.any(|field| !seen.insert(field.name.replace('_', "").to_ascii_lowercase()))
            || message.messages.iter().any(has_like_names)
    }
    file.edition.is_some() || (file.is_proto3() && file.messages.iter().any(has_like_names))
}

struct Describer<'a> {
    is_proto3: bool,
    has_edition: bool,
    /// The features go into the notes.
    is_noted: bool,
    notes: &'a mut Notes,
}

#[derive(Clone, Copy, PartialEq)]
enum FieldPlace {
    Message,
    Oneof,
    Extend,
}

impl Describer<'_> {
    /// A file without an edition may have options of that name, but they mean nothing.
    fn inherit(&self, features: Features, options: &[Setting]) -> Result<Features, Flaw> {
        if self.has_edition { features.with(options) } else { Ok(features) }
    }

    fn types(
        &mut self,
        scope: &str,
        features: Features,
        messages: &[Message],
        enums: &[Enum],
    ) -> Result<DescriptorProto, Flaw> {
        let mut out = DescriptorProto::default();
        for one in messages {
            out.nested_type.push(self.message(scope, features, one).map_err(|flaw| flaw.within(&one.name))?);
        }
        for one in enums {
            out.enum_type.push(self.enumeration(scope, features, one).map_err(|flaw| flaw.within(&one.name))?);
        }
        Ok(out)
    }

    /// The entries of maps follow the written messages, so that the indexes in records count the written ones.
    fn message(&mut self, scope: &str, features: Features, message: &Message) -> Result<DescriptorProto, Flaw> {
        let (scope, features) = (scoped(scope, &message.name), self.inherit(features, &message.options)?);
        if scope.len() > NAME_BYTES_MAX {
            return Err(Flaw::new(format!("its full name has more than {NAME_BYTES_MAX} bytes")));
        }
        let exclusive = |(start, last): (i32, i32)| (Some(start), Some(last.saturating_add(1)));
        let (reserved, extensions) = (numbers(&message.reserved)?, numbers(&message.extensions)?);
        let mut out = DescriptorProto {
            name: Some(message.name.clone()),
            options: flag(&message.options, "map_entry").map(map_entry_option),
            reserved_name: names(&message.reserved),
            reserved_range: reserved
                .map(exclusive)
                .map(|(start, end)| descriptor_proto::ReservedRange { start, end })
                .collect(),
            extension_range: (extensions.map(exclusive))
                .map(|(start, end)| descriptor_proto::ExtensionRange { start, end, options: None })
                .collect(),
            ..self.types(&scope, features, &message.messages, &message.enums)?
        };
        let oneof = |name: String| OneofDescriptorProto { name: Some(name), options: None };
        out.oneof_decl.extend(message.oneofs.iter().map(|one| oneof(one.name.clone())));
        let members = (0..)
            .zip(&message.oneofs)
            .flat_map(|(place, one)| one.fields.iter().map(move |field| (Some(place), field)));
        let fields = Vec::from_iter(message.fields.iter().map(|field| (None, field)).chain(members));
        let names = fields.iter().map(|(_, field)| &field.name).chain(message.oneofs.iter().map(|one| &one.name));
        let mut taken = BTreeSet::from_iter(names.cloned());
        for (mut oneof_index, field) in fields {
            let place = if oneof_index.is_some() { FieldPlace::Oneof } else { FieldPlace::Message };
            let inherited = Features { is_delimited: features.is_delimited && !message.is_map_entry(), ..features };
            let described =
                self.field(&scope, inherited, (field, place), &mut out).map_err(|flaw| flaw.within(&field.name))?;
            if described.proto3_optional() {
                oneof_index = i32::try_from(out.oneof_decl.len()).ok();
                let mut name = format!("_{}", field.name);
                if !taken.insert(name.clone()) {
                    name = format!("X{name}_{}", field.number);
                }
                out.oneof_decl.push(oneof(name));
            }
            out.field.push(FieldDescriptorProto { oneof_index, ..described });
        }
        if self.has_edition && features.needs_json_names {
            // The linker's error names only the names that it was given.
            for field in &mut out.field {
                field.json_name = field.json_name.take().or_else(|| Some(json_name(field.name())));
            }
        } else {
            self.notes.repeats_json_names |= separate_json_names(&mut out.field);
        }
        self.extends(&scope, features, &message.extends, &mut out)?;
        Ok(out)
    }

    fn extends(
        &mut self,
        scope: &str,
        features: Features,
        extends: &[FieldSet],
        owner: &mut DescriptorProto,
    ) -> Result<(), Flaw> {
        for (extend, field) in extends.iter().flat_map(|extend| extend.fields.iter().map(move |field| (extend, field)))
        {
            let described = self.field(scope, features, (field, FieldPlace::Extend), owner);
            let described = described.map_err(|flaw| flaw.within(&field.name))?;
            owner.extension.push(FieldDescriptorProto { extendee: Some(extend.name.clone()), ..described });
        }
        Ok(())
    }

    /// Adds the message of a map or a group to `owner`.
    fn field(
        &mut self,
        scope: &str,
        features: Features,
        (field, place): (&Field, FieldPlace),
        owner: &mut DescriptorProto,
    ) -> Result<FieldDescriptorProto, Flaw> {
        let (is_map, is_in_oneof) = (matches!(field.kind, FieldKind::Map { .. }), place == FieldPlace::Oneof);
        let features = self.inherit(features, &field.options)?;
        if self.has_edition {
            features.check_field(field, place == FieldPlace::Message)?;
        }
        if self.is_noted {
            self.notes.features.insert(scoped(scope, &field.name), features);
        }
        if matches!(find(&field.options, "retention"), Some(Constant::Word(word)) if word == "RETENTION_SOURCE") {
            self.notes.source_only.insert(scoped(scope, &field.declared_name()));
        }
        let label = match field.label {
            Some(_) if is_map || is_in_oneof => return Err(Flaw::new("a map or a member of a oneof takes no label")),
            Some("required") if self.is_proto3 => return Err(Flaw::new("proto3 has no required fields")),
            None if is_map && is_in_oneof => return Err(Flaw::new("a map cannot be a member of a oneof")),
            None if is_map => Label::Repeated,
            Some("required") => Label::Required,
            Some("repeated") => Label::Repeated,
            _ if features.presence == Presence::Required => Label::Required,
            _ => Label::Optional,
        };
        if !(1..=FIELD_NUMBER_MAX).contains(&field.number) {
            return Err(Flaw::new(format!("its number must be from 1 to {FIELD_NUMBER_MAX}")));
        }
        let typed = match &field.kind {
            FieldKind::Named(name) => {
                let mut named = typed(&field.name, field.number, name);
                // The linker ignores this type if the name turns out to be an enum's.
                if features.is_delimited && named.r#type.is_none() && !is_own_map_entry(owner, name) {
                    named.set_type(Type::Group);
                }
                named
            }
            FieldKind::Map { key, value } => {
                if self.is_noted {
                    let entry = scoped(scope, &entry_name(&field.name));
                    self.notes.features.extend(["key", "value"].map(|name| (scoped(&entry, name), features)));
                }
                owner.nested_type.push(DescriptorProto {
                    name: Some(entry_name(&field.name)),
                    field: vec![typed("key", 1, key), typed("value", 2, value)],
                    options: Some(map_entry_option(true)),
                    ..DescriptorProto::default()
                });
                typed(&field.name, field.number, &entry_name(&field.name))
            }
            FieldKind::Group(body) => {
                owner.nested_type.push(self.message(scope, features, body)?);
                let named = typed(&field.declared_name(), field.number, "group");
                FieldDescriptorProto { type_name: Some(field.name.clone()), r#type: Some(Type::Group.into()), ..named }
            }
        };
        let text = |name: &str| {
            Some(plain_text(find(&field.options, name)?, name == "default" && typed.r#type() == Type::Bytes))
        };
        let packed = flag(&field.options, "packed").or(self.is_noted.then_some(features.is_packed));
        Ok(FieldDescriptorProto {
            label: Some(label.into()),
            proto3_optional: (self.is_proto3 && field.label == Some("optional")).then_some(true),
            default_value: text("default").filter(|_| !self.is_proto3 && label != Label::Repeated),
            json_name: text("json_name"),
            options: packed.map(|_| FieldOptions { packed, ..FieldOptions::default() }),
            ..typed
        })
    }

    fn enumeration(&mut self, scope: &str, features: Features, one: &Enum) -> Result<EnumDescriptorProto, Flaw> {
        let features = self.inherit(features, &one.options)?;
        if self.is_noted {
            if !features.is_closed && one.values.first().is_some_and(|(_, number, _)| *number != 0) {
                return Err(Flaw::new("the first value of an open enum must be 0"));
            }
            self.notes.features.insert(scoped(scope, &one.name), features);
        }
        let values = one.values.iter().map(|(name, number, _)| EnumValueDescriptorProto {
            name: Some(name.clone()),
            number: Some(*number),
            options: None,
        });
        let allow_alias = flag(&one.options, "allow_alias");
        let range = |(start, end)| enum_descriptor_proto::EnumReservedRange { start: Some(start), end: Some(end) };
        Ok(EnumDescriptorProto {
            name: Some(one.name.clone()),
            value: values.collect(),
            options: allow_alias.map(|_| EnumOptions { allow_alias, ..EnumOptions::default() }),
            reserved_range: numbers(&one.reserved)?.map(range).collect(),
            reserved_name: names(&one.reserved),
        })
    }
}

fn service(service: &Service) -> ServiceDescriptorProto {
    let methods = service.methods.iter().map(|Method { name, types: [request, response], .. }| MethodDescriptorProto {
        name: Some(name.clone()),
        input_type: Some(request.1.clone()),
        output_type: Some(response.1.clone()),
        client_streaming: request.0.then_some(true),
        server_streaming: response.0.then_some(true),
        options: None,
    });
    ServiceDescriptorProto { name: Some(service.name.clone()), method: methods.collect(), options: None }
}

fn map_entry_option(is_entry: bool) -> MessageOptions {
    MessageOptions { map_entry: Some(is_entry), ..MessageOptions::default() }
}

/// The text of a descriptor writes a map as a list of entries.
fn is_own_map_entry(owner: &DescriptorProto, type_name: &str) -> bool {
    let name = type_name.rsplit('.').next().filter(|name| name.ends_with("Entry"));
    let nested = name.and_then(|name| owner.nested_type.iter().find(|nested| nested.name() == name));
    nested.and_then(|nested| nested.options.as_ref()).is_some_and(MessageOptions::map_entry)
}

/// Proto2 allows both `a_b` and `aB`, but the linker refuses equal names in JSON. Such fields keep their own there.
/// Returns whether the equal names were written out, as a descriptor has them.
fn separate_json_names(fields: &mut [FieldDescriptorProto]) -> bool {
    let mut counts = BTreeMap::<String, usize>::new();
    fields.iter().for_each(|field| *counts.entry(json_name(field.name())).or_default() += 1);
    for field in fields.iter_mut().filter(|field| field.json_name.is_none() && counts[&json_name(field.name())] > 1) {
        field.json_name = field.name.clone();
    }
    let is_shared = |field: &FieldDescriptorProto| {
        field.json_name() == json_name(field.name()) && counts[&json_name(field.name())] > 1
    };
    let mut taken = BTreeSet::new();
    let is_written_out = fields.iter().filter(|field| is_shared(field)).any(|field| !taken.insert(field.json_name()));
    for field in fields.iter_mut().filter(|field| is_written_out && is_shared(field)) {
        field.json_name = field.name.clone();
    }
    is_written_out
}

fn typed(name: &str, number: i32, type_name: &str) -> FieldDescriptorProto {
    let scalar = Type::from_str_name(&format!("TYPE_{}", type_name.to_ascii_uppercase()));
    let scalar = scalar.filter(|scalar| {
        !matches!(scalar, Type::Group | Type::Message | Type::Enum)
            && !type_name.contains(|letter: char| letter.is_ascii_uppercase())
    });
    FieldDescriptorProto {
        name: Some(name.to_string()),
        number: Some(number),
        label: Some(Label::Optional.into()),
        r#type: scalar.map(Into::into),
        type_name: scalar.is_none().then(|| type_name.to_string()),
        ..FieldDescriptorProto::default()
    }
}

/// Returns a constant as a descriptor holds it. Only the default of `bytes` keeps its escapes.
fn plain_text(value: &Constant, keeps_escapes: bool) -> String {
    match value {
        Constant::Text(bytes) if keeps_escapes => bytes.iter().map(|byte| format!("\\{byte:03o}")).collect(),
        Constant::Text(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Constant::Word(word) => signed(word).map_or_else(|| word.clone(), |number| number.to_string()),
        other => brief(&print::constant(other)).into_owned(),
    }
}

pub(super) fn signed(word: &str) -> Option<i128> {
    word.strip_prefix('-').map_or_else(|| integer(word), |digits| integer(digits).map(|number| -number))
}

fn numbers(statements: &[Vec<Reserved>]) -> Result<impl Iterator<Item = (i32, i32)>, Flaw> {
    if statements.iter().flatten().nth(RANGES_MAX).is_some() {
        return Err(Flaw::new(format!("it reserves more than {RANGES_MAX} ranges and names")));
    }
    Ok(statements.iter().flatten().filter_map(|reserved| match reserved {
        Reserved::Numbers(range) => Some((*range.start(), *range.end())),
        Reserved::Name(_) | Reserved::Identifier(_) => None,
    }))
}

fn names(statements: &[Vec<Reserved>]) -> Vec<String> {
    let name = |reserved: &Reserved| match reserved {
        Reserved::Name(name) | Reserved::Identifier(name) => Some(name.clone()),
        Reserved::Numbers(_) => None,
    };
    statements.iter().flatten().filter_map(name).collect()
}

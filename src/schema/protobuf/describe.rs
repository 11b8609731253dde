//! Turns a parsed file into the descriptor that `prost-reflect` links, and checks the rules that it does not.

use super::elements::*;
use super::print;
use super::tokens::{NAME_BYTES_MAX, integer};
use crate::flaw::{Flaw, brief};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::uninterpreted_option::NamePart;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto, EnumValueOptions,
    FieldDescriptorProto, FieldOptions, FileDescriptorProto, FileOptions, MessageOptions, MethodDescriptorProto,
    MethodOptions, OneofDescriptorProto, OneofOptions, ServiceDescriptorProto, ServiceOptions, UninterpretedOption,
    descriptor_proto, enum_descriptor_proto,
};
use std::collections::{BTreeMap, BTreeSet};

/// The linker compares each field with each reserved range of its message.
const RANGES_MAX: usize = 1_000;

pub(super) struct Describer<'a> {
    pub is_proto3: bool,
    /// Chooses the options by their names. Those that change the meaning of values are always kept.
    pub keeps_option: &'a dyn Fn(&str) -> bool,
}

/// Builds the options of an element, or `None` if it has none.
macro_rules! options {
    ($describer:expr, $given:expr, $kind:ident $(, $flag:ident)?) => {{
        let uninterpreted_option = $describer.uninterpreted($given);
        #[allow(clippy::needless_update, reason = "some kinds of options have further fields")]
        let options = $kind { uninterpreted_option, $($flag: flag($given, stringify!($flag)),)? ..$kind::default() };
        (options != $kind::default()).then_some(options)
    }};
}

impl Describer<'_> {
    /// `dependency` names the files whose types this one may use.
    pub(super) fn file(&self, name: &str, file: &File, dependency: Vec<String>) -> Result<FileDescriptorProto, Flaw> {
        let scope = file.package.as_deref().unwrap_or_default();
        let mut types = self.types(scope, &file.messages, &file.enums)?;
        self.extends(scope, &file.extends, &mut types)?;
        Ok(FileDescriptorProto {
            name: Some(name.to_string()),
            package: file.package.clone(),
            dependency,
            message_type: types.nested_type,
            enum_type: types.enum_type,
            extension: types.extension,
            service: file.services.iter().map(|service| self.service(service)).collect(),
            options: options!(self, &file.options, FileOptions),
            syntax: file.syntax.clone().filter(|_| self.is_proto3),
            ..FileDescriptorProto::default()
        })
    }

    fn types(&self, scope: &str, messages: &[Message], enums: &[Enum]) -> Result<DescriptorProto, Flaw> {
        let messages = messages.iter().map(|one| self.message(scope, one).map_err(|flaw| flaw.within(&one.name)));
        let enums = enums.iter().map(|one| self.enumeration(one).map_err(|flaw| flaw.within(&one.name)));
        let (nested_type, enum_type) = (messages.collect::<Result<_, _>>()?, enums.collect::<Result<_, _>>()?);
        Ok(DescriptorProto { nested_type, enum_type, ..DescriptorProto::default() })
    }

    /// The entries of maps follow the written messages, so that the indexes in records count the written ones.
    fn message(&self, scope: &str, message: &Message) -> Result<DescriptorProto, Flaw> {
        let scope = scoped(scope, &message.name);
        if scope.len() > NAME_BYTES_MAX {
            return Err(Flaw::new(format!("its full name has more than {NAME_BYTES_MAX} bytes")));
        }
        let exclusive = |(start, last): (i32, i32)| (Some(start), Some(last.saturating_add(1)));
        let (reserved, extensions) = (numbers(&message.reserved)?, numbers(&message.extensions)?);
        let mut out = DescriptorProto {
            name: Some(message.name.clone()),
            options: options!(self, &message.options, MessageOptions, map_entry),
            reserved_name: names(&message.reserved),
            reserved_range: reserved
                .map(exclusive)
                .map(|(start, end)| descriptor_proto::ReservedRange { start, end })
                .collect(),
            extension_range: (extensions.map(exclusive))
                .map(|(start, end)| descriptor_proto::ExtensionRange { start, end, options: None })
                .collect(),
            ..self.types(&scope, &message.messages, &message.enums)?
        };
        let oneof = |name: String, options| OneofDescriptorProto { name: Some(name), options };
        out.oneof_decl.extend(
            message.oneofs.iter().map(|one| oneof(one.name.clone(), options!(self, &one.options, OneofOptions))),
        );
        let members = (0..)
            .zip(&message.oneofs)
            .flat_map(|(place, one)| one.fields.iter().map(move |field| (Some(place), field)));
        let fields = Vec::from_iter(message.fields.iter().map(|field| (None, field)).chain(members));
        let names = fields.iter().map(|(_, field)| &field.name).chain(message.oneofs.iter().map(|one| &one.name));
        let mut taken = BTreeSet::from_iter(names.cloned());
        for (mut oneof_index, field) in fields {
            let described =
                self.field(&scope, field, oneof_index.is_some(), &mut out).map_err(|flaw| flaw.within(&field.name))?;
            if described.proto3_optional() {
                oneof_index = i32::try_from(out.oneof_decl.len()).ok();
                let mut name = format!("_{}", field.name);
                if !taken.insert(name.clone()) {
                    name = format!("X{name}_{}", field.number);
                }
                out.oneof_decl.push(oneof(name, None));
            }
            out.field.push(FieldDescriptorProto { oneof_index, ..described });
        }
        separate_json_names(&mut out.field);
        self.extends(&scope, &message.extends, &mut out)?;
        Ok(out)
    }

    fn extends(&self, scope: &str, extends: &[FieldSet], owner: &mut DescriptorProto) -> Result<(), Flaw> {
        for (extend, field) in extends.iter().flat_map(|extend| extend.fields.iter().map(move |field| (extend, field)))
        {
            let described = self.field(scope, field, false, owner).map_err(|flaw| flaw.within(&field.name))?;
            owner.extension.push(FieldDescriptorProto { extendee: Some(extend.name.clone()), ..described });
        }
        Ok(())
    }

    /// Adds the message of a map or a group to `owner`.
    fn field(
        &self,
        scope: &str,
        field: &Field,
        is_in_oneof: bool,
        owner: &mut DescriptorProto,
    ) -> Result<FieldDescriptorProto, Flaw> {
        let is_map = matches!(field.kind, FieldKind::Map { .. });
        let label = match field.label {
            Some(_) if is_map || is_in_oneof => return Err(Flaw::new("a map or a member of a oneof takes no label")),
            Some("required") if self.is_proto3 => return Err(Flaw::new("proto3 has no required fields")),
            None if is_map && is_in_oneof => return Err(Flaw::new("a map cannot be a member of a oneof")),
            None if is_map => Label::Repeated,
            Some("required") => Label::Required,
            Some("repeated") => Label::Repeated,
            _ => Label::Optional,
        };
        if !(1..=FIELD_NUMBER_MAX).contains(&field.number) {
            return Err(Flaw::new(format!("its number must be from 1 to {FIELD_NUMBER_MAX}")));
        }
        let typed = match &field.kind {
            FieldKind::Named(name) => typed(&field.name, field.number, name),
            FieldKind::Map { key, value } => {
                owner.nested_type.push(DescriptorProto {
                    name: Some(entry_name(&field.name)),
                    field: vec![typed("key", 1, key), typed("value", 2, value)],
                    options: Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() }),
                    ..DescriptorProto::default()
                });
                typed(&field.name, field.number, &entry_name(&field.name))
            }
            FieldKind::Group(body) => {
                owner.nested_type.push(self.message(scope, body)?);
                let named = typed(&field.name.to_ascii_lowercase(), field.number, "group");
                FieldDescriptorProto { type_name: Some(field.name.clone()), r#type: Some(Type::Group.into()), ..named }
            }
        };
        let text = |name: &str| {
            Some(plain_text(find(&field.options, name)?, name == "default" && typed.r#type() == Type::Bytes))
        };
        Ok(FieldDescriptorProto {
            label: Some(label.into()),
            proto3_optional: (self.is_proto3 && field.label == Some("optional")).then_some(true),
            default_value: text("default").filter(|_| !self.is_proto3 && label != Label::Repeated),
            json_name: text("json_name"),
            options: options!(self, &field.options, FieldOptions, packed),
            ..typed
        })
    }

    fn enumeration(&self, one: &Enum) -> Result<EnumDescriptorProto, Flaw> {
        let values = one.values.iter().map(|(name, number, options)| EnumValueDescriptorProto {
            name: Some(name.clone()),
            number: Some(*number),
            options: options!(self, options, EnumValueOptions),
        });
        let range = |(start, end)| enum_descriptor_proto::EnumReservedRange { start: Some(start), end: Some(end) };
        Ok(EnumDescriptorProto {
            name: Some(one.name.clone()),
            value: values.collect(),
            options: options!(self, &one.options, EnumOptions, allow_alias),
            reserved_range: numbers(&one.reserved)?.map(range).collect(),
            reserved_name: names(&one.reserved),
        })
    }

    fn service(&self, service: &Service) -> ServiceDescriptorProto {
        let methods =
            service.methods.iter().map(|Method { name, types: [request, response], options }| MethodDescriptorProto {
                name: Some(name.clone()),
                input_type: Some(request.1.clone()),
                output_type: Some(response.1.clone()),
                client_streaming: request.0.then_some(true),
                server_streaming: response.0.then_some(true),
                options: options!(self, options, MethodOptions),
            });
        let options = options!(self, &service.options, ServiceOptions);
        ServiceDescriptorProto { name: Some(service.name.clone()), method: methods.collect(), options }
    }

    fn uninterpreted(&self, options: &[Setting]) -> Vec<UninterpretedOption> {
        const HANDLED: [&str; 5] = ["default", "json_name", "packed", "map_entry", "allow_alias"];
        let kept = options.iter().filter(|(name, value)| {
            // The linker trusts the shape of the standard options.
            let is_safe = name.starts_with('(')
                || (!name.contains('.') && matches!(value, Constant::Word(_) | Constant::Text(_)));
            is_safe && !HANDLED.contains(&name.as_str()) && (self.keeps_option)(name)
        });
        kept.map(|(name, value)| uninterpreted(name, value)).collect()
    }
}

/// Proto2 allows both `a_b` and `aB`, but the linker refuses equal names in JSON. Such fields keep their own there.
fn separate_json_names(fields: &mut [FieldDescriptorProto]) {
    let mut counts = BTreeMap::<String, usize>::new();
    fields.iter().for_each(|field| *counts.entry(json_name(field.name())).or_default() += 1);
    for field in fields.iter_mut().filter(|field| field.json_name.is_none() && counts[&json_name(field.name())] > 1) {
        field.json_name = field.name.clone();
    }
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

fn signed(word: &str) -> Option<i128> {
    word.strip_prefix('-').map_or_else(|| integer(word), |digits| integer(digits).map(|number| -number))
}

fn uninterpreted(name: &str, value: &Constant) -> UninterpretedOption {
    const PARTS_MAX: usize = 32;
    let (mut option, mut rest) = (UninterpretedOption::default(), name);
    while !rest.is_empty() && option.name.len() < PARTS_MAX {
        let (inside, is_extension) = (rest.strip_prefix('(').unwrap_or(rest), rest.starts_with('('));
        let (part, after) = inside.split_once(if is_extension { ')' } else { '.' }).unwrap_or((inside, ""));
        option.name.push(NamePart { name_part: part.to_string(), is_extension });
        rest = after.trim_start_matches('.');
    }
    match value {
        Constant::Text(bytes) => option.string_value = Some(bytes.clone()),
        Constant::Word(word) => match signed(word) {
            Some(number @ 0..) => option.positive_int_value = u64::try_from(number).ok(),
            Some(number) => option.negative_int_value = i64::try_from(number).ok(),
            None if word.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_') => {
                option.identifier_value = Some(word.clone());
            }
            None => option.double_value = word.parse().ok(),
        },
        Constant::List(_) | Constant::Fields(_) => {
            let text = print::constant(value);
            option.aggregate_value = Some(text[1..text.len() - 1].to_string());
        }
    }
    option
}

fn numbers(statements: &[Vec<Reserved>]) -> Result<impl Iterator<Item = (i32, i32)>, Flaw> {
    if statements.iter().flatten().nth(RANGES_MAX).is_some() {
        return Err(Flaw::new(format!("it reserves more than {RANGES_MAX} ranges and names")));
    }
    Ok(statements.iter().flatten().filter_map(|reserved| match reserved {
        Reserved::Numbers(range) => Some((*range.start(), *range.end())),
        Reserved::Name(_) => None,
    }))
}

fn names(statements: &[Vec<Reserved>]) -> Vec<String> {
    let name = |reserved: &Reserved| if let Reserved::Name(name) = reserved { Some(name.clone()) } else { None };
    statements.iter().flatten().filter_map(name).collect()
}

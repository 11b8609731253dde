//! Reads the options of an element as `protoc` does, into a message such as `google.protobuf.FieldOptions`. All
//! spellings of an option give the same message.

use super::builtin::{self, DESCRIPTOR_FILE};
use super::describe::signed;
use super::elements::*;
use prost::Message as _;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, ExtensionDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};

/// A part of a file that can have options.
pub(super) struct Element<'a> {
    /// The word in the name of its options' message: `File`, `Field`, `EnumValue` and so on.
    pub kind: &'static str,
    /// The full name of the element around it, from which the names of its options are resolved.
    pub scope: &'a str,
    pub name: &'a str,
    pub visibility: &'static str,
    pub options: &'a mut Vec<Setting>,
}

type Visitor<'a> = &'a mut dyn FnMut(Element<'_>);

pub(super) fn visit(file: &mut File, visitor: Visitor<'_>) {
    let scope = &file.package.clone().unwrap_or_default();
    visitor(plain("File", scope, "", &mut file.options));
    visit_types(scope, &mut file.messages, &mut file.enums, visitor);
    visit_fields(scope, file.extends.iter_mut().flat_map(|extend| &mut extend.fields), visitor);
    for Service { name, options, methods } in &mut file.services {
        visitor(plain("Service", scope, name, options));
        let scope = &scoped(scope, name);
        methods.iter_mut().for_each(|method| visitor(plain("Method", scope, &method.name, &mut method.options)));
    }
}

fn plain<'a>(kind: &'static str, scope: &'a str, name: &'a str, options: &'a mut Vec<Setting>) -> Element<'a> {
    Element { kind, scope, name, visibility: "", options }
}

fn visit_types(scope: &str, messages: &mut [Message], enums: &mut [Enum], visitor: Visitor<'_>) {
    for Message { name, visibility, options, fields, oneofs, messages, enums, extends, .. } in messages {
        visitor(Element { visibility, ..plain("Message", scope, name, options) });
        let scope = &scoped(scope, name);
        oneofs.iter_mut().for_each(|oneof| visitor(plain("Oneof", scope, &oneof.name, &mut oneof.options)));
        visit_fields(scope, oneofs.iter_mut().chain(extends).flat_map(|set| &mut set.fields).chain(fields), visitor);
        visit_types(scope, messages, enums, visitor);
    }
    for Enum { name, visibility, options, values, .. } in enums {
        visitor(Element { visibility, ..plain("Enum", scope, name, options) });
        // The names of the values belong to the scope around their enum.
        values.iter_mut().for_each(|(name, _, options)| visitor(plain("EnumValue", scope, name, options)));
    }
}

fn visit_fields<'a>(scope: &str, fields: impl Iterator<Item = &'a mut Field>, visitor: Visitor<'_>) {
    for field in fields {
        visitor(plain("Field", scope, &field.declared_name(), &mut field.options));
        if let FieldKind::Group(body) = &mut field.kind {
            visit_types(scope, std::slice::from_mut(body), &mut [], visitor);
        }
    }
}

/// Whether an option holds an `Any` whose type is named by a URL.
pub(super) fn names_url(file: &mut File) -> bool {
    fn has_url(value: &Constant) -> bool {
        match value {
            Constant::Fields(members) => members.iter().any(|(name, value)| name.contains('/') || has_url(value)),
            Constant::List(items) => items.iter().any(has_url),
            Constant::Word(_) | Constant::Text(_) => false,
        }
    }
    let mut found = false;
    visit(file, &mut |element| found |= element.options.iter().any(|(_, value)| has_url(value)));
    found
}

/// Returns a message of `descriptor.proto`. If the pool has that file, the message has the pool's extensions.
pub(super) fn standard_message(pool: &DescriptorPool, name: &str) -> MessageDescriptor {
    let name = format!("google.protobuf.{name}");
    let own = pool.get_message_by_name(&name).filter(|message| message.parent_file().name() == DESCRIPTOR_FILE);
    own.or_else(|| builtin::standard().get_message_by_name(&name)).expect("descriptor.proto has this message")
}

/// Returns the element's options as a message, and the settings that are unknown or do not fit their type. A field's
/// `default` and `json_name` are among those.
pub(super) fn interpret(pool: &DescriptorPool, element: &Element<'_>) -> (DynamicMessage, Vec<Setting>) {
    let descriptor = standard_message(pool, &format!("{}Options", element.kind));
    let (mut all, mut rest) = (DynamicMessage::new(descriptor.clone()), Vec::new());
    let interpreter = Interpreter { pool, scope: element.scope };
    for (name, value) in element.options.iter() {
        // Protobuf merges messages and joins lists when it reads, just as the options of an element add up.
        let one = as_aggregate(name, value).and_then(|whole| interpreter.message(&descriptor, &whole));
        if one.is_none_or(|one| all.merge(&one.encode_to_vec()[..]).is_err()) {
            rest.push((name.clone(), value.clone()));
        }
    }
    (all, rest)
}

/// Turns `(a).b = 1` into `{ [a]: { b: 1 } }`.
fn as_aggregate(name: &str, value: &Constant) -> Option<Constant> {
    const PARTS_MAX: usize = 32;
    let (mut parts, mut rest) = (Vec::new(), name);
    while !rest.is_empty() && parts.len() < PARTS_MAX {
        let (inside, is_extension) = (rest.strip_prefix('(').unwrap_or(rest), rest.starts_with('('));
        let (part, after) = inside.split_once(if is_extension { ')' } else { '.' }).unwrap_or((inside, ""));
        parts.push(if is_extension { format!("[{part}]") } else { part.to_string() });
        rest = after.trim_start_matches('.');
    }
    rest.is_empty().then(|| parts.into_iter().rfold(value.clone(), |inner, part| Constant::Fields(vec![(part, inner)])))
}

struct Interpreter<'a> {
    pool: &'a DescriptorPool,
    scope: &'a str,
}

impl Interpreter<'_> {
    fn message(&self, descriptor: &MessageDescriptor, value: &Constant) -> Option<DynamicMessage> {
        let Constant::Fields(members) = value else { return None };
        let mut message = DynamicMessage::new(descriptor.clone());
        members.iter().try_for_each(|(name, value)| self.set(&mut message, name, value)).map(|()| message)
    }

    fn set(&self, message: &mut DynamicMessage, name: &str, value: &Constant) -> Option<()> {
        let descriptor = message.descriptor();
        let (target, kind, cardinality) = match name.strip_prefix('[').and_then(|name| name.strip_suffix(']')) {
            Some(url) if url.contains('/') => {
                let content = self.message(&self.pool.get_message_by_name(url.rsplit('/').next()?)?, value)?;
                message.try_set_field_by_name("type_url", Value::String(url.into())).ok()?;
                return message.try_set_field_by_name("value", Value::Bytes(content.encode_to_vec().into())).ok();
            }
            Some(name) => {
                let extension = self.extension(&descriptor, name)?;
                (message.get_extension_mut(&extension), extension.kind(), extension.cardinality())
            }
            None => {
                let group = || descriptor.get_field_by_name(&name.to_ascii_lowercase()).filter(|it| it.is_group());
                let field = descriptor.get_field_by_name(name).or_else(group)?;
                (message.get_field_mut(&field), field.kind(), field.cardinality())
            }
        };
        let items = match value {
            Constant::List(items) if cardinality == Cardinality::Repeated => &items[..],
            one => std::slice::from_ref(one),
        };
        for item in items {
            let item = match &kind {
                Kind::Message(inner) => Value::Message(self.message(inner, item)?),
                kind => scalar(kind, item)?,
            };
            match &mut *target {
                Value::List(list) => list.push(item),
                Value::Map(map) => {
                    let part = |number| Some(item.as_message()?.get_field_by_number(number)?.into_owned());
                    map.insert(part(1)?.into_map_key()?, part(2)?);
                }
                single => *single = item,
            }
        }
        Some(())
    }

    /// Looks in the scopes around the element, and then in those around the extended message.
    fn extension(&self, extended: &MessageDescriptor, name: &str) -> Option<ExtensionDescriptor> {
        let find = |name: &str| self.pool.get_extension_by_name(name).filter(|it| it.containing_message() == *extended);
        if let Some(full_name) = name.strip_prefix('.') {
            return find(full_name);
        }
        let mut scopes = [self.scope, extended.full_name()]
            .into_iter()
            .flat_map(|scope| std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0)).chain([""]));
        scopes.find_map(|scope| find(&scoped(scope, name)))
    }
}

pub(super) fn scalar(kind: &Kind, value: &Constant) -> Option<Value> {
    let word = match (kind, value) {
        (Kind::String, Constant::Text(bytes)) => return String::from_utf8(bytes.clone()).ok().map(Value::String),
        (Kind::Bytes, Constant::Text(bytes)) => return Some(Value::Bytes(bytes.clone().into())),
        (_, Constant::Word(word)) => word.as_str(),
        _ => return None,
    };
    Some(match kind {
        Kind::Double => Value::F64(real(word)?),
        #[allow(clippy::cast_possible_truncation, reason = "protoc rounds in the same two steps")]
        Kind::Float => Value::F32(real(word)? as f32),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(signed(word)?.try_into().ok()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(signed(word)?.try_into().ok()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(signed(word)?.try_into().ok()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(signed(word)?.try_into().ok()?),
        Kind::Bool if ["true", "True", "t", "1"].contains(&word) => Value::Bool(true),
        Kind::Bool if ["false", "False", "f", "0"].contains(&word) => Value::Bool(false),
        Kind::Enum(values) => {
            let named = values.get_value_by_name(word).map(|value| value.number());
            Value::EnumNumber(named.or_else(|| signed(word)?.try_into().ok())?)
        }
        _ => return None,
    })
}

/// Also reads `0x10`, `1.5f` and `-inf`.
fn real(word: &str) -> Option<f64> {
    let (sign, digits) = word.strip_prefix('-').map_or((1.0, word), |digits| (-1.0, digits));
    let decimal = signed(digits).map_or_else(|| digits.to_string(), |number| number.to_string());
    let number: f64 = decimal.parse().or_else(|_| decimal.trim_end_matches(['f', 'F']).parse()).ok()?;
    Some(if number.is_nan() { number } else { sign * number })
}

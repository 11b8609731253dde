//! Reads the messages of the admin API by reflection, for the console's templates and the JSON of commands.

use highwater_proto::DESCRIPTORS;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, EnumDescriptor, Kind, MethodDescriptor, ReflectMessage, Value};
use serde::{Serialize, Serializer};
use std::sync::LazyLock;

pub const PACKAGE: &str = "highwater.admin.v1";

pub static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the build's own descriptors are valid"));

/// Finds a method such as `Topics/List`.
pub fn method(name: &str) -> Option<MethodDescriptor> {
    let (service, method) = name.split_once('/')?;
    POOL.get_service_by_name(&format!("{PACKAGE}.{service}"))?.methods().find(|found| found.name() == method)
}

/// Converts a message of `highwater_proto::admin`. It is found by the name of its type, which needs no generated code.
pub fn reflect<M: Message>(message: &M) -> DynamicMessage {
    decode(std::any::type_name::<M>(), &message.encode_to_vec())
}

fn decode(type_name: &str, bytes: &[u8]) -> DynamicMessage {
    let name = type_name.rsplit("::").next().unwrap_or_default();
    let descriptor = POOL.get_message_by_name(&format!("{PACKAGE}.{name}")).expect("a message of the admin API");
    DynamicMessage::decode(descriptor, bytes).expect("a message matches its own descriptor")
}

/// Serializes a message as a map by the names in its `.proto` file. An absent optional field is null. A value of an
/// enum is its name in lower case without the enum's prefix, such as `shutting_down`, or null if it is unknown.
pub struct FieldMap<'a>(pub &'a DynamicMessage);

impl Serialize for FieldMap<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let descriptor = self.0.descriptor();
        let fields = Vec::from_iter(descriptor.fields().map(|field| {
            let is_absent = field.supports_presence() && !self.0.has_field(&field);
            ((!is_absent).then(|| self.0.get_field(&field)), field.kind(), field)
        }));
        out.collect_map(
            fields.iter().map(|(value, kind, field)| (field.name(), value.as_ref().map(|value| Field(value, kind)))),
        )
    }
}

struct Field<'a>(&'a Value, &'a Kind);

impl Serialize for Field<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Field(value, kind) = *self;
        match value {
            Value::Bool(value) => value.serialize(out),
            Value::I32(value) => value.serialize(out),
            Value::I64(value) => value.serialize(out),
            Value::U32(value) => value.serialize(out),
            Value::U64(value) => value.serialize(out),
            Value::F32(value) => value.serialize(out),
            Value::F64(value) => value.serialize(out),
            Value::String(text) => text.serialize(out),
            Value::Bytes(bytes) => out.serialize_bytes(bytes),
            Value::EnumNumber(number) => kind.as_enum().and_then(|names| short_name(names, *number)).serialize(out),
            Value::Message(message) => FieldMap(message).serialize(out),
            Value::List(items) => out.collect_seq(items.iter().map(|item| Field(item, kind))),
            Value::Map(entries) => out
                .collect_map(entries.iter().map(|(key, value)| (key.as_str().unwrap_or_default(), Field(value, kind)))),
        }
    }
}

fn short_name(names: &EnumDescriptor, number: i32) -> Option<String> {
    let (zero, value) = (names.default_value(), names.get_value(number)?);
    let prefix = zero.name().strip_suffix("UNSPECIFIED")?;
    Some(value.name().strip_prefix(prefix)?.to_lowercase())
}

//! The messages of a schema as their values see them. Proto2, proto3 and the editions all come to this one form.

use super::builtin;
use super::features::{Features, Presence};
use prost::encoding::WireType;
use prost_reflect::{Cardinality, DescriptorPool, FileDescriptor, Kind, MessageDescriptor, Syntax};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The messages of a file and of all its imports.
pub(super) struct Types {
    messages: Vec<MessageType>,
    places: BTreeMap<String, usize>,
}

pub(super) struct MessageType {
    pub descriptor: MessageDescriptor,
    /// With the extensions, sorted by number.
    pub fields: Vec<FieldType>,
    /// The places of the fields without presence. JSON shows them even if the data lacks them.
    pub always_shown: Vec<usize>,
    pub required_count: usize,
    pub form: JsonForm,
}

pub(super) struct FieldType {
    pub number: u32,
    /// The key in JSON. That of an extension is its full name in brackets.
    pub name: String,
    pub kind: Kind,
    /// That of one value, also if the field is packed.
    pub wire: WireType,
    /// The place of its message in [`Types`].
    message: Option<usize>,
    /// Absent for the oneof that stands for proto3's `optional`.
    pub oneof: Option<String>,
    pub has_presence: bool,
    pub is_required: bool,
    /// A list or a map.
    pub is_repeated: bool,
    pub is_map: bool,
    pub is_packed: bool,
    pub is_group: bool,
    pub is_extension: bool,
    pub needs_utf8: bool,
    pub has_closed_enum: bool,
}

/// Some types of `google.protobuf` have a JSON of their own.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum JsonForm {
    Fields,
    /// Fields too, but an `Any` puts them under the key `value`.
    Empty,
    /// A timestamp, a duration or a field mask.
    Text,
    /// The JSON of its only field: a wrapper, `Struct` or `ListValue`.
    OnlyField,
    /// `Value`, which is any JSON.
    Value,
    Any,
}

impl Types {
    /// `features` holds those of the fields and enums whose file the linker got in another syntax.
    pub(super) fn new(pool: &DescriptorPool, features: &BTreeMap<String, Features>) -> Types {
        let places = pool.all_messages().enumerate().map(|(place, one)| (one.full_name().to_string(), place)).collect();
        let builder = Builder { places: &places, features };
        Types { messages: pool.all_messages().map(|message| builder.message(message)).collect(), places }
    }

    pub(super) fn place_of(&self, name: &str) -> Option<usize> {
        self.places.get(name).copied()
    }

    #[inline]
    pub(super) fn at(&self, place: usize) -> &MessageType {
        &self.messages[place]
    }

    pub(super) fn named(&self, name: &str) -> Option<&MessageType> {
        self.place_of(name).map(|place| self.at(place))
    }

    #[inline]
    pub(super) fn message_of(&self, field: &FieldType) -> Option<&MessageType> {
        field.message.map(|place| &self.messages[place])
    }

    /// Finds the type of an `Any`. The standard types need no import.
    pub(super) fn of_url(&self, url: &str) -> Option<(&Types, &MessageType)> {
        static STANDARD: LazyLock<Types> = LazyLock::new(|| Types::new(builtin::standard(), &BTreeMap::new()));
        let (_, name) = url.rsplit_once('/')?;
        [self, &STANDARD].into_iter().find_map(|types| Some((types, types.named(name)?)))
    }
}

impl MessageType {
    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<&FieldType> {
        // Most messages number their fields from 1 on.
        let guess = self.fields.get((number as usize).wrapping_sub(1)).filter(|field| field.number == number);
        guess.or_else(|| self.fields.get(self.fields.binary_search_by_key(&number, |field| field.number).ok()?))
    }
}

impl FieldType {
    /// Also true for a bool and an enum.
    #[inline]
    pub(super) fn is_number(&self) -> bool {
        !matches!(self.wire, WireType::LengthDelimited | WireType::StartGroup)
    }

    /// Readers take a list of numbers whether it is packed or not.
    #[inline]
    pub(super) fn takes(&self, wire: WireType) -> bool {
        wire == self.wire || (wire == WireType::LengthDelimited && self.is_repeated && self.is_number())
    }

    pub(super) fn is_null_value(&self) -> bool {
        self.kind.as_enum().is_some_and(|values| values.full_name() == "google.protobuf.NullValue")
    }
}

struct Builder<'a> {
    places: &'a BTreeMap<String, usize>,
    features: &'a BTreeMap<String, Features>,
}

impl Builder<'_> {
    fn message(&self, descriptor: MessageDescriptor) -> MessageType {
        let own = descriptor.fields().map(|field| {
            let features = self.features_of(field.full_name(), &field.parent_file());
            let oneof = field.containing_oneof();
            let is_implicit = features.presence == Presence::Implicit && oneof.is_none();
            FieldType {
                oneof: oneof.filter(|_| !field.field_descriptor_proto().proto3_optional()).map(|it| it.name().into()),
                has_presence: field.supports_presence() && (!is_implicit || field.kind().as_message().is_some()),
                is_required: field.cardinality() == Cardinality::Required,
                is_repeated: field.cardinality() == Cardinality::Repeated,
                is_map: field.is_map(),
                is_packed: field.is_packed(),
                ..self.field((field.number(), field.name()), field.kind(), field.is_group(), features)
            }
        });
        let extensions = descriptor.extensions().map(|field| {
            let features = self.features_of(field.full_name(), &field.parent_file());
            FieldType {
                has_presence: true,
                is_repeated: field.cardinality() == Cardinality::Repeated,
                is_packed: field.is_packed(),
                is_extension: true,
                ..self.field((field.number(), field.json_name()), field.kind(), field.is_group(), features)
            }
        });
        let mut fields = Vec::from_iter(own.chain(extensions));
        fields.sort_by_key(|field| field.number);
        fields.dedup_by_key(|field| field.number);
        MessageType {
            always_shown: (0..fields.len()).filter(|place| !fields[*place].has_presence).collect(),
            required_count: fields.iter().filter(|field| field.is_required).count(),
            form: form_of(&descriptor),
            fields,
            descriptor,
        }
    }

    fn field(&self, (number, name): (u32, &str), kind: Kind, is_group: bool, features: Features) -> FieldType {
        FieldType {
            number,
            name: name.to_string(),
            wire: if is_group { WireType::StartGroup } else { kind.wire_type() },
            message: kind.as_message().and_then(|message| self.places.get(message.full_name()).copied()),
            oneof: None,
            has_presence: false,
            is_required: false,
            is_repeated: false,
            is_map: false,
            is_packed: false,
            is_group,
            is_extension: false,
            needs_utf8: kind == Kind::String && features.needs_utf8,
            has_closed_enum: kind
                .as_enum()
                .is_some_and(|it| self.features_of(it.full_name(), &it.parent_file()).is_closed),
            kind,
        }
    }

    fn features_of(&self, name: &str, file: &FileDescriptor) -> Features {
        self.features.get(name).copied().unwrap_or_else(|| Features::of_syntax(file.syntax() == Syntax::Proto3))
    }
}

fn form_of(message: &MessageDescriptor) -> JsonForm {
    match message.full_name().strip_prefix("google.protobuf.").filter(|_| !is_impostor(message)) {
        Some("Timestamp" | "Duration" | "FieldMask") => JsonForm::Text,
        Some("DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value" | "UInt32Value")
        | Some("BoolValue" | "StringValue" | "BytesValue" | "Struct" | "ListValue") => JsonForm::OnlyField,
        Some("Value") => JsonForm::Value,
        Some("Any") => JsonForm::Any,
        Some("Empty") => JsonForm::Empty,
        _ => JsonForm::Fields,
    }
}

/// Whether a user's message has the name of a standard one, but other fields.
pub(super) fn is_impostor(message: &MessageDescriptor) -> bool {
    let shape = |message: &MessageDescriptor| {
        let fields = message.descriptor_proto().field.iter();
        let shape = fields
            .map(|field| (field.number, (field.name.clone(), field.label(), field.r#type, field.type_name.clone())));
        (BTreeMap::from_iter(shape), message.is_map_entry())
    };
    let standard = || builtin::standard().get_message_by_name(message.full_name());
    message.full_name().starts_with("google.protobuf.")
        && standard().is_some_and(|standard| {
            standard.parent_file().name() != message.parent_file().name() && shape(&standard) != shape(message)
        })
}

//! A `.proto` file as it was written, without its comments. No name is resolved yet.

use std::ops::RangeInclusive;

pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;
/// The editions that can be read, each with its number in a descriptor.
pub(super) const EDITIONS: [(u16, i32); 2] = [(2023, 1_000), (2024, 1_001)];

#[derive(Clone, Default)]
pub(crate) struct File {
    pub syntax: Option<String>,
    /// The year. A file has an edition or a syntax, never both.
    pub edition: Option<u16>,
    pub package: Option<String>,
    /// Each with its modifier: nothing, `public `, `weak ` or `option `.
    pub imports: Vec<(&'static str, String)>,
    pub options: Vec<Setting>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<FieldSet>,
    pub services: Vec<Service>,
}

#[derive(Clone, Default)]
pub(crate) struct Message {
    pub name: String,
    /// Nothing, `export ` or `local `.
    pub visibility: &'static str,
    /// One list for each statement.
    pub reserved: Vec<Vec<Reserved>>,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
    pub oneofs: Vec<FieldSet>,
    pub extensions: Vec<Vec<Reserved>>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<FieldSet>,
}

#[derive(Clone)]
pub(crate) struct Field {
    pub label: Option<&'static str>,
    pub kind: FieldKind,
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Clone)]
pub(crate) enum FieldKind {
    Named(String),
    Map { key: String, value: String },
    Group(Box<Message>),
}

/// A oneof, or the fields that extend the message of this name.
#[derive(Clone, Default)]
pub(crate) struct FieldSet {
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
}

#[derive(Clone, Default)]
pub(crate) struct Enum {
    pub name: String,
    pub visibility: &'static str,
    pub reserved: Vec<Vec<Reserved>>,
    pub options: Vec<Setting>,
    pub values: Vec<(String, i32, Vec<Setting>)>,
}

#[derive(Clone, Default)]
pub(crate) struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

#[derive(Clone)]
pub(crate) struct Method {
    pub name: String,
    /// The request and the response, each with whether it is a stream.
    pub types: [(bool, String); 2],
    pub options: Vec<Setting>,
}

#[derive(Clone)]
pub(crate) enum Reserved {
    Numbers(RangeInclusive<i32>),
    Name(String),
    /// A name as editions write it, without quotes.
    Identifier(String),
}

/// An option, such as `deprecated = true`. The name keeps its parentheses.
pub(crate) type Setting = (String, Constant);

#[derive(Clone)]
pub(crate) enum Constant {
    /// A number, a boolean or the value of an enum.
    Word(String),
    Text(Vec<u8>),
    List(Vec<Constant>),
    Fields(Vec<Setting>),
}

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax.as_deref() == Some("proto3")
    }

    pub(super) fn imports_with(&self, modifier: &str) -> impl Iterator<Item = &String> {
        self.imports.iter().filter(move |(own, _)| *own == modifier).map(|(_, path)| path)
    }
}

impl Message {
    pub(super) fn is_map_entry(&self) -> bool {
        flag(&self.options, "map_entry") == Some(true)
    }
}

pub(super) fn find<'a>(options: &'a [Setting], name: &str) -> Option<&'a Constant> {
    options.iter().find(|(own, _)| own == name).map(|(_, value)| value)
}

pub(super) fn flag(options: &[Setting], name: &str) -> Option<bool> {
    if let Constant::Word(word) = find(options, name)? { word.parse().ok() } else { None }
}

/// Returns the name of the message that stands for the entries of a map field.
pub(super) fn entry_name(field: &str) -> String {
    json_name(&format!("_{field}_entry"))
}

/// Returns the name in JSON of a field that states none.
pub(super) fn json_name(field: &str) -> String {
    let capitalized = |word: &str| word.get(..1).unwrap_or_default().to_uppercase() + word.get(1..).unwrap_or_default();
    let mut words = field.split('_');
    words.next().map(str::to_string).into_iter().chain(words.map(capitalized)).collect()
}

impl Field {
    /// A group is written with the name of its message.
    pub(super) fn declared_name(&self) -> String {
        if matches!(self.kind, FieldKind::Group(_)) { self.name.to_ascii_lowercase() } else { self.name.clone() }
    }
}

pub(super) fn scoped(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_string() } else { format!("{scope}.{name}") }
}

//! Resolves the names of a file against its imports. Unknown options, and missing imports that nothing uses, are no
//! errors, because other registries hold such schemas.

use super::describe::Describer;
use super::elements::{File, json_name};
use super::{builtin, parse, unpack};
use crate::flaw::{Flaw, brief};
use crate::source::Import;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexSet;
use prost::Message;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FileDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};
use std::collections::BTreeMap;

/// The name of the schema's own file. Clients that load a descriptor expect this one.
const OWN_NAME: &str = "default";
/// Memory of one message of a built-in file, roughly.
const BUILTIN_MESSAGE_BYTES: usize = 8 << 10;
/// Memory of one field or message while it is linked, and the length of a short one in a descriptor in base64.
const ELEMENT_BYTES: usize = 1_600;
const ELEMENT_BASE64_BYTES: usize = 24;

pub(crate) struct ProtobufSchema {
    pub file: File,
    pub linked: FileDescriptor,
    /// The imports alone.
    imported: DescriptorPool,
    /// A message has the name of a standard one, but other fields. `prost-reflect` would take it for the standard one.
    pub(super) has_impostor: bool,
    pub builtin_bytes: usize,
}

/// Estimates the memory that linking a text, or a descriptor in base64, takes.
pub(crate) fn linking_bytes(text: &str) -> usize {
    if !text.contains([';', '{']) {
        return text.len() / ELEMENT_BASE64_BYTES * ELEMENT_BYTES;
    }
    // A map adds a message with two fields.
    (text.matches([';', '{']).count() + 3 * text.matches('<').count()) * ELEMENT_BYTES
}

pub(crate) fn link(text: &str, imports: &[Import]) -> Result<ProtobufSchema, Flaw> {
    let (mut pool, mut builtin_messages) = (DescriptorPool::new(), 0);
    let given: BTreeMap<&str, &Import> = imports.iter().map(|import| (import.name.as_str(), import)).collect();
    let mut public = BTreeMap::new();
    let mut add = |pool: &mut DescriptorPool, name: &str, text: &str| {
        let file = read(text, pool)?;
        let before = pool.all_messages().len();
        for (_, path) in file.imports.iter().filter(|(_, path)| !given.contains_key(path.as_str()) || is_standard(path))
        {
            add_builtin(pool, path)?;
        }
        builtin_messages += pool.all_messages().len() - before;
        let imported = (name == OWN_NAME).then(|| pool.clone());
        let visible = visible_files(&file, &public);
        public.entry(name.to_string()).or_insert_with(|| Vec::from_iter(public_imports(&file).cloned()));
        add_file(pool, name, &file, &visible, &|_| false).map(|linked| (file, linked, imported))
    };
    for Import { name, text } in imports.iter().filter(|import| !is_standard(&import.name)) {
        let in_import = |flaw| Flaw::new(format!("in the reference {}: {flaw}", brief(name)));
        if name == OWN_NAME {
            return Err(in_import(Flaw::new("give it the name of a file")));
        }
        add(&mut pool, name, text).map_err(in_import)?;
    }
    let (file, linked, imported) = add(&mut pool, OWN_NAME, text)?;
    Ok(ProtobufSchema {
        has_impostor: pool.all_messages().any(|message| is_impostor(&message)),
        builtin_bytes: builtin_messages * BUILTIN_MESSAGE_BYTES,
        imported: imported.unwrap_or_default(),
        file,
        linked,
    })
}

impl ProtobufSchema {
    /// Returns the descriptor with as many options as can be resolved.
    pub(crate) fn serialized(&self) -> String {
        let is_known = |name: &str| !name.starts_with('(') || name.starts_with("(confluent.");
        let choices: [&dyn Fn(&str) -> bool; 3] = [&|_| true, &is_known, &|name| name.starts_with("(confluent.")];
        let mut attempts = choices.into_iter().filter(|_| !self.has_impostor);
        let visible: IndexSet<_> = self.linked.file_descriptor_proto().dependency.iter().cloned().collect();
        let linked =
            attempts.find_map(|keeps| add_file(&mut self.imported.clone(), OWN_NAME, &self.file, &visible, keeps).ok());
        let bytes = linked.as_ref().unwrap_or(&self.linked).encode_to_vec();
        // Unlike the structs of `prost-types`, a dynamic message keeps the options that it does not know.
        let Ok(mut file) = DynamicMessage::decode(self.linked.file_descriptor_proto().descriptor(), &bytes[..]) else {
            return STANDARD.encode(bytes);
        };
        let paths = self.file.imports.iter().map(|(_, path)| path).filter(|path| visible.contains(*path));
        let paths = IndexSet::<&String>::from_iter(paths);
        let public = public_imports(&self.file).filter_map(|path| i32::try_from(paths.get_index_of(path)?).ok());
        file.set_field_by_name("public_dependency", Value::List(public.map(Value::I32).collect()));
        file.set_field_by_name("dependency", Value::List(paths.into_iter().cloned().map(Value::String).collect()));
        drop_implied_json_names(&mut file);
        STANDARD.encode(file.encode_to_vec())
    }
}

/// The linker adds a `json_name` to each field. A descriptor that has those would be registered as another schema.
fn drop_implied_json_names(element: &mut DynamicMessage) {
    let text = |name| element.get_field_by_name(name).and_then(|value| value.as_str().map(str::to_string));
    if text("json_name") == text("name").as_deref().map(json_name) {
        element.clear_field_by_name("json_name");
    }
    let members = element.fields_mut().filter_map(|(_, value)| value.as_list_mut()).flatten();
    members.filter_map(Value::as_message_mut).for_each(drop_implied_json_names);
}

fn public_imports(file: &File) -> impl Iterator<Item = &String> {
    file.imports.iter().filter(|(modifier, _)| *modifier == "public ").map(|(_, path)| path)
}

/// Returns the imports and all that they pass on. `prost-reflect` 0.16 follows no chain of public imports.
fn visible_files(file: &File, public: &BTreeMap<String, Vec<String>>) -> IndexSet<String> {
    let (mut paths, mut done) = (IndexSet::<String>::from_iter(file.imports.iter().map(|(_, path)| path.clone())), 0);
    while let Some(path) = paths.get_index(done) {
        let more = public.get(path).into_iter().flatten();
        paths.extend(more.cloned());
        done += 1;
    }
    paths
}

/// Reads a text, or a descriptor in base64.
fn read(text: &str, imported: &DescriptorPool) -> Result<File, Flaw> {
    match STANDARD.decode(text.trim()) {
        Ok(bytes) if !bytes.is_empty() => {
            let mut known = imported.clone();
            // Either fails only if the imports define the same names.
            let _ = add_builtin(&mut known, "google/protobuf/descriptor.proto");
            let _ = add_builtin(&mut known, "confluent/meta.proto");
            let has_impostor = known.all_messages().any(|message| is_impostor(&message));
            parse::parse(&unpack::text_of(&bytes, if has_impostor { DescriptorPool::global() } else { known })?)
        }
        _ => parse::parse(text),
    }
}

fn add_file(
    pool: &mut DescriptorPool,
    name: &str,
    file: &File,
    visible: &IndexSet<String>,
    keeps_option: &dyn Fn(&str) -> bool,
) -> Result<FileDescriptor, Flaw> {
    if let Some(present) = pool.get_file_by_name(name) {
        return Ok(present);
    }
    let describer = Describer { is_proto3: file.is_proto3(), keeps_option };
    let (before, is_present) = (pool.all_messages().len(), |path: &str| pool.get_file_by_name(path).is_some());
    let missing = visible.iter().find(|path| !is_present(path));
    let advice = missing.map(|path| format!("; the import {} has no reference", brief(path))).unwrap_or_default();
    let described = describer.file(name, file, visible.iter().filter(|path| is_present(path)).cloned().collect())?;
    pool.add_file_descriptor_proto(described).map_err(|error| Flaw::new(format!("{}{advice}", brief_error(&error))))?;
    pool.all_messages().skip(before).try_for_each(|message| check_map_entry(&message))?;
    pool.get_file_by_name(name).ok_or_else(|| Flaw::new("the file was not linked"))
}

fn brief_error(error: &prost_reflect::DescriptorError) -> String {
    error.to_string().chars().take(400).collect()
}

fn is_standard(path: &str) -> bool {
    DescriptorPool::global().get_file_by_name(path).is_some()
}

/// Does nothing for a path that is not built in.
fn add_builtin(pool: &mut DescriptorPool, path: &str) -> Result<(), Flaw> {
    if pool.get_file_by_name(path).is_some() {
        return Ok(());
    }
    if let Some(standard) = DescriptorPool::global().get_file_by_name(path) {
        standard.dependencies().try_for_each(|needed| add_builtin(pool, needed.name()))?;
        let described =
            prost_types::FileDescriptorProto { source_code_info: None, ..standard.file_descriptor_proto().clone() };
        return pool.add_file_descriptor_proto(described).map_err(|error| Flaw::new(brief_error(&error)));
    }
    let Some(file) = builtin::text(path).map(|text| parse::parse(&text)).transpose()? else { return Ok(()) };
    file.imports.iter().try_for_each(|(_, needed)| add_builtin(pool, needed))?;
    add_file(pool, path, &file, &visible_files(&file, &BTreeMap::new()), &|_| false).map(drop)
}

/// A file may write out the entry of a map itself. `prost-reflect` panics later if that has another shape.
fn check_map_entry(message: &MessageDescriptor) -> Result<(), Flaw> {
    let single = |number| message.get_field(number).filter(|field| field.cardinality() != Cardinality::Repeated);
    let is_key = |kind| !matches!(kind, Kind::Double | Kind::Float | Kind::Bytes | Kind::Message(_) | Kind::Enum(_));
    let is_whole =
        || message.fields().len() == 2 && single(2).is_some() && single(1).is_some_and(|key| is_key(key.kind()));
    match !message.is_map_entry() || is_whole() {
        true => Ok(()),
        false => Err(Flaw::new("a map needs a value, and a key that is an integer, a bool or a string")
            .within(message.full_name())),
    }
}

fn is_impostor(message: &MessageDescriptor) -> bool {
    let shape = |message: &MessageDescriptor| {
        let fields = message.descriptor_proto().field.iter();
        let shape = fields
            .map(|field| (field.number, (field.name.clone(), field.label(), field.r#type, field.type_name.clone())));
        (BTreeMap::from_iter(shape), message.is_map_entry())
    };
    let standard = || DescriptorPool::global().get_message_by_name(message.full_name());
    message.full_name().starts_with("google.protobuf.")
        && standard().is_some_and(|standard| shape(&standard) != shape(message))
}

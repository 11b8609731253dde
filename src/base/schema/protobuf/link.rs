//! Resolves the names of a file against its imports. Unknown options, and missing imports that nothing uses, are no
//! errors, because other registries hold such schemas.

use super::builtin::{DESCRIPTOR_FILE, FEATURE_FILES};
use super::describe::{Notes, describe, is_linked_as_proto2};
use super::elements::File;
use super::indexes::{self, Scope};
use super::types::{Types, is_impostor};
use super::unpack::{self, Reading};
use super::{builtin, options, parse};
use crate::flaw::{Flaw, brief};
use crate::source::Import;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexSet;
use prost_reflect::{Cardinality, DescriptorPool, FileDescriptor, Kind, MessageDescriptor};
use std::collections::{BTreeMap, BTreeSet};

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
    /// The file whose messages the records hold. It is `linked`, unless that only passes an import on.
    pub(super) of_records: FileDescriptor,
    pub(super) messages: Scope,
    pub(super) types: Types,
    /// The full names of the options that `protoc` leaves out of a descriptor.
    pub(super) source_only: BTreeSet<String>,
    pub builtin_bytes: usize,
    /// The text that release 0.5 made of this descriptor, if that is another one.
    pub former_text: Option<String>,
    /// The file or one of its imports has an edition, or something else that release 0.5 cannot parse.
    pub has_new_syntax: bool,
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
    let descriptor = descriptor_in(text);
    let former_text = descriptor.as_ref().and_then(|bytes| {
        let former = Linker::with_imports(imports, Reading::Former).ok()?;
        former.unpack(bytes, &former.pool).ok().filter(|text| parse::parse(text).is_ok())
    });
    let mut linker = Linker::with_imports(imports, Reading::Current)?;
    let (file, linked) = linker.add(OWN_NAME, text)?;
    let types = Types::new(&linker.pool, &linker.notes.features);
    let passed_on = indexes::passed_on(&file, &linked).and_then(|other| {
        let text = imports.iter().find(|import| import.name == other.name())?.text.as_str();
        Some((Scope::of_file(&parse::parse(text).ok()?, &types), other))
    });
    let (messages, of_records) = passed_on.unwrap_or_else(|| (Scope::of_file(&file, &types), linked.clone()));
    Ok(ProtobufSchema {
        former_text: former_text.filter(|former| *former != super::print::print(&file)),
        of_records,
        messages,
        types,
        source_only: linker.notes.source_only,
        builtin_bytes: linker.builtin_messages * BUILTIN_MESSAGE_BYTES,
        has_new_syntax: linker.has_new_syntax || linker.notes.repeats_json_names,
        file,
        linked,
    })
}

fn descriptor_in(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim()).ok().filter(|bytes| !bytes.is_empty())
}

#[derive(Clone)]
struct Linker<'a> {
    reading: Reading,
    pool: DescriptorPool,
    notes: Notes,
    /// The names of the references.
    given: BTreeSet<&'a str>,
    /// The public imports of each file.
    public: BTreeMap<String, Vec<String>>,
    builtin_messages: usize,
    has_new_syntax: bool,
}

impl<'a> Linker<'a> {
    fn with_imports(imports: &'a [Import], reading: Reading) -> Result<Linker<'a>, Flaw> {
        let imports = Vec::from_iter(imports.iter().filter(|import| !is_standard(&import.name)));
        let mut linker = Linker {
            reading,
            pool: DescriptorPool::new(),
            notes: Notes::default(),
            given: imports.iter().map(|import| import.name.as_str()).collect(),
            public: BTreeMap::new(),
            builtin_messages: 0,
            has_new_syntax: false,
        };
        for Import { name, text } in imports {
            let in_import = |flaw| Flaw::new(format!("in the reference {}: {flaw}", brief(name)));
            if name == OWN_NAME {
                return Err(in_import(Flaw::new("give it the name of a file")));
            }
            linker.add(name, text).map_err(in_import)?;
        }
        Ok(linker)
    }

    /// Takes a text, or a descriptor in base64.
    fn add(&mut self, name: &str, text: &str) -> Result<(File, FileDescriptor), Flaw> {
        let Some(bytes) = descriptor_in(text) else { return self.add_text(name, text) };
        let mut text = self.unpack(&bytes, &self.pool)?;
        // Options that the file defines itself can be read only once it is linked.
        if self.reading == Reading::Current && text.contains("extend ") {
            let mut trial = self.clone();
            trial.add_text(name, &text)?;
            text = self.unpack(&bytes, &trial.pool)?;
        }
        self.add_text(name, &text)
    }

    fn unpack(&self, bytes: &[u8], pool: &DescriptorPool) -> Result<String, Flaw> {
        let mut known = pool.clone();
        for path in [DESCRIPTOR_FILE, "confluent/meta.proto"].into_iter().chain(FEATURE_FILES) {
            // This fails only if the imports define the same names.
            let _ = add_builtin(&mut known, path, self.reading);
        }
        let has_impostor = known.all_messages().any(|message| is_impostor(&message));
        let with_standard_options = || unpack::text_of(bytes, &standard(self.reading), self.reading);
        match unpack::text_of(bytes, &if has_impostor { standard(self.reading) } else { known }, self.reading) {
            // An option's string may be invalid UTF-8.
            Err(_) if self.reading == Reading::Current => with_standard_options(),
            text => text,
        }
    }

    fn add_text(&mut self, name: &str, text: &str) -> Result<(File, FileDescriptor), Flaw> {
        let mut file = parse::parse(text)?;
        let before = self.pool.all_messages().len();
        let paths = file.imports.iter().map(|(_, path)| path.as_str());
        let (features, others): (Vec<_>, _) =
            paths.filter(|path| !self.given.contains(path)).partition(|path| FEATURE_FILES.contains(path));
        others.into_iter().try_for_each(|path| add_builtin(&mut self.pool, path, self.reading))?;
        // Our own descriptors do not list these imports. A file that cannot be added is like a missing import.
        let is_used = |path: &&str| features.contains(path) || (file.edition.is_some() && text.contains("[pb."));
        for path in FEATURE_FILES.into_iter().filter(is_used).filter(|path| !self.given.contains(path)) {
            let _ = add_builtin(&mut self.pool, path, self.reading);
        }
        self.builtin_messages += self.pool.all_messages().len() - before;
        self.public.entry(name.to_string()).or_insert_with(|| file.imports_with("public ").cloned().collect());
        let linked = add_file(&mut self.pool, name, &file, &visible_files(&file, &self.public), &mut self.notes)?;
        self.has_new_syntax |= is_linked_as_proto2(&file)
            || options::names_url(&mut file)
            || has_new_extension(&linked)
            || self.has_feature_type(&linked);
        Ok((file, linked))
    }

    /// Whether a field has a type from one of the built-in files that came with the editions.
    fn has_feature_type(&self, file: &FileDescriptor) -> bool {
        let is_new = |file: FileDescriptor| FEATURE_FILES.contains(&file.name()) && !self.given.contains(file.name());
        let own = self.pool.all_messages().filter(|message| message.parent_file() == *file);
        file.dependencies().any(is_new)
            && own.flat_map(|message| Vec::from_iter(message.fields())).any(|field| match field.kind() {
                Kind::Message(message) => is_new(message.parent_file()),
                Kind::Enum(values) => is_new(values.parent_file()),
                _ => false,
            })
    }
}

/// Whether the file extends a message of `descriptor.proto` with a number that came with the editions.
fn has_new_extension(file: &FileDescriptor) -> bool {
    file.extensions().filter(|it| it.containing_message().parent_file().name() == DESCRIPTOR_FILE).any(|extension| {
        let former = DescriptorPool::global().get_message_by_name(extension.containing_message().full_name());
        former.is_none_or(|former| former.extension_ranges().all(|range| !range.contains(&extension.number())))
    })
}

/// Returns the imports and all that they pass on. `prost-reflect` 0.16 follows no chain of public imports.
fn visible_files(file: &File, public: &BTreeMap<String, Vec<String>>) -> IndexSet<String> {
    let imports = file.imports.iter().filter(|(modifier, _)| *modifier != "option ");
    let (mut paths, mut done) = (IndexSet::<String>::from_iter(imports.map(|(_, path)| path.clone())), 0);
    while let Some(path) = paths.get_index(done) {
        let more = public.get(path).into_iter().flatten();
        paths.extend(more.cloned());
        done += 1;
    }
    paths
}

fn add_file(
    pool: &mut DescriptorPool,
    name: &str,
    file: &File,
    visible: &IndexSet<String>,
    notes: &mut Notes,
) -> Result<FileDescriptor, Flaw> {
    if let Some(present) = pool.get_file_by_name(name) {
        return Ok(present);
    }
    let (before, is_present) = (pool.all_messages().len(), |path: &str| pool.get_file_by_name(path).is_some());
    let missing = visible.iter().find(|path| !is_present(path));
    let advice = missing.map(|path| format!("; the import {} has no reference", brief(path))).unwrap_or_default();
    let described = describe(name, file, visible.iter().filter(|path| is_present(path)).cloned().collect(), notes)?;
    pool.add_file_descriptor_proto(described).map_err(|error| Flaw::new(format!("{}{advice}", brief_error(&error))))?;
    pool.all_messages().skip(before).try_for_each(|message| check_map_entry(&message))?;
    pool.get_file_by_name(name).ok_or_else(|| Flaw::new("the file was not linked"))
}

fn brief_error(error: &prost_reflect::DescriptorError) -> String {
    error.to_string().chars().take(400).collect()
}

pub(super) fn is_standard(path: &str) -> bool {
    builtin::standard().get_file_by_name(path).is_some()
}

fn standard(reading: Reading) -> DescriptorPool {
    if reading == Reading::Current { builtin::standard().clone() } else { DescriptorPool::global() }
}

/// Does nothing for a path that is not built in.
fn add_builtin(pool: &mut DescriptorPool, path: &str, reading: Reading) -> Result<(), Flaw> {
    if pool.get_file_by_name(path).is_some() || (reading == Reading::Former && FEATURE_FILES.contains(&path)) {
        return Ok(());
    }
    if let Some(standard) = standard(reading).get_file_by_name(path) {
        standard.dependencies().try_for_each(|needed| add_builtin(pool, needed.name(), reading))?;
        let described =
            prost_types::FileDescriptorProto { source_code_info: None, ..standard.file_descriptor_proto().clone() };
        return pool.add_file_descriptor_proto(described).map_err(|error| Flaw::new(brief_error(&error)));
    }
    let Some(file) = builtin::text(path).map(|text| parse::parse(&text)).transpose()? else { return Ok(()) };
    file.imports.iter().try_for_each(|(_, needed)| add_builtin(pool, needed, reading))?;
    add_file(pool, path, &file, &visible_files(&file, &BTreeMap::new()), &mut Notes::default()).map(drop)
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

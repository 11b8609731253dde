//! Sorts a file and writes its types in full. Messages keep their order, because records name theirs by its place.
//!
//! The result is stored, and its GUID decides the id, so it must not change between releases. `meaning` goes further.

use super::elements::*;
use super::link::ProtobufSchema;
use prost_reflect::{DescriptorPool, Kind};
use std::collections::BTreeSet;

pub(crate) fn normalize(schema: &ProtobufSchema) -> File {
    rewrite(schema, false)
}

/// Also rewrites the groups in an `extend`, which the stored form leaves as they are.
pub(super) fn normalize_all(schema: &ProtobufSchema) -> File {
    rewrite(schema, true)
}

fn rewrite(schema: &ProtobufSchema, has_all_groups: bool) -> File {
    let (mut file, has_edition) = (schema.file.clone(), schema.file.edition.is_some());
    let normalizer =
        Normalizer { pool: schema.linked.parent_pool(), is_proto3: file.is_proto3(), has_edition, has_all_groups };
    let scope = schema.linked.package_name();
    file.syntax.take_if(|_| !normalizer.is_proto3);
    file.imports.sort();
    file.imports.dedup();
    sort_options(&mut file.options);
    file.messages.iter_mut().for_each(|message| normalizer.message(scope, message));
    file.enums.iter_mut().for_each(|one| normalizer.enumeration(one));
    normalizer.extends(scope, &mut file.extends);
    for (service, linked) in file.services.iter_mut().zip(schema.linked.services()) {
        sort_options(&mut service.options);
        for (method, linked) in service.methods.iter_mut().zip(linked.methods()) {
            sort_options(&mut method.options);
            method.types[0].1 = format!(".{}", linked.input().full_name());
            method.types[1].1 = format!(".{}", linked.output().full_name());
        }
    }
    file
}

struct Normalizer<'a> {
    pool: &'a DescriptorPool,
    is_proto3: bool,
    has_edition: bool,
    has_all_groups: bool,
}

impl Normalizer<'_> {
    fn message(&self, scope: &str, message: &mut Message) {
        let scope = scoped(scope, &message.name);
        let Some(linked) = self.pool.get_message_by_name(&scope) else { return };
        let mut restored = BTreeSet::new();
        for field in message.fields.iter_mut().chain(message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields)) {
            let Some(own) = linked.get_field(field.number.unsigned_abs()) else { continue };
            match own.kind() {
                Kind::Message(entry)
                    if own.is_map() && entry.full_name() == scoped(&scope, &entry_name(&field.name)) =>
                {
                    let [key, value] =
                        [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|one| type_name(&one.kind()));
                    (field.label, field.kind) = (None, FieldKind::Map { key, value });
                    restored.insert(entry.name().to_string());
                    sort_options(&mut field.options);
                }
                kind => self.field(&scope, field, &kind),
            }
        }
        message.messages.retain(|nested| !(nested.is_map_entry() && restored.contains(&nested.name)));
        message.fields.sort_by_key(|field| field.number);
        for oneof in &mut message.oneofs {
            sort_options(&mut oneof.options);
            oneof.fields.sort_by_key(|field| field.number);
        }
        message.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
        sort_options(&mut message.options);
        sort_ranges(&mut message.reserved);
        sort_ranges(&mut message.extensions);
        message.messages.iter_mut().for_each(|nested| self.message(&scope, nested));
        message.enums.iter_mut().for_each(|one| self.enumeration(one));
        self.extends(&scope, &mut message.extends);
    }

    fn field(&self, scope: &str, field: &mut Field, kind: &Kind) {
        sort_options(&mut field.options);
        match &mut field.kind {
            FieldKind::Named(name) => *name = type_name(kind),
            FieldKind::Group(body) => self.message(scope, body),
            FieldKind::Map { .. } => {}
        }
    }

    fn extends(&self, scope: &str, extends: &mut [FieldSet]) {
        for FieldSet { name, fields, .. } in extends {
            for field in fields.iter_mut() {
                let own_name = if self.has_all_groups { field.declared_name() } else { field.name.clone() };
                if let Some(linked) = self.pool.get_extension_by_name(&scoped(scope, &own_name)) {
                    *name = format!(".{}", linked.containing_message().full_name());
                    self.field(scope, field, &linked.kind());
                }
            }
            fields.sort_by_key(|field| field.number);
        }
    }

    /// In proto3 the value 0 must stay the first. In an edition the first value stays, because it is the default.
    fn enumeration(&self, one: &mut Enum) {
        sort_options(&mut one.options);
        sort_ranges(&mut one.reserved);
        one.values.iter_mut().for_each(|(_, _, options)| sort_options(options));
        let sorted = one.values.get_mut(usize::from(self.has_edition)..).unwrap_or_default();
        sorted.sort_by_cached_key(|(name, number, _)| (self.is_proto3 && *number != 0, *number, name.clone()));
    }
}

/// Returns a type as a file writes it.
pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(values) => format!(".{}", values.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

pub(super) fn sort_options(options: &mut [Setting]) {
    options.sort_by(|(one, _), (other, _)| one.trim_start_matches('(').cmp(other.trim_start_matches('(')));
    for (_, value) in options {
        sort_constant(value);
    }
}

fn sort_constant(value: &mut Constant) {
    match value {
        Constant::Fields(fields) => sort_options(fields),
        Constant::List(items) => items.iter_mut().for_each(sort_constant),
        Constant::Word(_) | Constant::Text(_) => {}
    }
}

/// Gives each range and each name a statement of its own.
fn sort_ranges(statements: &mut Vec<Vec<Reserved>>) {
    let mut all = statements.concat();
    all.sort_by_cached_key(|reserved| match reserved {
        Reserved::Numbers(range) => (None, *range.start()),
        Reserved::Name(name) | Reserved::Identifier(name) => (Some(name.clone()), 0),
    });
    *statements = all.into_iter().map(|reserved| vec![reserved]).collect();
}

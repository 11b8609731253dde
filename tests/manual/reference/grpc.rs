//! The generated parts of `docs/reference/grpc.md`, from the descriptors that nodes serve by reflection.

use super::Part;
use super::markdown::{code, link, paragraph, table, text};
use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    ServiceDescriptorProto,
};
use std::collections::BTreeMap;

const PACKAGE: &str = "highwater.admin.v1";
/// Stands in the opening comment of each other file, between the file's subject and any rules for its services.
const SEE_CONVENTIONS: &str = "admin.proto describes the conventions of this API.";

// A comment is found by a path of indexes and of these field numbers of `descriptor.proto`.
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const SERVICES: i32 = 6;
const SYNTAX: i32 = 12;
/// The fields of a message, the values of an enum, or the methods of a service.
const MEMBERS: i32 = 2;

pub(super) fn parts() -> Vec<Part> {
    let mut files = FileDescriptorSet::decode(highwater::proto::DESCRIPTORS).expect("valid descriptors").file;
    files.retain(|file| file.package() == PACKAGE);
    let [mut index, mut services, mut messages, mut enums] = [const { BTreeMap::<&str, String>::new() }; 4];
    for file in &files {
        for (at, one) in (0..).zip(&file.service) {
            let name = |method: &str| link(method, &format!("{}/{method}", one.name()));
            index
                .insert(one.name(), one.method.iter().map(|method| name(method.name())).collect::<Vec<_>>().join(", "));
            services.insert(one.name(), service(file, at, one));
        }
        messages.extend((0..).zip(&file.message_type).map(|(at, one)| (one.name(), message(file, at, one))));
        enums.extend((0..).zip(&file.enum_type).map(|(at, one)| (one.name(), enumeration(file, at, one))));
    }
    let main = files.iter().find(|file| file.name().ends_with("/admin.proto")).expect("admin.proto");
    let conventions = blocks(comment(main, &[SYNTAX]));
    assert!(!conventions.is_empty(), "the descriptors have lost their comments");
    vec![
        ("conventions", conventions),
        ("index", table(["service", "methods"], index.into_iter().map(|(name, all)| [link(name, name), all]))),
        ("services", services.into_values().collect()),
        ("messages", messages.into_values().collect()),
        ("enums", enums.into_values().collect()),
    ]
}

fn service(file: &FileDescriptorProto, at: i32, service: &ServiceDescriptorProto) -> String {
    let (about, opening) = (blocks(comment(file, &[SERVICES, at])), text(comment(file, &[SYNTAX])));
    let (subject, rules) = opening.split_once(SEE_CONVENTIONS).unwrap_or_default();
    let about = if about.is_empty() && file.service.len() == 1 { paragraph(subject.trim()) } else { about };
    let mut page = format!("### {}\n\n{about}{}", service.name(), paragraph(rules.trim()));
    page += &format!("Defined in `proto/{}`.\n\n", file.name());
    for (number, method) in (0..).zip(&service.method) {
        let side = |is_stream, name| format!("{}{}", if is_stream { "a stream of " } else { "" }, type_link(name));
        let request = side(method.client_streaming(), method.input_type());
        let response = side(method.server_streaming(), method.output_type());
        page += &format!("#### {}/{}\n\nTakes {request}, and returns {response}.\n\n", service.name(), method.name());
        page += &blocks(comment(file, &[SERVICES, at, MEMBERS, number]));
    }
    page
}

fn message(file: &FileDescriptorProto, at: i32, message: &DescriptorProto) -> String {
    let rows = (0..).zip(&message.field).map(|(number, field)| {
        let meaning = text(comment(file, &[MESSAGES, at, MEMBERS, number]));
        [code(field.name()), field.number().to_string(), field_type(message, field), meaning]
    });
    let fields = table(["field", "number", "type", "meaning"], rows);
    let fields = if fields.is_empty() { paragraph("This message has no fields.") } else { fields };
    format!("### {}\n\n{}{fields}", message.name(), blocks(comment(file, &[MESSAGES, at])))
}

fn enumeration(file: &FileDescriptorProto, at: i32, enumeration: &EnumDescriptorProto) -> String {
    let rows = (0..).zip(&enumeration.value).map(|(number, value)| {
        [code(value.name()), value.number().to_string(), text(comment(file, &[ENUMS, at, MEMBERS, number]))]
    });
    let values = table(["value", "number", "meaning"], rows);
    format!("### {}\n\n{}{values}", enumeration.name(), blocks(comment(file, &[ENUMS, at])))
}

fn field_type(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let single = |field: &FieldDescriptorProto| match field.r#type() {
        Type::Message | Type::Enum => type_link(field.type_name()),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    };
    let is_map_entry = |nested: &&DescriptorProto| {
        nested.options.as_ref().is_some_and(|options| options.map_entry())
            && field.type_name().ends_with(&format!(".{}.{}", message.name(), nested.name()))
    };
    if let Some(entry) = message.nested_type.iter().find(is_map_entry) {
        format!("map from {} to {}", single(&entry.field[0]), single(&entry.field[1]))
    } else if field.label() == Label::Repeated {
        format!("repeated {}", single(field))
    } else if field.proto3_optional() {
        format!("optional {}", single(field))
    } else if let Some(oneof) = field.oneof_index {
        format!("{}, in oneof `{}`", single(field), message.oneof_decl[oneof as usize].name())
    } else {
        single(field)
    }
}

fn type_link(full_name: &str) -> String {
    let name = full_name.strip_prefix(&format!(".{PACKAGE}.")).filter(|name| !name.contains('.'));
    let name = name.unwrap_or_else(|| panic!("{} cannot yet list the nested or foreign type {full_name}", file!()));
    link(name, name)
}

/// Returns the comment above an item, or else the comment behind it.
fn comment<'a>(file: &'a FileDescriptorProto, path: &[i32]) -> &'a str {
    let location = file.source_code_info.iter().flat_map(|info| &info.location).find(|location| location.path == path);
    location.and_then(|found| found.leading_comments.as_deref().or(found.trailing_comments.as_deref())).unwrap_or("")
}

/// Returns the paragraphs of a comment. Indented lines name a status code and its meaning, and become a table.
fn blocks(comment: &str) -> String {
    let lines: Vec<&str> = comment.lines().collect();
    let is_indented = |line: &str| line.starts_with("   ");
    let status = |entry: &[&str]| {
        let entry = entry.join(" ");
        let (status, meaning) = entry.trim().split_once("  ").expect("an indented line is a status and its meaning");
        [code(status), text(meaning)]
    };
    let markdown = |block: &[&str]| match is_indented(block[0]) {
        true => table(["status", "meaning"], block.chunk_by(|_, next| next.starts_with("    ")).map(status)),
        false => paragraph(&text(&block.join(" "))),
    };
    lines.chunk_by(|one, next| is_indented(one) == is_indented(next) && !next.is_empty()).map(markdown).collect()
}

//! Prints a `.proto` file in the layout that registries store. Kinds of members have a fixed order, and members of one
//! kind keep theirs.

use super::elements::*;

pub(crate) fn print(file: &File) -> String {
    let mut out = String::new();
    out.extend(file.syntax.iter().map(|syntax| format!("syntax = \"{syntax}\";\n")));
    out.extend(file.edition.iter().map(|year| format!("edition = \"{year}\";\n")));
    out.extend(file.package.iter().map(|package| format!("package {package};\n")));
    let mut imports = Vec::from_iter(&file.imports);
    imports.sort_by_key(|(modifier, _)| (*modifier == "option ", *modifier));
    let sections: [String; 5] = [
        imports.iter().map(|(modifier, path)| format!("import {modifier}{};\n", quoted(path.as_bytes()))).collect(),
        declarations(&file.options),
        types(&file.messages, &file.enums),
        file.extends.iter().map(|extend| field_set("extend", extend)).collect(),
        file.services.iter().map(service).collect(),
    ];
    out.extend(sections.iter().filter(|section| !section.is_empty()).map(|section| format!("\n{section}")));
    out
}

/// Puts sections between braces, with an empty line between two.
fn block(head: &str, sections: &[String]) -> String {
    let body = sections.iter().filter(|section| !section.is_empty()).map(|section| format!("\n{}", indented(section)));
    format!("{head} {{{}}}\n", String::from_iter(body))
}

fn indented(text: &str) -> String {
    text.lines().map(|line| if line.is_empty() { "\n".to_string() } else { format!("  {line}\n") }).collect()
}

fn types(messages: &[Message], enums: &[Enum]) -> String {
    let messages = messages.iter().map(|one| message(&format!("{}message {}", one.visibility, one.name), one));
    messages.chain(enums.iter().map(enumeration)).collect()
}

fn message(head: &str, message: &Message) -> String {
    let sections = [
        ranges("reserved", &message.reserved, FIELD_NUMBER_MAX),
        declarations(&message.options),
        message.fields.iter().map(field).collect(),
        message.oneofs.iter().map(|oneof| field_set("oneof", oneof)).collect(),
        ranges("extensions", &message.extensions, FIELD_NUMBER_MAX),
        types(&message.messages, &message.enums),
        message.extends.iter().map(|extend| field_set("extend", extend)).collect(),
    ];
    block(head, &sections)
}

fn field(field: &Field) -> String {
    let label = field.label.map(|label| format!("{label} ")).unwrap_or_default();
    let mut options = Vec::from_iter(&field.options);
    options.sort_by_key(|(name, _)| ["default", "json_name"].iter().position(|last| last == name));
    let rest = format!("{} = {}{}", field.name, field.number, bracketed(options));
    match &field.kind {
        FieldKind::Named(name) => format!("{label}{name} {rest};\n"),
        FieldKind::Map { key, value } => format!("{label}map<{key}, {value}> {rest};\n"),
        FieldKind::Group(body) => message(&format!("{label}group {rest}"), body),
    }
}

fn field_set(keyword: &str, set: &FieldSet) -> String {
    block(&format!("{keyword} {}", set.name), &[declarations(&set.options), set.fields.iter().map(field).collect()])
}

fn enumeration(one: &Enum) -> String {
    let values = one.values.iter().map(|(name, number, options)| format!("{name} = {number}{};\n", bracketed(options)));
    let members = [ranges("reserved", &one.reserved, i32::MAX), declarations(&one.options)].into_iter().chain(values);
    block(&format!("{}enum {}", one.visibility, one.name), &[members.collect()])
}

fn service(service: &Service) -> String {
    let methods = service.methods.iter().map(|Method { name, types, options }| {
        let [request, response] =
            types.each_ref().map(|(is_stream, name)| format!("({}{name})", if *is_stream { "stream " } else { "" }));
        let head = format!("rpc {name} {request} returns {response}");
        format!("{};\n", if options.is_empty() { head } else { block(&head, &[declarations(options)]) }.trim_end())
    });
    block(&format!("service {}", service.name), &[declarations(&service.options), methods.collect()])
}

fn ranges(keyword: &str, statements: &[Vec<Reserved>], max: i32) -> String {
    let one = |reserved: &Reserved| match reserved {
        Reserved::Name(name) => quoted(name.as_bytes()),
        Reserved::Identifier(name) => name.clone(),
        Reserved::Numbers(range) if range.start() == range.end() => range.start().to_string(),
        Reserved::Numbers(range) if *range.end() == max => format!("{} to max", range.start()),
        Reserved::Numbers(range) => format!("{} to {}", range.start(), range.end()),
    };
    statements.iter().map(|all| format!("{keyword} {};\n", Vec::from_iter(all.iter().map(one)).join(", "))).collect()
}

fn declarations(options: &[Setting]) -> String {
    options.iter().map(|(name, value)| format!("option {name} = {};\n", constant(value))).collect()
}

fn bracketed<'a>(options: impl IntoIterator<Item = &'a Setting>) -> String {
    match &Vec::from_iter(options.into_iter().map(|(name, value)| format!("{name} = {}", constant(value))))[..] {
        [] => String::new(),
        [one] => format!(" [{one}]"),
        several => format!(" [\n{}]", indented(&several.join(",\n"))),
    }
}

pub(super) fn constant(value: &Constant) -> String {
    let lines = |members: Vec<String>| indented(&members.join(",\n"));
    match value {
        Constant::Word(word) => word.clone(),
        Constant::Text(bytes) => quoted(bytes),
        Constant::List(items) => format!("[\n{}]", lines(items.iter().map(constant).collect())),
        Constant::Fields(fields) => {
            format!(
                "{{\n{}}}",
                lines(fields.iter().map(|(name, value)| format!("{name}: {}", constant(value))).collect())
            )
        }
    }
}

pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match (letter, u8::try_from(letter)) {
                ('"' | '\'' | '\\', _) => out.extend(['\\', letter]),
                (_, Ok(code @ 7..=13)) => out.extend(['\\', char::from(b"abtnvfr"[usize::from(code) - 7])]),
                (_, Ok(code @ ..0x20)) => out += &format!("\\{code:03o}"),
                _ => out.push(letter),
            }
        }
        out.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    out + "\""
}

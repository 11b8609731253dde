//! A parsed schema of any format.

use crate::avro::types::AvroSchema;
use crate::bounds::Steps;
use crate::breaks::{self, Direction};
use crate::flaw::Flaw;
use crate::framing::Payload;
use crate::json::Json;
use crate::json::borrowed::Value;
use crate::json_schema::check::Validator;
use crate::json_schema::nodes::JsonSchema;
use crate::lapse::{Lapse, Lapses};
use crate::protobuf::link::ProtobufSchema;
use crate::protobuf::meaning::Meaning;
use crate::source::{Format, Import};
use crate::{avro, json_schema, protobuf, spelling};

/// Parsing and printing take about this many times the memory of a schema's text, and of its JSON tree.
const TEXT_COPIES: usize = 8;
const TREE_COPIES: usize = 3;
/// The least memory of a parsed schema.
const MEMORY_BYTES_MIN: usize = 2_048;
/// The memory of patterns, of `unevaluatedProperties` and of metaschemas is known only afterwards. Each word that hints
/// at one of them adds this much.
const HINTED_BYTES: [(&str, usize); 3] = [("\"pattern", 8 << 20), ("\"unevaluated", 24 << 20), ("$ref", 1 << 20)];

pub struct Schema {
    parsed: Parsed,
    /// Empty unless the format is JSON Schema.
    validator: Validator,
    text: String,
    memory_bytes: usize,
}

enum Parsed {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(Box<ProtobufSchema>),
}

impl Schema {
    /// Accepts every schema that can be read, so that those of other registries stay usable. A Protobuf schema may also
    /// be a `FileDescriptorProto` in base64.
    pub fn parse(format: Format, text: &str, imports: &[Import]) -> Result<Schema, Flaw> {
        // About half of the memory is needed only while parsing Avro, and a quarter for Protobuf.
        let half_bytes = || Schema::element_bytes(format, text, imports) / 2;
        let mut validator = Validator::default();
        let (mut text, kept_bytes, parsed) = match format {
            Format::Avro => {
                let schema = avro::parse::parse(text, imports)?;
                (avro::print::print(&schema, avro::print::Form::Stored)?, half_bytes(), Parsed::Avro(schema))
            }
            Format::Json => {
                let tree = Json::parse(text)?;
                let (text, mut schema) = (tree.to_string(), json_schema::compile::compile(&tree, imports)?);
                drop(tree);
                validator = Validator::new(&mut schema);
                let bytes = text.len() + schema.memory_bytes() + validator.bytes;
                (text, bytes, Parsed::Json(schema))
            }
            Format::Protobuf => {
                let schema = protobuf::link::link(text, imports)?;
                (
                    protobuf::print::print(&schema.file),
                    half_bytes() * 3 / 2 + schema.builtin_bytes,
                    Parsed::Protobuf(Box::new(schema)),
                )
            }
        };
        text.shrink_to_fit();
        Ok(Schema { parsed, validator, text, memory_bytes: MEMORY_BYTES_MIN + kept_bytes })
    }

    /// Estimates the memory that [`Schema::parse`] takes.
    pub fn parsing_bytes(format: Format, text: &str, imports: &[Import]) -> usize {
        let texts = || imports.iter().map(|import| import.text.as_str()).chain([text]);
        let hinted =
            HINTED_BYTES.iter().filter(|(word, _)| format == Format::Json && texts().any(|it| it.contains(word)));
        // A validator of JSON can take as much again.
        let copies = if format == Format::Json { 2 } else { 1 };
        copies * Schema::element_bytes(format, text, imports) + hinted.map(|(_, bytes)| bytes).sum::<usize>()
    }

    /// Like [`Schema::parsing_bytes`], but without the parts that have a bound of their own.
    pub fn element_bytes(format: Format, text: &str, imports: &[Import]) -> usize {
        let of_text = |text: &str| match format {
            Format::Avro | Format::Json => TREE_COPIES * Json::tree_bytes(text.as_bytes()),
            Format::Protobuf => protobuf::link::linking_bytes(text),
        };
        let texts = imports.iter().map(|import| import.text.as_str()).chain([text]);
        texts.map(|text| spelling::compact(format, text)).map(|text| TEXT_COPIES * text.len() + of_text(&text)).sum()
    }

    /// Estimates the memory that [`Schema::check`] takes. Only JSON is read into a tree.
    pub fn checking_bytes(&self, payload: Payload<'_>) -> usize {
        let Parsed::Json(_) = &self.parsed else { return 0 };
        Value::tree_bytes(payload.bytes) + self.validator.working_bytes(payload.bytes.len())
    }

    /// Estimates the memory that [`Schema::to_json`] takes besides its result.
    pub fn decoding_bytes(&self, payload: Payload<'_>) -> usize {
        match &self.parsed {
            Parsed::Protobuf(schema) => protobuf::values::tree_bytes(schema, payload),
            _ => self.checking_bytes(payload),
        }
    }

    /// Estimates the memory that [`Schema::payload_of`] takes. Protobuf also holds the bytes of each field apart.
    pub fn encoding_bytes(&self, json: &str) -> usize {
        Json::tree_bytes(json.as_bytes()) * if self.format() == Format::Protobuf { 5 } else { 1 }
    }

    /// Makes the checks that only a new schema must pass, such as those of Avro's names and defaults.
    pub fn check_as_new(&self) -> Result<(), Flaw> {
        match &self.parsed {
            Parsed::Avro(schema) => avro::strict::lapses(schema).into_values().next().map_or(Ok(()), Err),
            Parsed::Json(schema) => json_schema::check::check_as_new(schema),
            Parsed::Protobuf(_) => Ok(()),
        }
    }

    /// Returns all reasons for which [`Schema::check_as_new`] fails.
    pub fn lapses(&self) -> Lapses {
        match &self.parsed {
            Parsed::Avro(schema) => avro::strict::lapses(schema),
            _ => self.check_as_new().err().map(|flaw| (Lapse::Other, flaw)).into_iter().collect(),
        }
    }

    /// Tells whether [`Schema::to_json`] may put this key around a value, as the name of its branch in a union.
    pub fn names_branch(&self, key: &str) -> bool {
        matches!(&self.parsed, Parsed::Avro(schema) if schema.names_branch(key))
    }

    /// Names a part of a stored or copied schema that [`Schema::check`] leaves out.
    pub fn unchecked(&self) -> Option<&Flaw> {
        if let Parsed::Json(schema) = &self.parsed { schema.unchecked.as_ref() } else { None }
    }

    pub fn format(&self) -> Format {
        match self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Json(_) => Format::Json,
            Parsed::Protobuf(_) => Format::Protobuf,
        }
    }

    /// Returns the text that the registry stores.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the text in which the order of things without a meaning is fixed too.
    pub fn normalized(&self) -> Result<String, Flaw> {
        match &self.parsed {
            Parsed::Avro(schema) => avro::print::print(schema, avro::print::Form::Normalized),
            Parsed::Json(_) => Ok(Json::parse(&self.text)?.rewritten(true, &str::to_string).to_string()),
            Parsed::Protobuf(schema) => Ok(protobuf::print::print(&protobuf::normalize::normalize(schema))),
        }
    }

    /// Returns the normalized text with one spelling for each number, because other registries print `0.10` as `0.1`.
    pub fn comparable(&self) -> Result<String, Flaw> {
        let respelled = |digits: &str| match digits.parse::<f64>() {
            Ok(number) if number.is_finite() && digits.parse::<i64>().is_err() && digits.parse::<u64>().is_err() => {
                format!("{number:e}")
            }
            _ => digits.to_string(),
        };
        match &self.parsed {
            Parsed::Json(_) => Ok(Json::parse(&self.text)?.rewritten(true, &respelled).to_string()),
            Parsed::Avro(_) | Parsed::Protobuf(_) => self.normalized(),
        }
    }

    /// Returns the form in which a Protobuf text equals its descriptor, however each spells its options.
    pub fn meaning(&self) -> Option<Meaning> {
        if let Parsed::Protobuf(schema) = &self.parsed { Some(Meaning::of(schema)) } else { None }
    }

    /// Returns the text that release 0.5 made of this Protobuf descriptor, if that is another one.
    pub fn former_text(&self) -> Option<&str> {
        if let Parsed::Protobuf(schema) = &self.parsed { schema.former_text.as_deref() } else { None }
    }

    /// Whether it has Protobuf syntax that release 0.5 cannot parse, such as an edition.
    pub fn has_new_syntax(&self) -> bool {
        matches!(&self.parsed, Parsed::Protobuf(schema) if schema.has_new_syntax)
    }

    /// Returns an Avro schema with its imports written out.
    pub fn resolved(&self) -> Option<String> {
        let Parsed::Avro(schema) = &self.parsed else { return None };
        avro::print::print(schema, avro::print::Form::Resolved).ok()
    }

    /// Returns a Protobuf schema as a `FileDescriptorProto` in base64.
    pub fn serialized(&self) -> Option<String> {
        if let Parsed::Protobuf(schema) = &self.parsed { Some(protobuf::pack::pack(schema)) } else { None }
    }

    /// Estimates the memory that this value takes.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns the changes since `old` that hurt in this direction. `is_lenient` lets JSON objects gain properties.
    /// `charge` gets the bytes that the comparison holds, whenever they grow.
    pub fn breaks(
        &self,
        old: &Schema,
        direction: Direction,
        is_lenient: bool,
        charge: &mut dyn FnMut(usize),
    ) -> Vec<Flaw> {
        let (writer, reader) = direction.pick((old, self), (self, old));
        let found = match (&writer.parsed, &reader.parsed) {
            (Parsed::Avro(writer), Parsed::Avro(reader)) => avro::compare::compare(writer, reader, direction),
            (Parsed::Json(writer), Parsed::Json(reader)) => {
                json_schema::compare::compare(writer, reader, direction, is_lenient, charge)
            }
            (Parsed::Protobuf(writer), Parsed::Protobuf(reader)) => {
                Ok(protobuf::compare::compare(writer, reader, direction))
            }
            _ => Ok(breaks::one(format!("the format {}", direction.became(writer.format(), reader.format())))),
        };
        found.unwrap_or_else(|_| breaks::one(breaks::NOT_COMPARED))
    }

    /// Checks that the payload is exactly one value of this schema.
    pub fn check(&self, payload: Payload<'_>, steps: &mut Steps) -> Result<(), Flaw> {
        match &self.parsed {
            Parsed::Avro(schema) => avro::read::check(schema, payload.bytes, steps),
            Parsed::Json(schema) => {
                json_schema::check::check(schema, &self.validator, &Value::of_bytes(payload.bytes)?, steps)
            }
            Parsed::Protobuf(schema) => protobuf::values::check(schema, payload),
        }
    }

    /// Returns the value as one line of JSON.
    pub fn to_json(&self, payload: Payload<'_>) -> Result<String, Flaw> {
        match &self.parsed {
            Parsed::Avro(schema) => avro::read::to_json(schema, payload.bytes),
            Parsed::Json(_) => Ok(Value::of_bytes(payload.bytes)?.compact()),
            Parsed::Protobuf(schema) => protobuf::values::to_json(schema, payload),
        }
    }

    /// Returns the payload for a value in JSON. `message` chooses another Protobuf message than the first.
    pub fn payload_of(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, Flaw> {
        let value = Json::parse_unique(json)?;
        match (&self.parsed, message) {
            (Parsed::Protobuf(schema), _) => protobuf::values::from_json(schema, &value, message),
            (_, Some(_)) => Err(Flaw::new("only a Protobuf schema has messages to choose from")),
            (Parsed::Avro(schema), None) => avro::write::from_json(schema, &value),
            (Parsed::Json(schema), None) => {
                let text = value.to_string();
                json_schema::check::check(
                    schema,
                    &self.validator,
                    &Value::of_bytes(text.as_bytes())?,
                    &mut Steps::for_bytes(text.len()),
                )?;
                Ok(text.into_bytes())
            }
        }
    }

    /// Returns the name of the payload's type, from which two of the strategies derive the subject. Clients count nested
    /// Protobuf messages in several ways, so there may be more than one name.
    pub fn record_names(&self, payload: Payload<'_>) -> Result<Vec<String>, Flaw> {
        match &self.parsed {
            Parsed::Avro(schema) => Ok(vec![schema.full_name(schema.root)]),
            Parsed::Json(schema) => {
                schema.title().map(|title| vec![title.to_string()]).ok_or_else(|| Flaw::new("its schema has no title"))
            }
            Parsed::Protobuf(schema) => protobuf::values::names(schema, payload),
        }
    }
}

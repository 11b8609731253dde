//! Turns JSON into Avro's binary data. It takes the JSON of `read.rs`, and unions in Avro's own form too.

use super::floats::Width;
use super::logical;
use super::types::*;
use crate::bounds::{JSON_BYTES_MAX, Steps};
use crate::flaw::{Flaw, brief};
use crate::framing::put_zigzag;
use crate::json::{Json, Object};

pub(crate) fn from_json(schema: &AvroSchema, value: &Json) -> Result<Vec<u8>, Flaw> {
    let mut writer = Writer { schema, steps: Steps::for_conversion(), out: Vec::new(), is_default: false };
    let root = &schema.types[schema.root];
    // Serializers write the data of the schema "bytes" without its length.
    if matches!(root.kind, Kind::Bytes) {
        return writer.bytes_of(root, value, None);
    }
    writer.value(schema.root, value, 0).map_err(|flaw| flaw.within(schema.root_name()))?;
    Ok(writer.out)
}

struct Writer<'a> {
    schema: &'a AvroSchema,
    steps: Steps,
    out: Vec<u8>,
    /// The value is a field's default, in which a decimal is a string of bytes.
    is_default: bool,
}

impl Writer<'_> {
    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<(), Flaw> {
        self.steps.enter(depth)?;
        let one = &self.schema.types[id];
        match (&one.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, value, depth),
            (Kind::Record { fields, .. }, Json::Object(given)) => self.record(fields, given, depth),
            (Kind::Array(item), Json::List(items)) => {
                self.begin_block(items.len());
                for (place, value) in items.iter().enumerate() {
                    self.value(*item, value, depth + 1).map_err(|flaw| flaw.at_index(place))?;
                }
                self.out.push(0);
                Ok(())
            }
            (Kind::Map(item), Json::Object(entries)) => {
                self.begin_block(entries.len());
                for (key, value) in entries.iter() {
                    self.steps.spend(key.len() / 16)?;
                    self.put_sized(key.as_bytes());
                    self.value(*item, value, depth + 1).map_err(|flaw| flaw.within(key))?;
                }
                self.out.push(0);
                Ok(())
            }
            _ if self.out.len() > JSON_BYTES_MAX => Err(Flaw::new("it is too large")),
            // A long text is read again for each branch of a union, and a default for each record.
            (_, Json::Text(text) | Json::Number(text)) => {
                self.steps.spend(text.len() / 16).and_then(|()| self.plain(one, value))
            }
            _ => self.plain(one, value),
        }
    }

    fn plain(&mut self, one: &Type, value: &Json) -> Result<(), Flaw> {
        match (&one.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(value)) => self.out.push(u8::from(*value)),
            (Kind::Int | Kind::Long, _) => {
                let number = match (one.logical, value) {
                    (Some(logical), Json::Text(text)) => Some(logical::time_number(logical, text)?),
                    _ => value.as_number::<i64>(),
                };
                let fitting = number.filter(|number| matches!(one.kind, Kind::Long) || i32::try_from(*number).is_ok());
                put_zigzag(&mut self.out, fitting.ok_or_else(|| mismatch(one, value))?);
            }
            (Kind::Float | Kind::Double, _) => {
                let width = if matches!(one.kind, Kind::Float) { Width::Float } else { Width::Double };
                // Readers round a default too.
                let bits = width.bits(value, self.is_default)?.ok_or_else(|| mismatch(one, value))?;
                self.out.extend(&bits.to_le_bytes()[..width.bytes()]);
            }
            (Kind::String, Json::Text(text)) => self.put_sized(text.as_bytes()),
            (Kind::Bytes, _) => self.put_sized(&self.bytes_of(one, value, None)?),
            (Kind::Fixed(size), _) => self.out.extend(self.bytes_of(one, value, Some(*size))?),
            (Kind::Enum { symbols, .. }, Json::Text(symbol)) => {
                let unknown = || Flaw::new(format!("the enum {} has no symbol {}", one.short_name(), brief(symbol)));
                self.put_count(symbols.get_index_of(symbol).ok_or_else(unknown)?);
            }
            _ => return Err(mismatch(one, value)),
        }
        Ok(())
    }

    fn record(&mut self, fields: &[Field], given: &Object, depth: usize) -> Result<(), Flaw> {
        self.steps.spend(fields.len())?;
        if !self.is_default && fields.iter().filter(|field| given.contains_key(&field.name)).count() < given.len() {
            let known = std::collections::BTreeSet::from_iter(fields.iter().map(|field| &field.name));
            let unknown = given.keys().find(|key| !known.contains(key)).map_or("", String::as_str);
            return Err(Flaw::new("the schema has no such field").within(unknown));
        }
        let is_default = self.is_default;
        for field in fields {
            let value = given.get(&field.name);
            self.is_default |= value.is_none();
            let written = match value.or(field.default.as_ref()) {
                Some(value) => self.value(field.type_id, value, depth + 1),
                None => Err(Flaw::new("it is missing, and has no default")),
            };
            self.is_default = is_default;
            written.map_err(|flaw| flaw.within(&field.name))?;
        }
        Ok(())
    }

    /// Takes the first of the branches that change the value least. An object with one key may also name its branch.
    fn union(&mut self, branches: &[TypeId], value: &Json, depth: usize) -> Result<(), Flaw> {
        self.steps.spend(branches.len())?;
        let schema = self.schema;
        let single = value.as_object().filter(|object| object.len() == 1).and_then(|object| object.first());
        let named = single.and_then(|(name, inner)| {
            let by_full_name = branches.iter().position(|id| schema.full_name(*id) == *name);
            let place = by_full_name.or_else(|| branches.iter().position(|id| schema.types[*id].short_name() == name));
            Some((place?, inner))
        });
        let could_fit =
            |place: &usize| matches!(schema.types[branches[*place]].kind, Kind::Null) == (*value == Json::Null);
        let mut attempts = Vec::from_iter((0..branches.len()).filter(could_fit).map(|place| (place, value)));
        let is_plain = schema.is_plain_union(branches) || self.is_default;
        if !is_plain {
            attempts.sort_by_cached_key(|(place, _)| distortion(&schema.types[branches[*place]], value));
        }
        named.into_iter().for_each(|named| attempts.insert(if is_plain { attempts.len() } else { 0 }, named));

        let (start, mut flaws) = (self.out.len(), Vec::new());
        for (place, value) in attempts {
            self.put_count(place);
            match self.value(branches[place], value, depth + 1) {
                Err(flaw) if !self.steps.are_used_up() => flaws.push(flaw),
                done => return done,
            }
            self.out.truncate(start);
        }
        let telling = if is_plain { flaws.pop() } else { named.and_then(|_| flaws.into_iter().next()) };
        Err(telling.unwrap_or_else(|| Flaw::new(format!("{} fits no branch of the union", brief(worded(value))))))
    }

    fn bytes_of(&self, one: &Type, value: &Json, size: Option<usize>) -> Result<Vec<u8>, Flaw> {
        match (one.logical.filter(|_| !self.is_default), value) {
            (Some(Logical::Decimal { precision, scale }), Json::Number(text) | Json::Text(text)) => {
                logical::decimal_bytes(text, precision, scale, size)
            }
            (_, Json::Text(text)) => match text.chars().map(u8::try_from).collect::<Result<Vec<u8>, _>>() {
                Ok(bytes) if size.is_none_or(|size| size == bytes.len()) => Ok(bytes),
                Ok(bytes) => Err(Flaw::new(format!("expected {} bytes, but found {}", size.unwrap_or(0), bytes.len()))),
                Err(_) => Err(Flaw::new("write bytes as the letters \\u0000 to \\u00ff")),
            },
            _ => Err(mismatch(one, value)),
        }
    }

    fn begin_block(&mut self, count: usize) {
        (count > 0).then(|| self.put_count(count));
    }

    fn put_count(&mut self, count: usize) {
        put_zigzag(&mut self.out, i64::try_from(count).unwrap_or(i64::MAX));
    }

    fn put_sized(&mut self, bytes: &[u8]) {
        self.put_count(bytes.len());
        self.out.extend(bytes);
    }
}

/// Ranks the branches of a union by how much they would change a plain value.
fn distortion(branch: &Type, value: &Json) -> u8 {
    match (&branch.kind, value) {
        (Kind::Float, Json::Number(digits)) if !Width::Float.holds_exactly(digits) => 2,
        (Kind::Double, Json::Number(digits)) if !Width::Double.holds_exactly(digits) => 1,
        (Kind::Float | Kind::Double | Kind::Bytes | Kind::Fixed(_), Json::Text(_)) => 1,
        _ => 0,
    }
}

fn mismatch(one: &Type, value: &Json) -> Flaw {
    Flaw::new(format!("expected {}, but found {}", brief(one.short_name()), brief(worded(value))))
}

fn worded(value: &Json) -> &str {
    if let Json::Number(digits) = value { digits } else { value.kind() }
}

//! Reads Avro's binary data: only to check it, or to print it as JSON.

use super::floats::Width;
use super::logical;
use super::types::*;
use crate::bounds::{Steps, json_bytes_max};
use crate::flaw::Flaw;
use crate::framing::{take, take_zigzag};
use crate::json::put_text;

pub(crate) fn check(schema: &AvroSchema, bytes: &[u8], steps: &mut Steps) -> Result<(), Flaw> {
    Reader::<false> { schema, bytes, steps, out: String::new(), out_bytes_max: 0 }.whole().map(drop)
}

pub(crate) fn to_json(schema: &AvroSchema, bytes: &[u8]) -> Result<String, Flaw> {
    // Each step prints something, so the size bounds the work.
    let (steps, out_bytes_max) = (&mut Steps::of(u64::MAX), json_bytes_max(bytes.len()));
    Reader::<true> { schema, bytes, steps, out: String::new(), out_bytes_max }.whole()
}

struct Reader<'a, const PRINTS: bool> {
    schema: &'a AvroSchema,
    bytes: &'a [u8],
    steps: &'a mut Steps,
    out: String,
    out_bytes_max: usize,
}

impl<'a, const PRINTS: bool> Reader<'a, PRINTS> {
    fn whole(mut self) -> Result<String, Flaw> {
        let root = &self.schema.types[self.schema.root];
        // Serializers write the data of the schema "bytes" without its length.
        if matches!(root.kind, Kind::Bytes) {
            self.put_bytes(root, self.bytes);
            return Ok(self.out);
        }
        self.value(self.schema.root, 0).map_err(|flaw| flaw.within(self.schema.root_name()))?;
        match self.bytes.len() {
            0 => Ok(self.out),
            left => Err(Flaw::new(format!("{left} of its bytes are left after the last field"))),
        }
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), Flaw> {
        self.steps.enter(depth)?;
        if PRINTS && self.out.len() > self.out_bytes_max {
            return Err(Flaw::limit("it is too large to be shown as JSON"));
        }
        let one = &self.schema.types[id];
        match &one.kind {
            Kind::Record { fields, .. } => {
                self.put("{");
                for (place, field) in fields.iter().enumerate() {
                    self.put_key(place > 0, &field.name);
                    self.value(field.type_id, depth + 1).map_err(|flaw| flaw.within(&field.name))?;
                }
                self.put("}");
            }
            Kind::Union(branches) => {
                let branch = branches[self.index(branches.len(), "branch", "union")?];
                let is_named = PRINTS
                    && !self.schema.is_plain_union(branches)
                    && !matches!(self.schema.types[branch].kind, Kind::Null);
                if is_named {
                    self.put("{");
                    self.put_key(false, &self.schema.full_name(branch));
                }
                self.value(branch, depth + 1)?;
                self.put(if is_named { "}" } else { "" });
            }
            Kind::Array(items) => self.blocks(*items, false, depth)?,
            Kind::Map(values) => self.blocks(*values, true, depth)?,
            _ => self.plain(one)?,
        }
        Ok(())
    }

    #[inline]
    fn plain(&mut self, one: &Type) -> Result<(), Flaw> {
        match &one.kind {
            Kind::Boolean => match take(&mut self.bytes, 1)? {
                [0] => self.put("false"),
                [1] => self.put("true"),
                _ => return Err(Flaw::new("a boolean must be 0 or 1")),
            },
            Kind::Int | Kind::Long => {
                let number = take_zigzag(&mut self.bytes)?;
                if matches!(one.kind, Kind::Int) && i32::try_from(number).is_err() {
                    return Err(Flaw::new(format!("{number} is too large for an int")));
                }
                match one.logical.filter(|_| PRINTS).and_then(|logical| logical::time_text(logical, number)) {
                    Some(time) => self.put_text(&time),
                    None => _ = PRINTS.then(|| self.put(&number.to_string())),
                }
            }
            Kind::Float => {
                let bits = u32::from_le_bytes(self.array()?);
                PRINTS.then(|| self.put(&Width::Float.json(bits.into())));
            }
            Kind::Double => {
                let bits = u64::from_le_bytes(self.array()?);
                PRINTS.then(|| self.put(&Width::Double.json(bits)));
            }
            Kind::String => {
                let text = self.text()?;
                self.put_text(text);
            }
            Kind::Bytes => self.sized().map(|bytes| self.put_bytes(one, bytes))?,
            Kind::Fixed(size) => take(&mut self.bytes, *size).map(|bytes| self.put_bytes(one, bytes))?,
            Kind::Enum { symbols, .. } => {
                let place = self.index(symbols.len(), "symbol", "enum")?;
                self.put_text(&symbols[place]);
            }
            _ => self.put("null"),
        }
        Ok(())
    }

    /// Reads an array or a map: blocks of items, up to an empty one.
    fn blocks(&mut self, item: TypeId, is_map: bool, depth: usize) -> Result<(), Flaw> {
        self.put(if is_map { "{" } else { "[" });
        let mut place = 0_u64;
        loop {
            let count = take_zigzag(&mut self.bytes)?;
            // Readers that skip a block trust its size.
            let size = (count < 0).then(|| take_zigzag(&mut self.bytes)).transpose()?;
            let before = self.bytes.len();
            for _ in 0..count.unsigned_abs() {
                if is_map {
                    let key = self.text()?;
                    self.put_key(place > 0, key);
                    self.value(item, depth + 1).map_err(|flaw| flaw.within(key))?;
                } else {
                    self.put(if place > 0 { "," } else { "" });
                    self.value(item, depth + 1).map_err(|flaw| flaw.at_index(place))?;
                    // An item without bytes, such as null, is the only value of its type. The others fit too.
                    if !PRINTS && self.bytes.len() == before {
                        break;
                    }
                }
                place += 1;
            }
            if size.is_some_and(|size| usize::try_from(size) != Ok(before - self.bytes.len())) {
                return Err(Flaw::new("a block has another size than it states"));
            }
            if count == 0 {
                self.put(if is_map { "}" } else { "]" });
                return Ok(());
            }
        }
    }

    #[inline]
    fn index(&mut self, count: usize, noun: &str, owner: &str) -> Result<usize, Flaw> {
        let number = take_zigzag(&mut self.bytes)?;
        let place = usize::try_from(number).ok().filter(|place| *place < count);
        place.ok_or_else(|| Flaw::new(format!("the {owner} has no {noun} {number}")))
    }

    #[inline]
    fn sized(&mut self) -> Result<&'a [u8], Flaw> {
        let length = usize::try_from(take_zigzag(&mut self.bytes)?).map_err(|_| Flaw::new("its length is negative"))?;
        take(&mut self.bytes, length)
    }

    #[inline]
    fn text(&mut self) -> Result<&'a str, Flaw> {
        str::from_utf8(self.sized()?).map_err(|_| Flaw::new("the string is not UTF-8"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Flaw> {
        Ok(take(&mut self.bytes, N)?.try_into().expect("the length was just taken"))
    }

    fn put(&mut self, json: &str) {
        PRINTS.then(|| self.out.push_str(json));
    }

    fn put_text(&mut self, text: &str) {
        PRINTS.then(|| put_text(&mut self.out, text));
    }

    fn put_key(&mut self, follows: bool, key: &str) {
        self.put(if follows { "," } else { "" });
        self.put_text(key);
        self.put(":");
    }

    /// Each byte becomes the letter with its number, as in Avro's own JSON.
    fn put_bytes(&mut self, one: &Type, bytes: &[u8]) {
        let letters = || String::from_iter(bytes.iter().copied().map(char::from));
        match one.logical {
            _ if !PRINTS => {}
            Some(Logical::Decimal { scale, .. }) => match logical::decimal_text(bytes, scale) {
                Ok(digits) => self.put(&digits),
                // A check takes any bytes for a decimal, so even too many must be shown.
                Err(_) => self.put_text(&letters()),
            },
            _ => self.put_text(&letters()),
        }
    }
}

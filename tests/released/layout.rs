//! Lists the fields of stored and sent types. bincode writes fields without their names, so a node of another version
//! can read them only if their order and types are the same.
//!
//! Rust has no list of a type's fields, but decoding asks for them one after the other. [`Tracer`] notes each request
//! and answers with zeros. It decodes the type again for each variant of its enums, until it finds nothing new.

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Tracing ends after this many passes without a new line. The number is larger than the product of the variants of
/// three nested enums.
const PASSES_IN_VAIN: usize = 5_000;

/// Adds a line "name = fields in order" for `T`, for each type in it, and for each variant.
pub fn trace<'de, T: Deserialize<'de>>(lines: &mut BTreeSet<String>) {
    let (mut variants, mut in_vain) = (BTreeMap::new(), 0);
    while in_vain < PASSES_IN_VAIN {
        let before = lines.len();
        let mut tracer = Tracer { lines, variants: &mut variants, place: String::new(), found: String::new() };
        if let Err(error) = T::deserialize(&mut tracer) {
            panic!("{} in {}: {error}", std::any::type_name::<T>(), tracer.place);
        }
        in_vain = if lines.len() > before { 0 } else { in_vain + 1 };
    }
}

struct Tracer<'a> {
    lines: &'a mut BTreeSet<String>,
    /// For each enum, the variant to decode next.
    variants: &'a mut BTreeMap<String, u32>,
    /// The name of the type that is being read. It tells apart types with the same name, such as `Result`.
    place: String,
    /// The type of the value that was read last, as text.
    found: String,
}

#[derive(Debug)]
struct Refused(String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

impl de::Error for Refused {
    fn custom<T: fmt::Display>(message: T) -> Refused {
        Refused(message.to_string())
    }
}

/// The items of a sequence, a tuple or a struct.
struct Items<'t, 'a> {
    tracer: &'t mut Tracer<'a>,
    left: usize,
    kinds: Vec<String>,
}

impl<'de> SeqAccess<'de> for Items<'_, '_> {
    type Error = Refused;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Refused> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        let value = seed.deserialize(&mut *self.tracer)?;
        self.kinds.push(std::mem::take(&mut self.tracer.found));
        Ok(Some(value))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Items<'_, '_> {
    type Error = Refused;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Refused> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Refused> {
        let value = seed.deserialize(&mut *self.tracer)?;
        self.kinds.push(std::mem::take(&mut self.tracer.found));
        Ok(value)
    }
}

impl Tracer<'_> {
    /// Reads `count` items. Returns the value and the items' types.
    fn items<'de, V: Visitor<'de>>(&mut self, count: usize, visitor: V) -> Result<(V::Value, Vec<String>), Refused> {
        let mut items = Items { tracer: self, left: count, kinds: Vec::new() };
        let value = visitor.visit_seq(&mut items)?;
        Ok((value, items.kinds))
    }

    fn fields<'de, V: Visitor<'de>>(&mut self, names: &[&str], visitor: V) -> Result<(V::Value, String), Refused> {
        let (value, kinds) = self.items(names.len(), visitor)?;
        let fields = names.iter().zip(kinds).map(|(name, kind)| format!("{name}: {kind}"));
        Ok((value, format!("{{ {} }}", fields.collect::<Vec<_>>().join(", "))))
    }

    /// Runs `read` inside a type with this name. Afterwards `place` is the outer type again, and `found` is this one.
    fn named<T>(&mut self, name: &str, read: impl FnOnce(&mut Self) -> Result<T, Refused>) -> Result<T, Refused> {
        let outer = std::mem::replace(&mut self.place, name.to_string());
        let value = read(self)?;
        (self.place, self.found) = (outer, name.to_string());
        Ok(value)
    }
}

macro_rules! simple {
    ($($method:ident $visit:ident $value:expr, $kind:expr;)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
            self.found = $kind.to_string();
            visitor.$visit($value)
        })*
    };
}

impl<'de> Deserializer<'de> for &mut Tracer<'_> {
    type Error = Refused;

    simple! {
        deserialize_bool visit_bool false, "bool";
        deserialize_i8 visit_i8 0, "i8";
        deserialize_i16 visit_i16 0, "i16";
        deserialize_i32 visit_i32 0, "i32";
        deserialize_i64 visit_i64 0, "i64";
        deserialize_u8 visit_u8 0, "u8";
        deserialize_u16 visit_u16 0, "u16";
        deserialize_u32 visit_u32 0, "u32";
        deserialize_u64 visit_u64 0, "u64";
        deserialize_u128 visit_u128 0, "u128";
        deserialize_f32 visit_f32 0.0, "f32";
        deserialize_f64 visit_f64 0.0, "f64";
        deserialize_char visit_char 'a', "char";
        deserialize_str visit_str "", "text";
        deserialize_string visit_str "", "text";
        deserialize_bytes visit_bytes &[0; 16], "bytes";
        deserialize_byte_buf visit_bytes &[0; 16], "bytes";
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.found = "()".to_string();
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let value = visitor.visit_some(&mut *self)?;
        self.found = format!("{}?", self.found);
        Ok(value)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value, Refused> {
        self.named(name, |tracer| {
            let value = visitor.visit_newtype_struct(&mut *tracer)?;
            tracer.lines.insert(format!("{name} = {}", tracer.found));
            Ok(value)
        })
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let (value, kinds) = self.items(1, visitor)?;
        self.found = format!("[{}]", kinds.concat());
        Ok(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Refused> {
        let (value, kinds) = self.items(count, visitor)?;
        self.found = format!("({})", kinds.join(", "));
        Ok(value)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.named(name, |tracer| {
            let (value, kinds) = tracer.items(count, visitor)?;
            tracer.lines.insert(format!("{name} = ({})", kinds.join(", ")));
            Ok(value)
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let mut items = Items { tracer: self, left: 1, kinds: Vec::new() };
        let value = visitor.visit_map(&mut items)?;
        let kinds = items.kinds.join(" → ");
        self.found = format!("{{{kinds}}}");
        Ok(value)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.named(name, |tracer| {
            let (value, fields) = tracer.fields(fields, visitor)?;
            tracer.lines.insert(format!("{name} = {fields}"));
            Ok(value)
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        // Many different types have the name `Result`, so add the outer type's name.
        let name = if name == "Result" { format!("Result in {}", self.place) } else { name.to_string() };
        self.named(&name, |tracer| {
            let next = tracer.variants.entry(name.clone()).or_default();
            let variant = *next;
            *next = (variant + 1) % u32::try_from(variants.len()).expect("few");
            let value = visitor.visit_enum(Variant { tracer: &mut *tracer, number: variant })?;
            let label = variants[variant as usize];
            let line = format!("{name} {variant} = {label} {}", tracer.found);
            tracer.lines.insert(line.trim_end().to_string());
            Ok(value)
        })
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Refused> {
        Err(Refused("bincode data does not describe its types".to_string()))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_any(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

struct Variant<'t, 'a> {
    tracer: &'t mut Tracer<'a>,
    number: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_> {
    type Error = Refused;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Refused> {
        let number = de::value::U32Deserializer::<Refused>::new(self.number);
        Ok((seed.deserialize(number)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_> {
    type Error = Refused;

    fn unit_variant(self) -> Result<(), Refused> {
        self.tracer.found.clear();
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Refused> {
        seed.deserialize(&mut *self.tracer)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Refused> {
        let (value, kinds) = self.tracer.items(count, visitor)?;
        self.tracer.found = format!("({})", kinds.join(", "));
        Ok(value)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &'static [&'static str], visitor: V) -> Result<V::Value, Refused> {
        let (value, fields) = self.tracer.fields(fields, visitor)?;
        self.tracer.found = fields;
        Ok(value)
    }
}

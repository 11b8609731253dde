//! Describes a message as far as its lengths go: enough for the guard to walk it, not to understand it.

/// A field and the versions that have it. A tagged field stands among its struct's tagged fields, and not in line.
#[derive(Debug)]
pub(crate) struct Field {
    pub name: &'static str,
    pub kind: Kind,
    pub since: i16,
    pub until: i16,
    pub tag: Option<u32>,
}

impl Field {
    pub(crate) const fn is_in(&self, version: i16) -> bool {
        self.since <= version && version <= self.until
    }
}

/// The form of a field. Null is let through everywhere, because the decoder refuses it where it is not allowed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// This many bytes.
    Fixed(usize),
    /// A string: i16 or varint length.
    Text,
    /// Bytes or records: i32 or varint length.
    Blob,
    Array(&'static Kind),
    Struct(&'static [Field]),
    /// One byte that says whether a struct follows.
    Optional(&'static [Field]),
}

impl Kind {
    /// Returns the form of a field that may be null. Only a struct needs an extra byte for that.
    pub(crate) const fn nullable(self) -> Kind {
        match self {
            Kind::Struct(fields) => Kind::Optional(fields),
            other => other,
        }
    }

    pub(crate) const fn fields(self) -> &'static [Field] {
        match self {
            Kind::Struct(fields) => fields,
            _ => panic!("only a struct has fields"),
        }
    }
}

/// Expands to the [`Kind`] that this notation describes. Types and versions are written as in Kafka's schemas.
///
/// | notation | meaning |
/// |---|---|
/// | `{ a: i32, b: string }` | a struct, with its fields in wire order |
/// | `[i32]`, `[{ a: i32 }]` | an array |
/// | `(nullable { a: i32 })` | a struct that may be null |
/// | `a(3+): i32`, `a(0-2): i32` | a field that only these versions have |
/// | `a(3+, tag 0): i32` | a tagged field |
/// | `ACL` | the constant of this name |
macro_rules! layout {
    ({ $($name:ident $(($($versions:tt)*))?: $kind:tt),* $(,)? }) => {
        $crate::layout::Kind::Struct(&[$(
            $crate::layout::field!($name, $crate::layout::layout!($kind) $(, $($versions)*)?)
        ),*])
    };
    ([$item:tt]) => { $crate::layout::Kind::Array(&$crate::layout::layout!($item)) };
    ((nullable $kind:tt)) => { $crate::layout::layout!($kind).nullable() };
    (string) => { $crate::layout::Kind::Text };
    (bytes) => { $crate::layout::Kind::Blob };
    (uuid) => { $crate::layout::Kind::Fixed(16) };
    (bool) => { $crate::layout::Kind::Fixed(1) };
    (i8) => { $crate::layout::Kind::Fixed(1) };
    (i16) => { $crate::layout::Kind::Fixed(2) };
    (u16) => { $crate::layout::Kind::Fixed(2) };
    (i32) => { $crate::layout::Kind::Fixed(4) };
    (i64) => { $crate::layout::Kind::Fixed(8) };
    (f64) => { $crate::layout::Kind::Fixed(8) };
    ($constant:ident) => { $constant };
}

/// Expands to a [`Field`], from its name, its kind, and the versions in the notation of `layout!`.
macro_rules! field {
    ($name:ident, $kind:expr) => { $crate::layout::field!($name, $kind, 0+) };
    ($name:ident, $kind:expr, $since:tt $(+)? $(- $until:tt)? $(, tag $tag:literal)?) => {
        $crate::layout::Field {
            name: stringify!($name),
            kind: $kind,
            since: $since,
            until: $crate::layout::first!($($until,)? i16::MAX),
            tag: $crate::layout::first!($(Some($tag),)? None),
        }
    };
}

/// Expands to its first argument. The last one thus serves as a default for the optional ones before it.
macro_rules! first {
    ($first:expr $(, $rest:expr)*) => {
        $first
    };
}

pub(crate) use {field, first, layout};

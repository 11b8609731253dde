//! The typed key through which code reads a config. `declare.rs` makes one for each config.

use super::definition::{Definition, Kind};
use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

/// A config of the resource `R` whose values are read as `T`. It is displayed as its name.
pub struct Key<T, R = Broker> {
    definition: &'static Definition,
    types: PhantomData<fn() -> (T, R)>,
}

pub enum Broker {}
pub enum Topic {}
pub enum Group {}
/// A subscription to client metrics.
pub enum Subscription {}

/// Returns the value in force of a config, in canonical form.
pub type InForce<'a> = &'a dyn Fn(&Definition) -> Cow<'a, str>;

impl<T: Value, R> Key<T, R> {
    /// Fails to compile in a constant if the definition allows a value that `T` cannot hold.
    pub(super) const fn new(definition: &'static Definition) -> Key<T, R> {
        let fits = match (T::SHAPE, definition.kind) {
            (Shape::Whole(low, high), Kind::Int { min, max }) => {
                max <= high && (T::IS_OPTIONAL || low <= min && !definition.default.is_empty())
            }
            (Shape::Whole(low, high), Kind::IntOrAuto { max, .. }) => max <= high && (T::IS_OPTIONAL || low < 0),
            (Shape::Boolean, Kind::Boolean) | (Shape::Decimal, Kind::Decimal { .. }) => true,
            (_, Kind::Boolean | Kind::Int { .. } | Kind::IntOrAuto { .. } | Kind::Decimal { .. }) => false,
            (shape, _) => matches!(shape, Shape::Text),
        };
        assert!(fits, "the type of a config must hold all its values");
        Key { definition, types: PhantomData }
    }

    pub const fn name(self) -> &'static str {
        self.definition.name
    }

    pub const fn definition(self) -> &'static Definition {
        self.definition
    }

    /// Reads a value that the definition has accepted.
    pub fn checked(self, text: &str) -> T {
        T::parse(text).expect("the type of a config holds all its values")
    }

    pub fn default(self) -> T {
        self.checked(self.definition.default)
    }

    pub(crate) fn of(self, in_force: InForce<'_>) -> T {
        self.checked(&in_force(self.definition))
    }

    /// Returns the value that `stored` has under this name. A value that is not a `T` counts as not given, because an
    /// older version may have stored one.
    pub fn stored<'a>(self, stored: impl Fn(&str) -> Option<&'a str>) -> Option<T> {
        stored(self.name()).and_then(T::parse)
    }

    pub fn stored_or_default<'a>(self, stored: impl Fn(&str) -> Option<&'a str>) -> T {
        self.stored(stored).unwrap_or_else(|| self.default())
    }
}

impl<T, R> Clone for Key<T, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T, R> Copy for Key<T, R> {}

impl<T, R> fmt::Display for Key<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.definition.name)
    }
}

impl<T, R> fmt::Debug for Key<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.definition.name.fmt(f)
    }
}

/// A type as which a config is read.
pub trait Value: Sized {
    const SHAPE: Shape;
    const IS_OPTIONAL: bool = false;

    fn parse(text: &str) -> Option<Self>;
}

/// The values that a type can hold.
pub enum Shape {
    Boolean,
    /// Whole numbers from the first to the second.
    Whole(i64, i64),
    Decimal,
    Text,
}

macro_rules! values {
    ($($type:ty: $shape:expr, $parse:expr;)*) => {$(
        impl Value for $type {
            const SHAPE: Shape = $shape;

            fn parse(text: &str) -> Option<Self> {
                let parse: fn(&str) -> Option<Self> = $parse;
                parse(text)
            }
        }
    )*};
}

fn number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.trim().parse().ok()
}

values! {
    bool: Shape::Boolean, |text| text.parse().ok();
    i16: Shape::Whole(i16::MIN as i64, i16::MAX as i64), number;
    i32: Shape::Whole(i32::MIN as i64, i32::MAX as i64), number;
    i64: Shape::Whole(i64::MIN, i64::MAX), number;
    u32: Shape::Whole(0, u32::MAX as i64), number;
    u64: Shape::Whole(0, i64::MAX), number;
    usize: u64::SHAPE, |text| number(text).map(|count: u64| usize::try_from(count).unwrap_or(usize::MAX));
    Duration: u64::SHAPE, |milliseconds| number(milliseconds).map(Duration::from_millis);
    f64: Shape::Decimal, number;
    String: Shape::Text, |text| Some(text.to_string());
}

/// `None` stands for a value that is not a `T`: an empty one, or −1 for a type without a sign.
impl<T: Value> Value for Option<T> {
    const SHAPE: Shape = T::SHAPE;
    const IS_OPTIONAL: bool = true;

    fn parse(text: &str) -> Option<Self> {
        Some(T::parse(text))
    }
}

//! Declares configs. One declaration gives the definition, the text for users, the brokers' config that supplies the
//! default, and the typed key.
//!
//! ```text
//! configs! {
//!     TOPIC_CONFIGS: Topic;
//!     /// How long records are kept; -1 means for ever.
//!     RETENTION_MS: i64 = define("retention.ms", "604800000", at_least(-1)).on_brokers("log.retention.ms");
//! }
//! ```
//!
//! DescribeConfigs and `docs/reference/configuration.md` show the doc comment, so remarks for developers go into `//` comments.

use super::definition::{Change, Definition, Effect, Kind};
use super::key::Key;

/// Makes a [`Key`] of each declaration, and a table of all their definitions.
macro_rules! configs {
    ($table:ident: $resource:ident; $($(#[doc = $doc:literal])* $key:ident: $type:ty = $definition:expr;)*) => {
        $(
            $(#[doc = $doc])*
            pub const $key: $crate::key::Key<$type, $crate::key::$resource> = {
                const DEFINITION: $crate::definition::Definition = $definition.text(concat!($($doc),*));
                $crate::key::Key::new(&DEFINITION)
            };
        )*
        pub(super) const $table: &[&$crate::definition::Definition] = &[$($key.definition()),*];
    };
}
pub(super) use configs;

/// The default of a limit that is off, as Kafka writes it.
pub(super) const UNLIMITED: &str = "9223372036854775807";

pub(super) const I32: i64 = i32::MAX as i64;
pub(super) const POSITIVE: Kind = int(1, I32);
pub(super) const BOOLEAN: Kind = Kind::Boolean;
pub(super) const TEXT: Kind = Kind::Text;
pub(super) const SECRET: Kind = Kind::Secret;
pub(super) const LIST: Kind = Kind::List;
/// Kafka's types of numbers, for configs whose bounds do not matter here.
pub(super) const INT: Kind = int(-1, I32);
pub(super) const LONG: Kind = at_least(-2);
pub(super) const DECIMAL: Kind = Kind::Decimal { min: 0.0, max: f64::MAX };

pub(super) const fn int(min: i64, max: i64) -> Kind {
    Kind::Int { min, max }
}

pub(super) const fn at_least(min: i64) -> Kind {
    int(min, i64::MAX)
}

/// Defines a config that has an effect. If it is a broker config, only the node's file can set it.
pub(super) const fn define(name: &'static str, default: &'static str, kind: Kind) -> Definition {
    Definition {
        name,
        default,
        kind,
        doc: "",
        effect: Effect::Works,
        change: Change::Restart,
        broker_synonym: None,
        broker_kind: kind,
        broker_doc: None,
        kafka_min: None,
        broker_bounds: [None; 2],
    }
}

impl Definition {
    /// Sets the text for users, unless `doc` is empty.
    pub(super) const fn text(self, doc: &'static str) -> Definition {
        if doc.is_empty() { self } else { Definition { doc: doc.trim_ascii_start(), ..self } }
    }

    pub(super) const fn changes(self, change: Change) -> Definition {
        Definition { change, ..self }
    }

    pub(super) const fn dynamic(self) -> Definition {
        self.changes(Change::Anywhere)
    }

    pub(super) const fn without_effect(self) -> Definition {
        Definition { effect: Effect::None, ..self.dynamic() }
    }

    pub(super) const fn kafka_min(self, min: i64) -> Definition {
        Definition { kafka_min: Some(min), ..self }
    }

    /// Also declares the broker config that gives the default of this topic or group config.
    pub(super) const fn on_brokers(self, name: &'static str) -> Definition {
        Definition { broker_synonym: Some(name), ..self }
    }

    pub(super) const fn broker_text(self, doc: &'static str) -> Definition {
        Definition { broker_doc: Some(doc), ..self }
    }

    pub(super) const fn broker_kind(self, broker_kind: Kind) -> Definition {
        Definition { broker_kind, ..self }
    }

    /// Names the broker configs that limit a group's own value.
    pub(super) const fn within(self, min: Key<i32>, max: Key<i32>) -> Definition {
        Definition { broker_bounds: [Some(min.definition()), Some(max.definition())], ..self }
    }

    pub(super) const fn at_most(self, max: Key<i32>) -> Definition {
        Definition { broker_bounds: [None, Some(max.definition())], ..self }
    }
}

/// Joins tables of definitions, sorted by name.
pub(super) fn sorted(tables: &[&[&Definition]]) -> Vec<Definition> {
    let mut all: Vec<Definition> = tables.iter().copied().flatten().map(|definition| **definition).collect();
    all.sort_by_key(|definition| definition.name);
    all
}

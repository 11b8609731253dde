//! The broker configs that a node was started with.

use super::definition::Definition;
use super::key::{Key, Value};
use std::collections::BTreeMap;

/// The given values, validated, and the defaults for the rest. The cluster's metadata may override those that can
/// change while brokers run.
#[derive(Clone, Default, PartialEq)]
pub struct BrokerConfigs {
    pub given: BTreeMap<String, String>,
}

/// Leaves out the values, because some are secrets.
impl std::fmt::Debug for BrokerConfigs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.given.keys()).finish()
    }
}

impl BrokerConfigs {
    pub fn get<T: Value>(&self, key: Key<T>) -> T {
        self.inherited(key)
    }

    /// Like [`BrokerConfigs::get`], without a copy.
    pub fn text(&self, key: Key<String>) -> &str {
        self.text_of(key.definition())
    }

    /// Returns the value that a topic or group inherits from these configs.
    pub fn inherited<T: Value, R>(&self, key: Key<T, R>) -> T {
        key.checked(self.text_of(key.definition()))
    }

    /// Returns the value only if it was given.
    pub fn explicit<T: Value>(&self, key: Key<T>) -> Option<T> {
        self.given.get(key.name()).map(|text| key.checked(text))
    }

    pub fn text_of(&self, definition: &Definition) -> &str {
        self.given.get(definition.broker_name()).map_or(definition.default, String::as_str)
    }
}

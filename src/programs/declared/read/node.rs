//! A value of a YAML document with its place. A scalar is always its text, so a topic may be called `no` or `1.10`.

use crate::error::{Mistake, Place};
use highwater_config::definition::unknown;
use std::rc::Rc;

/// Cheap to clone, so an alias shares the value of its anchor.
#[derive(Clone)]
pub(super) struct Node {
    pub place: Place,
    pub value: Rc<Value>,
}

pub(super) enum Value {
    Scalar { text: String, is_plain: bool },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone)]
pub(super) struct Entry {
    pub key: String,
    pub place: Place,
    pub value: Node,
}

impl Node {
    /// Tells whether the value is missing, `~` or `null`. Only a name takes those as text.
    pub(super) fn is_null(&self) -> bool {
        matches!(&*self.value, Value::Scalar { text, is_plain: true } if ["", "~", "null", "Null", "NULL"].contains(&&**text))
    }

    pub(super) fn text(&self) -> Result<&str, Mistake> {
        match &*self.value {
            Value::Scalar { text, is_plain } if !is_plain || !text.is_empty() => Ok(text),
            _ => Err(self.expected("a single value")),
        }
    }

    pub(super) fn items(&self) -> Result<&[Node], Mistake> {
        match &*self.value {
            Value::List(items) => Ok(items),
            _ if self.is_null() => Ok(&[]),
            _ => Err(self.expected("a list, whose items begin with '- '")),
        }
    }

    pub(super) fn entries(&self) -> Result<&[Entry], Mistake> {
        match &*self.value {
            Value::Map(entries) => Ok(entries),
            _ if self.is_null() => Ok(&[]),
            _ => Err(self.expected("a map, with lines of the form 'key: value'")),
        }
    }

    /// Fails unless this is a map with no other keys than `known`.
    pub(super) fn allow(&self, known: &[&str]) -> Result<(), Mistake> {
        let other = self.entries()?.iter().find(|entry| !known.contains(&entry.key.as_str()));
        other.map_or(Ok(()), |entry| Err(entry.place.mistake(unknown("key", &entry.key, known.iter().copied()))))
    }

    /// Returns the value of a key, even if it is null.
    pub(super) fn find(&self, key: &str) -> Option<&Node> {
        self.entries().ok()?.iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }

    /// Returns the value of a key, unless it is null.
    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        self.find(key).filter(|value| !value.is_null())
    }

    pub(super) fn require(&self, key: &str) -> Result<&Node, Mistake> {
        self.entries()?;
        self.find(key).ok_or_else(|| self.place.mistake(format!("the key '{key}' is missing")))
    }

    pub(super) fn name(&self, key: &str) -> Result<&str, Mistake> {
        let node = self.require(key)?;
        Some(node.text()?)
            .filter(|text| !text.is_empty())
            .ok_or_else(|| node.place.mistake(format!("'{key}' is empty")))
    }

    pub(super) fn optional_text(&self, key: &str) -> Result<Option<&str>, Mistake> {
        self.get(key).map(Node::text).transpose()
    }

    pub(super) fn number(&self, key: &str, min: i32, max: i32) -> Result<Option<i32>, Mistake> {
        let Some(node) = self.get(key) else { return Ok(None) };
        let number = node.text()?.parse().ok().filter(|number| (min..=max).contains(number));
        number.map(Some).ok_or_else(|| node.place.mistake(format!("{key} must be a whole number from {min} to {max}")))
    }

    pub(super) fn is_true(&self, key: &str) -> Result<bool, Mistake> {
        let Some(node) = self.get(key) else { return Ok(false) };
        node.text()?.to_lowercase().parse().map_err(|_| node.place.mistake(format!("{key} must be true or false")))
    }

    /// Numbers become strings, because the registry's JSON has no others.
    pub(super) fn to_json(&self) -> serde_json::Value {
        match &*self.value {
            _ if self.is_null() => serde_json::Value::Null,
            Value::Scalar { text, is_plain } => {
                text.parse::<bool>().ok().filter(|_| *is_plain).map_or_else(|| text.as_str().into(), Into::into)
            }
            Value::List(items) => items.iter().map(Node::to_json).collect(),
            Value::Map(entries) => entries.iter().map(|entry| (entry.key.clone(), entry.value.to_json())).collect(),
        }
    }

    /// The mistake does not repeat the value, which may be a password.
    fn expected(&self, wanted: &str) -> Mistake {
        let found = match &*self.value {
            Value::Scalar { text, .. } if text.is_empty() => "nothing",
            Value::Scalar { .. } => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        };
        self.place.mistake(format!("expected {wanted}, but found {found}"))
    }
}

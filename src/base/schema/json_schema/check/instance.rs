//! Shows our tree to the crate `jsonschema`, and lets the crate call our rules.

use super::super::numbers::Number;
use super::super::units::name_in;
use super::Run;
use crate::json::borrowed::{Member, Value, find};
use jsonschema::json::{Array, Json, JsonNumber, Node, NodeIdentity, Object};
use jsonschema::{JsonType, Keyword, ValidationError};
use std::borrow::Cow;
use std::ops::ControlFlow;

pub(super) struct Borrowed;

impl Json for Borrowed {
    type Node<'a> = Instance<'a>;
    type PreparedKey = Box<str>;
    type StringBuffer = ();
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> Box<str> {
        key.into()
    }

    /// The crate calls [`Members::try_for_each_name_node`] instead, which has the run.
    fn with_string_node<T>((): &mut (), string: &str, work: impl FnOnce(Instance<'_>) -> T) -> T {
        work(Instance { value: &Value::Text(string.into()), run: None, aliases: &[] })
    }
}

#[derive(Clone, Copy)]
pub(super) struct Instance<'a> {
    pub value: &'a Value<'a>,
    pub run: Option<&'a Run<'a>>,
    /// The aliases of an object's members, if the unit has patterns for names.
    pub aliases: &'a [String],
}

/// The keyword that applies the rule at this place. Its error has the place as its message.
pub(super) struct RulePlace(pub usize);

impl<'a> Keyword<'a, Borrowed> for RulePlace {
    fn validate(&self, instance: Instance<'a>) -> Result<(), ValidationError<'a>> {
        if self.is_valid(instance) { Ok(()) } else { Err(ValidationError::custom(self.0.to_string())) }
    }

    fn is_valid(&self, instance: Instance<'a>) -> bool {
        instance.run.is_some_and(|run| run.fits_rule(self.0, instance.value))
    }
}

impl<'a> Node<'a, Borrowed> for Instance<'a> {
    type Object = Members<'a>;
    type Array = Items<'a>;
    type Number = Digits<'a>;

    fn as_object(&self) -> Option<Members<'a>> {
        let Instance { value: Value::Object(members), run, aliases } = *self else { return None };
        Some(Members { members, run, aliases })
    }

    fn as_array(&self) -> Option<Items<'a>> {
        if let Value::List(items) = self.value { Some(Items { items, run: self.run }) } else { None }
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        if let Value::Text(text) = self.value { Some(Cow::Borrowed(text)) } else { None }
    }

    fn as_number(&self) -> Option<Digits<'a>> {
        if let Value::Number(digits) = self.value { Some(Digits(digits)) } else { None }
    }

    fn as_boolean(&self) -> Option<bool> {
        if let Value::Bool(value) = self.value { Some(*value) } else { None }
    }

    fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    fn json_type(&self) -> JsonType {
        match self.value {
            Value::Null => JsonType::Null,
            Value::Bool(_) => JsonType::Boolean,
            Value::Number(_) => JsonType::Number,
            Value::Text(_) => JsonType::String,
            Value::List(_) => JsonType::Array,
            Value::Object(_) => JsonType::Object,
        }
    }

    /// A unit's `enum` has only strings and null.
    fn equals_value(&self, expected: &serde_json::Value) -> bool {
        if let Value::Text(text) = self.value {
            expected.as_str() == Some(text)
        } else {
            self.is_null() && expected.is_null()
        }
    }

    /// Each error would keep this copy, and no message uses it.
    fn to_value(&self) -> Cow<'a, serde_json::Value> {
        Cow::Owned(serde_json::Value::Null)
    }

    /// The crate needs identities only for `$ref`.
    fn identity(&self) -> Option<NodeIdentity> {
        None
    }
}

/// An object, and the iterator over its members.
#[derive(Clone, Copy)]
pub(super) struct Members<'a> {
    members: &'a [Member<'a>],
    run: Option<&'a Run<'a>>,
    aliases: &'a [String],
}

impl<'a> Object<'a, Borrowed> for Members<'a> {
    type Node = Instance<'a>;
    type MemberName = &'a str;
    type MembersIter = Members<'a>;

    fn len(&self) -> usize {
        self.members.len()
    }

    fn get(&self, key: &Box<str>) -> Option<Instance<'a>> {
        let value = find(self.members, if self.aliases.is_empty() { key } else { name_in(key) })?;
        Some(Instance { value, run: self.run, aliases: &[] })
    }

    fn members(&self) -> Members<'a> {
        *self
    }

    fn try_for_each_name_node<B>(
        &self,
        (): &mut (),
        mut work: impl FnMut(Instance<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.members.iter().enumerate().try_for_each(|(place, member)| {
            self.run.inspect(|run| run.last_name.set(place));
            work(Instance { value: &Value::Text(Cow::Borrowed(&member.name)), run: self.run, aliases: &[] })
        })
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, Instance<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let member = self.members.split_off_first()?;
        let name = self.aliases.split_off_first().map_or(&*member.name, String::as_str);
        Some((name, Instance { value: &member.value, run: self.run, aliases: &[] }))
    }
}

/// An array, and the iterator over its items.
#[derive(Clone, Copy)]
pub(super) struct Items<'a> {
    items: &'a [Value<'a>],
    run: Option<&'a Run<'a>>,
}

impl<'a> Array<'a, Borrowed> for Items<'a> {
    type Node = Instance<'a>;
    type ElementsIter = Items<'a>;

    fn len(&self) -> usize {
        self.items.len()
    }

    fn elements(&self) -> Items<'a> {
        *self
    }

    fn is_unique(&self) -> bool {
        self.run.is_some_and(|run| run.repeated_item(self.items).is_none())
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Instance<'a>;

    #[inline]
    fn next(&mut self) -> Option<Instance<'a>> {
        Some(Instance { value: self.items.split_off_first()?, run: self.run, aliases: &[] })
    }
}

/// The crate only asks whether a number is whole. Rules do all other work with numbers.
pub(super) struct Digits<'a>(&'a str);

impl JsonNumber for Digits<'_> {
    fn as_u64(&self) -> Option<u64> {
        self.0.parse().ok()
    }

    fn as_i64(&self) -> Option<i64> {
        self.0.parse().ok()
    }

    fn as_f64(&self) -> Option<f64> {
        self.0.parse().ok()
    }

    fn as_str(&self) -> Cow<'_, str> {
        Cow::Borrowed(self.0)
    }

    fn to_number(&self) -> Cow<'_, serde_json::Number> {
        Cow::Owned(self.0.parse().unwrap_or_else(|_| 0.into()))
    }

    fn is_integer(&self) -> bool {
        self.0.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-')) || Number::parse(self.0).is_whole()
    }
}

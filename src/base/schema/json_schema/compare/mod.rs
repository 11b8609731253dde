//! Finds the values that a writer's JSON Schema allows and a reader's does not.
//!
//! The comparison tries to prove that each value of a *case* fits a subschema of the reader. A case holds all that is
//! known about a value: the subschemas that it fits, and those that it does not. A failed proof counts as a break, so a
//! rule may be incomplete but never wrong.
//!
//! ```text
//! goals: each question once ─→ combinations: allOf, anyOf, oneOf, not, if ─┬→ scalars: types, values, limits
//!   ↑                                                                      ├→ members: properties and items ─┐
//!   │                                                                      └→ emptiness: no value has this case
//!   └──────────────────────────── the case of one property or item, from slots ←─────────────────────────────┘
//! ```
//!
//! `likeness` first finds the subschemas that have not changed, so the work follows the change and not the size.
//!
//! A `pattern` must stay as it is. A new required property needs a default, which the reader is expected to fill in.
//! The policy LENIENT assumes that values have only declared properties.

mod allowance;
mod case;
mod combinations;
mod emptiness;
mod goals;
mod likeness;
mod members;
#[cfg(test)]
mod promise;
mod scalars;
mod slots;
mod subschema;
#[cfg(test)]
mod tests;

pub(crate) use goals::compare;

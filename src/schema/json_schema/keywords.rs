//! Compares the keywords of two nodes. Each of the reader's must be as wide as the writer's, or wider.

use super::nodes::*;
use crate::bounds::Steps;
use crate::breaks::{BREAKS_MAX, Direction};
use crate::flaw::{Flaw, brief};

#[derive(Clone, Copy)]
pub(super) struct Terms<'a> {
    pub writer: &'a JsonSchema,
    pub reader: &'a JsonSchema,
    pub direction: Direction,
    /// The reader may describe a property that the writer's open object does not.
    pub is_lenient: bool,
}

/// The nodes are the writer's and then the reader's.
pub(super) enum Requirement {
    Broken(String),
    /// The reader's node must take all that the writer's takes.
    Covers(NodeId, NodeId),
    /// The reader's node must take no more than the writer's.
    Within(NodeId, NodeId),
}

/// Requirements, each with the property or keyword that it concerns.
type Found = Vec<(String, Requirement)>;

impl Terms<'_> {
    pub(super) fn requirements(
        &self,
        writer: NodeId,
        types: Types,
        reader: NodeId,
        steps: &mut Steps,
    ) -> Result<Found, Flaw> {
        let (writer, reader) = (&self.writer.nodes[writer], &self.reader.nodes[reader]);
        steps.spend((writer.text_bytes + reader.text_bytes) / 8)?;
        let mut found: Found = self
            .plain(writer, types, reader)
            .into_iter()
            .map(|problem| (String::new(), Requirement::Broken(problem)))
            .collect();
        match (writer.not, reader.not) {
            (Some(ours), Some(theirs)) => found.push(("not".into(), Requirement::Within(ours, theirs))),
            (None, Some(_)) => found.push(self.gained("not")),
            (_, None) => {}
        }
        match (writer.condition, reader.condition) {
            (Some(ours), Some(theirs)) => {
                found.push(("if".into(), Requirement::Within(ours[0], theirs[0])));
                found.extend((0..3).map(|place| {
                    (["if", "then", "else"][place].into(), Requirement::Covers(ours[place], theirs[place]))
                }));
            }
            (None, Some(_)) => found.push(self.gained("if")),
            (_, None) => {}
        }
        let shared = types.and(reader.types);
        if let Some(theirs) = reader.object.as_deref().filter(|_| shared.overlaps(Types::OBJECT)) {
            self.object(writer.object.as_deref().unwrap_or(&ObjectRules::default()), theirs, &mut found, steps)?;
        }
        if let Some(theirs) = reader.array.as_deref().filter(|_| shared.overlaps(Types::ARRAY)) {
            self.array(writer.array.as_deref().unwrap_or(&ArrayRules::default()), theirs, &mut found);
        }
        steps.spend(found.len() * 4).map(|()| found)
    }

    fn plain(&self, writer: &Node, types: Types, reader: &Node) -> Vec<String> {
        let (direction, shared, mut found) = (self.direction, types.and(reader.types), Vec::new());
        let gained = |keyword: &str| format!("\"{keyword}\" was {}", direction.only_in_reader());
        if types != shared {
            found.push(direction.became(types, reader.types));
        }
        match (&writer.values, &reader.values) {
            (Some(ours), Some(theirs)) => found.extend(
                (ours.difference(theirs).take(BREAKS_MAX))
                    .map(|value| format!("the value {} was {}", brief(value), direction.only_in_writer())),
            ),
            (None, Some(_)) => found.push(gained("enum")),
            (_, None) => {}
        }
        for theirs in reader.limits.iter().filter(|limit| limit.applies_to.overlaps(shared)) {
            let mut alike = writer
                .limits
                .iter()
                .filter(|ours| (ours.applies_to, ours.is_upper) == (theirs.applies_to, theirs.is_upper));
            let is_within = |ours: &Limit| match ours.value == theirs.value {
                true => ours.is_exclusive || !theirs.is_exclusive,
                false => (ours.value < theirs.value) == theirs.is_upper,
            };
            let is_no_limit = theirs.applies_to != Types::NUMBER && !theirs.is_upper && !theirs.value.is_positive();
            if !is_no_limit && !alike.clone().any(is_within) {
                let shown = |limit: &Limit| format!("{} {}", limit.keyword, limit.value);
                found.push(
                    alike
                        .next()
                        .map_or_else(|| gained(theirs.keyword), |ours| direction.became(shown(ours), shown(theirs))),
                );
            }
        }
        match (writer.multiple_of, reader.multiple_of.filter(|_| shared.overlaps(Types::NUMBER))) {
            (Some(ours), Some(theirs)) if !ours.is_multiple_of(theirs) => {
                found.push(format!("multipleOf {}", direction.became(ours, theirs)))
            }
            (None, Some(_)) => found.push(gained("multipleOf")),
            _ => {}
        }
        match (&writer.pattern, reader.pattern.as_ref().filter(|_| shared.overlaps(Types::STRING))) {
            (Some(ours), Some(theirs)) if ours.text != theirs.text => {
                found.push(format!("the pattern {}", direction.became(&ours.text, &theirs.text)))
            }
            (None, Some(_)) => found.push(gained("pattern")),
            _ => {}
        }
        found
    }

    fn object(
        &self,
        ours: &ObjectRules,
        theirs: &ObjectRules,
        found: &mut Found,
        steps: &mut Steps,
    ) -> Result<(), Flaw> {
        let (added, removed) = (self.direction.only_in_reader(), self.direction.only_in_writer());
        let broken = |problem: String| Requirement::Broken(problem);
        let (our_others, their_others) = (others(self.writer, ours), others(self.reader, theirs));
        steps.spend(ours.properties.len() + theirs.required.len() + ours.patterns.len() * theirs.patterns.len())?;
        for (name, id) in &theirs.properties {
            let requirement = match ours.properties.get(name) {
                Some(own) => Requirement::Covers(*own, *id),
                None => match by_pattern(ours, name, steps)?.unwrap_or(our_others) {
                    ANYTHING if self.is_lenient || self.reader.resolve(*id) == ANYTHING => continue,
                    ANYTHING => broken(format!(
                        "the property was {added}, and the {} schema allows any value there; close the object with \
                         \"additionalProperties\": false, or set the policy LENIENT",
                        self.direction.pick("old", "new")
                    )),
                    own => Requirement::Covers(own, *id),
                },
            };
            found.push((name.clone(), requirement));
        }
        for (name, id) in ours.properties.iter().filter(|(name, _)| !theirs.properties.contains_key(*name)) {
            let requirement = match by_pattern(theirs, name, steps)?.unwrap_or(their_others) {
                NOTHING if *id != NOTHING => broken(format!(
                    "the property was {removed}, and the {} object is closed",
                    self.direction.pick("new", "old")
                )),
                other => Requirement::Covers(*id, other),
            };
            found.push((name.clone(), requirement));
        }
        for name in theirs.required.difference(&ours.required) {
            let has_default = |id: &NodeId| {
                self.reader.nodes[*id].has_default || self.reader.nodes[self.reader.resolve(*id)].has_default
            };
            if !theirs.properties.get(name).is_some_and(has_default) {
                found.push((
                    name.clone(),
                    broken(format!(
                        "a property without a default {}",
                        self.direction.pick("became required", "is no longer required")
                    )),
                ));
            }
        }
        let same_pattern = |rules: &ObjectRules, text: &str| {
            rules.patterns.iter().find(|(own, _)| own.text == text).map(|(_, id)| *id)
        };
        for (pattern, id) in &theirs.patterns {
            found.push((
                pattern.text.clone(),
                Requirement::Covers(same_pattern(ours, &pattern.text).unwrap_or(our_others), *id),
            ));
        }
        for (pattern, id) in ours.patterns.iter().filter(|(pattern, _)| same_pattern(theirs, &pattern.text).is_none()) {
            found.push((pattern.text.clone(), Requirement::Covers(*id, their_others)));
        }
        found.push(match (our_others, their_others) {
            (ours, NOTHING) if ours != NOTHING => {
                (String::new(), broken(format!("the object was {}", self.direction.pick("closed", "opened"))))
            }
            _ => ("additionalProperties".into(), Requirement::Covers(our_others, their_others)),
        });
        found.extend(
            theirs.names.map(|id| ("propertyNames".into(), Requirement::Covers(ours.names.unwrap_or(ANYTHING), id))),
        );
        for (name, needed) in &theirs.dependent_names {
            steps.spend(1 + needed.len())?;
            let is_known = |other: &&String| {
                ours.required.contains(*other) || ours.dependent_names.get(name).is_some_and(|all| all.contains(*other))
            };
            let gained = needed.iter().filter(|other| !is_known(other));
            found.extend(
                gained.map(|other| (name.clone(), broken(format!("the dependency on {} was {added}", brief(other))))),
            );
        }
        for (name, id) in &theirs.dependent_schemas {
            found.push((
                name.clone(),
                Requirement::Covers(ours.dependent_schemas.get(name).copied().unwrap_or(ANYTHING), *id),
            ));
        }
        Ok(())
    }

    fn array(&self, ours: &ArrayRules, theirs: &ArrayRules, found: &mut Found) {
        let item = |rules: &ArrayRules, place: usize| {
            rules.first_items.get(place).copied().or(rules.other_items).or(rules.unevaluated).unwrap_or(ANYTHING)
        };
        let count = ours.first_items.len().max(theirs.first_items.len());
        for place in 0..=count {
            let name = if place < count { format!("[{place}]") } else { "[]".to_string() };
            found.push((name, Requirement::Covers(item(ours, place), item(theirs, place))));
        }
        found.extend((theirs.is_unique && !ours.is_unique).then(|| self.gained("uniqueItems")));
        match (ours.contains, theirs.contains) {
            (Some((own, least, most)), Some((id, their_least, their_most)))
                if least >= their_least && most <= their_most =>
            {
                found.push(("contains".into(), Requirement::Covers(own, id)));
                // A wider schema may match too many items.
                found.extend((their_most < usize::MAX).then(|| ("contains".into(), Requirement::Within(own, id))));
            }
            (Some(_), Some(_)) => {
                found.push(("contains".into(), Requirement::Broken("the number of matches has changed".into())))
            }
            (None, Some(_)) => found.push(self.gained("contains")),
            (_, None) => {}
        }
    }

    fn gained(&self, keyword: &str) -> (String, Requirement) {
        (String::new(), Requirement::Broken(format!("\"{keyword}\" was {}", self.direction.only_in_reader())))
    }
}

/// Returns the schema of the properties that an object does not name.
fn others(schema: &JsonSchema, rules: &ObjectRules) -> NodeId {
    schema.resolve(rules.additional.or(rules.unevaluated).unwrap_or(ANYTHING))
}

fn by_pattern(rules: &ObjectRules, name: &str, steps: &mut Steps) -> Result<Option<NodeId>, Flaw> {
    for (pattern, id) in &rules.patterns {
        if pattern.matches(name, steps)? == Some(true) {
            return Ok(Some(*id));
        }
    }
    Ok(None)
}

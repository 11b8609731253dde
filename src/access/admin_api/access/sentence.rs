//! ACLs as sentences, such as "bob may not write topics starting with pay from 10.0.0.1".
//!
//! A word's place decides whether it is a name. So a topic may be called `from`, and quotes never change the meaning.

use super::names::{OPERATIONS, RESOURCE_TYPES};
use highwater_metadata::access::acl::{
    Acl, AclEntry, Operation, PatternType, Permission, ResourcePattern, ResourceType,
};
use highwater_metadata::access::principal::Principal;
use highwater_security::acl::resource::{CLUSTER_NAME, operations_of};
use highwater_security::acl::validation::validate;
use highwater_text::quoting::quote;

const EVERYONE: &str = "everyone";
const ANY: &str = "*";
/// The parts of an ACL that "act as" stands for.
const ROLE: (ResourceType, PatternType, Operation) = (ResourceType::Role, PatternType::Literal, Operation::All);

/// Returns the sentence from which [`parse`] makes exactly this ACL.
pub fn write(Acl { pattern, entry }: &Acl) -> String {
    let subject = match &entry.principal {
        all if *all == Principal::user(ANY) => EVERYONE.to_string(),
        user if principal(&user.name) == *user => quote(&user.name),
        other => quote(&other.to_string()),
    };
    let may = if entry.permission == Permission::Deny { "may not" } else { "may" };
    let verb = if entry.operation == Operation::All { "do anything with" } else { OPERATIONS.name(entry.operation) };
    let kind = RESOURCE_TYPES.name(pattern.resource_type);
    let object = match (pattern.pattern_type, pattern.name.as_str()) {
        (PatternType::Prefixed, prefix) => format!("{kind}s starting with {}", quote(prefix)),
        (_, ANY) => format!("all {kind}s"),
        (_, CLUSTER_NAME) if pattern.resource_type == ResourceType::Cluster => "the cluster".to_string(),
        (_, name) => format!("{kind} {}", quote(name)),
    };
    let from = if entry.host == ANY { String::new() } else { format!(" from {}", quote(&entry.host)) };
    if (pattern.resource_type, pattern.pattern_type, entry.operation) == ROLE {
        return format!("{subject} {may} act as {}{from}", quote(&pattern.name));
    }
    format!("{subject} {may} {verb} {object}{from}")
}

/// Reads `alice`, `User:alice`, `Group:billing` or `everyone`.
pub fn principal(word: &str) -> Principal {
    let name = if word.eq_ignore_ascii_case(EVERYONE) { ANY } else { word };
    Principal::parse(name).unwrap_or_else(|| Principal::user(name))
}

/// Returns the ACLs that a sentence stands for.
pub fn parse(words: &[String]) -> Result<Vec<Acl>, String> {
    let mut words = Words(words);
    let principal = principal(words.take("a user")?);
    words.require("may")?;
    let permission = if words.skip("not") { Permission::Deny } else { Permission::Allow };
    let rights = match words.shorthand()? {
        Some(_) if permission == Permission::Deny => {
            return Err("'produce' and 'consume' only allow; to deny, say 'may not write' or 'may not read'".into());
        }
        Some(rights) => rights,
        None if words.skip("act as") => {
            let (resource_type, pattern_type, operation) = ROLE;
            let name = words.take("viewer, operator or admin")?.into();
            vec![(vec![operation], ResourcePattern { resource_type, pattern_type, name })]
        }
        None => vec![(words.operations()?, words.pattern()?)],
    };
    let host = if words.skip("from") { words.take("an IP address")? } else { ANY };
    if !words.0.is_empty() {
        return Err(words.expected("'from ADDRESS' or the end"));
    }
    let entry = |operation| AclEntry { principal: principal.clone(), host: host.into(), operation, permission };
    let mut acls = Vec::new();
    for (operations, pattern) in rights {
        acls.extend(operations.into_iter().map(|operation| Acl { pattern: pattern.clone(), entry: entry(operation) }));
    }
    Ok(acls)
}

/// Refuses an ACL that is malformed, or can never match a request.
pub fn check_effect(acl @ Acl { pattern, entry }: &Acl) -> Result<(), String> {
    let kind = RESOURCE_TYPES.name(pattern.resource_type);
    let possible = operations_of(pattern.resource_type);
    if entry.operation != Operation::All && !possible.is_empty() && !possible.contains(&entry.operation) {
        let names: Vec<&str> = possible.iter().map(|operation| OPERATIONS.name(*operation)).collect();
        let given = OPERATIONS.name(entry.operation);
        return Err(format!("a {kind} has no operation '{given}'; it has {}", names.join(", ")));
    }
    let is_wildcard = pattern.pattern_type == PatternType::Literal && pattern.name == ANY;
    if pattern.resource_type == ResourceType::Topic && pattern.name.contains([',', '*']) && !is_wildcard {
        return Err(
            "no topic has * or a comma in its name; name one topic, or say 'topics starting with PREFIX'".into()
        );
    }
    let topic = ["-key", "-value"].iter().find_map(|ending| pattern.name.strip_suffix(ending));
    if let Some(topic) =
        topic.filter(|_| pattern.resource_type == ResourceType::Subject && pattern.pattern_type == PatternType::Literal)
    {
        return Err(format!("this subject follows the ACLs of its topic; say 'topic {}'", quote(topic)));
    }
    let known =
        [Principal::USER, Principal::GROUP].into_iter().find(|it| it.eq_ignore_ascii_case(&entry.principal.kind));
    if let Some(kind) = known.filter(|kind| *kind != entry.principal.kind) {
        return Err(format!("the type of a principal begins with a capital; write {kind}:{}", entry.principal.name));
    }
    if ![Principal::USER, Principal::GROUP].contains(&entry.principal.kind.as_str()) {
        return Err(format!("a principal has the type User or Group; did you mean User:{}?", entry.principal));
    }
    validate(acl).map_err(|error| error.to_string())
}

/// Operations, and the resources that they apply to.
type Rights = Vec<(Vec<Operation>, ResourcePattern)>;

/// The words of a sentence that are not read yet.
struct Words<'a>(&'a [String]);

impl<'a> Words<'a> {
    /// Reads "produce to …" and "consume …". They give the same ACLs as the shorthands of `kafka-acls`.
    fn shorthand(&mut self) -> Result<Option<Rights>, String> {
        use Operation::{Create, Describe, Read, Write};
        let mut rights = Vec::new();
        if self.skip("produce") {
            self.skip("to");
            rights.push((vec![Write, Describe, Create], self.pattern_of(ResourceType::Topic)?));
            if self.skip("with") {
                rights.push((vec![Write, Describe], self.pattern_of(ResourceType::TransactionalId)?));
            }
        } else if self.skip("consume") {
            self.skip("from");
            rights.push((vec![Read, Describe], self.pattern_of(ResourceType::Topic)?));
            if !self.skip("in") {
                return Err(self.expected("'in group NAME' (for a consumer without a group, say 'may read')"));
            }
            rights.push((vec![Read], self.pattern_of(ResourceType::Group)?));
        }
        Ok(Some(rights).filter(|rights| !rights.is_empty()))
    }

    fn operations(&mut self) -> Result<Vec<Operation>, String> {
        if self.skip("do anything with") {
            return Ok(vec![Operation::All]);
        }
        let mut operations = Vec::new();
        loop {
            let list = self.take("an operation, such as read")?;
            for word in list.strip_suffix(',').unwrap_or(list).split(',') {
                operations.push(OPERATIONS.parse(word)?);
            }
            if !(self.skip("and") || self.skip("or") || list.ends_with(',')) {
                let _ = self.skip("to") || self.skip("from");
                return Ok(operations);
            }
        }
    }

    fn pattern_of(&mut self, wanted: ResourceType) -> Result<ResourcePattern, String> {
        let error = self.expected(&format!("a {}", RESOURCE_TYPES.name(wanted)));
        Some(self.pattern()?).filter(|pattern| pattern.resource_type == wanted).ok_or(error)
    }

    fn pattern(&mut self) -> Result<ResourcePattern, String> {
        for &(resource_type, kind) in RESOURCE_TYPES.0 {
            let (pattern_type, name) = if resource_type == ResourceType::Cluster && self.skip("the cluster") {
                (PatternType::Literal, CLUSTER_NAME)
            } else if self.skip(&format!("all {kind}s")) {
                (PatternType::Literal, ANY)
            } else if self.skip(&format!("{kind}s starting with")) {
                (PatternType::Prefixed, self.take("a prefix")?)
            } else if self.skip(kind) {
                (PatternType::Literal, self.take(&format!("the name of the {kind}"))?)
            } else {
                continue;
            };
            return Ok(ResourcePattern { resource_type, pattern_type, name: name.into() });
        }
        Err(self.expected("a resource, such as 'topic NAME', 'groups starting with PREFIX' or 'the cluster'"))
    }

    /// Skips a phrase if it comes next, and tells whether it did.
    fn skip(&mut self, phrase: &str) -> bool {
        let mut rest = self.0.iter();
        let found = phrase.split(' ').all(|wanted| rest.next().is_some_and(|word| word.eq_ignore_ascii_case(wanted)));
        if found {
            self.0 = rest.as_slice();
        }
        found
    }

    fn require(&mut self, phrase: &str) -> Result<(), String> {
        if self.skip(phrase) { Ok(()) } else { Err(self.expected(&format!("'{phrase}'"))) }
    }

    fn take(&mut self, wanted: &str) -> Result<&'a str, String> {
        let (word, rest) = self.0.split_first().ok_or_else(|| self.expected(wanted))?;
        self.0 = rest;
        Ok(word)
    }

    fn expected(&self, wanted: &str) -> String {
        match self.0.first() {
            Some(word) => format!("expected {wanted}, but found '{word}'"),
            None => format!("expected {wanted}, but the sentence ends"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::acl_message;
    use highwater_text::quoting;
    use proptest::prelude::*;
    use proptest::sample::select;

    fn expand(sentence: &str) -> Result<String, String> {
        let acls = parse(&quoting::split(sentence)?)?;
        acls.iter().try_for_each(check_effect)?;
        Ok(acls.iter().map(write).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn lists_and_shorthands_stand_for_several_acls() {
        assert_eq!(
            expand("User:a may not read, alter or write to topic * from ::1").unwrap(),
            "a may not read all topics from ::1; a may not alter all topics from ::1; \
             a may not write all topics from ::1"
        );
        assert_eq!(
            expand("a may consume from topic t in groups starting with \"my g\"").unwrap(),
            "a may read topic t; a may describe topic t; a may read groups starting with 'my g'"
        );
        assert_eq!(
            expand("a may produce to topic t with transactional-id x").unwrap(),
            "a may write topic t; a may describe topic t; a may create topic t; a may write transactional-id x; \
             a may describe transactional-id x"
        );
    }

    #[test]
    fn groups_and_roles_have_sentences() {
        for sentence in
            ["Group:sre may act as operator", "a may not act as admin from ::1", "Group:/a may read topic t"]
        {
            assert_eq!(expand(sentence).unwrap(), sentence);
        }
    }

    #[test]
    fn a_wrong_sentence_is_refused_with_advice() {
        for (sentence, advice) in [
            ("", "expected a user"),
            ("a can read topic t", "expected 'may'"),
            ("a may reed topic t", "one of read, write"),
            ("a may read orders", "topic NAME"),
            ("a may read topic t u", "found 'u'"),
            ("a may read topic 't", "closing"),
            ("a may not read topic pay*", "starting with"),
            ("a may not read topic t from example.org", "one IP address"),
            ("a may write group g", "no operation 'write'"),
            ("a may consume topic t", "in group NAME"),
            ("a may not produce to topic t", "may not write"),
            ("a may produce to group g", "expected a topic"),
            ("Group:a may act as root", "viewer, operator or admin"),
            ("a may read role admin", "viewer, operator or admin"),
            ("group:a may not read topic t", "write Group:a"),
            ("urn:a may not read topic t", "User:urn:a"),
        ] {
            let error = expand(sentence).unwrap_err();
            assert!(error.contains(advice), "{sentence}: {error}");
        }
    }

    const NAME: &str = r#"everyone|from|not|\*|kafka-cluster|User:a|[a-c :'"$\\u0#\n\x1bé]{1,8}"#;

    proptest! {
        #[test]
        fn every_acl_survives_its_sentence_and_its_message(
            (user, name, host, kind) in (NAME, NAME, NAME, "User|Group"),
            (operation, _) in select(OPERATIONS.0),
            (resource_type, _) in select(RESOURCE_TYPES.0),
            pattern_type in select(vec![PatternType::Literal, PatternType::Prefixed]),
            permission in select(vec![Permission::Allow, Permission::Deny]),
        ) {
            let entry = AclEntry { principal: Principal { kind, name: user }, host, operation, permission };
            let acl = Acl { pattern: ResourcePattern { resource_type, pattern_type, name }, entry };
            let sentence = write(&acl);
            prop_assert!(!sentence.contains(char::is_control));
            prop_assert_eq!(parse(&quoting::split(&sentence).unwrap()), Ok(vec![acl.clone()]));
            prop_assert_eq!(acl_message::decode(&acl_message::encode(&acl)), Ok(acl));
        }
    }
}

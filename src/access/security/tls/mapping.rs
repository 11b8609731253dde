//! `ssl.principal.mapping.rules`: turns the subject of a certificate into a user's name (KIP-371).

use super::{java_pattern, subject};
use crate::identity::{Identity, Proof};
use highwater_config::tls::MAPPING_RULES;
use highwater_metadata::access::principal::Principal;
use highwater_platform::tls::error::TlsError;
use highwater_platform::tls::stream::Peer;
use regex::Regex;

/// A list of rules. The first rule whose pattern matches the whole subject decides.
#[derive(Debug)]
pub(crate) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    WholeSubject,
    Replace { pattern: Regex, replacement: String, change_case: fn(&str) -> String },
}

#[derive(Debug, thiserror::Error)]
pub enum MappingError {
    #[error("the subject of the client's certificate cannot be read")]
    Malformed,
    #[error("ssl.principal.mapping.rules gives no name for the subject {0:?}; add a rule that matches it")]
    NoName(String),
}

impl MappingRules {
    pub(crate) fn parse(text: &str) -> Result<MappingRules, TlsError> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while rules.is_empty() || !rest.is_empty() {
            let (rule, after) =
                first_rule(rest).map_err(|reason| TlsError::Setting { name: MAPPING_RULES.name(), reason })?;
            rules.push(rule);
            rest = after.trim_start();
        }
        Ok(MappingRules(rules))
    }

    /// Returns the identity of a peer. A peer without a certificate is anonymous.
    pub(crate) fn identity(&self, peer: &Peer) -> Result<Identity, MappingError> {
        let Some(certificate) = peer.certificates.first() else { return Ok(Identity::anonymous()) };
        let subject = subject::of(certificate).ok_or(MappingError::Malformed)?;
        let name = self.name(&subject).ok_or(MappingError::NoName(subject))?;
        Ok(Identity::new(Principal::user(name), Proof::Certificate))
    }

    fn name(&self, subject: &str) -> Option<String> {
        let name = self.0.iter().find_map(|rule| match rule {
            Rule::WholeSubject => Some(subject.to_string()),
            Rule::Replace { pattern, replacement, change_case } => {
                let mut name = String::new();
                pattern.captures(subject)?.expand(replacement, &mut name);
                Some(change_case(&name))
            }
        });
        // In ACLs these names stand for other clients.
        name.filter(|name| !["", "*", "ANONYMOUS"].contains(&name.as_str()))
    }
}

/// Returns the first rule, and the text after its comma.
fn first_rule(text: &str) -> Result<(Rule, &str), String> {
    let (word, rest) = text.split_once(',').unwrap_or((text, ""));
    if word.trim() == "DEFAULT" {
        return Ok((Rule::WholeSubject, rest));
    }
    let malformed = || format!("expected DEFAULT or RULE:pattern/replacement/ with an optional L or U, at '{text}'");
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or_else(malformed)?;
    let (replacement, rest) = split_at_slash(rest).ok_or_else(malformed)?;
    let (case, rest) = rest.split_once(',').unwrap_or((rest, ""));
    let change_case: fn(&str) -> String = match case.trim() {
        "" => str::to_string,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(malformed()),
    };
    // The pattern is compiled alone first, so that a stray bracket cannot reach out of the anchors.
    let translated = java_pattern::translate(pattern);
    let anchored = Regex::new(&translated).and_then(|_| Regex::new(&format!(r"\A(?:{translated})\z")));
    let pattern = anchored.map_err(|error| format!("cannot use the pattern '{pattern}': {error}"))?;
    Ok((Rule::Replace { replacement: translate(replacement, &pattern)?, pattern, change_case }, rest))
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|letter| {
        let is_end = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    })
}

/// Rewrites a replacement from Java's syntax into that of the regex crate, where `$1_a` would name the group "1_a".
fn translate(replacement: &str, pattern: &Regex) -> Result<String, String> {
    let no_group = || format!("the replacement '{replacement}' names a group that its pattern does not have");
    let exists = |number: &str| number.parse().is_ok_and(|number: usize| number < pattern.captures_len());
    let (mut letters, mut translated) = (replacement.chars().peekable(), String::new());
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if letters.next_if_eq(&'$').is_some() => translated.push_str("$$"),
            '\\' => translated.extend(letters.next()),
            '$' => {
                let mut group = String::new();
                if letters.next_if_eq(&'{').is_some() {
                    group.extend(letters.by_ref().take_while(|letter| *letter != '}'));
                } else {
                    while let Some(digit) = letters.next_if(|digit| exists(&format!("{group}{digit}"))) {
                        group.push(digit);
                    }
                }
                if !exists(&group) && !pattern.capture_names().any(|name| name == Some(&group)) {
                    return Err(no_group());
                }
                translated.push_str(&format!("${{{group}}}"));
            }
            other => translated.push(other),
        }
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_gives_the_name() {
        for (rules, expected) in [
            ("DEFAULT", Some("CN=Ann,OU=a/b")),
            ("RULE:^CN=(.*?),OU=x$/$1/ ,\n RULE:^CN=(.*?),OU=(.*)$/$1@$2/L, DEFAULT", Some("ann@a/b")),
            (r"RULE:CN=(\w+),OU=a\/b/$1_x\/\$$10/U", Some("ANN_X/$ANN0")),
            ("RULE:CN=(?<user>[^,]+).*/${user}/", Some("Ann")),
            ("RULE:CN=Ann|x/admin/", None),
            ("RULE:.*/anonymous/U", None),
            ("RULE:.*//,DEFAULT", None),
        ] {
            assert_eq!(MappingRules::parse(rules).unwrap().name("CN=Ann,OU=a/b").as_deref(), expected, "{rules}");
        }
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in
            ["", "default", "RULE:a/b", "RULE:a/b/X", "RULE:a)|(b/c/", "RULE:(a)/$2/", "RULE:a/${b}/", "DEFAULT,x"]
        {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}

//! Checks the names of new topics.

use crate::image::Image;
use crate::intent::IntentError;
use std::collections::HashMap;

/// Longest topic name, in bytes. A folder's name must hold it together with the partition number.
const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Checks a topic's name by Kafka's rules.
pub fn check_name(name: &str) -> Result<(), IntentError> {
    let wrong = |why: &str| Err(IntentError::InvalidTopicName(format!("topic name '{name}' {why}")));
    if name.is_empty() {
        return Err(IntentError::InvalidTopicName("a topic name must not be empty".to_string()));
    }
    if name == "." || name == ".." {
        return wrong("is not allowed");
    }
    if name.len() > TOPIC_NAME_BYTES_MAX {
        // The message does not repeat the name, because it came from outside and is long.
        return Err(IntentError::InvalidTopicName(format!(
            "the topic name is {} bytes long, {TOPIC_NAME_BYTES_MAX} are allowed",
            name.len()
        )));
    }
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return wrong("has a character other than ASCII letters, digits, '.', '_' and '-'");
    }
    Ok(())
}

/// Finds topics whose names differ only in dots and underscores. Kafka allows just one of them, because metrics write
/// both characters as an underscore.
pub struct SimilarNames<'a> {
    image: &'a Image,
    /// Names with a dot or an underscore, by their form in metrics. Gathered at the first look-up.
    names: Option<HashMap<String, String>>,
}

impl<'a> SimilarNames<'a> {
    pub fn new(image: &'a Image) -> SimilarNames<'a> {
        SimilarNames { image, names: None }
    }

    /// Refuses a name that has the same form in metrics as an existing one.
    pub fn check(&mut self, name: &str) -> Result<(), IntentError> {
        let Some(key) = unified(name) else { return Ok(()) };
        let gather = || self.image.topic_ids.keys().filter_map(|name| Some((unified(name)?, name.clone()))).collect();
        let names = self.names.get_or_insert_with(gather);
        match names.get(&key) {
            None => Ok(()),
            Some(other) => Err(IntentError::InvalidTopicName(format!(
                "topic name '{name}' differs from the existing topic '{other}' in '.' and '_' only, and metrics could \
                 not tell them apart; choose another name"
            ))),
        }
    }

    /// Notes a topic that will be created, so that later names are compared with it, too.
    pub fn add(&mut self, name: &str) {
        if let (Some(key), Some(names)) = (unified(name), &mut self.names) {
            names.insert(key, name.to_string());
        }
    }
}

/// Returns the name's form in metrics, or `None` if it has neither a dot nor an underscore.
fn unified(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_by_kafkas_rules() {
        for good in ["a", "orders", "a.b_c-D9", "...", &"x".repeat(249)] {
            assert_eq!(check_name(good), Ok(()), "{good}");
        }
        for bad in ["", ".", "..", "a b", "a/b", "ä", "a\0", "a:b", &"x".repeat(250)] {
            assert!(matches!(check_name(bad), Err(IntentError::InvalidTopicName(_))), "{bad:?}");
        }
    }
}

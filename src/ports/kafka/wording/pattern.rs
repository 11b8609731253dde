//! Takes the variable parts out of one message, and puts them into another.

/// Matches the beginning of `message`, and returns the text at each `{}` of the pattern. A last `{}` takes the rest.
pub(crate) fn parts<'a>(pattern: &str, message: &'a str) -> Option<Vec<&'a str>> {
    let mut literals = pattern.split("{}");
    let mut rest = message.strip_prefix(literals.next()?)?;
    let mut parts = Vec::new();
    for literal in literals {
        let (part, after) = if literal.is_empty() { (rest, "") } else { rest.split_once(literal)? };
        parts.push(part);
        rest = after;
    }
    Some(parts)
}

/// Replaces `{0}`, `{1}` and so on with the parts, and `{name}` with the name.
pub(crate) fn fill(template: &str, parts: &[&str], name: &str) -> String {
    let value = |key: &str| key.parse().ok().and_then(|index: usize| parts.get(index).copied()).unwrap_or(name);
    let pieces = template.split(['{', '}']).enumerate();
    pieces.map(|(place, piece)| if place % 2 == 0 { piece } else { value(piece) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn braces_in_a_users_text_stay_text() {
        let found = parts("topic '{}' has {}", "topic '{1}' has {name}").unwrap();
        assert_eq!(fill("{name}: {1}, {0}.", &found, "{0}"), "{0}: {name}, {1}.");
        assert_eq!(parts("topic '{}' has {}", "topic 'a' is"), None);
    }
}

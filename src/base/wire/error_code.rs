//! Kafka's error codes. A layer above decides which error is answered with which code.

/// `try_from_code` returns `None` for success. `Display` prints the variant's name; [`name`] gives Kafka's.
pub use kafka_protocol::ResponseError as ErrorCode;

/// Returns Kafka's name of a code, such as `NOT_COORDINATOR`; `None` for a code that is shown as a number.
pub fn name(code: i16) -> Option<String> {
    let variant = match (code, ErrorCode::try_from_code(code)) {
        (_, None) => return Some("NONE".to_string()),
        // Released versions show these codes as numbers, also in the labels of metrics.
        (97 | 119 | 125..=127 | 130..=132 | 134..=136, _) | (_, Some(ErrorCode::Unknown(_))) => return None,
        (_, Some(known)) => known.to_string(),
    };
    let mut name = String::new();
    for letter in variant.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    Some(name)
}

/// Returns Kafka's name of a code, or that of the general error.
pub fn name_or_unknown(code: i16) -> String {
    name(code).unwrap_or_else(|| "UNKNOWN_SERVER_ERROR".to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_kafkas_names() {
        let names = [-1, 0, 6, 133].map(|code| name(code).unwrap());
        assert_eq!(names, ["UNKNOWN_SERVER_ERROR", "NONE", "NOT_LEADER_OR_FOLLOWER", "SHARE_SESSION_LIMIT_REACHED"]);
        assert_eq!([-2, 126, 134].map(name), [None, None, None]);
    }
}

//! Kafka's sentence for a value that a config's definition refuses.

use super::pattern::parts;

pub(crate) fn sentence(message: &str) -> Option<String> {
    let [value, name, allowed] = parts("invalid value '{}' for {}: it must be {}", message)?[..] else { return None };
    Some(format!("Invalid value {value} for configuration {name}: {}", reason(value, allowed)))
}

fn reason(value: &str, allowed: &str) -> String {
    if let Some(&[kind, min, max]) = parts("a {}number from {} to {}", allowed.trim_end_matches(", or -1")).as_deref() {
        let (type_name, is_number) = match kind {
            "" => ("DOUBLE", value.parse::<f64>().is_ok()),
            _ if max.parse::<i32>().is_ok() => ("INT", value.parse::<i32>().is_ok()),
            _ => ("LONG", value.parse::<i64>().is_ok()),
        };
        return match value.parse::<f64>().ok() < min.parse().ok() {
            _ if !is_number => format!("Not a number of type {type_name}"),
            true => format!("Value must be at least {}", min.trim_end_matches(".0")),
            false => format!("Value must be no more than {}", max.trim_end_matches(".0")),
        };
    }
    match allowed.strip_prefix("one of ").or(allowed.strip_prefix("a comma-separated list of ")) {
        Some(words) => format!("String must be one of: {words}"),
        None if allowed == "true or false" => "Expected value to be either true or false".into(),
        None => format!("Value must be {allowed}"),
    }
}

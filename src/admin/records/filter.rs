//! Conditions on the fields of records, such as `customer.age >= 18 and status = paid`.

use highwater_schema::json::Json;
use regex::Regex;
use std::cmp::Ordering;
use std::sync::LazyLock;

const FILTER_BYTES_MAX: usize = 1_024;
const KEY: &str = "$key";

/// A field, a sign, and a value with or without quotes, up to the next `and`.
static CONDITION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"^\s*([^\s=!<>~]+)\s*(<=|>=|!=|==|[=<>~])\s*(?:"([^"]*)"|'([^']*)'|(\S+))\s*(?:$|(?i:and)\s)"#)
        .expect("the pattern is valid")
});

#[derive(Default)]
pub(crate) struct Filter(Vec<Condition>);

struct Condition {
    path: Vec<String>,
    sign: String,
    value: String,
}

impl Filter {
    pub(crate) fn parse(text: &str) -> Result<Filter, String> {
        if text.len() > FILTER_BYTES_MAX {
            return Err(format!("a filter may have {FILTER_BYTES_MAX} bytes"));
        }
        let (mut rest, mut conditions) = (text.trim(), Vec::new());
        while !rest.is_empty() {
            let found = CONDITION.captures(rest).ok_or_else(|| {
                format!("'{rest}' is no condition; write for example: customer.age >= 18 and status = \"in transit\"")
            })?;
            let value = (3..=5).find_map(|group| found.get(group)).map_or("", |value| value.as_str()).to_string();
            conditions.push(Condition {
                path: found[1].split('.').map(str::to_string).collect(),
                sign: found[2].to_string(),
                value,
            });
            rest = &rest[found[0].len()..];
        }
        Ok(Filter(conditions))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The arguments return the key and the value as JSON. Each is called only if a condition needs it.
    pub(crate) fn passes(&self, key: impl FnOnce() -> Option<Json>, value: impl FnOnce() -> Option<Json>) -> bool {
        let (key, value) = (std::cell::LazyCell::new(key), std::cell::LazyCell::new(value));
        self.0.iter().all(|condition| match &condition.path[..] {
            [first, path @ ..] if first == KEY => key.as_ref().is_some_and(|key| condition.holds(key, path)),
            path => value.as_ref().is_some_and(|value| condition.holds(value, path)),
        })
    }
}

impl Condition {
    fn holds(&self, json: &Json, path: &[String]) -> bool {
        match (json, path) {
            (Json::List(items), _) => items.iter().any(|item| self.holds(item, path)),
            (Json::Object(fields), [name, rest @ ..]) if fields.contains_key(name) => self.holds(&fields[name], rest),
            // Avro's JSON puts the name of a union's branch around its value.
            (Json::Object(fields), _)
                if fields.len() == 1 && (path.is_empty() || fields.keys().all(|name| is_type_name(name))) =>
            {
                self.holds(&fields[0], path)
            }
            (Json::Object(_), _) | (_, [_, ..]) => false,
            (Json::Text(text), []) => self.compares(text),
            (plain, []) => {
                (!matches!(plain, Json::Null) || !self.sign.starts_with(['<', '>']))
                    && self.compares(&plain.to_string())
            }
        }
    }

    /// Compares as numbers if both sides are numbers. Protobuf's JSON has large ones as strings.
    fn compares(&self, text: &str) -> bool {
        let whole =
            text.parse::<i128>().ok().zip(self.value.parse::<i128>().ok()).map(|(own, wanted)| own.cmp(&wanted));
        let decimal = || text.parse::<f64>().ok()?.partial_cmp(&self.value.parse().ok()?);
        let order = whole.or_else(decimal).unwrap_or_else(|| text.cmp(&self.value));
        match self.sign.as_str() {
            "~" => text.to_lowercase().contains(&self.value.to_lowercase()),
            "!=" => order != Ordering::Equal,
            "<" => order == Ordering::Less,
            "<=" => order != Ordering::Greater,
            ">" => order == Ordering::Greater,
            ">=" => order != Ordering::Less,
            _ => order == Ordering::Equal,
        }
    }
}

fn is_type_name(name: &str) -> bool {
    name == "array"
        || name == "map"
        || name.rsplit('.').next().is_some_and(|short| short.starts_with(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_compare_numbers_as_numbers_and_look_into_arrays_and_unions() {
        let value = r#"{"id":"9007199254740993","age":9,"note":null,"state":"in transit",
            "items":[{"price":2.5},{"price":12}],"paid":{"shop.Card":{"bank":"Ärzte"}}}"#;
        let passes = |filter: &str| {
            Filter::parse(filter).unwrap().passes(|| Some(Json::Text("k1".into())), || Json::parse(value).ok())
        };
        for filter in [
            "age<18",
            "items.price > 10 AND state = 'in transit'",
            "id = 9007199254740993",
            "paid.bank ~ ärz",
            "note=null",
            "$key = k1",
            "",
        ] {
            assert!(passes(filter), "{filter}");
        }
        for filter in [
            "age >= 18",
            "id = 9007199254740992",
            "items.price > 12",
            "missing != 1",
            "note > 1",
            "age = 9 and $key != k1",
        ] {
            assert!(!passes(filter), "{filter}");
        }
        assert!(Filter::parse("age 18").is_err() && Filter::parse("a = 1 or b = 2").is_err());
    }
}

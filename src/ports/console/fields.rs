//! Reads the fields of a query string or a form.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::str::FromStr;
use time::PrimitiveDateTime;
use time::format_description::well_known::Iso8601;

/// An empty field counts as absent, because browsers send all fields of a form. Errors are texts for the visitor.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(transparent)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn text(&self, name: &str) -> String {
        self.get(name).unwrap_or_default().to_string()
    }

    pub(crate) fn optional(&self, name: &str) -> Option<String> {
        self.get(name).map(str::to_string)
    }

    pub(crate) fn required(&self, name: &str) -> Result<String, String> {
        self.optional(name).ok_or_else(|| missing(name))
    }

    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        let parse = |text: &str| text.trim().parse().map_err(|_| format!("'{text}' is not a valid number for {name}"));
        self.get(name).map(parse).transpose()
    }

    pub(crate) fn required_number<T: FromStr>(&self, name: &str) -> Result<T, String> {
        self.number(name)?.ok_or_else(|| missing(name))
    }

    /// Reads a time in UTC, in the form that a browser's date field sends.
    pub(crate) fn time_ms(&self, name: &str) -> Result<Option<i64>, String> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let time = PrimitiveDateTime::parse(text.trim(), &Iso8601::DEFAULT)
            .map_err(|_| format!("'{text}' is not a time; give for example 2026-11-21T19:00:00"))?;
        Ok(Some(time.assume_utc().unix_timestamp() * 1_000 + i64::from(time.millisecond())))
    }

    /// Reads lines of the form `name=value`.
    pub(crate) fn pairs(&self, name: &str) -> Result<Vec<(String, String)>, String> {
        let lines = self.get(name).unwrap_or_default().lines().filter(|line| !line.trim().is_empty());
        let pair = |line: &str| match line.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_string(), value.trim().to_string())),
            None => Err(format!("'{line}' has no '='; write one name=value on each line of {name}")),
        };
        lines.map(pair).collect()
    }
}

fn missing(name: &str) -> String {
    format!("the field '{name}' is empty")
}

#[cfg(test)]
impl Fields {
    pub(crate) fn of(pairs: &[(&str, &str)]) -> Fields {
        Fields(pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_with_and_without_seconds() {
        let fields = Fields::of(&[("a", "1970-01-01T00:01"), ("b", "1970-01-01T00:01:02.5"), ("c", "noon"), ("d", "")]);
        assert_eq!(fields.time_ms("a"), Ok(Some(60_000)));
        assert_eq!(fields.time_ms("b"), Ok(Some(62_500)));
        assert!(fields.time_ms("c").unwrap_err().contains("2026-11-21T19:00:00"));
        assert_eq!(fields.time_ms("d"), Ok(None));
    }

    #[test]
    fn pairs_come_with_the_line_ends_of_browsers() {
        let fields = Fields::of(&[("good", "a = 1\r\n\r\nb=x=y\r\n"), ("bad", "a")]);
        assert_eq!(fields.pairs("good"), Ok(vec![("a".into(), "1".into()), ("b".into(), "x=y".into())]));
        assert!(fields.pairs("bad").is_err());
    }
}

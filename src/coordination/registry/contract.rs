//! The metadata and the rules that a schema may carry. The registry stores and merges them, and clients run the rules.

use super::error::{ErrorKind, Outcome};
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The property that holds the number of the schema's version, if a client has asked for that.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_default")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "texts")]
    pub properties: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty", deserialize_with = "or_default")]
    pub sensitive: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    migration_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    domain_rules: Vec<Rule>,
    /// These change the bytes of a record, for example by encrypting them.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub(crate) encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Rule {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    doc: String,
    #[serde(deserialize_with = "or_default")]
    kind: RuleKind,
    #[serde(deserialize_with = "or_default")]
    mode: RuleMode,
    #[serde(rename = "type", deserialize_with = "or_default")]
    executor: String,
    #[serde(skip_serializing_if = "BTreeSet::is_empty", deserialize_with = "or_default")]
    tags: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "texts")]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    expr: String,
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    on_success: String,
    #[serde(skip_serializing_if = "String::is_empty", deserialize_with = "or_default")]
    on_failure: String,
    #[serde(deserialize_with = "or_default")]
    disabled: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleKind {
    #[default]
    Transform,
    Condition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleMode {
    Upgrade,
    Downgrade,
    UpDown,
    Write,
    Read,
    #[default]
    WriteRead,
}

/// Takes null for the default, because some clients send every field.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// Takes numbers and booleans for their texts.
fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values: BTreeMap<String, serde_json::Value> = or_default(from)?;
    let text = |value: serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_string);
    Ok(values.into_iter().map(|(name, value)| (name, text(value))).collect())
}

/// Parts that can be laid over each other: a config's defaults, a request's own, and a config's overrides.
pub(crate) trait Layered: Clone {
    fn overlay(&mut self, upper: &Self);

    fn merged(layers: [Option<&Self>; 3]) -> Option<Self> {
        let mut layers = layers.into_iter().flatten();
        let mut merged = layers.next()?.clone();
        layers.for_each(|upper| merged.overlay(upper));
        Some(merged)
    }
}

impl Layered for Metadata {
    fn overlay(&mut self, upper: &Metadata) {
        self.tags.extend(upper.tags.clone());
        self.properties.extend(upper.properties.clone());
        self.sensitive.extend(upper.sensitive.clone());
    }
}

impl RuleSet {
    /// Tells whether a serializer would write other data than it was given.
    pub fn changes_records(&self) -> bool {
        let on_write = |rule: &Rule| matches!(rule.mode, RuleMode::Write | RuleMode::WriteRead);
        let mut rules = self.domain_rules.iter().chain(&self.encoding_rules);
        rules.any(|rule| !rule.disabled && rule.kind == RuleKind::Transform && on_write(rule))
    }
}

impl Layered for RuleSet {
    /// An upper rule replaces a lower one of the same name.
    fn overlay(&mut self, upper: &RuleSet) {
        let lists = [&mut self.migration_rules, &mut self.domain_rules, &mut self.encoding_rules];
        for (lower, upper) in lists.into_iter().zip(upper.lists()) {
            let names = BTreeSet::from_iter(upper.iter().map(|rule| &rule.name));
            lower.retain(|rule| !names.contains(&rule.name));
            lower.extend(upper.iter().cloned());
        }
        self.enable_at = upper.enable_at.clone().or(self.enable_at.take());
    }
}

impl Metadata {
    /// Appends the bytes that count for the GUID.
    pub(crate) fn put_hashed(&self, out: &mut Vec<u8>) {
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        out.extend(tags.chain(properties).chain(&self.sensitive).flat_map(|text| text.bytes()));
    }
}

impl RuleSet {
    pub(crate) fn put_hashed(&self, out: &mut Vec<u8>) {
        for rule in self.lists().into_iter().flatten() {
            let [kind, mode] = [format!("{:?}", rule.kind), format!("{:?}", rule.mode)].map(|word| word.to_uppercase());
            let first = [&rule.name, &rule.doc, &kind, &mode, &rule.executor].into_iter().chain(&rule.tags);
            let params = rule.params.iter().flat_map(|(name, value)| [name, value]);
            let texts = first.chain(params).chain([&rule.expr, &rule.on_success, &rule.on_failure]);
            out.extend(texts.flat_map(|text| text.bytes()).chain(rule.disabled.then_some(1)));
        }
        out.extend(self.enable_at.iter().flat_map(|text| text.bytes()));
    }

    pub(crate) fn check(&self) -> Outcome<()> {
        for (rules, are_migrations) in self.lists().into_iter().zip([true, false, false]) {
            let mut names = BTreeSet::new();
            for rule in rules {
                let problem = match rule.mode {
                    _ if rule.name.is_empty() || rule.executor.is_empty() => "needs a name and a type",
                    _ if !names.insert(&rule.name) => "has the name of another one",
                    RuleMode::Upgrade | RuleMode::Downgrade | RuleMode::UpDown if !are_migrations => {
                        "needs the mode WRITE, READ or WRITEREAD"
                    }
                    RuleMode::Write | RuleMode::Read | RuleMode::WriteRead if are_migrations => {
                        "needs the mode UPGRADE, DOWNGRADE or UPDOWN"
                    }
                    _ => continue,
                };
                return Err(ErrorKind::InvalidRules.because(format!("The rule '{:.100}' {problem}.", rule.name)));
            }
        }
        Ok(())
    }

    fn lists(&self) -> [&Vec<Rule>; 3] {
        [&self.migration_rules, &self.domain_rules, &self.encoding_rules]
    }
}

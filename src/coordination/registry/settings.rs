//! Configs and modes. A subject inherits each from its context, and that from the scope of all contexts.

use super::content::{from_json, json};
use super::contract::{Metadata, RuleSet};
use super::error::{ErrorKind, Outcome, RegistryError};
use super::names::{self, ALL_CONTEXTS, context_of, is_context, qualified};
use super::view::{Shown, View};
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::schemas::state::id_after_loss;
use highwater_platform::clock;
use highwater_proto::metadata::schema_edit::Kind;
use highwater_proto::metadata::{SchemaEdit, SchemasChange, SetSchemaSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const CONFIG_BYTES_MAX: usize = 64 << 10;
pub const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
const LEVEL_DEFAULT: &str = "BACKWARD";
pub const POLICIES: [&str; 2] = ["STRICT", "LENIENT"];
const RESTORING: &str = "The cluster is being restored. Try again once that is complete.";

/// Declares the config. Each field is absent in JSON unless it is set.
macro_rules! config {
    ($($(#[$attribute:meta])* $field:ident: $type:ty,)+) => {
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub struct Config {
            $($(#[$attribute])* #[serde(skip_serializing_if = "Option::is_none")] pub $field: Option<$type>,)+
        }

        impl Config {
            /// Takes the fields that are not set here from a wider scope.
            fn or(self, wider: Config) -> Config {
                Config { $($field: self.$field.or(wider.$field),)+ }
            }
        }
    };
}

config! {
    /// The subject that this one stands for.
    alias: String,
    normalize: bool,
    /// Stored for tools, without an effect. So is the next one.
    validate_fields: bool,
    validate_rules: bool,
    /// False turns off the checks of Avro's names and defaults.
    validate_new_schemas: bool,
    compatibility_level: String,
    compatibility_policy: String,
    /// A property of the metadata. Only versions with the same value there are compared.
    compatibility_group: String,
    default_metadata: Metadata,
    override_metadata: Metadata,
    default_rule_set: RuleSet,
    override_rule_set: RuleSet,
}

impl Config {
    pub fn level(&self) -> &str {
        self.compatibility_level.as_deref().unwrap_or(LEVEL_DEFAULT)
    }

    /// Returns the JSON of a change to this config, in which `compatibilityLevel` is called `compatibility`.
    pub fn as_request(&self) -> Value {
        let mut fields = serde_json::json!(Config { compatibility_level: None, ..self.clone() });
        self.compatibility_level.iter().for_each(|level| fields["compatibility"] = level.as_str().into());
        fields
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    ReadWrite,
    ReadOnly,
    /// Read-only, whatever the modes of narrower scopes are.
    ReadOnlyOverride,
    /// Takes schemas with their ids and versions, and no others.
    Import,
}

impl Mode {
    pub const ALL: [Mode; 4] = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];

    pub fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    pub fn parse(name: &str) -> Outcome<Mode> {
        let found = Mode::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name.trim()));
        found.ok_or_else(|| {
            ErrorKind::InvalidMode.because("Invalid mode. Give READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.")
        })
    }
}

/// Returns a scope and the wider ones.
fn outwards(scope: &str) -> [&str; 3] {
    [scope, context_of(scope), ALL_CONTEXTS]
}

impl View {
    pub fn own_config(&self, scope: &str) -> Option<Config> {
        from_json(&self.schemas.settings.get(scope)?.config).ok().flatten()
    }

    /// Returns the config in force.
    pub fn config(&self, scope: &str) -> Config {
        let [own, context, all] = outwards(scope).map(|scope| self.own_config(scope).unwrap_or_default());
        let default = Config { compatibility_level: Some(LEVEL_DEFAULT.into()), ..Config::default() };
        own.or(Config { alias: None, ..context.or(all).or(default) })
    }

    /// Returns the subject that this one stands for, or else itself.
    pub fn resolve_alias(&self, subject: &str) -> String {
        let alias = self
            .own_config(subject)
            .and_then(|config| config.alias)
            .filter(|alias| !alias.is_empty() && !is_context(subject));
        alias.map_or_else(|| subject.to_string(), |alias| qualified(context_of(subject), &alias))
    }

    pub(crate) fn own_mode(&self, scope: &str) -> Option<Mode> {
        Mode::parse(&self.schemas.settings.get(scope)?.mode).ok()
    }

    /// Returns the mode in force.
    pub fn mode(&self, scope: &str) -> Mode {
        let modes = outwards(scope).map(|scope| self.own_mode(scope));
        match modes.into_iter().flatten().next() {
            _ if self.image.mirrors.link_of_schemas().is_some() => Mode::ReadOnly,
            _ if modes.contains(&Some(Mode::ReadOnlyOverride)) => Mode::ReadOnlyOverride,
            nearest => nearest.unwrap_or(Mode::ReadWrite),
        }
    }

    /// Fails while the cluster cannot store schemas.
    pub fn check_open(&self) -> Outcome<()> {
        let bucket = &self.image.tiers.bucket;
        if matches!(bucket.ownership, Ownership::Foreign { .. }) && self.schemas.is_empty() {
            return Err(ErrorKind::Unavailable.because(
                "The cluster's bucket holds another cluster, whose ids clients may know. Run `highwater cluster \
                 restore` first, or correct highwater.tier.url.",
            ));
        }
        match bucket.is_restoring() {
            true => Err(ErrorKind::Unavailable.because(RESTORING)),
            false => Ok(()),
        }
    }

    /// A schema that is missing during a restore may still come, so "not found" must not be final then.
    pub(crate) fn unless_restoring(&self, error: RegistryError) -> RegistryError {
        let is_missing = matches!(error.kind, ErrorKind::NoSubject | ErrorKind::NoVersion | ErrorKind::NoSchema);
        if is_missing && self.image.tiers.bucket.is_restoring() {
            ErrorKind::Unavailable.because(RESTORING)
        } else {
            error
        }
    }

    /// Fails if the scope is read-only.
    pub(crate) fn check_writable(&self, scope: &str) -> Outcome<()> {
        self.check_not_followed()?;
        match self.mode(scope) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            _ if is_context(scope) => Err(ErrorKind::NotPermitted.because("The context is in read-only mode.")),
            _ => Err(ErrorKind::NotPermitted.because(format!("Subject {scope} is in read-only mode."))),
        }
    }

    pub(crate) fn check_not_followed(&self) -> Outcome<()> {
        let Some(link) = self.image.mirrors.link_of_schemas() else { return Ok(()) };
        Err(ErrorKind::NotPermitted.because(format!(
            "The registry is in read-only mode, because the link '{}' copies another one. Make the change there, or \
             promote all topics of the link.",
            link.name
        )))
    }
}

/// Sets the given fields of a config, removes those that are null, and leaves the others. `None` removes the config.
pub fn plan_config(view: &View, scope: &str, fields: Option<&Map<String, Value>>) -> Outcome<SchemasChange> {
    names::check_scope(scope)?;
    let config = fields.map(|fields| changed(view.own_config(scope).unwrap_or_default(), fields)).transpose()?;
    if is_context(scope) && config.as_ref().is_some_and(|config| config.alias.is_some()) {
        return Err(ErrorKind::InvalidConfig.because("Only a subject can have an alias."));
    }
    let config = json(&config.filter(|config| *config != Config::default()));
    check_size(&config)?;
    view.check_writable(scope)?;
    Ok(change(view, edit(scope, Some(config), None)))
}

/// `None` removes the scope's own mode.
pub fn plan_mode(view: &View, scope: &str, mode: Option<Mode>, is_forced: bool) -> Outcome<SchemasChange> {
    names::check_scope(scope)?;
    view.check_not_followed()?;
    let mut planned = change(view, edit(scope, None, Some(mode.map_or("", Mode::name).to_string())));
    if mode == Some(Mode::Import) && view.mode(scope) != Mode::Import && !is_forced {
        let prefix = if scope == ALL_CONTEXTS { ":*:" } else { scope };
        if view.subjects(prefix, Shown::Live).any(|subject| is_context(scope) || **subject == *scope) {
            return Err(ErrorKind::NotPermitted.because(
                "Cannot import since found existing subjects. Add force=true, or --force, to import beside them.",
            ));
        }
        planned.revision = Some(view.schemas.revision);
    }
    Ok(planned)
}

/// Lets new ids begin far above all present ones, and returns the first.
pub fn plan_skip(view: &View) -> Outcome<(SchemasChange, i32)> {
    let next = id_after_loss(view.schemas.id_above_all(), clock::wall_ms());
    Ok((change(view, Kind::NextIdMin(next).into()), next))
}

pub(crate) fn check_size(config: &str) -> Outcome<()> {
    match config.len() > CONFIG_BYTES_MAX {
        true => Err(ErrorKind::TooLarge.because(format!("A config may have {CONFIG_BYTES_MAX} bytes."))),
        false => Ok(()),
    }
}

pub(crate) fn edit(scope: &str, config: Option<String>, mode: Option<String>) -> SchemaEdit {
    Kind::Settings(SetSchemaSettings { scope: scope.to_string(), config, mode }).into()
}

fn change(view: &View, edit: SchemaEdit) -> SchemasChange {
    SchemasChange {
        settings_revision: Some(view.schemas.settings_revision),
        edits: vec![edit],
        ..SchemasChange::default()
    }
}

/// Applies the fields of a request to a config.
pub fn changed(config: Config, fields: &Map<String, Value>) -> Outcome<Config> {
    let invalid = |reason: String| ErrorKind::InvalidConfig.because(reason);
    let mut merged = serde_json::to_value(config).map_err(|error| invalid(error.to_string()))?;
    for (name, value) in fields.iter().filter(|(name, value)| *name != "compatibilityLevel" || !value.is_null()) {
        merged[if name == "compatibility" { "compatibilityLevel" } else { name }] = value.clone();
    }
    let mut config = Config::deserialize(merged).map_err(|error| invalid(format!("Invalid config: {error}")))?;
    for (noun, value, allowed) in [
        ("level", &mut config.compatibility_level, &LEVELS[..]),
        ("policy", &mut config.compatibility_policy, &POLICIES),
    ] {
        *value = value.take().map(|given| given.trim().to_uppercase()).filter(|given| !given.is_empty());
        if value.as_deref().is_some_and(|given| !allowed.contains(&given)) {
            return Err(invalid(format!("Invalid compatibility {noun}. Give one of {}.", allowed.join(", "))));
        }
    }
    config.alias.take_if(|alias| alias.is_empty());
    config.compatibility_group.take_if(|group| group.is_empty());
    [&config.default_rule_set, &config.override_rule_set].into_iter().flatten().try_for_each(RuleSet::check)?;
    Ok(config)
}

//! `highwater schema config` and `skip-ids`: the settings of a subject or a context, and the next id.

use crate::cells;
use crate::cluster_access::{SchemasClient, call_error};
use crate::options::{by_name, name_and_value};
use crate::output::{self, Format, Table};
use anyhow::{Context, ensure};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_proto::admin::{
    AlterSchemaSettingsRequest, DescribeSchemaSettingsRequest, SchemaScope, SchemaSettingsInForce, SkipSchemaIdsRequest,
};
use highwater_registry::names::context_named;
use highwater_registry::settings::Config as RegistryConfig;
use serde_json::{Map, Value, json};

/// The names of the REST API. The values of the others are JSON.
const TEXT_SETTINGS: [&str; 5] = ["compatibility", "mode", "alias", "compatibilityGroup", "compatibilityPolicy"];
const JSON_SETTINGS: [&str; 6] =
    ["normalize", "validateNewSchemas", "defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"];

#[derive(Debug, Args)]
#[command(after_help = "\
Settings:
  compatibility        BACKWARD, FORWARD or FULL, each also with _TRANSITIVE; or NONE
  mode                 READWRITE, READONLY, READONLY_OVERRIDE or IMPORT
  normalize            true sorts the parts of new schemas whose order has no meaning
  alias                another subject, for which this one stands
  compatibilityPolicy  LENIENT lets an open JSON object gain properties; the default is STRICT
  compatibilityGroup   a property of the metadata; only versions with the same value there are compared
  validateNewSchemas   false accepts Avro's bad names and defaults, and skips unreadable versions
  defaultMetadata, overrideMetadata, defaultRuleSet, overrideRuleSet    JSON, as in the REST API")]
pub(super) struct Config {
    #[command(subcommand)]
    command: Command,
    /// The subject whose settings are meant [default: those of the default context]
    #[arg(long, short = 's', global = true, value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// The context whose settings are meant
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "subject", value_parser = context)]
    context: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the settings in force, and tell which are inherited
    List,
    /// Set settings; `highwater schema config --help` lists them
    Set {
        /// The settings, such as compatibility=FULL
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = name_and_value)]
        settings: Vec<(String, String)>,
        /// Allow mode=IMPORT although there are schemas
        #[arg(long)]
        force: bool,
    },
    /// Remove settings, so that the inherited ones apply
    Unset {
        /// The names of the settings
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

pub(super) async fn run(config: Config, mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let scope = config.subject.or(config.context).unwrap_or_default();
    let response = match config.command {
        Command::List => client.describe_settings(DescribeSchemaSettingsRequest { scope }).await,
        Command::Set { settings, force } => {
            let settings = by_name(settings)?.into_iter().map(|(name, value)| (name, Some(value)));
            let request = AlterSchemaSettingsRequest { force, ..change(scope, settings)? };
            ensure!(!force || request.mode.is_some(), "--force applies only to mode=IMPORT; leave it out");
            client.alter_settings(request).await
        }
        Command::Unset { names } => {
            client.alter_settings(change(scope, names.into_iter().map(|name| (name, None)))?).await
        }
    };
    print(response.map_err(call_error)?.into_inner(), format)
}

pub(super) async fn skip_ids(mut client: SchemasClient, format: Format) -> anyhow::Result<()> {
    let next_id = client.skip_ids(SkipSchemaIdsRequest {}).await.map_err(call_error)?.into_inner().next_id;
    match format {
        Format::Json => output::json(&json!({ "next_id": next_id })),
        Format::Table => output::line(format!("new schemas get ids from {next_id} on")),
    }
}

/// Returns the stored form of a context's name.
pub(super) fn context(name: &str) -> Result<String, String> {
    let name = name.trim_matches(':');
    if name.is_empty() || name.contains(':') {
        Err("a context's name is not empty, and has no colon".into())
    } else {
        Ok(context_named(name))
    }
}

/// A setting without a value is removed.
fn change(
    scope: String,
    settings: impl Iterator<Item = (String, Option<String>)>,
) -> anyhow::Result<AlterSchemaSettingsRequest> {
    let (mut request, mut fields) = (AlterSchemaSettingsRequest { scope, ..Default::default() }, Map::new());
    for (given, value) in settings {
        let name = TEXT_SETTINGS.iter().chain(&JSON_SETTINGS).find(|name| name.eq_ignore_ascii_case(&given));
        let name = *name
            .with_context(|| format!("there is no setting '{given}'; `highwater schema config --help` lists them"))?;
        ensure!(value.as_deref() != Some(""), "{name} has no value; `highwater schema config unset` removes a setting");
        match value {
            _ if name == "mode" => request.mode = Some(value.unwrap_or_default()),
            Some(json) if JSON_SETTINGS.contains(&name) => {
                let value = serde_json::from_str(&json).or_else(|_| serde_json::from_str(&json.to_lowercase()));
                fields.insert(name.into(), value.with_context(|| format!("the value of {name} must be JSON"))?);
            }
            text => drop(fields.insert(name.into(), text.into())),
        }
    }
    if !fields.is_empty() {
        request.config = Value::Object(fields).to_string();
    }
    Ok(request)
}

fn print(settings: SchemaSettingsInForce, format: Format) -> anyhow::Result<()> {
    let fields = |scope: &SchemaScope, defaults: bool| {
        let config: RegistryConfig = serde_json::from_str(&scope.config).unwrap_or_default();
        let mut fields = config.as_request().as_object().cloned().unwrap_or_default();
        fields.extend(defaults.then(|| ("compatibility".to_string(), config.level().into())));
        fields.extend((!scope.mode.is_empty()).then(|| ("mode".to_string(), scope.mode.as_str().into())));
        fields
    };
    let (in_force, own) = (settings.in_force.unwrap_or_default(), fields(&settings.own.unwrap_or_default(), false));
    if format == Format::Json {
        return output::json(&json!({ "scope": in_force.scope, "in_force": fields(&in_force, true), "own": own }));
    }
    let mut table = Table::new(&["setting", "value", "source"]);
    for (name, value) in fields(&in_force, true) {
        let source = if own.contains_key(&name) { "set here" } else { "inherited" };
        table.row(cells![name, value.as_str().map_or_else(|| value.to_string(), str::to_string), source]);
    }
    table.print()
}

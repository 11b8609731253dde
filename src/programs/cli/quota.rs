//! `highwater quota`: sets, lists and removes the quotas of clients.

use super::cluster_access::{ClusterAccess, QuotasClient, call_error};
use super::json;
use super::options::{by_name, name_and_value};
use super::output::{self, Format, Table};
use anyhow::{Context, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_proto::admin::{AlterQuotasRequest, ListQuotasRequest, Quota, QuotaEntity};
use highwater_text::quoting::quote;
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

const UNITS: [(&str, f64); 6] =
    [("kib", 1_024.0), ("mib", 1_048_576.0), ("gib", 1_073_741_824.0), ("kb", 1e3), ("mb", 1e6), ("gb", 1e9)];

#[derive(Debug, Args)]
#[command(after_help = "\
Quotas, each for every single broker:
  producer_byte_rate, consumer_byte_rate    bytes a second, such as 500000, 10MB or 8MiB
  request_percentage                        time for requests; 100 is one whole thread
  controller_mutation_rate                  partitions created or deleted a second
  connection_creation_rate                  new connections a second, for an IP address

Examples:
  highwater quota set --default-user producer_byte_rate=10MB
  highwater quota set --user alice --client-id reports consumer_byte_rate=1MB
  highwater quota list
  highwater quota remove --user alice --client-id reports")]
pub struct Quotas {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Set quotas of a user, a client id, both together, or an IP address
    Set {
        #[command(flatten)]
        entity: EntityOptions,
        /// The quotas, such as producer_byte_rate=10MB; `highwater quota --help` lists their names and units
        #[arg(required = true, value_name = "QUOTA=RATE", value_parser = name_and_rate)]
        quotas: Vec<(String, f64)>,
    },
    /// List all quotas
    List,
    /// Remove quotas of a user, a client id, both together, or an IP address
    Remove {
        #[command(flatten)]
        entity: EntityOptions,
        /// The quotas to remove [default: all]
        #[arg(value_name = "QUOTA")]
        quotas: Vec<String>,
    },
}

// An empty name is refused, because the API takes it for the default, and a script's variable may be unset.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct EntityOptions {
    /// A user, without "User:"; clients without a login are ANONYMOUS
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Each client id that has no quota of its own
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// An IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
    /// Each IP address that has no quota of its own
    #[arg(long, conflicts_with = "ip")]
    default_ip: bool,
}

pub async fn run(quotas: Quotas, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut client = access.quotas().await?;
    let (entity, set, remove) = match quotas.command {
        Command::List => return print(&list(&mut client).await?, format),
        Command::Set { entity, quotas } => (entity.message(), by_name(quotas)?, Vec::new()),
        Command::Remove { entity, quotas } => {
            let entity = entity.message();
            let present = list(&mut client).await?.into_iter().find(|quota| quota.entity.as_ref() == Some(&entity));
            let present =
                present.with_context(|| format!("{} has no quotas; see `highwater quota list`", words(&entity)))?;
            if let Some(name) = quotas.iter().find(|name| !present.values.contains_key(*name)) {
                bail!("{} has no quota '{name}'; see `highwater quota list`", words(&entity));
            }
            let remove = if quotas.is_empty() { present.values.into_keys().collect() } else { quotas };
            (entity, HashMap::new(), remove)
        }
    };
    let mut changed: Vec<String> = set.keys().chain(&remove).cloned().collect();
    changed.sort();
    let verb = if remove.is_empty() { "set" } else { "removed" };
    client.alter(AlterQuotasRequest { entity: Some(entity.clone()), set, remove }).await.map_err(call_error)?;
    match format {
        Format::Json => output::json(&json!({ "entity": json::of(&entity), verb: changed })),
        Format::Table => output::line(format!("{verb} {} of {}", changed.join(", "), words(&entity))),
    }
}

async fn list(client: &mut QuotasClient) -> anyhow::Result<Vec<Quota>> {
    Ok(client.list(ListQuotasRequest {}).await.map_err(call_error)?.into_inner().quotas)
}

fn print(quotas: &[Quota], format: Format) -> anyhow::Result<()> {
    let rows =
        quotas.iter().map(|quota| (quota.entity.clone().unwrap_or_default(), BTreeMap::from_iter(&quota.values)));
    if format == Format::Json {
        return output::json(&json!({ "quotas": json::list(quotas) }));
    }
    let mut table = Table::new(&["user", "client id", "ip", "quota", "rate"]);
    let cell = |name: &Option<String>| match name.as_deref() {
        None => "-".to_string(),
        Some("") => "(default)".to_string(),
        Some(name) => quote(name),
    };
    for (QuotaEntity { user, client_id, ip }, values) in rows {
        for (name, rate) in values {
            table.row(vec![cell(&user), cell(&client_id), cell(&ip), name.clone(), rate.to_string()]);
        }
    }
    table.print()
}

/// Names an entity for people, as in "user alice with the default client id".
pub fn words(entity: &QuotaEntity) -> String {
    let parts = [("user", &entity.user), ("client id", &entity.client_id), ("address", &entity.ip)];
    let words = parts.into_iter().filter_map(|(kind, name)| match name.as_deref()? {
        "" => Some(format!("the default {kind}")),
        name => Some(format!("{kind} {}", quote(name))),
    });
    words.collect::<Vec<_>>().join(" with ")
}

/// Parses `producer_byte_rate=10MB`.
pub fn name_and_rate(text: &str) -> Result<(String, f64), String> {
    let (name, rate) = name_and_value(text)?;
    let lowercase = rate.to_lowercase();
    let mut units = UNITS.iter().filter(|_| name.ends_with("_byte_rate"));
    let with_unit =
        units.find_map(|(unit, size)| Some((lowercase.strip_suffix(unit)?.trim().parse::<f64>().ok()? * size).round()));
    let rate = with_unit
        .or(lowercase.parse().ok())
        .ok_or_else(|| format!("'{rate}' is not a number; rates of bytes may end in KB, MB, GB, KiB, MiB or GiB"))?;
    Ok((name, rate))
}

impl EntityOptions {
    fn message(self) -> QuotaEntity {
        let or_default = |name: Option<String>, is_default: bool| name.or(is_default.then(String::new));
        QuotaEntity {
            user: or_default(self.user, self.default_user),
            client_id: or_default(self.client_id, self.default_client_id),
            ip: or_default(self.ip.map(|ip| ip.to_canonical().to_string()), self.default_ip),
        }
    }
}

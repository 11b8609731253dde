//! `highwater topic config`, `group config` and `broker config`: list, set, unset.

use super::cluster_access::{AdminChannel, ClusterAccess, call_error};
use super::options::{by_name, name_and_value};
use super::output::{self, Format, Table};
use super::{json, losses};
use clap::{Args, Subcommand};
use highwater_config::{broker, definition, group, topic};
use highwater_proto::admin::configs_client::ConfigsClient;
use highwater_proto::admin::{AlterConfigsRequest, ConfigEntry, ListConfigsRequest};
use serde_json::json;
use std::fmt;

#[derive(Debug, Subcommand)]
pub(crate) enum Command<T: Args> {
    /// List the configs that differ from the built-in defaults, with the source of each value
    List {
        #[command(flatten)]
        target: T,
        /// List only these configs, whatever their values
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        /// Also list the configs that have their built-in defaults
        #[arg(long, conflicts_with = "names")]
        all: bool,
    },
    /// Set configs by Kafka's names; if one is refused, none is set
    Set {
        #[command(flatten)]
        target: T,
        /// The configs to set, each as its name, an equals sign and its value
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = name_and_value)]
        configs: Vec<(String, String)>,
        /// Check the change, and do not make it
        #[arg(long)]
        validate_only: bool,
    },
    /// Remove configs, so that their inherited values apply again
    Unset {
        #[command(flatten)]
        target: T,
        /// The names of the configs
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct TopicName {
    /// The name of the topic
    pub topic: String,
}

#[derive(Debug, Args)]
pub(crate) struct GroupName {
    /// The name of the group, which need not exist yet
    pub group: String,
}

#[derive(Debug, Args)]
pub(crate) struct BrokerName {
    /// The id of a broker, or `default` for the defaults of all brokers
    #[arg(value_parser = broker_or_default)]
    broker: Target,
}

/// The owner of configs.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    Topic(String),
    Group(String),
    Broker(i32),
    AllBrokers,
}

pub(crate) async fn run<T: Args + Into<Target>>(
    command: Command<T>,
    yes: bool,
    access: &ClusterAccess,
    format: Format,
) -> anyhow::Result<()> {
    let mut client = ConfigsClient::new(access.admin().await?);
    let (target, set, unset, validate_only) = match command {
        Command::List { target, names, all } => return list(&mut client, &target.into(), &names, all, format).await,
        Command::Set { target, configs, validate_only } => (target.into(), configs, Vec::new(), validate_only),
        Command::Unset { target, names } => (target.into(), Vec::new(), names, false),
    };
    let target: Target = target;
    // The cluster ignores an unknown name that is to be unset, for the sake of programs that copy topics.
    target.check_names(&unset)?;
    let names: Vec<String> = set.iter().map(|(name, _)| name).chain(&unset).cloned().collect();
    if matches!(target, Target::Group(_)) {
        // A node that knows no configs of groups would take a broker config for a default of all brokers.
        target.check_names(&names)?;
    }
    let values = by_name(set)?;
    let ListConfigsRequest { topic, group, broker, .. } = target.request();
    let request = AlterConfigsRequest { topic, group, broker, set: values, unset, validate_only };
    losses::confirm_configs(access, &request, yes).await?;
    let response = client.alter(request).await.map_err(call_error)?.into_inner();
    response.remarks.iter().for_each(|remark| output::note(remark));
    // The change is made, even if its broker is down and cannot tell the values in force.
    let listed = if validate_only { None } else { client.list(target.request()).await.ok() };
    let mut configs = listed.map(|listed| listed.into_inner().configs).unwrap_or_default();
    configs.retain(|config| names.contains(&config.name));
    if format == Format::Json {
        return output::json(
            &json!({ "changed": names, "validate_only": validate_only, "configs": json::list(&configs) }),
        );
    }
    let verb = if validate_only { "could change" } else { "changed" };
    output::line(format!("{verb} {} of {target}", names.join(", ")))?;
    if configs.is_empty() { Ok(()) } else { table(&configs).print() }
}

async fn list(
    client: &mut ConfigsClient<AdminChannel>,
    target: &Target,
    names: &[String],
    all: bool,
    format: Format,
) -> anyhow::Result<()> {
    target.check_names(names)?;
    let mut configs = client.list(target.request()).await.map_err(call_error)?.into_inner().configs;
    let count = configs.len();
    configs.retain(
        |config| if names.is_empty() { all || config.source != "default" } else { names.contains(&config.name) },
    );
    if format == Format::Json {
        return output::json(&json!({ "configs": json::list(&configs) }));
    }
    table(&configs).print()?;
    if names.is_empty() && configs.len() < count {
        output::note(&format!("{} configs have their built-in defaults; --all lists them too", count - configs.len()));
    } else if matches!(target, Target::AllBrokers) {
        output::note("only defaults that are set in the cluster are listed; name a broker to see all its values");
    }
    Ok(())
}

fn table(configs: &[ConfigEntry]) -> Table {
    // The value is last, because a list may be long.
    let mut table = Table::new(&["config", "source", "read-only", "value"]);
    for config in configs {
        let value = config.value.as_deref().unwrap_or(if config.sensitive { "(hidden)" } else { "(none)" });
        let read_only = if config.read_only { "yes" } else { "no" };
        table.row([config.name.as_str(), config.source.as_str(), read_only, value].map(String::from).into());
    }
    table
}

fn broker_or_default(text: &str) -> Result<Target, String> {
    match text.eq_ignore_ascii_case("default") {
        true => Ok(Target::AllBrokers),
        false => text.parse().map(Target::Broker).map_err(|_| "give the id of a broker, or `default`".into()),
    }
}

impl Target {
    fn request(&self) -> ListConfigsRequest {
        match self {
            Target::Topic(name) => ListConfigsRequest { topic: Some(name.clone()), ..Default::default() },
            Target::Group(name) => ListConfigsRequest { group: Some(name.clone()), ..Default::default() },
            Target::Broker(id) => ListConfigsRequest { broker: Some(*id), ..Default::default() },
            Target::AllBrokers => ListConfigsRequest::default(),
        }
    }

    /// Refuses a mistyped name, and suggests the right one.
    fn check_names(&self, names: &[String]) -> anyhow::Result<()> {
        let known = match self {
            Target::Topic(_) => topic::definitions(),
            Target::Group(_) => group::definitions(),
            Target::Broker(_) | Target::AllBrokers => broker::definitions(),
        };
        Ok(names.iter().try_for_each(|name| definition::find(known, name).map(drop))?)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Topic(name) => write!(f, "topic {name}"),
            Target::Group(name) => write!(f, "group {name}"),
            Target::Broker(id) => write!(f, "broker {id}"),
            Target::AllBrokers => f.write_str("all brokers"),
        }
    }
}

impl From<TopicName> for Target {
    fn from(name: TopicName) -> Target {
        Target::Topic(name.topic)
    }
}

impl From<GroupName> for Target {
    fn from(name: GroupName) -> Target {
        Target::Group(name.group)
    }
}

impl From<BrokerName> for Target {
    fn from(name: BrokerName) -> Target {
        name.broker
    }
}

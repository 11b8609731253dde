//! `highwater client`: subscribes to the metrics that clients measure themselves, and shows them.

mod views;

use super::cluster_access::{ClientMetricsClient, ClusterAccess, call_error};
use super::json;
use super::output::{self, Format};
use anyhow::{Context, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_proto::admin::*;
use highwater_text::quoting::quote;
use highwater_text::times;
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater client subscribe all                  all clients push all their metrics, every 30 s
  highwater client subscribe orders --match 'client_id=orders-.*' --interval 5s
  highwater client list --sort latency
  highwater client describe orders-1
  highwater client unsubscribe orders")]
pub struct Clients {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List clients with their versions, and the latency and errors that they report
    List {
        /// List only clients whose client id, user, address, software or instance id contains this text
        #[arg(long, value_name = "TEXT")]
        filter: Option<String>,
        /// The order of the clients
        #[arg(long, default_value = "name", value_parser = ["name", "latency", "errors"])]
        sort: String,
        /// The most clients to list
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
    },
    /// Show all metrics of one client
    Describe {
        /// An instance id, or a client id that only one client has
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        client: String,
    },
    /// Ask clients to send their metrics; an existing subscription with the same name is replaced
    Subscribe {
        /// A name of your choice for the subscription
        name: String,
        /// Ask only for metrics whose names begin with this prefix, such as org.apache.kafka.producer; may be repeated
        #[arg(long, value_name = "PREFIX", value_delimiter = ',', default_value = "*")]
        metrics: Vec<String>,
        /// How often each client sends its metrics, such as 500ms or 1m
        #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = times::duration_ms)]
        interval: i64,
        /// Ask only clients for which the whole value of the selector matches this regular expression. If you repeat
        /// the option, all must match. The selectors are client_id, client_instance_id, client_software_name,
        /// client_software_version, client_source_address and client_source_port
        #[arg(long = "match", value_name = "SELECTOR=PATTERN")]
        matches: Vec<String>,
    },
    /// List the subscriptions
    Subscriptions,
    /// Delete a subscription
    Unsubscribe {
        /// The name of the subscription
        name: String,
    },
}

pub async fn run(clients: Clients, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut service = access.client_metrics().await?;
    match clients.command {
        Command::List { filter, sort, limit } => {
            let filter = filter.unwrap_or_default();
            let request = ListClientInstancesRequest { filter, sort, limit, ..Default::default() };
            views::print_list(&list(&mut service, request).await?, format)
        }
        Command::Describe { client } => views::print_instance(&find(&mut service, &client).await?, format),
        Command::Subscribe { name, metrics, interval, matches } => {
            let interval_ms = Some(u32::try_from(interval).context("the interval must be from 100ms to 1h")?);
            let subscription = MetricsSubscription { name, metrics, interval_ms, matches };
            service.set_subscription(subscription.clone()).await.map_err(call_error)?;
            match format {
                Format::Json => output::json(&json::of(&subscription)),
                Format::Table => output::line(format!(
                    "set subscription {}; new clients obey it at once, and running ones within 5 minutes",
                    quote(&subscription.name)
                )),
            }
        }
        Command::Subscriptions => {
            let listed = service.list_subscriptions(ListMetricsSubscriptionsRequest {}).await.map_err(call_error)?;
            views::print_subscriptions(&listed.into_inner().subscriptions, format)
        }
        Command::Unsubscribe { name } => {
            service
                .delete_subscription(DeleteMetricsSubscriptionRequest { name: name.clone() })
                .await
                .map_err(call_error)?;
            match format {
                Format::Json => output::json(&json!({ "deleted": name })),
                Format::Table => output::line(format!("deleted subscription {}", quote(&name))),
            }
        }
    }
}

async fn list(
    service: &mut ClientMetricsClient,
    request: ListClientInstancesRequest,
) -> anyhow::Result<ListClientInstancesResponse> {
    let listed = service.list_instances(request).await.map_err(call_error)?.into_inner();
    if !listed.silent_nodes.is_empty() {
        let nodes = output::list(&listed.silent_nodes);
        output::note(&format!("warning: node {nodes} did not respond, so clients may be missing"));
    }
    Ok(listed)
}

/// Finds a client with all its metrics.
async fn find(service: &mut ClientMetricsClient, client: &str) -> anyhow::Result<ClientInstance> {
    let request = ListClientInstancesRequest { filter: client.to_string(), limit: 1_000, ..Default::default() };
    let mut named = list(service, request).await?.instances;
    named.retain(|one| one.instance_id == client || one.client_id == client);
    let unknown = || format!("no broker knows the client {}; see `highwater client list`", quote(client));
    if named.len() > 1 {
        let (count, name) = (named.len(), quote(client));
        bail!("{count} clients have the id {name}; give an instance id from `highwater client list --filter {name}`");
    }
    let instance_id = named.pop().with_context(unknown)?.instance_id;
    let request = ListClientInstancesRequest { instance_id, ..Default::default() };
    list(service, request).await?.instances.pop().with_context(unknown)
}

//! Parses the command line and runs the command.

use crate::{completions, config, man, serve};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use highwater_cli::addresses::Port;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::options::GlobalOptions;
use highwater_cli::{
    acl, balance, broker, client_metrics, cluster, consume, doctor, group, log, login, mirror, output, produce,
    profile, quorum, quota, schema, security, tier, topic, txn, user,
};
use highwater_declared::{apply, export};
use highwater_tools::kafka_tools::program::Tool;
use std::io;
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  highwater dev --demo                       start three nodes on this machine, with a producer and a consumer
  highwater dev kill 2                       kill node 2; `highwater dev start 2` starts it again
  highwater dev --secure                     start three nodes with TLS, logins and ACLs
  highwater topic create orders --partitions 6
  echo 'a book' | highwater produce orders
  highwater consume orders --from-beginning
  highwater top                              see throughput, lag, clients and elections, live
  highwater cluster watch                    print elections and other events as they happen
  highwater doctor                           find problems, and the commands that mend them
  highwater serve --config highwater.toml    run one node of a cluster";

/// The version text; a binary with deliberate bugs says so in it.
const VERSION: &str = if cfg!(feature = "chaos-bugs") {
    concat!(env!("CARGO_PKG_VERSION"), " chaos-bugs (has deliberate bugs; do not use it for real data)")
} else {
    env!("CARGO_PKG_VERSION")
};

/// Highwater: a Kafka-compatible, clustered event-streaming broker.
///
/// Kafka clients work with it unchanged. This command runs nodes. It also describes and changes a running cluster,
/// through the admin port (gRPC) and the Kafka port of its nodes.
#[derive(Debug, Parser)]
#[command(name = "highwater", version = VERSION, after_help = EXAMPLES, max_term_width = 110)]
pub struct Cli {
    #[command(flatten)]
    global: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run one node until SIGTERM or SIGINT
    Serve(serve::Serve),
    /// Print a pod's zone or outside address, for the Helm chart
    #[command(hide = true)]
    Kubernetes(highwater_tools::kubernetes::Kubernetes),
    /// Run a whole cluster on this machine, for trying out and testing
    Dev(highwater_tools::dev::Dev),
    /// Describe the cluster, watch its events, and restore it from a bucket
    Cluster(cluster::Cluster),
    /// Show nodes, throughput, topics, groups, clients and elections, live
    Top(highwater_tools::top::Top),
    /// Find the problems of the cluster, and say how to mend each
    Doctor(doctor::Doctor),
    /// Describe the metadata quorum; add, remove and replace its voters
    Quorum(quorum::Quorum),
    /// Create, list, describe, configure, grow, reassign, purge and delete topics; elect their leaders
    Topic(topic::Topic),
    /// Make the cluster match files with topics, configs, ACLs, quotas, users and schemas
    Apply(apply::Apply),
    /// Print the topics, configs, ACLs, quotas, users and schemas as YAML that `apply` reads
    Export(export::Export),
    /// Register, compare and move the schemas of records: Avro, Protobuf and JSON Schema
    Schema(schema::Schemas),
    /// List, configure, drain and remove brokers
    Broker(broker::Broker),
    /// Even out replicas, bytes and leaders over the brokers
    Balance(balance::Balance),
    /// Show tiered storage, back up the running cluster, and check the bucket
    Tier(tier::Tier),
    /// Copy topics from Kafka or another cluster with their offsets, and take them over
    Mirror(mirror::Mirror),
    /// List, describe and delete consumer groups, and reset their offsets
    Group(group::Group),
    /// List and describe transactions; find and abort hanging ones
    Txn(txn::Txn),
    /// Sign on at the cluster's issuer, and save the tokens for later commands
    Login(login::Login),
    /// Remove the tokens of `highwater login`, and revoke them at the issuer
    Logout(login::logout::Logout),
    /// Show your name, role, groups and ACLs, as the cluster sees them
    Whoami(login::whoami::Whoami),
    /// Create, list and delete the users that log in with a password; end sessions in the console
    User(user::Users),
    /// Add, list, remove and explain ACLs, such as "alice may read topic orders"
    Acl(acl::Acls),
    /// Check a node's configuration, convert Kafka's, or write the files of a new cluster
    Config(config::args::Config),
    /// Set, list and remove the quotas of clients
    Quota(quota::Quotas),
    /// List clients with their versions, and the latency and errors that they measure themselves
    Client(client_metrics::Clients),
    /// Make the certificates, tokens and settings of a secure cluster
    Security(security::args::Security),
    /// Write lines from standard input to a topic
    Produce(produce::Produce),
    /// Print a topic's records
    Consume(consume::Consume),
    /// Measure the throughput and latency of any Kafka-compatible cluster
    Bench(highwater_tools::bench::args::Bench),
    /// Print or check the files of a log on this machine's disk
    Log(log::Log),
    /// Give names to clusters, and choose the one that commands use
    Profile(profile::Profile),
    /// Print the script with which a shell completes this command
    Completions(completions::Completions),
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man(man::Man),
}

impl Command {
    /// Whether the command may print until it is stopped.
    fn is_endless(&self) -> bool {
        match self {
            Command::Cluster(cluster) => cluster.is_watch(),
            command => matches!(command, Command::Dev(_) | Command::Consume(_) | Command::Bench(_)),
        }
    }
}

/// Parses the command line, runs the command and returns the exit code: 0 for success, 1 for failure, 2 for wrong usage
/// or configuration. `apply`, `export` and `acl why` have further ones.
pub fn main() -> ExitCode {
    if let Some(tool) = Tool::from_program_name() {
        return block_on(tool.run());
    }
    let Cli { global, command } = parse();
    if !command.is_endless() {
        output::outlast_reader();
    }
    let command = match command {
        Command::Serve(serve) => return serve::run(serve),
        Command::Kubernetes(command) => return exit_code(highwater_tools::kubernetes::run(command)),
        Command::Config(config) => {
            return config::args::run(config, global.output).unwrap_or_else(|error| exit_code(Err(error)));
        }
        Command::Apply(files) if files.check => return exit_code(apply::check(&files, global.output)),
        Command::Log(log) => return exit_code(log::run(log, global.output)),
        Command::Security(security) => return exit_code(security::args::run(security, global.output)),
        Command::Profile(profile) => return exit_code(profile::run(profile, &global)),
        Command::Completions(shell) => return exit_code(completions::run(&shell, Cli::command())),
        Command::Man(man) => return exit_code(man::run(&man, Cli::command())),
        // `dev` does not read the client settings, because it may be about to write them.
        Command::Dev(dev) => return block_on(highwater_tools::dev::run(dev, global.output)),
        command => command,
    };
    block_on(async move {
        let format = global.output;
        let is_kafka_client = matches!(command, Command::Produce(_) | Command::Consume(_) | Command::Bench(_))
            || matches!(&command, Command::Group(group) if group.is_kafka_client());
        let port = if is_kafka_client { Port::Kafka } else { Port::Admin };
        let mut access = match command {
            Command::Login(_) | Command::Logout(_) => ClusterAccess::without_saved_login(&global)?,
            _ => ClusterAccess::of(&global, port)?,
        };
        // An address that the user has typed may be a tunnel, whose neighbouring ports lead to another cluster.
        if port == Port::Admin && access.is_default && !matches!(command, Command::Logout(_)) {
            access.find_moved_admin_port().await;
        }
        let done = match command {
            Command::Serve(_) | Command::Config(_) | Command::Log(_) | Command::Dev(_) => unreachable!("handled above"),
            Command::Security(_) | Command::Kubernetes(_) | Command::Profile(_) => unreachable!("handled above"),
            Command::Completions(_) | Command::Man(_) => unreachable!("handled above"),
            Command::Login(command) => login::run(command, access.clone(), format).await,
            Command::Logout(logout) => login::logout::run(logout, &access, format).await,
            Command::Whoami(whoami) => login::whoami::run(whoami, &access, format).await,
            Command::User(user) => user::run(user, &access, format).await,
            Command::Acl(acl) => acl::run(acl, &access, format).await,
            Command::Cluster(cluster) => cluster::run(cluster, &access, format).await,
            Command::Top(top) => highwater_tools::top::run(top, &access, format).await,
            Command::Doctor(doctor) => doctor::run(doctor, &access, format).await,
            Command::Quota(quota) => quota::run(quota, &access, format).await,
            Command::Client(clients) => client_metrics::run(clients, &access, format).await,
            Command::Quorum(quorum) => quorum::run(quorum, &access, format).await,
            Command::Topic(topic) => topic::run(topic, &access, format).await,
            Command::Apply(files) => apply::run(files, &access, format).await,
            Command::Export(command) => export::run(command, &access, format).await,
            Command::Schema(schemas) => schema::run(schemas, &access, format).await,
            Command::Broker(broker) => broker::run(broker, &access, format).await,
            Command::Balance(balance) => balance::run(balance, &access, format).await,
            Command::Tier(tier) => tier::run(tier, &access, format).await,
            Command::Mirror(mirror) => mirror::run(mirror, &access, format).await,
            Command::Group(group) => group::run(group, &access, format).await,
            Command::Txn(txn) => txn::run(txn, &access, format).await,
            Command::Produce(produce) => produce::run(produce, &access, format).await,
            Command::Bench(bench) => highwater_tools::bench::run::run(bench, &access, format).await,
            Command::Consume(consume) => consume::run(consume, &access, format).await,
        };
        access.staleness.warn();
        done
    })
}

/// Runs a command on the main thread alone, because nodes that `dev` starts ask the kernel to kill them when the thread
/// that started them ends.
#[allow(clippy::disallowed_methods, reason = "the command line stands outside a node")]
fn block_on(command: impl Future<Output = anyhow::Result<()>>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&anyhow::Error::new(error).context("cannot start the async runtime")),
    };
    let done = runtime.block_on(command);
    // Do not wait: a reader of standard input may still be blocked in the kernel.
    runtime.shutdown_background();
    exit_code(done)
}

/// Parses the command line, and ends the process if it is wrong. The addresses in the result come only from flags.
fn parse() -> Cli {
    let mut definition = Cli::command();
    let matches = definition.get_matches_mut();
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut definition).exit());
    let is_flag = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    cli.global.admin.take_if(|_| !is_flag("admin"));
    cli.global.bootstrap.take_if(|_| !is_flag("bootstrap"));
    // A flag wins over the variable of the other way to name a cluster.
    cli.global.is_profile_flag = is_flag("profile");
    let ignores_settings = is_flag("profile") || matches!(cli.command, Command::Profile(_));
    cli.global.client_config.take_if(|_| ignores_settings && !is_flag("client_config"));
    cli.global.profile.take_if(|_| is_flag("client_config") && !is_flag("profile"));
    let acts_on = match cli.command {
        Command::Dev(_) => "`highwater dev` acts on the cluster in --dir",
        Command::Serve(_) => "`highwater serve` takes its addresses from --config and --set",
        Command::Config(_) | Command::Log(_) | Command::Security(_) => "this command acts on files of this machine",
        _ => return cli,
    };
    if let Some(id) = ["admin", "bootstrap", "client_config", "profile"].into_iter().find(|id| is_flag(id)) {
        let message = format!("{acts_on}; leave out --{}", id.replace('_', "-"));
        definition.error(ErrorKind::ArgumentConflict, message).exit();
    }
    cli
}

fn exit_code(done: anyhow::Result<()>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        // The command has printed the reason.
        Err(error) if error.is::<acl::why::Denied>() => ExitCode::from(3),
        Err(error) => failed(&error),
    }
}

/// A closed pipe, as in `highwater … | head`, is no failure.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error
        .chain()
        .any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe))
}

fn failed(error: &anyhow::Error) -> ExitCode {
    output::note(&format!("highwater: {error:#}"));
    ExitCode::from(highwater_declared::error::exit_code(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_cli::output::Format;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn global_options_may_follow_the_command() {
        let cli = Cli::try_parse_from(["highwater", "topic", "list", "--admin", "a:1,b:2", "-o", "json"]).unwrap();
        assert_eq!(cli.global.admin.as_deref(), Some("a:1,b:2"));
        assert_eq!(cli.global.output, Format::Json);
    }
}

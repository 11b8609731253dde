//! Chooses a tool by the program's name, parses its flags and runs it.

use super::{cluster, console_consumer, console_producer, storage, topics};
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser};
use std::ffi::OsString;
use std::path::Path;

const VERSION: &str = concat!("(Highwater) ", env!("CARGO_PKG_VERSION"));

#[derive(Debug, Parser)]
#[command(multicall = true, infer_long_args = true, max_term_width = 110)]
pub enum Tool {
    KafkaTopics(topics::Topics),
    KafkaConsoleProducer(console_producer::ConsoleProducer),
    KafkaConsoleConsumer(console_consumer::ConsoleConsumer),
    KafkaBrokerApiVersions(cluster::ApiVersions),
    /// Print the cluster's id
    #[command(subcommand)]
    KafkaCluster(cluster::Cluster),
    /// Accept the steps that prepare Kafka's disks; a Highwater node needs none
    #[command(subcommand)]
    KafkaStorage(storage::Storage),
    /// Wait for brokers, like the tool of Confluent's images
    #[command(subcommand)]
    Cub(cluster::Cub),
}

impl Tool {
    /// Returns the tool that the program's name stands for, if any. Ends the process if the flags are wrong.
    pub fn from_program_name() -> Option<Tool> {
        match parse(std::env::args_os())? {
            Ok(tool) => Some(tool),
            Err(error) if matches!(error.kind(), ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand) => {
                let _ = error.print();
                highwater_cli::output::note(
                    "This is Highwater's stand-in for Kafka's script. It has only the common flags.",
                );
                std::process::exit(error.exit_code())
            }
            Err(error) => error.exit(),
        }
    }

    pub async fn run(self) -> anyhow::Result<()> {
        match self {
            Tool::KafkaTopics(flags) => topics::run(flags).await,
            Tool::KafkaConsoleProducer(flags) => console_producer::run(flags).await,
            Tool::KafkaConsoleConsumer(flags) => console_consumer::run(flags).await,
            Tool::KafkaBrokerApiVersions(flags) => cluster::api_versions(flags).await,
            Tool::KafkaCluster(command) => cluster::cluster_id(command).await,
            Tool::KafkaStorage(command) => storage::run(command),
            Tool::Cub(command) => cluster::wait_for_brokers(command).await,
        }
    }
}

fn parse(mut arguments: impl Iterator<Item = OsString>) -> Option<Result<Tool, clap::Error>> {
    let program = arguments.next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    if !<Tool as clap::Subcommand>::has_subcommand(name) {
        return None;
    }
    let definition = Tool::command().mut_subcommands(|tool| tool.version(VERSION));
    let matches = definition.try_get_matches_from([OsString::from(name)].into_iter().chain(arguments));
    Some(matches.and_then(|matches| Tool::from_arg_matches(&matches)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Option<Result<Tool, clap::Error>> {
        parse(line.split(' ').map(OsString::from))
    }

    #[test]
    fn the_flags_are_well_formed() {
        Tool::command().debug_assert();
    }

    #[test]
    fn the_name_chooses_the_tool_with_and_without_its_extension() {
        for program in ["kafka-topics", "/opt/kafka/bin/kafka-topics.sh"] {
            let tool = parsed(&format!("{program} --list --bootstrap-server=a:1"));
            assert!(matches!(tool, Some(Ok(Tool::KafkaTopics(_)))), "{program}");
        }
        assert!(parsed("highwater topic list").is_none() && parsed("highwater-0.3 serve").is_none());
        assert_eq!(parsed("kafka-topics --version").unwrap().unwrap_err().kind(), ErrorKind::DisplayVersion);
    }
}

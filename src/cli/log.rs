//! `highwater log`: dump and verify the files that a broker has on its disk. Needs no cluster.

use super::output::{self, Format};
use clap::{Args, Subcommand};
use highwater_log::inspect::unreplayed::incomplete_segments;
use std::path::PathBuf;

mod dump;
mod verify;

/// Read the files of a log: print their content, or check them
///
/// A file is a segment (.log), its .index or .timeindex, a producer .snapshot, or one of the small files beside them. A
/// folder stands for the log of its partition, and DATA/partitions for all partitions of a node. The node may be running
/// or not. Nothing is ever written.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater log dump data/partitions/orders-0.*/00000000000000000000.log
  highwater log dump data/partitions/orders-0.* --records --offset 120 --max 10
  highwater log dump data/partitions/orders-0.*/leader-epoch-checkpoint
  highwater log verify data/partitions")]
pub struct Log {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the batches of a log, the rows of an index, or the content of a small file
    Dump(dump::Dump),
    /// Check files, and say for each that it is good, or what is wrong, where, and what to do
    Verify {
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

pub fn run(log: Log, format: Format) -> anyhow::Result<()> {
    let (paths, outcome) = match log.command {
        Command::Dump(dump) => (dump.files.clone(), dump::run(dump, format)),
        Command::Verify { files } => (files.clone(), verify::run(&files, format)),
    };
    for segment in incomplete_segments(&paths) {
        output::note(&format!(
            "highwater: the newest records of {} are only in the journal, as after a power cut; start the node to \
             restore them",
            segment.display()
        ));
    }
    outcome
}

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
    /// Print the batches of a segment, or the entries of an index, a producer snapshot, a checkpoint or the journal
    Dump(dump::Dump),
    /// Check the files of a log for damage
    ///
    /// The command prints a line for each file. For a damaged file it also prints the fault, its place in the file, and
    /// what to do. The exit code is 1 if a file is damaged or a path cannot be read.
    ///
    /// The command changes nothing, and the node may be running or stopped.
    Verify {
        /// The files to check. Give a partition's folder for all its files, or a node's data folder for all its
        /// partitions
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

pub fn run(log: Log, format: Format) -> anyhow::Result<()> {
    let paths = match log.command {
        Command::Dump(dump) => return dump::run(dump, format),
        Command::Verify { files } => files,
    };
    let outcome = verify::run(&paths, format);
    for segment in incomplete_segments(&paths) {
        output::note(&format!(
            "highwater: the newest records of {} are only in the journal; a running node writes them within a \
             second if its disk has room, and one that has crashed does so when it starts",
            segment.display()
        ));
    }
    outcome
}

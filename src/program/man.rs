//! `highwater man`: writes the manual pages, for packages.

use anyhow::Context;
use clap::Args;
use highwater_platform::disk;
use std::path::PathBuf;

/// Write a manual page for each command into a directory.
#[derive(Debug, Args)]
pub(crate) struct Man {
    #[arg(value_parser = highwater_cli::options::path)]
    directory: PathBuf,
}

pub(crate) fn run(man: &Man, definition: clap::Command) -> anyhow::Result<()> {
    disk::create_dir_all(&man.directory)
        .and_then(|()| clap_mangen::generate_to(definition, &man.directory))
        .with_context(|| format!("cannot write the manual pages to {}", man.directory.display()))
}

//! `kafka-storage`. Start scripts written for Kafka call it before the broker, as do Testcontainers' modules.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Subcommand;
use highwater_cli::output;
use highwater_platform::random;

#[derive(Debug, Subcommand)]
pub enum Storage {
    /// Print a random id
    RandomUuid,
    /// Do nothing: a node prepares its directories at its first start, and the cluster chooses its own id
    Format {
        #[arg(long, short = 't', allow_hyphen_values = true)]
        cluster_id: Option<String>,
        #[arg(long, short = 'c')]
        config: Option<String>,
        #[arg(long, short = 'g')]
        ignore_formatted: bool,
        #[arg(long, short = 's')]
        standalone: bool,
        /// Refused
        #[arg(long, short = 'S')]
        add_scram: Vec<String>,
    },
}

pub(crate) fn run(command: Storage) -> anyhow::Result<()> {
    match command {
        Storage::RandomUuid => output::line(URL_SAFE_NO_PAD.encode(random::uuid())),
        Storage::Format { add_scram, .. } => {
            anyhow::ensure!(add_scram.is_empty(), "--add-scram is not supported; use `highwater user create`");
            output::line("Nothing to format: a Highwater node prepares its directories at its first start.")
        }
    }
}

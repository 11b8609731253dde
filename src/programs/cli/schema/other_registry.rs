//! The registry that `schema import` reads, or that `schema export` writes.

use crate::options;
use crate::output::Format;
use crate::progress::StepProgress;
use clap::Args;
use highwater_platform::threads;
use highwater_registry::copy::Copied;
use highwater_registry::remote::Remote;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Debug, Args)]
pub(super) struct OtherRegistry {
    /// The other registry, such as http://registry:8081
    url: String,
    /// A file with the client properties for that registry: schema.registry.url, and basic.auth.user.info,
    /// bearer.auth.token or schema.registry.ssl.ca.location
    #[arg(long, value_name = "FILE", value_parser = options::path)]
    credentials: Option<PathBuf>,
}

impl OtherRegistry {
    pub(super) fn open(&self) -> anyhow::Result<Arc<Remote>> {
        Remote::open(&self.url, self.credentials.as_deref()).map(Arc::new).map_err(anyhow::Error::msg)
    }
}

/// Reads all versions on another thread, so that this one keeps the connection to the cluster alive.
pub(super) async fn read(remote: &Arc<Remote>, with_settings: bool, format: Format) -> anyhow::Result<Copied> {
    let (remote, mut progress) = (remote.clone(), StepProgress::new(format));
    let read = threads::spawn_blocking(move || {
        remote.read_all(with_settings, &mut |step, done, total| {
            progress.show(step, done as u64, total.max(done) as u64, "");
            Ok(())
        })
    });
    Ok(read.await??)
}

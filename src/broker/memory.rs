//! Gives the node its budgets, and keeps the shares of memory up to date while it runs.

use highwater_budget::descriptors::DescriptorShares;
use highwater_budget::node;
use highwater_config::limits::{MEMORY_BYTES_MIN, MEMORY_MAX_BYTES};
use highwater_config::node::NodeConfig;
use highwater_platform::disk;
use highwater_platform::memory::{self, LimitSource, MemoryLimit};
use highwater_text::amounts;
use std::convert::Infallible;
use std::time::Duration;

const DIVIDE_INTERVAL: Duration = Duration::from_millis(100);

/// Reads the node's limits. Every part that starts later finds its share.
pub(crate) fn set_limits(config: &NodeConfig) {
    if let Err(error) = disk::raise_open_files_limit() {
        logging::warn!(%error, "the limit on open files cannot be raised");
    }
    let configured = config.kafka.get(MEMORY_MAX_BYTES).map(|bytes| MemoryLimit { bytes, source: LimitSource::Config });
    let mut limit = match (configured, memory::limit()) {
        (Some(configured), Ok(found)) if found.bytes < configured.bytes => {
            logging::warn!("{MEMORY_MAX_BYTES} is above the limit of the {}, which applies", found.source.name());
            found
        }
        (Some(limit), _) | (None, Ok(limit)) => limit,
        (None, Err(error)) => {
            logging::warn!(%error, "cannot read how much memory the machine has; set {MEMORY_MAX_BYTES}");
            node::limit()
        }
    };
    if limit.bytes < MEMORY_BYTES_MIN {
        let (has, needs) = (amounts::bytes(limit.bytes), amounts::bytes(MEMORY_BYTES_MIN));
        logging::warn!("the node has {has} of memory and may be killed under load; give it at least {needs}");
        limit.bytes = MEMORY_BYTES_MIN;
    }
    node::set_limit(limit);
    let (memory, client_sockets) = (amounts::bytes(limit.bytes), DescriptorShares::of_node().clients);
    logging::info!(memory, from = limit.source.name(), client_sockets, "the node's limits");
}

/// Divides the memory again and again.
pub(crate) async fn govern() -> Infallible {
    loop {
        tokio::time::sleep(DIVIDE_INTERVAL).await;
        node::divide(memory::anonymous_bytes().unwrap_or(0));
    }
}

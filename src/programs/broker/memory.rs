//! Gives the node its budgets, and keeps the shares of memory up to date while it runs.

use super::{allocator, crashes};
use highwater_budget::descriptors::DescriptorShares;
use highwater_budget::node;
use highwater_config::limits::{MEMORY_BYTES_MIN, MEMORY_MAX_BYTES};
use highwater_config::node::NodeConfig;
use highwater_platform::memory::{self, LimitSource, MemoryLimit};
use highwater_platform::{clock, disk, threads};
use highwater_text::amounts;
use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::JoinHandle;

const DIVIDE_INTERVAL: Duration = Duration::from_millis(50);
/// The interval of a node that has more than [`AMPLE_BYTES`] free.
const CALM_INTERVAL: Duration = Duration::from_secs(1);
const AMPLE_BYTES: usize = 4 << 30;
/// A crash above this part of the limit was probably a kill by the kernel.
const NEAR_LIMIT_PERCENT: usize = 75;
/// How often a node with memory to spare returns freed pages to the kernel.
const PURGE_INTERVAL: Duration = Duration::from_secs(10);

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
pub(crate) async fn govern(data_dir: PathBuf) -> Infallible {
    let measure = || memory::used_bytes().unwrap_or(0);
    let (limit, mut purged_at) = (node::limit().bytes, clock::now());
    let (mut was_near_limit, mut noting) = (false, None::<JoinHandle<()>>);
    loop {
        let mut measured = measure();
        // The allocator keeps freed pages for ten seconds, and for ever once its threads are idle.
        if measured > limit / 2 || measured > 0 && clock::now() >= purged_at + PURGE_INTERVAL {
            allocator::return_free_pages();
            (measured, purged_at) = (measure(), clock::now());
        }
        node::divide(measured);
        let is_near_limit = measured > limit / 100 * NEAR_LIMIT_PERCENT;
        if is_near_limit != was_near_limit && noting.as_ref().is_none_or(JoinHandle::is_finished) {
            let data_dir = data_dir.clone();
            noting = Some(threads::spawn_blocking(move || crashes::note_memory(&data_dir, is_near_limit)));
            was_near_limit = is_near_limit;
        }
        let is_far_from_limit = limit.saturating_sub(measured) > AMPLE_BYTES;
        tokio::time::sleep(if is_far_from_limit { CALM_INTERVAL } else { DIVIDE_INTERVAL }).await;
    }
}

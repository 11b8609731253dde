//! The metrics of the node's memory and descriptors.

use highwater_budget::{Share, node, pool};
use highwater_platform::{memory, process};
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use highwater_telemetry::traffic::clients;

/// Small clients hold about the same, so each scrape would list other ones, and each would begin a new series.
const LISTED_BYTES_MIN: u64 = 1 << 20;

pub(crate) fn write(page: &Page, clients_max: usize) {
    page.set(&names::MEMORY_NODE_LIMIT, node::limit().bytes as u64);
    let measured = [
        (&names::MEMORY_NODE_USED, memory::used_bytes().map(|bytes| bytes as u64)),
        (&names::PROCESS_OPEN_FILES, process::count_open_files().ok()),
        (&names::PROCESS_OPEN_FILES_MAX, process::open_files_limit()),
    ];
    for (metric, value) in measured {
        value.into_iter().for_each(|value| page.set(metric, value));
    }
    for (label, pool) in Share::ALL.map(|share| ([share.name()], pool(share))) {
        page.set_with_labels(&names::MEMORY_USED, label, pool.used() as u64);
        page.set_with_labels(&names::MEMORY_LIMIT, label, pool.limit() as u64);
        page.set_with_labels(&names::MEMORY_WAITS, label, pool.waits());
        page.set_with_labels(&names::MEMORY_REFUSALS, label, pool.refusals().0);
    }
    for client in clients::largest_in_memory(clients_max).iter().filter(|client| client.bytes >= LISTED_BYTES_MIN) {
        let labels = [&*client.key.principal, &*client.key.client_id, &client.host.to_string()];
        page.set_with_labels(&names::CLIENT_MEMORY, labels, client.bytes);
    }
}

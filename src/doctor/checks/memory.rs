//! Checks the memory of each node, and names the clients that take it.

use crate::facts::Facts;
use highwater_budget::Share;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{ClientMemory, Finding, MemoryFacts, MemoryShare};
use highwater_text::words::{counted, size};

/// A node, or one of its tables, gets a finding above this percentage of its limit.
const FULL_PERCENT: u64 = 90;
/// The memory of a connection itself, which says nothing about its requests and responses.
const CONNECTION_BYTES_MAX: u64 = 24 << 10;

pub(crate) fn memory(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in facts.of_nodes() {
        let Some(memory) = &node.memory else { continue };
        let (id, limit) = (node.node, size(memory.limit_bytes));
        let look_for_configs = format!("{} Check configs that override a share of it.", give_more(memory));
        if node.has_crashed_near_memory_limit {
            found.push(
                Finding::new(
                    Warning,
                    format!("Node {id} crashed in the last ten minutes, with its memory nearly used up."),
                )
                .because("The kernel has probably killed it, and may do so again.")
                .mend(look_for_configs.clone()),
            );
        }
        if let Some(used) = memory.used_bytes.filter(|used| *used > memory.limit_bytes / 100 * FULL_PERCENT) {
            found.push(
                Finding::new(Critical, format!("Node {id} uses {} of its {limit} of memory.", size(used)))
                    .because("The kernel may kill it.")
                    .mend(look_for_configs),
            );
        }
        found.extend(memory.shares.iter().filter_map(|share| of_share(memory, share)));
    }
    found
}

fn of_share(memory: &MemoryFacts, share: &MemoryShare) -> Option<Finding> {
    let is_full = share.used_bytes > share.limit_bytes / 100 * FULL_PERCENT;
    let (severity, consequence) = match share.is_table {
        true if share.has_refused => (
            Warning,
            "It has refused new ones in the last minute. The rest is kept for failovers and for those that exist, which go on.",
        ),
        true if is_full => (Note, "At the limit it drops those that it can spare, and then refuses new ones."),
        false if share.has_refused => (Note, "It has refused work or closed stalled connections in the last minute."),
        false if share.waiting > 0 => (Note, "Work waits in turn for that memory, so it is slower."),
        _ => return None,
    };
    let (used, limit) = (size(share.used_bytes), size(share.limit_bytes));
    let problem = format!("Node {} uses {used} of {limit} for {}.", memory.node, share.content);
    let remedy =
        culprit(memory, share).map_or_else(|| give_more(memory), |client| format!("{client} {}", give_more(memory)));
    Some(Finding::new(severity, problem).because(consequence).mend(remedy))
}

/// Returns a sentence about the client that most likely fills a share.
fn culprit(memory: &MemoryFacts, share: &MemoryShare) -> Option<String> {
    let name = |client: &ClientMemory| format!("Look at the client {:?} at {}:", client.client_id, client.host);
    match Share::ALL.into_iter().find(|known| known.name() == share.name)? {
        Share::Connections | Share::Requests | Share::Handlers | Share::Responses => {
            let own_bytes = if share.name == Share::Connections.name() { 0 } else { CONNECTION_BYTES_MAX };
            let held = |client: &&ClientMemory| client.bytes.saturating_sub(client.connections * own_bytes);
            let client = memory.largest_clients.iter().max_by_key(held).filter(|client| held(client) >= 1 << 20)?;
            Some(format!(
                "{} it holds {} in {}.",
                name(client),
                size(client.bytes),
                counted(client.connections, "connection")
            ))
        }
        Share::Producers | Share::Groups | Share::Offsets | Share::Transactions | Share::Queues => {
            let client = memory.most_starting_clients.first()?;
            Some(format!(
                "{} it has started a producer or a consumer {}.",
                name(client),
                counted(client.starts, "time")
            ))
        }
        _ => None,
    }
}

fn give_more(memory: &MemoryFacts) -> String {
    let place = match memory.limit_source.as_str() {
        "config" => "highwater.memory.max.bytes",
        "cgroup" => "the memory limit of its container or service",
        _ => "the memory of its machine",
    };
    format!("To give the node more than {}, raise {place} and restart it.", size(memory.limit_bytes))
}

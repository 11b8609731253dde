//! Checks the memory of each node, and names the clients that take it.

use crate::doctor::facts::Facts;
use highwater_budget::Share;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{ClientMemory, Finding, MemoryFacts, MemoryShare};
use highwater_text::amounts::bytes;
use highwater_text::words::{counted, size};

/// A node, or one of its tables, gets a finding above this percentage of its limit.
const FULL_PERCENT: u64 = 90;
/// The memory of a connection itself, which says nothing about its requests and responses.
const CONNECTION_BYTES_MAX: u64 = 24 << 10;
/// A node below this size gets a finding if another one has much more memory.
const SMALL_NODE_BYTES: u64 = 2 << 30;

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
    found.extend(unequal_limits(facts));
    found
}

/// Finds a node that may lack the memory for the state that another one accepts.
fn unequal_limits(facts: &Facts) -> Option<Finding> {
    let all = || facts.of_nodes().filter_map(|node| node.memory.as_ref());
    let (least, most) = (all().min_by_key(|it| it.limit_bytes)?, all().max_by_key(|it| it.limit_bytes)?);
    (least.limit_bytes < (most.limit_bytes / 4 * 3).min(SMALL_NODE_BYTES)).then(|| {
        let (own, other) = (size(least.limit_bytes), size(most.limit_bytes));
        Finding::new(Note, format!("Node {} has {own} of memory, and node {} has {other}.", least.node, most.node))
            .because("A node cannot refuse the producers, groups and batches that a larger one has accepted.")
            .mend(give_more(least))
    })
}

fn of_share(memory: &MemoryFacts, share: &MemoryShare) -> Option<Finding> {
    let is_full = share.used_bytes > share.limit_bytes / 100 * FULL_PERCENT;
    let (severity, consequence) = match share.is_table {
        true if share.has_refused => (
            Warning,
            "It has refused new ones in the last minute. The rest is kept for failovers and for those that exist, which go on.",
        ),
        true if is_full => (Note, "At the limit it drops those that it can spare, and then refuses new ones."),
        false if share.has_refused && share.name == Share::SchemaCache.name() => {
            (Warning, "The schemas that records use do not fit, so it parses them again and again.")
        }
        false if share.has_refused => (Note, "It has refused work or closed stalled connections in the last minute."),
        false if share.waiting > 0 => (Note, "Work waits in turn for that memory, so it is slower."),
        _ => return None,
    };
    let (used, limit) = (bytes(share.used_bytes), bytes(share.limit_bytes));
    // The schemas in use may take several times their share's limit.
    let amount = if share.name == Share::SchemaCache.name() { used } else { format!("{used} of {limit}") };
    let problem = format!("Node {} uses {amount} for {}.", memory.node, share.content);
    let known = Share::ALL.into_iter().find(|known| known.name() == share.name);
    let remedies = [
        known.and_then(|share| culprit(memory, share)),
        known.and_then(make_room).map(String::from),
        Some(give_more(memory)),
    ];
    Some(
        Finding::new(severity, problem)
            .because(consequence)
            .mend(Vec::from_iter(remedies.into_iter().flatten()).join(" ")),
    )
}

/// Tells how to remove state that outlasts its clients.
fn make_room(share: Share) -> Option<&'static str> {
    match share {
        Share::Groups | Share::Offsets | Share::Queues => Some("Delete unused groups with `highwater group delete`."),
        Share::Metadata => Some("Delete unused topics, configs, ACLs or schemas."),
        Share::SchemaCache => Some("Set the validation `id` for the topics with the largest schemas."),
        Share::Logs => Some("Delete unused topics, or give topics with many segments a larger segment.bytes."),
        _ => None,
    }
}

/// Returns a sentence about the client that most likely fills a share.
fn culprit(memory: &MemoryFacts, share: Share) -> Option<String> {
    let name = |client: &ClientMemory| format!("Look at the client {:?} at {}:", client.client_id, client.host);
    match share {
        Share::Connections | Share::Requests | Share::Handlers | Share::Responses => {
            let own_bytes = if share == Share::Connections { 0 } else { CONNECTION_BYTES_MAX };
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

//! Gathers the facts about this node's memory.

use highwater_budget::{Share, ShareKind, node, pool};
use highwater_platform::{clock, memory};
use highwater_proto::admin::{ClientMemory, MemoryFacts, MemoryShare};
use highwater_telemetry::traffic::clients;
use std::time::Duration;

/// How long a refusal counts as recent.
const RECENT: Duration = Duration::from_secs(60);
/// The most clients that are named for their memory, and the most for their new producers and groups.
const CLIENTS_MAX: usize = 5;

pub(crate) fn facts(node: i32) -> MemoryFacts {
    let (limit, now) = (node::limit(), clock::now());
    let shares = Share::ALL.map(|share| MemoryShare {
        name: share.name().into(),
        content: share.content().into(),
        is_table: share.kind() == ShareKind::Table,
        used_bytes: pool(share).used() as u64,
        limit_bytes: pool(share).limit() as u64,
        waiting: pool(share).waiting() as u64,
        has_refused: pool(share).refusals().1.is_some_and(|at| now.saturating_duration_since(at) < RECENT),
    });
    let holders = clients::largest_in_memory(CLIENTS_MAX).into_iter().map(|client| ClientMemory {
        principal: client.key.principal.to_string(),
        client_id: client.key.client_id.to_string(),
        host: client.host.to_string(),
        connections: client.connections,
        bytes: client.bytes,
        starts: 0,
    });
    let starters = clients::with_most_starts(CLIENTS_MAX).into_iter().map(|client| ClientMemory {
        principal: client.key.principal.to_string(),
        client_id: client.key.client_id.to_string(),
        host: client.last_host.to_string(),
        starts: client.counts.starts,
        ..ClientMemory::default()
    });
    MemoryFacts {
        node,
        limit_bytes: limit.bytes as u64,
        limit_source: limit.source.name().into(),
        used_bytes: memory::used_bytes().map(|bytes| bytes as u64),
        shares: shares.into(),
        largest_clients: holders.collect(),
        most_starting_clients: starters.collect(),
    }
}

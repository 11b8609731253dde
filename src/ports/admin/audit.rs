//! The `Audit` service: each node searches its own files, and the node that was asked merges their entries.

use super::gate::methods;
use crate::context::errors::{self, Reply};
use crate::context::nodes::{BRIEF_WAIT, CallTerms};
use crate::context::parts::AdminParts;
use highwater_ids::BrokerId;
use highwater_platform::{clock, threads};
use highwater_proto::admin::audit_server::Audit;
use highwater_proto::admin::{AuditEntry, ListAuditRequest, ListAuditResponse};
use highwater_proto::rpc;
use highwater_security::audit::reader;
use prost::Message;
use serde_json::Value;
use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;
/// The size of one node's entries, and of the merged ones.
const RESPONSE_BYTES_MAX: usize = 3 << 20;
/// The time for a node's search. It leaves room for the response within [`BRIEF_WAIT`].
const SEARCH_TIME: Duration = Duration::from_millis(500);
/// Bounds the threads that a hanging disk can hold.
const SEARCHES_MAX: usize = 2;

pub(crate) struct AuditService {
    parts: Arc<AdminParts>,
    searches: Arc<Semaphore>,
}

impl Audit for AuditService {
    async fn list(&self, request: Request<ListAuditRequest>) -> Reply<ListAuditResponse> {
        let request = request.into_inner();
        match request.only_node {
            Some(node) if node == self.parts.me().0 => return self.search_here(request).await.map(Response::new),
            Some(_) => return Err(self.parts.nodes.misdirected()),
            None => {}
        }
        let for_node = |node: BrokerId| (node, ListAuditRequest { only_node: Some(node.0), ..request.clone() });
        let requests = self.parts.nodes.all().into_iter().map(for_node);
        let here = |request| async {
            let late = |_| Status::deadline_exceeded("the search took too long");
            tokio::time::timeout(BRIEF_WAIT, self.search_here(request)).await.map_err(late)?
        };
        let mut merged = ListAuditResponse::default();
        let terms = CallTerms::wait(BRIEF_WAIT).skip_fenced();
        for (node, found) in self.parts.nodes.ask_all(requests, rpc::audit::LIST, terms, here).await {
            let found =
                found.unwrap_or_else(|_| ListAuditResponse { silent_nodes: vec![node.0], ..Default::default() });
            merged.entries.extend(found.entries);
            merged.silent_nodes.extend(found.silent_nodes);
            merged.disabled_nodes.extend(found.disabled_nodes);
            merged.partial_nodes.extend(found.partial_nodes);
        }
        merged.entries.sort_by_key(|entry| Reverse(entry.at_ms));
        merged.entries.truncate(limit(&request));
        let mut bytes = 0;
        merged.entries.retain(|entry| {
            bytes += entry.encoded_len();
            bytes <= RESPONSE_BYTES_MAX
        });
        Ok(Response::new(merged))
    }
}

impl AuditService {
    pub(crate) fn new(parts: Arc<AdminParts>) -> AuditService {
        AuditService { parts, searches: Arc::new(Semaphore::new(SEARCHES_MAX)) }
    }

    async fn search_here(&self, request: ListAuditRequest) -> Result<ListAuditResponse, Status> {
        let (me, deadline) = (self.parts.me().0, clock::now() + SEARCH_TIME);
        let Some(file) = self.parts.audit_file.clone() else {
            return Ok(ListAuditResponse { disabled_nodes: vec![me], ..Default::default() });
        };
        let turn = self.searches.clone().acquire_owned().await;
        let searching = threads::spawn_blocking(move || {
            let _turn = turn;
            search(&file, me, &request, deadline)
        });
        searching.await.map_err(|_| errors::stopping())?
    }
}

fn limit(request: &ListAuditRequest) -> usize {
    if request.limit == 0 { LIMIT_DEFAULT } else { (request.limit as usize).min(LIMIT_MAX) }
}

fn search(file: &Path, node: i32, request: &ListAuditRequest, deadline: Instant) -> Result<ListAuditResponse, Status> {
    let (filter, limit) = (request.filter.trim().to_lowercase(), limit(request));
    let (mut found, mut bytes) = (ListAuditResponse::default(), 0);
    let searched = reader::visit_newest_first(file, |line| {
        let wanted = Some(line).filter(|line| request.include_reads || !is_allowed_read(line));
        if let Some(entry) = wanted.and_then(|line| entry(line, node)).filter(|entry| contains(entry, &filter)) {
            bytes += entry.encoded_len();
            found.entries.push(entry);
        }
        if found.entries.len() >= limit {
            return ControlFlow::Break(());
        }
        if bytes >= RESPONSE_BYTES_MAX || clock::now() >= deadline {
            found.partial_nodes.push(node);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    searched.map_err(|error| Status::unavailable(format!("cannot read {}: {error}", file.display())))?;
    Ok(found)
}

fn is_allowed_read(line: &str) -> bool {
    reader::method_and_result(line).is_some_and(|(method, result)| {
        methods::is_read(method) && !matches!(result, "PermissionDenied" | "Unauthenticated")
    })
}

/// Reads a line. Returns `None` for one that is torn, or that only counts omitted lines.
fn entry(line: &str, node: i32) -> Option<AuditEntry> {
    let fields: Value = serde_json::from_str(line).ok()?;
    let text = |name: &str| fields[name].as_str().unwrap_or_default().to_string();
    let losses = fields["losses"].as_array().into_iter().flatten();
    let reasons = Vec::from_iter([&fields["reason"]].into_iter().chain(losses).filter_map(Value::as_str));
    Some(AuditEntry {
        at_ms: reader::time_ms(fields["time"].as_str()?)?,
        node,
        caller: text("caller"),
        address: text("from"),
        action: fields["method"].as_str()?.to_string(),
        object: if fields["object"].is_null() { String::new() } else { fields["object"].to_string() },
        result: text("result"),
        reason: reasons.join("; "),
    })
}

fn contains(entry: &AuditEntry, lowercase: &str) -> bool {
    let AuditEntry { caller, address, action, object, result, reason, .. } = entry;
    [caller, address, action, object, result, reason].iter().any(|text| text.to_lowercase().contains(lowercase))
}

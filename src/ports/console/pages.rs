//! The console's pages, their parts, and the calls that each part needs.
//!
//! A page is `templates/pages/NAME.html`, with the forms and dialogs. A part is `templates/parts/NAME.html`. Each part is
//! refreshed by itself, so that a slow call does not hold back the map of the cluster.

use super::call::Call;
use super::fields::Fields;
use highwater_proto::admin::*;
use std::time::Duration;

/// The rows of a list on one page.
pub(crate) const ROWS: u32 = 50;
const MAP_PARTITIONS: u32 = 240;

pub(crate) struct Part {
    pub name: &'static str,
    pub kind: PartKind,
    pub refresh: Duration,
    /// The part shows a failure of its first call, and does without the other responses.
    pub calls: fn(&Fields) -> Result<Vec<Call>, String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartKind {
    /// The visitor has asked for this part, so a refusal is shown and audited.
    Main,
    /// The part is empty if the visitor may not see it, or if its object does not exist.
    Extra,
    /// Links and buttons, which change only with the visitor's permissions. The page includes their template itself.
    Controls,
}

/// Returns the parts of a page; `None` if there is no such page.
pub(crate) fn parts(page: &str, query: &Fields) -> Option<Vec<&'static Part>> {
    let own: &[&'static Part] = match page {
        "cluster" => &[&MAP, &THROUGHPUT, &ELECTIONS, &FINDINGS],
        "topics" => &[&TOPICS],
        "topic" => &[&TOPIC, &RETENTION, &TOPIC_SCHEMAS, &TOPIC_MOVES, &PARTITIONS, &READERS, &TOPIC_CLIENTS],
        "configs" => &[&CONFIGS],
        "records" if query.is_set("topic") => &[&RECORDS],
        "records" => &[&TOPICS],
        "record" => &[&RECORD],
        "schemas" => &[&SUBJECTS],
        "subject" => &[&SUBJECT],
        "groups" => &[&GROUPS],
        "group" => &[&GROUP],
        "clients" => &[&CLIENTS],
        "instances" => &[&INSTANCES, &SUBSCRIPTIONS],
        "instance" => &[&INSTANCE],
        "brokers" => &[&BROKERS, &REMOVALS, &MOVES, &VOTERS, &UPGRADE, &MEMORY],
        "mirrors" => &[&MIRRORS],
        "transactions" => &[&TRANSACTIONS],
        "users" => &[&USERS],
        "acls" => &[&ACLS],
        "quotas" => &[&QUOTAS],
        "audit" => &[&AUDIT],
        "account" => &[&ACCOUNT],
        _ => return None,
    };
    Some([&[&STATUS, &MENU, &TABS, &BUTTONS], own].concat())
}

const fn part(name: &'static str, refresh_ms: u64, calls: fn(&Fields) -> Result<Vec<Call>, String>) -> Part {
    Part { name, kind: PartKind::Main, refresh: Duration::from_millis(refresh_ms), calls }
}

const fn extra(name: &'static str, refresh_ms: u64, calls: fn(&Fields) -> Result<Vec<Call>, String>) -> Part {
    Part { kind: PartKind::Extra, ..part(name, refresh_ms, calls) }
}

const fn controls(name: &'static str) -> Part {
    Part { kind: PartKind::Controls, ..part(name, 1_000, |_| Ok(Vec::new())) }
}

static MENU: Part = controls("menu");
static TABS: Part = controls("tabs");
static BUTTONS: Part = controls("buttons");

static STATUS: Part = extra("status", 400, |_| Ok(vec![cluster(), health()]));

static MAP: Part = part("map", 200, |_| {
    Ok(vec![cluster(), Call::new("map", "Cluster/ListPartitions", &ListPartitionsRequest { limit: MAP_PARTITIONS })])
});

static THROUGHPUT: Part = part("throughput", 2_000, |query| {
    let minutes: u64 = query.number("minutes")?.unwrap_or(5).clamp(1, 60);
    Ok(vec![traffic(minutes * 60_000)])
});

static ELECTIONS: Part = part("elections", 400, |_| {
    Ok(vec![Call::new("list", "Traffic/ListElections", &ListElectionsRequest { limit: 30 })])
});

static FINDINGS: Part = part("findings", 1_000, |_| Ok(vec![health()]));

static TOPICS: Part = part("topics", 2_000, |query| {
    let request = ListTopicTrafficRequest {
        filter: query.text("filter"),
        include_internal: query.is_set("internal"),
        sort: query.text("sort"),
        reverse: query.is_set("reverse"),
        skip: query.number("skip")?.unwrap_or(0),
        limit: ROWS,
        ..Default::default()
    };
    Ok(vec![Call::new("list", "Traffic/ListTopics", &request)])
});

static TOPIC: Part = part("topic", 2_000, |query| {
    let request = ListTopicTrafficRequest { name: query.required("topic")?, ..Default::default() };
    Ok(vec![Call::new("list", "Traffic/ListTopics", &request)])
});

static RETENTION: Part = extra("retention", 5_000, |query| {
    let request = ListConfigsRequest { topic: Some(query.required("topic")?), ..Default::default() };
    Ok(vec![Call::new("list", "Configs/List", &request)])
});

static TOPIC_SCHEMAS: Part = extra("topic_schemas", 5_000, |query| {
    let topic = query.required("topic")?;
    let search = |part| ListSubjectsRequest { filter: format!("{topic}-{part}"), ..Default::default() };
    Ok(["key", "value"].map(|part| Call::new(part, "Schemas/List", &search(part))).into())
});

static TOPIC_MOVES: Part = extra("topic_moves", 1_000, |query| {
    let request = ListReassignmentsRequest { topic: Some(query.required("topic")?), broker: None };
    Ok(vec![Call::new("list", "Reassignments/List", &request)])
});

static REMOVALS: Part = part("removals", 1_000, |_| {
    Ok(vec![
        Call::new("list", "Brokers/List", &ListBrokersRequest {}),
        Call::new("moves", "Reassignments/List", &ListReassignmentsRequest::default()),
    ])
});

static PARTITIONS: Part = extra("partitions", 1_000, |query| {
    let request = DescribeTopicRequest { name: query.required("topic")?, local_only: false };
    Ok(vec![Call::new("topic", "Topics/Describe", &request)])
});

static READERS: Part = extra("readers", 2_000, |query| {
    let request = ListLagsRequest { topic: query.required("topic")?, limit: ROWS, ..Default::default() };
    Ok(vec![Call::new("list", "Traffic/ListLags", &request)])
});

static TOPIC_CLIENTS: Part = extra("topic_clients", 2_000, |query| {
    let request = ListClientsRequest { topic: query.required("topic")?, limit: 10, ..Default::default() };
    Ok(vec![Call::new("list", "Traffic/ListClients", &request)])
});

static CONFIGS: Part = part("configs", 5_000, |query| {
    let request =
        ListConfigsRequest { topic: query.optional("topic"), broker: query.number("broker")?, ..Default::default() };
    Ok(vec![Call::new("list", "Configs/List", &request)])
});

/// Without `live` in the query this part is read once, so that the records stand still.
pub(crate) static RECORDS: Part = part("records", 1_000, |query| {
    let (offset, time_ms) = (query.number("offset")?, query.time_ms("time")?);
    let (older, newer) = (cursors(query, "older")?, cursors(query, "newer")?);
    let has_start = offset.is_some() || time_ms.is_some() || !newer.is_empty() || query.get("start") == Some("oldest");
    let request = ListRecordsRequest {
        topic: query.required("topic")?,
        partition: query.number("partition")?,
        forward: has_start && older.is_empty(),
        cursors: if older.is_empty() { newer } else { older },
        offset,
        time_ms,
        search: query.text("search"),
        filter: query.text("where"),
        decode: true,
        limit: ROWS,
        ..Default::default()
    };
    Ok(vec![Call::new("list", "Records/List", &request)])
});

/// This part is read once, because a record never changes.
pub(crate) static RECORD: Part = part("record", 1_000, |query| {
    Ok(vec![Call::new("list", "Records/List", &ListRecordsRequest { decode: true, ..one_record(query)? })])
});

/// Returns the request for the record that the query names. If that record is gone, the response has the next one.
pub(crate) fn one_record(query: &Fields) -> Result<ListRecordsRequest, String> {
    Ok(ListRecordsRequest {
        topic: query.required("topic")?,
        partition: Some(query.required_number("partition")?),
        offset: Some(query.required_number("offset")?),
        forward: true,
        limit: 1,
        field_bytes_max: u32::MAX,
        ..Default::default()
    })
}

static SUBJECTS: Part = part("subjects", 3_000, |query| {
    let (filter, skip) = (query.text("filter"), query.number("skip")?.unwrap_or(0));
    let request = ListSubjectsRequest { filter, include_deleted: query.is_set("deleted"), skip, limit: ROWS };
    Ok(vec![Call::new("list", "Schemas/List", &request)])
});

static SUBJECT: Part = part("subject", 10_000, |query| {
    let (version, compare_with) = (query.number("version")?, query.number("with")?);
    let request = DescribeSubjectRequest { subject: query.required("subject")?, version, compare_with };
    Ok(vec![Call::new("one", "Schemas/Describe", &request)])
});

static GROUPS: Part = part("groups", 2_000, |query| {
    let (filter, skip) = (query.text("filter"), query.number("skip")?.unwrap_or(0));
    let request = ListLagsRequest { filter, skip, limit: ROWS, ..Default::default() };
    Ok(vec![Call::new("list", "Traffic/ListLags", &request)])
});

static GROUP: Part = part("group", 2_000, |query| {
    let name = query.required("group")?;
    Ok(vec![
        Call::new("group", "Groups/Describe", &DescribeGroupRequest { name: name.clone(), local_only: false }),
        Call::new("trends", "Traffic/ListLags", &ListLagsRequest { group: name, ..Default::default() }),
    ])
});

static CLIENTS: Part = part("clients", 2_000, |query| {
    let request = ListClientsRequest { sort: query.text("sort"), limit: ROWS, ..Default::default() };
    Ok(vec![Call::new("list", "Traffic/ListClients", &request)])
});

static INSTANCES: Part = part("instances", 2_000, |query| {
    let (filter, sort) = (query.text("filter"), query.text("sort"));
    let request = ListClientInstancesRequest { filter, sort, limit: ROWS, ..Default::default() };
    Ok(vec![Call::new("list", "ClientMetrics/ListInstances", &request)])
});

static INSTANCE: Part = part("instance", 2_000, |query| {
    let request = ListClientInstancesRequest { instance_id: query.required("instance")?, ..Default::default() };
    Ok(vec![Call::new("list", "ClientMetrics/ListInstances", &request)])
});

static SUBSCRIPTIONS: Part = part("subscriptions", 5_000, |_| {
    Ok(vec![Call::new("list", "ClientMetrics/ListSubscriptions", &ListMetricsSubscriptionsRequest {})])
});

static BROKERS: Part = part("brokers", 1_000, |_| {
    Ok(vec![Call::new("list", "Brokers/List", &ListBrokersRequest {}), traffic(0), health()])
});

static MEMORY: Part = part("memory", 2_000, |_| Ok(vec![health()]));

static MOVES: Part = part("moves", 1_000, |_| {
    Ok(vec![
        Call::new("list", "Reassignments/List", &ListReassignmentsRequest::default()),
        Call::new("balance", "Balance/Describe", &DescribeBalanceRequest::default()),
    ])
});

static VOTERS: Part =
    part("voters", 2_000, |_| Ok(vec![Call::new("quorum", "Quorum/Describe", &DescribeQuorumRequest {})]));

static UPGRADE: Part =
    part("upgrade", 5_000, |_| Ok(vec![Call::new("upgrade", "Upgrade/Describe", &DescribeUpgradeRequest {})]));

static TRANSACTIONS: Part = part("transactions", 3_000, |_| {
    let hanging = FindHangingRequest { older_than_ms: 60_000, ..Default::default() };
    Ok(vec![
        Call::new("list", "Transactions/List", &ListTransactionsRequest::default()),
        Call::new("hanging", "Transactions/FindHanging", &hanging),
    ])
});

static MIRRORS: Part =
    part("mirrors", 1_000, |_| Ok(vec![Call::new("list", "Mirrors/Describe", &DescribeMirrorsRequest::default())]));

static USERS: Part = part("users", 5_000, |_| Ok(vec![Call::new("list", "Users/List", &ListUsersRequest {})]));

static ACLS: Part = part("acls", 5_000, |_| {
    Ok(vec![Call::new("list", "Acls/List", &ListAclsRequest { principal: None, include_roles: true })])
});

static QUOTAS: Part =
    part("quotas", 5_000, |_| Ok(vec![Call::new("list", "Quotas/List", &ListQuotasRequest::default())]));

static AUDIT: Part = part("audit", 5_000, |query| {
    let (filter, include_reads) = (query.text("filter"), query.is_set("reads"));
    Ok(vec![Call::new("list", "Audit/List", &ListAuditRequest { filter, include_reads, ..Default::default() })])
});

static ACCOUNT: Part =
    part("account", 5_000, |_| Ok(vec![Call::new("me", "Logins/DescribeCaller", &DescribeCallerRequest {})]));

fn cluster() -> Call {
    Call::new("cluster", "Cluster/Describe", &DescribeClusterRequest::default())
}

fn health() -> Call {
    Call::new("health", "Doctor/FindProblems", &FindProblemsRequest::default())
}

fn traffic(history_ms: u64) -> Call {
    Call::new("traffic", "Traffic/Describe", &DescribeTrafficRequest { history_ms })
}

/// Reads places in partitions, written as `0.17_1.4`.
fn cursors(query: &Fields, name: &str) -> Result<Vec<RecordCursor>, String> {
    let cursor = |text: &str| {
        let (partition, offset) = text.split_once('.')?;
        Some(RecordCursor { partition: partition.parse().ok()?, offset: offset.parse().ok()? })
    };
    let cursors = query.get(name).unwrap_or_default().split_terminator('_').map(cursor).collect::<Option<_>>();
    cursors.ok_or_else(|| "the address of this page is damaged; begin again with the newest records".to_string())
}

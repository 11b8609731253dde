//! Turns a snapshot into the texts that both the screen and the plain output show. Pure.

use super::source::Snapshot;
use super::state::{CLIENT_SORTS, GROUP_SORTS, NODE_SORTS, Query, TOPIC_SORTS, View};
use highwater_cli::cluster::status;
use highwater_cli::group_lag;
use highwater_cli::output::{Table, list, or_dash, or_unknown};
use highwater_proto::admin::*;
use highwater_text::amounts::{ago, bytes, count, duration, rate};
use highwater_text::escape::escaped;

/// The samples in the trend of a group's lag.
const TREND_SAMPLES: usize = 12;

/// One table with its title.
pub(crate) struct Listing {
    pub view: View,
    pub title: String,
    pub head: String,
    /// The escaped lines. Each has a flag that is set if its row needs attention.
    pub rows: Vec<(String, bool)>,
    /// Shown instead of the table if there are no rows.
    pub if_empty: &'static str,
}

impl Listing {
    /// A head that begins with `>` names a column of amounts, which is aligned to the right.
    fn new(view: View, title: String, head: &[&'static str], rows: Vec<(Vec<String>, bool)>) -> Listing {
        let amounts: Vec<&str> = head.iter().filter_map(|name| name.strip_prefix('>')).collect();
        let names: Vec<&'static str> = head.iter().map(|name| name.trim_start_matches('>')).collect();
        let mut table = Table::new(&names).align_right(&amounts);
        let (cells, flags): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        cells.into_iter().for_each(|row| table.row(row));
        let mut lines = table.lines().into_iter();
        let if_empty = match view {
            View::Topics => "No topics. `highwater topic create NAME` makes one.",
            View::Groups => "No consumer groups.",
            View::Clients => "No clients so far.",
            View::Elections => "No elections so far.",
            View::Overview | View::Nodes => "No nodes.",
        };
        Listing { view, title, head: lines.next().unwrap_or_default(), rows: lines.zip(flags).collect(), if_empty }
    }

    /// Marks a list that may lack rows, because nodes that could have some are silent.
    fn incomplete_if(self, is_incomplete: bool, if_empty: &'static str) -> Listing {
        if is_incomplete { Listing { title: format!("{} (incomplete)", self.title), if_empty, ..self } } else { self }
    }
}

pub(crate) fn all(snapshot: &Snapshot, query: &Query, now_ms: i64) -> [Listing; 5] {
    let is_stale = snapshot.cluster.stale_ms.is_some();
    let lacks_groups = snapshot.groups.incomplete || !snapshot.groups.silent_nodes.is_empty();
    let lacks_clients = is_stale || !snapshot.clients.silent_nodes.is_empty();
    [
        nodes(snapshot, query),
        topics(&snapshot.topics, query, now_ms).incomplete_if(is_stale, "The topics are unknown."),
        groups(&snapshot.groups, query).incomplete_if(lacks_groups, "The groups are unknown."),
        clients(&snapshot.clients, query).incomplete_if(lacks_clients, "The clients are unknown."),
        elections(&snapshot.elections, now_ms).incomplete_if(is_stale, "The elections are unknown."),
    ]
}

/// Returns the verdict with the state of the cluster in one line, and whether it needs attention.
pub(crate) fn health(snapshot: &Snapshot) -> (String, bool) {
    let verdict = snapshot.health.verdict();
    let reason = snapshot.health.reason().map(|reason| format!(". {}", escaped(reason))).unwrap_or_default();
    (format!("{}: {}{reason}", verdict.name(), counts(snapshot)), verdict != Verdict::Healthy)
}

fn counts(snapshot: &Snapshot) -> String {
    let (cluster, partitions) = (&snapshot.cluster, snapshot.cluster.partitions.unwrap_or_default());
    let brokers = cluster.nodes.iter().filter(|node| node.broker).count();
    if cluster.stale_ms.is_some() {
        return format!("NO QUORUM, the state of {brokers} brokers and {} partitions is unknown", partitions.total);
    }
    let alive = cluster.nodes.iter().filter(|node| node.liveness() == Liveness::Alive).count();
    let silent = &snapshot.traffic.silent_nodes;
    let troubles = [
        (partitions.without_leader > 0).then(|| format!("{} without leader", partitions.without_leader)),
        (partitions.under_replicated > 0).then(|| format!("{} under-replicated", partitions.under_replicated)),
        (!silent.is_empty()).then(|| format!("no figures from node {}", list(silent))),
    ];
    let mut parts = vec![
        format!("{alive} of {brokers} brokers alive"),
        format!("controller {}", or_dash(status::controller(cluster))),
        format!("{} partitions", partitions.total),
    ];
    parts.extend(troubles.into_iter().flatten());
    parts.join(", ")
}

/// Returns the present input, output and latency.
pub(crate) fn load(snapshot: &Snapshot) -> [String; 3] {
    if !snapshot.knows_load() {
        return ["in", "out", "produce p99"].map(|figure| format!("{figure} unknown"));
    }
    let now = snapshot.traffic.now.unwrap_or_default();
    let rates = now.rates.unwrap_or_default();
    [
        format!("in {}/s, {} rec/s", bytes(rates.bytes_in), rate(rates.records_in)),
        format!("out {}/s, {} rec/s", bytes(rates.bytes_out), rate(rates.records_out)),
        match now.produce_p99_ms.zip(now.produce_p50_ms) {
            Some((p99, p50)) => format!("produce p99 {}, p50 {}", duration(p99), duration(p50)),
            None => "no produce requests".into(),
        },
    ]
}

fn title(name: &str, shown: usize, total: u32, sort: &str) -> String {
    let sort = sort.replace('_', " ");
    if shown < total as usize { format!("{name} by {sort}, {shown} of {total}") } else { format!("{name} by {sort}") }
}

fn nodes(snapshot: &Snapshot, query: &Query) -> Listing {
    let (cluster, sort) = (&snapshot.cluster, NODE_SORTS[query.node_sort]);
    let load_of = |node: &Node| snapshot.traffic.nodes.iter().find(|load| load.node == node.id);
    let rates_of = |load: &NodeTraffic| load.now.and_then(|now| now.rates).unwrap_or_default();
    let key = |node: &Node| match (sort, load_of(node)) {
        ("in", Some(load)) => rates_of(load).bytes_in,
        ("out", Some(load)) => rates_of(load).bytes_out,
        ("size", Some(load)) => load.size_bytes as f64,
        _ => -1.0,
    };
    let mut nodes: Vec<&Node> = cluster.nodes.iter().collect();
    nodes.sort_by(|a, b| key(b).total_cmp(&key(a)));
    let row = |node: &Node| {
        let load = load_of(node);
        let folders = load.map_or(&[][..], |load| &load.folders[..]);
        let now = load.and_then(|load| load.now);
        let figure = if node.broker && load.is_none() { or_unknown::<String> } else { or_dash::<String> };
        let cells = vec![
            format!("{}{}", node.id, if status::controller(cluster) == Some(node.id) { "*" } else { "" }),
            if node.broker { status::state(cluster, node) } else { "no broker" }.to_string(),
            or_unknown(cluster.stale_ms.is_none().then_some(node.leaders)),
            figure(load.map(|load| bytes(rates_of(load).bytes_in))),
            figure(load.map(|load| bytes(rates_of(load).bytes_out))),
            figure(now.map(|now| rate(now.requests))),
            figure(now.and_then(|now| now.produce_p99_ms).map(duration)),
            figure(load.map(|load| bytes(load.size_bytes))),
            figure(load.map(|_| fullest_disk(folders))),
            figure(load.map(|load| load.connections.to_string())),
            figure(now.map(|now| rate(now.errors))),
            node.replicas.to_string(),
        ];
        let has_bad_disk = folders.iter().any(|folder| folder.state() != LogFolderState::Online);
        (cells, has_bad_disk || (node.broker && (load.is_none() || node.liveness() != Liveness::Alive)))
    };
    let head = [
        "node",
        "state",
        ">leads",
        ">in/s",
        ">out/s",
        ">req/s",
        ">p99",
        ">size",
        ">free",
        ">conns",
        ">errors/s",
        ">replicas",
    ];
    Listing::new(View::Nodes, format!("Nodes by {sort}"), &head, nodes.into_iter().map(row).collect())
}

fn fullest_disk(folders: &[LogFolder]) -> String {
    let has = |state| folders.iter().any(|folder| folder.state() == state);
    let known = folders.iter().filter(|folder| folder.total_bytes > 0);
    match known.map(|folder| folder.free_bytes).min() {
        _ if has(LogFolderState::Offline) => "offline".into(),
        _ if has(LogFolderState::Full) => "full".into(),
        free => or_dash(free.map(bytes)),
    }
}

fn topics(listed: &ListTopicTrafficResponse, query: &Query, now_ms: i64) -> Listing {
    let row = |traffic: &TopicTraffic| {
        let (topic, rates) = (traffic.topic.clone().unwrap_or_default(), traffic.rates.unwrap_or_default());
        let figure = |text: String| or_unknown(traffic.is_complete().then_some(text));
        let cells = vec![
            shortened(&topic.name),
            figure(bytes(rates.bytes_in)),
            figure(bytes(rates.bytes_out)),
            figure(rate(rates.records_in)),
            figure(bytes(traffic.size_bytes)),
            figure(count(traffic.records as f64)),
            figure(or_dash(traffic.last_write_ms.map(|at_ms| ago(now_ms.saturating_sub(at_ms))))),
            topic.partitions.to_string(),
        ];
        (cells, !traffic.is_complete())
    };
    let head = ["topic", ">in/s", ">out/s", ">rec in/s", ">size", ">records", ">last write", ">partitions"];
    let title = title("Topics", listed.topics.len(), listed.total, TOPIC_SORTS[query.topic_sort]);
    Listing::new(View::Topics, title, &head, listed.topics.iter().map(row).collect())
}

fn groups(listed: &ListLagsResponse, query: &Query) -> Listing {
    let sort = GROUP_SORTS[query.group_sort];
    let mut groups: Vec<_> = listed.groups.iter().filter_map(|trend| Some((trend.group.as_ref()?, trend))).collect();
    match sort {
        "age" => groups.sort_by_key(|(group, _)| std::cmp::Reverse(group.lag.map(|lag| lag.age_ms))),
        "growth" => groups.sort_by(|a, b| b.1.growth.total_cmp(&a.1.growth)),
        "name" => groups.sort_by(|a, b| a.0.name.cmp(&b.0.name)),
        _ => {}
    }
    let row = |(group, trend): (&GroupSummary, &GroupTrend)| {
        let [records, age] = group_lag::cells(group, |records| count(records as f64));
        let has_trend = trend.history.len() > 1;
        let cells = vec![
            shortened(&group.name),
            records,
            age,
            or_dash(has_trend.then(|| format!("{}{}", if trend.growth > 0.0 { "+" } else { "" }, rate(trend.growth)))),
            or_dash(has_trend.then(|| rate(trend.consumed))),
            bars(&trend.history[trend.history.len().saturating_sub(TREND_SAMPLES)..]),
            or_unknown((!group.state.is_empty()).then_some(group.members)),
            or_unknown(Some(&group.state).filter(|state| !state.is_empty())),
        ];
        (cells, has_trend && trend.growth > 0.0 && trend.consumed == 0.0)
    };
    let head = ["group", ">lag", ">age", ">growth/s", ">consumed/s", "trend", ">members", "state"];
    let title = title("Groups", groups.len(), listed.total, sort);
    Listing::new(View::Groups, title, &head, groups.into_iter().map(row).collect())
}

fn bars(samples: &[LagSample]) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let highest = samples.iter().map(|sample| sample.records).max().unwrap_or(0).max(1) as f64;
    samples.iter().map(|sample| BARS[((sample.records as f64 / highest * 7.0).round() as usize).min(7)]).collect()
}

fn clients(listed: &ListClientsResponse, query: &Query) -> Listing {
    let row = |client: &ClientTraffic| {
        let rates = client.rates.unwrap_or_default();
        let cells = vec![
            or_dash(Some(shortened(&client.client_id)).filter(|id| !id.is_empty())),
            bytes(rates.bytes_in),
            bytes(rates.bytes_out),
            rate(client.requests),
            shortened(&client.principal),
            client.host.clone(),
            or_dash((client.throttled_ms > 0.0).then(|| duration(client.throttled_ms))),
            client.topics.join(","),
        ];
        (cells, client.throttled_ms > 0.0)
    };
    let head = ["client", ">in/s", ">out/s", ">req/s", "principal", "host", ">throttled/s", "topics"];
    let title = format!("Clients by {}", CLIENT_SORTS[query.client_sort]);
    Listing::new(View::Clients, title, &head, listed.clients.iter().map(row).collect())
}

fn elections(listed: &ListElectionsResponse, now_ms: i64) -> Listing {
    let row = |election: &Election| {
        let subject = match (election.partitions, election.without_leader) {
            _ if election.controller => "controller".to_string(),
            (1, 0) => shortened(&election.examples.concat()),
            (partitions, 0) => format!("{partitions} partitions"),
            (partitions, offline) => format!("{offline} of {partitions} offline"),
        };
        let leaders = format!("{} → {}", list(&election.old_leaders), list(&election.new_leaders));
        let took = or_dash(election.duration_ms.map(duration));
        (
            vec![ago(now_ms.saturating_sub(election.at_ms)), subject, leaders, took, election.reason.clone()],
            election.failure,
        )
    };
    let head = [">when", "of", "leaders", ">took", "reason"];
    Listing::new(View::Elections, "Elections".into(), &head, listed.elections.iter().map(row).collect())
}

/// Cuts the middle out of a long name, so that one name cannot push all figures off the screen.
fn shortened(name: &str) -> String {
    const KEPT_CHARS: usize = 20;
    let chars: Vec<char> = name.chars().collect();
    if chars.len() <= 2 * KEPT_CHARS + 1 {
        return name.to_string();
    }
    chars[..KEPT_CHARS].iter().chain(&['…']).chain(&chars[chars.len() - KEPT_CHARS..]).collect()
}

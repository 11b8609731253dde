//! `highwater broker disks`: the log folders of all brokers. Each broker answers for its own.

use super::admin_channel::is_refusal;
use super::cluster_access::{BrokersClient, ClusterAccess, call_error};
use super::json;
use super::output::{self, Format, Table, or_dash};
use crate::cells;
use highwater_proto::admin::{
    DescribeClusterRequest, ListLogFoldersRequest, ListLogFoldersResponse, LogFolder, LogFolderState,
};
use highwater_text::amounts;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

pub(crate) async fn list(access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let cluster = access.cluster().await?.describe(DescribeClusterRequest::default()).await.map_err(call_error)?;
    let mut brokers = cluster.into_inner().nodes;
    brokers.retain(|node| node.broker);
    // The given addresses are asked too, because the advertised ones may not be reachable from here.
    let addresses: BTreeSet<&String> = brokers.iter().map(|node| &node.admin_address).chain(&access.admin).collect();
    let answers = futures::future::join_all(addresses.into_iter().map(|address| ask(access, address))).await;
    if answers.iter().all(Result::is_err)
        && let Some(refusal) = answers.iter().filter_map(|answer| answer.as_ref().err()).find(|it| is_refusal(it))
    {
        return Err(call_error(refusal.clone()));
    }
    let answers: BTreeMap<_, _> = answers.into_iter().flatten().map(|answer| (answer.node, answer.folders)).collect();
    let (mut rows, mut silent) = (Vec::new(), Vec::new());
    for node in &brokers {
        match answers.get(&node.id) {
            Some(folders) => rows.extend(folders.iter().map(|folder| (node.id, folder))),
            None => silent.push(node.id),
        }
    }
    if format == Format::Json {
        let folders = rows
            .iter()
            .map(|(broker, folder)| json::with(*folder, json!({ "broker": broker, "state": state(folder) })));
        return output::json(&json!({ "folders": folders.collect::<Vec<_>>(), "unanswered": silent }));
    }
    let mut table = Table::new(&["broker", "is", "size", "free", "reserve", "replicas", "arriving", "folder"]);
    for (broker, folder) in rows {
        let size = |bytes: u64| or_dash((folder.total_bytes > 0).then(|| amounts::bytes(bytes)));
        table.row(cells![
            broker,
            state(folder),
            size(folder.total_bytes),
            size(folder.free_bytes),
            size(folder.reserve_bytes),
            folder.replicas,
            folder.arriving,
            folder.path
        ]);
    }
    table.print()?;
    for broker in silent {
        output::note(&format!(
            "broker {broker} does not answer: it is down, not upgraded, or needs its address in --admin"
        ));
    }
    Ok(())
}

async fn ask(access: &ClusterAccess, address: &str) -> Result<ListLogFoldersResponse, Status> {
    let (channel, _) = access.probe(address).await.map_err(Status::unavailable)?;
    Ok(BrokersClient::new(channel).list_log_folders(ListLogFoldersRequest {}).await?.into_inner())
}

fn state(folder: &LogFolder) -> &'static str {
    match folder.state() {
        LogFolderState::Unspecified => "unknown",
        LogFolderState::Online => "online",
        LogFolderState::Full => "full",
        LogFolderState::Offline => "offline",
    }
}

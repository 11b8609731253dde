//! Writes the archive of `highwater doctor --bundle`. A part that cannot be had is named in `missing.txt`.

use crate::cluster_access::{AdminChannel, ClusterAccess, MESSAGE_BYTES_MAX, call_error};
use crate::{json, output};
use anyhow::{Context, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::StreamExt;
use highwater_platform::clock;
use highwater_platform::disk::{self, private};
use highwater_proto::admin::cluster_client::ClusterClient;
use highwater_proto::admin::doctor_client::DoctorClient;
use highwater_proto::admin::groups_client::GroupsClient;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::{
    DescribeClusterRequest, ListBundleFilesRequest, ListBundleFilesResponse, ListGroupsRequest, ListTopicsRequest,
};
use highwater_text::escape::escaped;
use highwater_text::{amounts, times};
use highwater_wire::grpc_error;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tonic::{Code, Response, Status};

/// The directory in the archive.
const ROOT: &str = "highwater-bundle";
const NODES_AT_ONCE: usize = 8;

/// Returns the given path, or else one with the time in it. Fails if the file exists.
pub(crate) fn unused_path(given: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    let time = times::shown(clock::wall_ms()).replace(['-', ':'], "").replace(' ', "-");
    let path = given.unwrap_or_else(|| format!("{ROOT}-{time}.tar.gz").into());
    ensure!(!disk::exists(&path), "{} exists already; give --bundle the name of a new file", path.display());
    Ok(path)
}

/// `channel` leads to the node that has examined the cluster.
pub(crate) async fn write(
    path: &Path,
    access: &ClusterAccess,
    channel: Option<AdminChannel>,
    report: &Value,
) -> anyhow::Result<()> {
    let channel = channel.context("no bundle was written, because no node answers; collect the nodes' logs by hand")?;
    let mut archive = Archive::new();
    archive.add_json("doctor.json", report)?;
    let (cluster, topics, groups) = (
        ClusterClient::new(channel.clone()).describe(DescribeClusterRequest::default()).await,
        TopicsClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .list(ListTopicsRequest { include_internal: true })
            .await,
        GroupsClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .list(ListGroupsRequest::default())
            .await,
    );
    let nodes: Vec<i32> = cluster.iter().flat_map(|cluster| &cluster.get_ref().nodes).map(|node| node.id).collect();
    archive.add_response("cluster.json", cluster)?;
    archive.add_response("topics.json", topics)?;
    archive.add_response("groups.json", groups)?;

    output::note(&format!("collecting the logs, configs and metrics of {} nodes", nodes.len()));
    let calls = nodes.iter().map(|node| {
        let channel = channel.clone();
        async move { (*node, files_of(channel, Some(*node)).await) }
    });
    let (mut responses, mut failures) = (futures::stream::iter(calls).buffered(NODES_AT_ONCE), Vec::new());
    while let Some((node, response)) = responses.next().await {
        match response {
            Ok(files) => archive.add_node(&files)?,
            Err(status) if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied) => {
                return Err(call_error(status).context("no bundle was written"));
            }
            Err(status) => failures.push((node, grpc_error::reason(&status))),
        }
    }
    // A node that is cut off from the others may still be reachable from here.
    for address in access.admin.iter().filter(|_| !failures.is_empty()) {
        if let Ok((channel, _)) = access.probe(address).await
            && let Ok(files) = files_of(channel, None).await
            && failures.iter().any(|(node, _)| *node == files.node)
        {
            archive.add_node(&files)?;
        }
    }
    failures.retain(|(node, _)| !archive.nodes.contains(node));
    archive.missing.extend(failures.iter().map(|(node, reason)| format!("node-{node}: {}", escaped(reason))));
    archive.save(path)
}

async fn files_of(channel: AdminChannel, node: Option<i32>) -> Result<ListBundleFilesResponse, Status> {
    let mut client = DoctorClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(client.list_bundle_files(ListBundleFilesRequest { node, forwarded: false }).await?.into_inner())
}

/// The archive, compressed in memory, so that a failure leaves no half of it on the disk.
struct Archive {
    tar: tar::Builder<GzEncoder<Vec<u8>>>,
    nodes: BTreeSet<i32>,
    missing: Vec<String>,
}

impl Archive {
    fn new() -> Archive {
        let tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        Archive { tar, nodes: BTreeSet::new(), missing: Vec::new() }
    }

    fn add(&mut self, name: &str, text: &str) -> anyhow::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(clock::wall_ms().unsigned_abs() / 1_000);
        Ok(self.tar.append_data(&mut header, format!("{ROOT}/{name}"), text.as_bytes())?)
    }

    fn add_json(&mut self, name: &str, json: &Value) -> anyhow::Result<()> {
        self.add(name, &output::escaped_json(format!("{json:#}\n")))
    }

    fn add_response(
        &mut self,
        name: &str,
        response: Result<Response<impl prost::Message>, Status>,
    ) -> anyhow::Result<()> {
        match response {
            Ok(response) => self.add_json(name, &json::canonical(response.get_ref())?)?,
            Err(status) => self.missing.push(format!("{name}: {}", escaped(&grpc_error::reason(&status)))),
        }
        Ok(())
    }

    fn add_node(&mut self, files: &ListBundleFilesResponse) -> anyhow::Result<()> {
        if !self.nodes.insert(files.node) {
            return Ok(());
        }
        let path = |name: &str| format!("node-{}/{name}", files.node);
        self.add(&path("log.txt"), &files.log)?;
        self.add(&path("configs.txt"), &files.configs)?;
        self.add(&path("metrics.txt"), &files.metrics)?;
        let facts = files
            .facts
            .clone()
            .map(Response::new)
            .ok_or_else(|| Status::unavailable("the node's disks did not respond"));
        self.add_response(&path("facts.json"), facts)
    }

    fn save(mut self, path: &Path) -> anyhow::Result<()> {
        let missing = std::mem::take(&mut self.missing);
        if !missing.is_empty() {
            self.add("missing.txt", &(missing.join("\n") + "\n"))?;
        }
        let bytes = self.tar.into_inner()?.finish()?;
        private::create_file(path, &bytes).with_context(|| format!("cannot write {}", path.display()))?;
        missing.iter().for_each(|part| output::note(&format!("the bundle lacks {part}")));
        output::note(&format!(
            "wrote {} ({}). It has no secrets and no records, but names of hosts, users, topics and groups.",
            path.display(),
            amounts::bytes(bytes.len())
        ));
        Ok(())
    }
}

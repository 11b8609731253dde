//! Checks the machine under each node: its clock, disks, file systems, open files and certificates.
//!
//! These checks skip fenced brokers.

use super::canary::refusal;
use crate::doctor::facts::Facts;
use highwater_log::disk::folder::OPEN_FILES_MAX;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{CertificateFacts, Finding, LogFolderState};
use highwater_text::quoting::quote;
use highwater_text::words::{duration, listed, named, size};
use std::collections::{BTreeMap, BTreeSet};

const CLOCK_WARNING_MS: i64 = 1_000;
const CLOCK_CRITICAL_MS: i64 = 60_000;
/// A disk gets a finding when its free space is below these percentages.
const FREE_NOTE_PERCENT: u64 = 15;
const FREE_WARNING_PERCENT: u64 = 5;
/// The files that logs keep open, and the default number of connections of one listener.
const OPEN_FILES_WANTED: u64 = OPEN_FILES_MAX as u64 + 10_000;
const DAY_MS: i64 = 86_400_000;
const EXPIRY_WARNING_MS: i64 = 14 * DAY_MS;
const EXPIRY_CRITICAL_MS: i64 = 2 * DAY_MS;

/// Compares each clock with the middle one, so that the finding names the odd node even if that one examines.
pub(crate) fn clocks(facts: &Facts) -> Vec<Finding> {
    let mut nodes: Vec<_> = facts.examined().collect();
    nodes.sort_by_key(|node| node.clock_offset_ms);
    let Some(middle) = nodes.get(nodes.len() / 2) else { return Vec::new() };
    let findings = nodes.iter().filter_map(|node| {
        let ahead_ms = node.clock_offset_ms.saturating_sub(middle.clock_offset_ms);
        let severity = match ahead_ms.saturating_abs() - node.clock_error_ms - middle.clock_error_ms {
            CLOCK_CRITICAL_MS.. => Critical,
            CLOCK_WARNING_MS.. => Warning,
            _ => return None,
        };
        let (id, by, way) = (node.facts.node, duration(ahead_ms.unsigned_abs()), if ahead_ms > 0 { "ahead of" } else { "behind" });
        Some(
            Finding::new(severity, format!("The clock of node {id} is {by} {way} that of node {}.", middle.facts.node))
                .because("Retention, the timestamps of records, and the expiry of tokens and certificates depend on the clock.")
                .mend(format!("Turn on the synchronisation of the clock, on the machine of node {id}."))
                .run("timedatectl set-ntp true"),
        )
    });
    findings.collect()
}

pub(crate) fn disks(facts: &Facts) -> Vec<Finding> {
    let make_room = "Enlarge the disk, move replicas away, or lower retention.ms or retention.bytes of a large topic with \
                     `highwater topic config set`. Schedule topics ignore both; lower their segment.ms instead.";
    let mut found = Vec::new();
    for (node, directory) in facts.of_nodes().flat_map(|node| node.directories.iter().map(|one| (node.node, one))) {
        let (path, free, total) = (&directory.path, directory.free_bytes, directory.total_bytes);
        let is_below = |percent: u64| free < total / 100 * percent;
        found.push(match directory.state() {
            LogFolderState::Offline => {
                Finding::new(Critical, format!("The log directory {path} of node {node} is offline."))
                    .because(
                        "Its disk has failed or is missing. Its replicas stay out of sync until the node restarts.",
                    )
                    .mend("Replace or mount the disk, or take the directory out of log_dirs. Then restart the node.")
                    .run("highwater broker disks")
            }
            LogFolderState::Full => {
                refusal(facts, node, directory, format!("The log directory {path} of node {node} is full."))
                    .mend(make_room)
            }
            _ if is_below(FREE_NOTE_PERCENT) => {
                let severity = if is_below(FREE_WARNING_PERCENT) { Warning } else { Note };
                let problem = format!("The disk of {path} on node {node} has {} of {} free.", size(free), size(total));
                let finding = Finding::new(severity, problem);
                match directory.holds_logs {
                    true => {
                        finding.because("A full disk refuses records.").mend(make_room).run("highwater broker disks")
                    }
                    false => finding
                        .because("The node keeps its metadata there.")
                        .mend("Enlarge the disk, or remove files of other programs from it.")
                        .run(format!("df -h {}", quote(path))),
                }
            }
            _ => continue,
        });
    }
    found
}

pub(crate) fn file_systems(facts: &Facts) -> Vec<Finding> {
    let mut by_kind: BTreeMap<(&str, bool), Vec<String>> = BTreeMap::new();
    for node in facts.of_nodes() {
        for directory in &node.directories {
            let places = by_kind.entry((directory.file_system.as_str(), directory.is_volatile)).or_default();
            places.push(format!("{} of node {}", directory.path, node.node));
        }
    }
    let findings = by_kind.into_iter().filter_map(|((kind, is_volatile), places)| {
        let (severity, consequence) = match kind {
            _ if is_volatile => (
                facts.warning_unless_local(),
                "A sync does nothing there, so a power cut loses acknowledged records and metadata.",
            ),
            "overlay" => {
                (facts.warning_unless_local(), "In a container, the data is lost when the container is removed.")
            }
            "btrfs" => (Note, "It copies on each write, so small synced writes cost far more."),
            "NFS" | "FUSE" => (Note, "Each log syncs for itself there, so many partitions start and stop slowly."),
            _ => return None,
        };
        Some(
            Finding::new(severity, format!("Data lies on {kind}: {}.", listed(&places)))
                .because(consequence)
                .mend("Put data_dir and log_dirs on ext4 or XFS. In a container, use a volume."),
        )
    });
    findings.collect()
}

pub(crate) fn open_files(facts: &Facts) -> Vec<Finding> {
    let raise = "Raise the hard limit, and restart the node: LimitNOFILE=131072 for systemd, --ulimit nofile=131072 for Docker.";
    let (mut found, mut low) = (Vec::new(), BTreeMap::<u64, Vec<i32>>::new());
    for node in facts.of_nodes() {
        let (Some(max), open) = (node.open_files_max, node.open_files.unwrap_or(0)) else { continue };
        if open >= max - max / 10 {
            found.push(
                Finding::new(
                    Critical,
                    format!("Node {} has {open} files and sockets open, of {max} that it may have.", node.node),
                )
                .because("At the limit it accepts no connection and opens no segment.")
                .mend(format!("Look for a client that leaks connections. {raise}")),
            );
        } else if max < OPEN_FILES_WANTED && !node.listeners.is_empty() {
            low.entry(max).or_default().push(node.node);
        }
    }
    found.extend(low.into_iter().map(|(max, nodes)| {
        Finding::new(
            facts.warning_unless_local(),
            format!("The limit on open files is {max} on {}.", named("node", &nodes)),
        )
        .because(format!(
            "Logs and connections may need {OPEN_FILES_WANTED}. With fewer, the node has less room for clients."
        ))
        .mend(raise)
    }));
    found
}

pub(crate) fn certificates(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in facts.of_nodes() {
        // Most ports of a node share one file.
        let mut seen = BTreeSet::new();
        for CertificateFacts { path, expires_at_ms, is_reload_failing, .. } in &node.certificates {
            if !seen.insert((path, expires_at_ms, is_reload_failing)) {
                continue;
            }
            let (id, left_ms) = (node.node, expires_at_ms.saturating_sub(facts.now_ms));
            if left_ms < EXPIRY_WARNING_MS {
                let time = duration(left_ms.unsigned_abs());
                let when = if left_ms < 0 { format!("expired {time} ago") } else { format!("expires in {time}") };
                let severity = if left_ms < EXPIRY_CRITICAL_MS { Critical } else { Warning };
                found.push(
                    Finding::new(severity, format!("The certificate {path} of node {id}, or its CA, {when}."))
                        .because("Clients and other nodes refuse an expired certificate.")
                        .mend(
                            "Replace the certificate and its key; the node reloads them by itself. If `highwater security \
                             init` made them, this command issues new ones.",
                        )
                        .run(format!("highwater security node {id} --out renewed-{id}")),
                );
            }
            if *is_reload_failing {
                found.push(
                    Finding::new(Warning, format!("Node {id} refuses the changed TLS files around {path}."))
                        .because("It still uses the old ones, and would not start with the new ones.")
                        .mend("Correct the files. The node's log gives the reason behind \"cannot reload the TLS files\"."),
                );
            }
        }
    }
    found
}

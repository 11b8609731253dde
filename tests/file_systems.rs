//! Runs a node on file systems that containers often have.

use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{have, wait_for};
use std::fs;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);
const WARNING: &str = "a power cut loses acknowledged records of synced topics";

fn wait_for_warning(powered: &PowerCutCluster, file_system: &str) {
    wait_for(&format!("a warning of {file_system}"), DEADLINE, || {
        powered.log(1).lines().any(|line| line.contains(WARNING) && line.contains(file_system)).then_some(())
    });
}

#[test]
fn a_node_on_tmpfs_warns_that_its_syncs_do_nothing() {
    if !have("unshare", &["-rm", "true"]) {
        return;
    }
    let mut powered = PowerCutCluster::new("in-memory", 1);
    powered.start_on_small_disk(1, 128);
    wait_for_warning(&powered, "tmpfs");
}

/// Such a file system has no direct writes either.
#[test]
fn a_file_system_that_reports_no_size_takes_records() {
    if !have("unshare", &["-rm", "true"]) {
        return;
    }
    let mut powered = PowerCutCluster::new("no-size", 1);
    powered.start_on_mount(1, "ramfs", "mode=700");
    powered.create_topic("t", 1);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 1);
    load.wait_acked(100, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), "t", 1));
}

/// The data of a container's image lies in the lower layer, whose directories cannot be renamed.
#[test]
fn a_node_on_a_volatile_overlay_deletes_logs_of_the_lower_layer_and_warns() {
    if !have("unshare", &["-rm", "true"]) {
        return;
    }
    let mut powered = PowerCutCluster::new("overlay", 1);
    powered.start(1, Under::Nothing);
    powered.create_topic("gone", 2);
    let mut load = Load::start(&powered.cluster.bootstrap(), "gone", 2);
    load.wait_acked_in(2, DEADLINE);
    load.finish();
    powered.stop(1);
    let [lower, upper, work] = ["lower", "upper", "work"].map(|name| powered.cluster.node_dir(1).join(name));
    fs::rename(powered.data(1), &lower).expect("renamed");
    let unknown = lower.join(format!("partitions/unknown-0.{:032}", 7));
    [&upper, &work, &unknown].into_iter().for_each(|directory| fs::create_dir(directory).expect("a directory"));
    fs::write(unknown.join("00000000000000000000.log"), "kept").expect("written");
    let layers = format!("lowerdir={},upperdir={},workdir={}", lower.display(), upper.display(), work.display());
    powered.start_on_mount(1, "overlay", &format!("{layers},userxattr,volatile"));
    powered.wait_in_sync("gone");
    powered.cluster.wait_served("gone");
    powered.cluster.cli(1, &["topic", "delete", "gone"]).assert_ok("topic delete");

    let stray = wait_for("only the stray directory is left", DEADLINE, || {
        let entries = fs::read_dir(powered.own_disk(1).join("partitions")).ok()?.flatten();
        let mut logs: Vec<_> = entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
        logs.retain(|log| !log.file_name().is_some_and(|name| name.to_string_lossy().starts_with(['_', '.'])));
        logs.pop().filter(|log| logs.is_empty() && log.to_string_lossy().ends_with("-stray"))
    });
    assert_eq!(fs::read_to_string(stray.join("00000000000000000000.log")).expect("a segment"), "kept");
    wait_for_warning(&powered, "volatile overlay");
}

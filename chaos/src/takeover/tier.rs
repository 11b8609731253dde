//! Uploads everything, deletes all data directories, and restores the cluster from its bucket, as an operator would.

use crate::checker::{Anomaly, Kind};
use crate::cluster::disk;
use crate::faults::driver::Driver;
use anyhow::{Context, ensure};
use std::time::Duration;

const DONE_WITHIN: Duration = Duration::from_secs(60);

/// Uploads all records and group offsets, and lets the cluster read every object.
pub(super) fn sync(driver: &mut Driver) -> anyhow::Result<()> {
    let cli = driver.cluster.cli.clone();
    let status = || cli.run(&["tier", "status"]).unwrap_or_else(|error| format!("{error:#}"));
    let synced = driver.retry(DONE_WITHIN, || cli.run_long(&["tier", "sync", "--wait", "60s"]));
    driver.status.say(&format!("tier sync: {}", synced.with_context(status)?.trim()));
    verify(driver);
    Ok(())
}

fn verify(driver: &mut Driver) {
    match driver.cluster.cli.run_long(&["tier", "verify", "--deep"]) {
        Ok(output) => driver.status.say(&format!("tier verify: {}", output.trim())),
        Err(error) => driver.anomalies.push(Anomaly::new(Kind::VerifyFailed, format!("{error:#}"))),
    }
}

/// Replaces the cluster by a new one with empty data directories, and restores it. Returns its name for messages.
pub(super) fn restore(driver: &mut Driver) -> anyhow::Result<&'static str> {
    driver.status.say("deleting all data directories");
    let nodes = &mut driver.cluster.nodes;
    for node in nodes.layout.ids() {
        nodes.kill(node)?;
        disk::wipe(&nodes.layout, node)?;
    }
    nodes.heal()?;
    ensure!(driver.wait(DONE_WITHIN, |cluster| cluster.out_of_sync().is_none())?, "the new cluster did not form");
    let cli = driver.cluster.cli.clone();
    let restored = driver.retry(DONE_WITHIN, || cli.run_long(&["cluster", "restore", "--yes"]))?;
    driver.status.say(&format!("cluster restore: {}", restored.trim()));
    driver.retry(DONE_WITHIN, || cli.run_long(&["cluster", "hold", "release", "--yes"]))?;
    cli.turn_balancer_off()?;
    verify(driver);
    Ok("in the restored cluster")
}

/// Reports the objects that were overwritten, if the run has a store.
pub(super) fn check_store(driver: &mut Driver) {
    let Some(store) = &driver.cluster.store else { return };
    driver.status.say(&store.summary());
    // Each new controller replaces its mark, which holds no data.
    let overwritten = store.overwritten().into_iter().filter(|key| !key.ends_with("/highwater-controller"));
    driver.anomalies.extend(overwritten.map(|key| Anomaly::new(Kind::ObjectOverwritten, key)));
}

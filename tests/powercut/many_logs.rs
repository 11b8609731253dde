//! Cuts the power of a node with so many logs that they share their syncs.

use super::{DEADLINE, comes_up};
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::metrics::get;
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::wait_for;
use powercut::{Fault, Policy};

/// The topics are in page-cache mode, so only the start or the stop syncs their records.
#[test]
fn a_start_and_a_clean_stop_make_the_records_of_many_logs_durable() {
    let mut powered = PowerCutCluster::new("many", 1);
    powered.start(1, Under::Shim);
    powered.create_topic("before", 1);
    for round in ["killed", "stopped"] {
        // A preallocated segment is not small, so a clean stop writes the files beside it.
        let topics = [(260, "preallocate=false"), (2, "preallocate=true")].map(|(partitions, preallocate)| {
            let topic = format!("{round}-{partitions}");
            let configs = ["highwater.durability=page-cache", "segment.bytes=1048576", preallocate];
            powered.cluster.create_topic(&topic, partitions, 1, &configs);
            let mut load = Load::start(&powered.cluster.bootstrap(), &topic, partitions);
            load.wait_acked(600, DEADLINE);
            load.finish();
            (topic, partitions, load)
        });
        if round == "killed" {
            powered.kill(1);
            assert!(comes_up(&mut powered, Under::Shim));
            powered.kill(1);
        } else {
            powered.stop(1);
        }
        powered.cut(1, Policy::DropAll);
        assert!(comes_up(&mut powered, Under::Shim));
        for (topic, partitions, load) in topics {
            assert_exactly_once(&load.acks, &read_all(&powered.cluster.bootstrap(), &topic, partitions));
        }
    }
}

#[test]
fn a_slow_recovery_shows_its_progress() {
    let mut powered = PowerCutCluster::new("progress", 1);
    powered.start(1, Under::Shim);
    powered.create_topic("t", 20);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 20);
    load.wait_acked(200, DEADLINE);
    load.finish();
    powered.kill(1);
    let logs = std::fs::read_dir(powered.data(1).join("partitions")).expect("partitions").flatten();
    let segments: Vec<_> = logs.map(|log| log.path().join("00000000000000000000.log")).collect();
    // Reading the logs takes ten seconds, however much the load has written.
    let bytes: u64 = segments.iter().flat_map(std::fs::metadata).map(|segment| segment.len()).sum();
    let slow =
        Vec::from_iter(segments.into_iter().map(|below| Fault::SlowRead { below, bytes_per_second: bytes / 10 }));
    powered.set_faults(1, &slow);
    powered.start(1, Under::Shim);
    let tells = |text: &str| text.contains("recovering the logs: ") && text.contains(" of 20 are open");
    wait_for("/readyz shows the progress", DEADLINE, || {
        get(&powered.cluster, 1, "/readyz").filter(|(_, body)| tells(body))
    });
    powered.set_faults(1, &[]);
    powered.wait_in_sync("t");
    assert!(tells(&powered.log(1)), "the log shows the progress");
}

//! The faults of disks.

use super::aim::Aimed;
use crate::cluster::node::Node;
use crate::machine::disk::{self, Mount};
use crate::machine::process::Death;
use crate::plan::fault::Kind;
use highwater_records::batch::{self, HEADER_BYTES};
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::spawn_local;

/// Makes one disk of each node slow or full.
pub(super) async fn hinder(aimed: &mut Aimed, end: impl Future<Output = ()>) -> bool {
    let Some(disks) = aimed.nodes.first().map(|node| node.disks.len()) else { return false };
    let (number, amount) = (aimed.chance.between(0, disks as u64) as usize, aimed.fault.amount.unsigned_abs());
    aimed.announce(&format!(": /{}", aimed.nodes[0].disks[number]));
    let set = |is_on: bool| {
        for node in &aimed.nodes {
            change(node, number, |mount| match (aimed.fault.kind, is_on) {
                (Kind::SlowDisk, _) => mount.slowness.set(Duration::from_millis(if is_on { amount } else { 0 })),
                (_, true) => mount.foreign_bytes += mount.free_bytes().saturating_sub(amount),
                (_, false) => mount.foreign_bytes = 0,
            });
        }
    };
    set(true);
    end.await;
    set(false);
    true
}

/// Lets one disk of one node fail, flips a bit on it, or wipes it. Afterwards it acts as the manual tells an operator.
pub(super) async fn take_data(aimed: &mut Aimed, end: impl Future<Output = ()>) -> bool {
    let Some(node) = aimed.nodes.first().cloned() else { return false };
    let number = aimed.chance.between(0, node.disks.len() as u64) as usize;
    let (kind, name) = (aimed.fault.kind, &node.disks[number]);
    let flipped = if kind == Kind::Flip { choose_bit(aimed, &node) } else { None };
    if kind == Kind::Flip && flipped.is_none() {
        return false;
    }
    let Some(risk) = aimed.cluster.risk(&node, kind != Kind::Flip) else { return false };
    if let Some((path, position, bit)) = flipped {
        aimed.announce(&format!(": bit {bit} of byte {position} in {}", path.display()));
        disk::of(node.host, |disk| disk.flip_bit(&path, position, bit)).expect("the file was just seen");
        aimed.cluster.has_flipped_bits.set(true);
        // Only a start reads most files.
        match aimed.chance.between(0, 4) {
            0 => node.die(Death::Kill),
            1 => node.die(Death::PowerCut),
            2 => node.process().into_iter().for_each(|process| process.request_stop()),
            _ => {}
        }
        // The damage may stay hidden for long, so the node stays at risk.
        return true;
    }
    if kind == Kind::Wipe {
        let wiped = if aimed.chance.one_in(2) { &node.disks[..] } else { &node.disks[number..=number] };
        aimed.announce(&format!(": {wiped:?}"));
        let _hold = node.hold_down();
        node.die(Death::Kill);
        wiped.iter().for_each(|name| node.replace_disk(name));
        end.await;
    } else {
        aimed.announce(&format!(": /{name}"));
        let amount = aimed.fault.amount;
        node.may_fail.set(true);
        change(&node, number, |mount| (mount.fails_writes, mount.fails_syncs) = (amount & 1 != 0, amount & 2 != 0));
        end.await;
        change(&node, number, |mount| (mount.fails_writes, mount.fails_syncs) = (false, false));
        // A directory that went offline comes back only with a restart.
        node.die(Death::Kill);
        if aimed.chance.one_in(3) {
            node.replace_disk(name);
        }
    }
    spawn_local(risk.end_when_whole());
    true
}

fn change(node: &Node, mount: usize, work: impl FnOnce(&mut Mount)) {
    disk::of(node.host, |disk| work(&mut disk.mounts[mount]));
}

/// Chooses a bit among the bytes that were written to the node's segments, to its journals, or to the other files of its
/// partitions.
fn choose_bit(aimed: &mut Aimed, node: &Node) -> Option<(PathBuf, usize, u8)> {
    let wanted = *aimed.chance.choose(&[".log", ".log", ".journal-", ""]);
    // The scrub ends at the synced end of a log. Only a page-cache topic has acknowledged records behind that.
    let is_page_cache = aimed.cluster.shape.is_page_cache();
    disk::of(node.host, |disk| {
        let is_wanted = |path: &PathBuf| {
            let is_of_partition = path.ancestors().nth(2).is_some_and(|above| above.ends_with("partitions"));
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if wanted.is_empty() { is_of_partition && !name.ends_with(".log") } else { name.contains(wanted) }
        };
        let with_length =
            |path: PathBuf| Some((disk.content(&path, is_page_cache).iter().rposition(|byte| *byte != 0)?, path));
        let files = Vec::from_iter(disk.files().into_iter().filter(is_wanted).filter_map(with_length));
        let (last, path) = aimed.chance.some(&files, 1).pop()?;
        let mut bytes = 0..last + 1;
        // Brokers believe a header without its CRC, which does not even cover all of it.
        if wanted == ".log" && aimed.chance.one_in(2) {
            let content = disk.content(&path, is_page_cache);
            let starts = Vec::from_iter(batch::batches(content).map_while(Result::ok).map(|found| found.position));
            bytes = aimed.chance.some(&starts, 1).pop().map_or(bytes, |start| start..start + HEADER_BYTES);
        }
        let position = aimed.chance.between(bytes.start as u64, bytes.end as u64) as usize;
        Some((path, position, aimed.chance.between(0, 8) as u8))
    })
}

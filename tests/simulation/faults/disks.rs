//! The faults of disks.

use super::aim::{Aimed, keep_on};
use crate::cluster::node::Node;
use crate::machine::disk::{self, Mishap, Mount};
use crate::machine::process::Death;
use crate::plan::fault::Kind;
use chaos_checker::chance::Random;
use highwater_records::batch::{self, HEADER_BYTES};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::spawn_local;

/// So many files before and behind a flipped one may be hit too.
const BURST_REACH: usize = 8;

/// Makes one disk of each node slow or full.
pub(super) async fn hinder(aimed: &mut Aimed, end: impl Future<Output = ()>) -> bool {
    let Some(disks) = aimed.nodes.first().map(|node| node.disks.len()) else { return false };
    let (number, amount) = (aimed.chance.between(0, disks as u64) as usize, aimed.fault.amount.unsigned_abs());
    aimed.announce(&format!(": /{}", aimed.nodes[0].disks[number]));
    let set = |is_on: bool| {
        for node in &aimed.nodes {
            change(node, number, |mount| match (aimed.fault.kind, is_on) {
                (Kind::SlowDisk, true) => mount.slowness.set(mount.slowness.get().max(Duration::from_millis(amount))),
                (Kind::SlowDisk, false) => mount.slowness.set(Duration::ZERO),
                // The other program does not take the space that the node frees.
                (_, true) if mount.foreign_bytes > 0 => {}
                (_, true) => mount.foreign_bytes = mount.free_bytes().saturating_sub(amount),
                (_, false) => mount.foreign_bytes = 0,
            });
        }
    };
    keep_on(set, end).await;
    true
}

/// Lets one disk of one node fail, flips a bit on it, or wipes it. Afterwards it acts as the manual tells an operator.
pub(super) async fn take_data(aimed: &mut Aimed, end: impl Future<Output = ()>) -> bool {
    let Some(node) = aimed.nodes.first().cloned() else { return false };
    let number = aimed.chance.between(0, node.disks.len() as u64) as usize;
    let (kind, name) = (aimed.fault.kind, &node.disks[number]);
    let flipped = match (kind, aimed.fault.amount) {
        (Kind::Flip, 0) => choose_bits(aimed, &node),
        (Kind::Flip, _) => choose_header(aimed, &node).unwrap_or_default(),
        _ => Vec::new(),
    };
    if kind == Kind::Flip && flipped.is_empty() {
        return false;
    }
    let Some(risk) = aimed.cluster.risk(&node, kind != Kind::Flip) else { return false };
    if kind == Kind::Flip {
        let places =
            flipped.iter().map(|(path, position, bit)| format!("bit {bit} of byte {position} in {}", path.display()));
        aimed.announce(&format!(": {}", Vec::from_iter(places).join(", ")));
        for (path, position, bit) in flipped {
            disk::of(node.host, |disk| disk.flip_bit(&path, position, bit)).expect("the file was just seen");
        }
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
        disk::of(node.host, |disk| disk.mishaps.push(Mishap::Failed(Path::new("/").join(name))));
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

/// Chooses a bit in one of the node's segments, journals, or other files of its partitions. Sometimes it adds one in half
/// of the partition's files around it, because a broker mends one file from another.
fn choose_bits(aimed: &mut Aimed, node: &Node) -> Vec<(PathBuf, usize, u8)> {
    let (chance, named) = (&mut aimed.chance, aimed.fault.file.as_deref());
    let (wanted, is_burst) = (*chance.choose(&[".log", ".log", ".journal-", ""]), chance.one_in(3));
    // The scrub ends at the synced end of a log. Only a page-cache topic has acknowledged records behind that.
    let is_page_cache = aimed.cluster.shape.is_page_cache();
    disk::of(node.host, |disk| {
        let is_of_partition = |path: &Path| path.ancestors().nth(2).is_some_and(|above| above.ends_with("partitions"));
        let is_wanted = |path: &&PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            match named {
                Some(end) => name.ends_with(end) && !path.iter().any(|part| part == ".canary"),
                None if wanted.is_empty() => is_of_partition(path) && !name.ends_with(".log"),
                None => name.contains(wanted),
            }
        };
        let mut files = disk.files();
        files.retain(|path| disk.content(path, is_page_cache).iter().any(|byte| *byte != 0));
        let Some(first) = chance.some(&Vec::from_iter(files.iter().filter(is_wanted).cloned()), 1).pop() else {
            return Vec::new();
        };
        files.retain(|path| *path == first || (is_burst && is_of_partition(path) && path.parent() == first.parent()));
        let place = files.iter().position(|path| *path == first).unwrap_or(0);
        let near = files.drain(place.saturating_sub(BURST_REACH)..).take(2 * BURST_REACH);
        let hit = Vec::from_iter(near.filter(|path| *path == first || chance.one_in(2)));
        let with_bit = |path: PathBuf| {
            let position = choose_byte(chance, disk.content(&path, is_page_cache));
            (path, position, chance.between(0, 8) as u8)
        };
        hit.into_iter().map(with_bit).collect()
    })
}

/// Chooses bits in the magic and the CRC of one batch, in the newest segment of a log.
fn choose_header(aimed: &mut Aimed, node: &Node) -> Option<Vec<(PathBuf, usize, u8)>> {
    let (is_page_cache, chance) = (aimed.cluster.shape.is_page_cache(), &mut aimed.chance);
    disk::of(node.host, |disk| {
        let mut files = disk.files();
        files.retain(|path| {
            path.extension().is_some_and(|it| it == "log") && !path.iter().any(|part| part == ".canary")
        });
        files.retain(|path| batch::batches(disk.content(path, is_page_cache)).next().is_some_and(|it| it.is_ok()));
        files.sort_by(|one, other| other.cmp(one));
        files.dedup_by(|older, newest| older.parent() == newest.parent());
        let path = chance.some(&files, 1).pop()?;
        let batches = batch::batches(disk.content(&path, is_page_cache)).map_while(Result::ok);
        let start = chance.some(&Vec::from_iter(batches.map(|found| found.position)), 1).pop()?;
        Some(Vec::from([16, 17].map(|byte| (path.clone(), start + byte, 2))))
    })
}

/// Chooses a byte that was written. In a segment it often lies in a batch's header, which brokers use without the CRC.
fn choose_byte(chance: &mut Random, content: &[u8]) -> usize {
    let starts = Vec::from_iter(batch::batches(content).map_while(Result::ok).map(|found| found.position));
    let written = 0..content.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    let header = chance.some(&starts, 1).pop().filter(|_| chance.one_in(2));
    let bytes = header.map_or(written, |start| start..start + HEADER_BYTES);
    chance.between(bytes.start as u64, bytes.end as u64) as usize
}

//! Reading a segment whose end is not known: checks every batch's header, CRC and offsets, until the first bad one.

use super::batch_check::{FileWindow, Place, check};
use super::torn_write::may_be_torn;
use highwater_ids::*;
use highwater_platform::disk::File;
use highwater_records::batch::{BatchHeader, HEADER_BYTES};
use std::io;

/// Where a batch's magic stands in its header.
const MAGIC_AT: usize = 16;
/// How far behind damage a good batch is searched for, and how many candidates have their CRC checked.
const SEARCHED_BYTES_MAX: u64 = 64 * 1024 * 1024;
const CANDIDATES_MAX: usize = 1_000;

/// The place where a scan ended, and the reason.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ScanEnd {
    /// Where the good batches end.
    pub position: u64,
    pub next_offset: Offset,
    /// Why the scan ended before the file did. `None` if only the zeros of a preallocation follow.
    pub damage: Option<String>,
    /// Bytes that were whole once have changed, and the damage is not merely a write that was cut short. A good batch
    /// behind the damage shows that, or the bad batch itself.
    pub was_whole: bool,
}

/// Scans a file from `position`, where the first batch must lie at `first`, and passes each good batch and its position
/// to `good`.
///
/// The leader epoch lies outside the CRC, and only the order of epochs shows that one is wrong. Where the epoch falls
/// from one batch to the next, either of the two may be wrong. `newest_epoch` is the epoch of the batch before this
/// file, and `successor` that of the next file's first batch, if there is one.
pub(crate) fn scan(
    file: &File,
    mut position: u64,
    first: Place,
    newest_epoch: LeaderEpoch,
    successor: Option<LeaderEpoch>,
    mut good: impl FnMut(&BatchHeader, u64) -> io::Result<()>,
) -> io::Result<ScanEnd> {
    let length = file.len()?;
    let mut window = FileWindow::for_scan(file, length, position);
    let mut next = first.next;
    // The newest batch is `held` until the one after it has shown whether its epoch can be right. `epoch` is that of
    // the batch before it.
    let (mut held, mut epoch, mut follows): (Option<Held>, _, _) = (None, newest_epoch, None);
    let damage = loop {
        if position == length {
            break None;
        }
        let place = Place { next, ..first };
        match check(&mut window, position, place, held.map_or(epoch, |(header, _)| header.leader_epoch))? {
            Ok(header) => {
                if let Some((before, at)) = held.replace((header, position)) {
                    good(&before, at)?;
                    epoch = before.leader_epoch;
                }
                position += header.size() as u64;
                next = header.end_offset();
            }
            Err(reason) => {
                // If the batch is good but for its epoch, it is no write that a crash cut short.
                let out_of_order = check(&mut window, position, place, LeaderEpoch::NONE)?.ok();
                follows = out_of_order.map(|header| header.leader_epoch);
                break if window.only_zeros_from(position)? { None } else { Some(reason) };
            }
        }
    };
    let is_whole = follows.is_some();
    let damage = match (held, follows.or(successor)) {
        (Some((header, at)), Some(follows)) if may_have_wrong_epoch(&header, epoch, follows) => {
            (position, next) = (at, header.base_offset);
            Some(format!("leader epoch {} is followed by the lower epoch {follows}", header.leader_epoch))
        }
        (Some((header, at)), _) => {
            good(&header, at)?;
            damage
        }
        (None, _) => damage,
    };
    let was_whole = damage.is_some()
        && (is_whole
            || next_good_batch(&mut window, position, next)?.is_some()
            || !may_be_torn(&mut window, position, next)?);
    Ok(ScanEnd { position, next_offset: next, damage, was_whole })
}

/// Returns the epoch of a file's first batch, if that batch is good and lies at `first`.
pub(crate) fn first_epoch(file: &File, first: Place) -> io::Result<Option<LeaderEpoch>> {
    let mut window = FileWindow::new(file, file.len()?);
    Ok(check(&mut window, 0, first, LeaderEpoch::NONE)?.ok().map(|header| header.leader_epoch))
}

/// A batch and its position.
type Held = (BatchHeader, u64);

/// Whether the wrong epoch may be that of the newest batch, and not `follows`, that of its successor: without the
/// newest batch, the others are in order. Either of the two may be wrong then. The newest batch, which lies before the
/// other, counts as damaged, so that neither is kept.
fn may_have_wrong_epoch(newest: &BatchHeader, before: LeaderEpoch, follows: LeaderEpoch) -> bool {
    before <= follows && follows < newest.leader_epoch
}

/// Returns where a whole, good batch with offsets above `next` begins behind `position`. The search has a limit.
pub(crate) fn next_good_batch(window: &mut FileWindow<'_>, position: u64, next: Offset) -> io::Result<Option<u64>> {
    let length = window.written_end().min(position + SEARCHED_BYTES_MAX);
    let (mut at, mut tried) = (position + 1, 0);
    while at + HEADER_BYTES as u64 <= length && tried < CANDIDATES_MAX {
        let bytes = window.get(at, HEADER_BYTES)?;
        let looks = bytes.len() == HEADER_BYTES && bytes[MAGIC_AT] == 2;
        if looks && let Ok(header) = BatchHeader::parse(bytes) {
            let near = header.base_offset > next && header.base_offset - next <= i64::from(i32::MAX);
            if near && header.last_offset_delta >= 0 {
                tried += 1;
                if check(window, at, Place::at(header.base_offset), LeaderEpoch::NONE)?.is_ok() {
                    return Ok(Some(at));
                }
            }
        }
        at += 1;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::batch_check::BLOCK_BYTES;
    use crate::testing::Batch;

    fn scan_bytes(bytes: &[u8]) -> (Vec<i64>, ScanEnd) {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("f")).unwrap();
        file.write_at(bytes, 0).unwrap();
        let mut seen = Vec::new();
        let end = scan(&file, 0, Place::at(Offset(10)), LeaderEpoch(1), None, |header, _| {
            seen.push(header.base_offset.0);
            Ok(())
        });
        (seen, end.unwrap())
    }

    #[test]
    fn ends_at_the_first_bad_batch() {
        let first = Batch::at(10).epoch(1).records(2).bytes();
        let good = |second: &[u8]| {
            let (seen, end) = scan_bytes(&[&first, second].concat());
            assert_eq!(end.position as usize, if seen.len() == 2 { first.len() + second.len() } else { first.len() });
            (seen.len() == 2, end.damage)
        };
        assert_eq!(good(&Batch::at(12).epoch(2).bytes()), (true, None));
        assert!(good(&Batch::at(13).epoch(2).bytes()).1.unwrap().contains("where 12 belongs"));
        assert!(good(&Batch::at(12).epoch(0).bytes()).1.unwrap().contains("leader epoch 0 follows the higher epoch 1"));
        assert_eq!(good(&[0; 100]), (false, None), "zeros are the end");
        let mut flipped = Batch::at(12).epoch(1).bytes();
        *flipped.last_mut().unwrap() ^= 1;
        assert!(good(&flipped).1.unwrap().contains("CRC"));
    }

    #[test]
    fn a_changed_last_batch_is_told_from_a_torn_one() {
        let first = Batch::at(10).epoch(1).bytes();
        let was_whole = |last: &[u8]| scan_bytes(&[&first, last, &[0; 4096]].concat()).1.was_whole;
        for value in [vec![7; 40], vec![0; 600]] {
            let last = Batch::at(11).epoch(1).value(value).bytes();
            // A raised epoch, in the bytes 12 to 15, is no damage for a scan.
            for bit in (0..8 * last.len()).filter(|bit| !(12..16).contains(&(bit / 8))) {
                let mut flipped = last.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(was_whole(&flipped), "bit {bit}");
            }
        }
        let last = Batch::at(11).epoch(1).value(vec![7; 2_000]).bytes();
        assert!((0..last.len() - 1).all(|cut| !was_whole(&last[..cut])));
        let with_sector = |byte: u8| {
            let mut changed = last.clone();
            changed[512 - first.len()..][..512].fill(byte);
            was_whole(&changed)
        };
        assert_eq!((with_sector(0), with_sector(9)), (false, true), "a sector that was never written has zeros");
    }

    #[test]
    fn batches_may_lie_behind_gaps_and_then_keep_their_order() {
        let ends = |bases: [i64; 3], gaps_end: i64| {
            let folder = tempfile::tempdir().unwrap();
            let file = File::open_or_create(&folder.path().join("f")).unwrap();
            let batches = bases.map(|base| Batch::at(base).epoch(1).records(2).bytes()).concat();
            file.write_at(&batches, 0).unwrap();
            let first = Place { gaps_end: Offset(gaps_end), ..Place::at(Offset(10)) };
            scan(&file, 0, first, LeaderEpoch(1), None, |_, _| Ok(())).unwrap().next_offset.0
        };
        assert_eq!(ends([10, 12, 14], 0), 16);
        assert_eq!(ends([10, 20, 30], 30), 32);
        assert_eq!(ends([15, 17, 30], 30), 32, "a gap at the start");
        assert_eq!(ends([10, 20, 30], 29), 22, "no gap reaches beyond the part that was compacted");
        assert_eq!(ends([10, 31, 30], 40), 12, "the second offset is wrong, not the third");
        assert_eq!(ends([10, 30, 20], 40), 12);
        assert_eq!(ends([20, 21, 30], 40), 10);
        assert_eq!(ends([8, 12, 14], 40), 10, "offsets never fall");
    }

    /// Scans batches of one record with these epochs, from offset 10 on. Returns where the scan ends, and whether good
    /// batches lie behind that.
    fn scan_epochs(epochs: &[i32]) -> (i64, bool) {
        let batches = epochs.iter().zip(10..).flat_map(|(epoch, at)| Batch::at(at).epoch(*epoch).bytes());
        let (seen, end) = scan_bytes(&batches.collect::<Vec<u8>>());
        assert_eq!(
            seen,
            (10..end.next_offset.0).collect::<Vec<_>>(),
            "the scan passes on exactly the batches that it keeps: {epochs:?}"
        );
        assert_eq!(end.damage.is_some(), end.next_offset.0 < 10 + epochs.len() as i64, "{epochs:?}");
        (end.next_offset.0, end.was_whole)
    }

    #[test]
    fn a_damaged_epoch_is_found_by_the_epochs_around_it() {
        assert_eq!(scan_epochs(&[1, 2, 2, 5, 5, 6]), (16, false));
        assert_eq!(scan_epochs(&[1, 1, 9, 1, 1]), (12, true), "raised, in the middle");
        assert_eq!(scan_epochs(&[9, 1, 1]), (10, true), "raised, the first");
        assert_eq!(scan_epochs(&[1, 1, 9, 1]), (12, true), "raised, the last but one");
        assert_eq!(scan_epochs(&[1, 1, 9]), (13, false), "raised, the last: only a new leader can notice it");
        assert_eq!(scan_epochs(&[1, 9, 3, 3]), (11, true), "raised, the last of its epoch");
        assert_eq!(
            scan_epochs(&[1, 5, 4, 5, 5]),
            (11, true),
            "raised, the first of its epoch, which the next one follows"
        );
        assert_eq!(scan_epochs(&[2, 5, 5, 3, 5]), (13, true), "lowered, in a run of its epoch");
        assert_eq!(scan_epochs(&[2, 5, 3, 5, 5]), (11, true), "lowered, the second of its epoch: either may be");
        assert_eq!(scan_epochs(&[2, 5, 5, 1]), (13, true), "lowered, the last: whole, so no write that was cut short");
    }

    #[test]
    fn the_next_segment_shows_that_the_last_epoch_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("f")).unwrap();
        file.write_at(&[Batch::at(10).epoch(1).bytes(), Batch::at(11).epoch(9).bytes()].concat(), 0).unwrap();
        for (successor, expected) in [(None, 12), (Some(9), 12), (Some(10), 12), (Some(1), 11), (Some(8), 11)] {
            let first = Place::at(Offset(10));
            let end = scan(&file, 0, first, LeaderEpoch(1), successor.map(LeaderEpoch), |_, _| Ok(())).unwrap();
            assert_eq!((end.next_offset, end.damage.is_some()), (Offset(expected), expected == 11), "{successor:?}");
        }
        assert_eq!(first_epoch(&file, Place::at(Offset(10))).unwrap(), Some(LeaderEpoch(1)));
        assert_eq!(first_epoch(&file, Place::at(Offset(11))).unwrap(), None, "the first batch has another offset");
    }

    #[test]
    fn a_batch_larger_than_a_block_is_checked_in_pieces() {
        let large = Batch::at(10).epoch(1).value(vec![7; 3 * BLOCK_BYTES + 5]).bytes();
        assert_eq!(scan_bytes(&large).1.next_offset, Offset(11));
        let mut flipped = large.clone();
        flipped[2 * BLOCK_BYTES] ^= 1;
        assert_eq!(scan_bytes(&flipped).1.position, 0);
        // A length that is only a claim.
        let mut claims = Batch::at(10).epoch(1).bytes();
        claims[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
        assert_eq!(scan_bytes(&claims).1.position, 0);
    }
}

//! A damaged range of a log, and the note of it on disk. The note lies beside the log until the damage is repaired or
//! cut off, so that a restart does not forget it.

use highwater_ids::Offset;
use highwater_platform::disk;
use std::io;
use std::path::Path;

pub(super) const DAMAGE_FILE: &str = "damage";
/// Begins the reason of damage that is a bad sector.
pub(super) const UNREADABLE: &str = "the disk cannot read";
/// The optional last line of a note. Older releases read no further than the reason.
const INTERRUPTED_LINE: &str = "interrupted";

/// A range of offsets whose bytes differ from those that were appended. Invariant: `from` ≤ `to`. They are equal only
/// where recovery has cut the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Where the damaged batch begins. Everything below is good, as far as it was checked.
    pub from: Offset,
    /// Where readable batches are known to begin again: at the next batch, or at the segment's end if the damaged
    /// header is lost. In the second case good batches may lie before it. A bad sector ends at a batch that the index
    /// knows.
    pub to: Offset,
    pub reason: String,
    /// A crash alone explains this cut. No synced record is lost then.
    pub may_be_interrupted_write: bool,
}

impl Damage {
    /// Returns where a read from `offset` up to `upper` must end, or `None` if the record there is damaged.
    pub fn read_end(&self, offset: Offset, upper: Offset) -> Option<Offset> {
        let lies_ahead = offset < self.from && !self.is_cut();
        (!self.covers(offset)).then(|| if lies_ahead { upper.min(self.from) } else { upper })
    }

    pub fn new(from: Offset, to: Offset, reason: String) -> Damage {
        Damage { from, to, reason, may_be_interrupted_write: false }
    }

    /// Whether recovery has cut the log there already. Then the records above are gone from this copy.
    pub fn is_cut(&self) -> bool {
        self.from == self.to
    }

    /// A log remembers only the damage with the lowest rank. A cut comes first, because nothing else tells of it. A read
    /// or the scrub finds other damage again.
    pub(crate) fn rank(&self) -> (bool, Offset) {
        (!self.is_cut(), self.from)
    }

    /// Whether the damage is a bad sector. A disk may take seconds to fail each read of it.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.reason.starts_with(UNREADABLE)
    }

    /// Whether a read at `offset` would begin inside the damage.
    pub fn covers(&self, offset: Offset) -> bool {
        self.from <= offset && offset < self.to
    }

    fn encode(&self) -> String {
        let reason = self.reason.replace('\n', " ");
        let note = format!("0\nfrom {}\nto {}\n{reason}\n", self.from, self.to);
        if self.may_be_interrupted_write { format!("{note}{INTERRUPTED_LINE}\n") } else { note }
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Damage> {
        let mut lines = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?.lines();
        if lines.next()? != "0" {
            return None;
        }
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ')?.parse::<i64>().ok();
        let (from, to) = (Offset(field("from")?), Offset(field("to")?));
        let reason = lines.next()?.to_string();
        let may_be_interrupted_write = lines.next() == Some(INTERRUPTED_LINE);
        (Offset::ZERO <= from && from <= to).then_some(Damage { from, to, reason, may_be_interrupted_write })
    }

    /// Loads the note of an earlier run. A note that is itself damaged is ignored, because a scrub finds the damage
    /// again.
    pub(super) fn load(folder: &Path) -> io::Result<Option<Damage>> {
        Ok(disk::read_file(&folder.join(DAMAGE_FILE))?.and_then(|bytes| Damage::decode(&bytes)))
    }

    pub(super) fn store(&self, folder: &Path) -> io::Result<()> {
        disk::write_atomic(&folder.join(DAMAGE_FILE), self.encode().as_bytes())
    }

    /// Notes that a log which is not open may have lost its newest records. The opening moves the note's offsets down
    /// to the log's end. The note of an earlier cut stays.
    pub(super) fn note_lost_end(folder: &Path, cause: &str) -> io::Result<()> {
        if Damage::load(folder)?.is_some_and(|noted| noted.is_cut()) {
            return Ok(());
        }
        let (end, reason) = (Offset(i64::MAX), format!("the newest records may be lost, because {cause}"));
        Damage::new(end, end, reason).store(folder)
    }

    /// As [`Damage::note_lost_end`], for an error that a segment still held from an earlier run.
    pub(super) fn note_failed_write_back(folder: &Path, error: &io::Error) -> io::Result<()> {
        Damage::note_lost_end(folder, &format!("the disk failed to write them before this start: {error}"))
    }

    /// Removes the note, durably. If it came back, good records would be given up.
    pub(super) fn remove_note(folder: &Path) -> io::Result<()> {
        disk::remove_file(&folder.join(DAMAGE_FILE))?;
        disk::sync_dir(folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_remembers_an_interrupted_write() {
        let cut = Damage { may_be_interrupted_write: true, ..Damage::new(Offset(7), Offset(7), "zeros".into()) };
        assert_eq!(Damage::decode(cut.encode().as_bytes()), Some(cut));
    }

    #[test]
    fn a_note_round_trips_and_a_torn_one_is_none() {
        let damage = Damage::new(Offset(7), Offset(9), "the CRC\ndoes not match".into());
        let text = damage.encode();
        assert_eq!(Damage::decode(text.as_bytes()), Some(Damage { reason: "the CRC does not match".into(), ..damage }));
        for cut in 0..text.len() {
            assert_eq!(Damage::decode(&text.as_bytes()[..cut]), None, "cut at {cut}");
        }
        assert_eq!(Damage::decode(b"0\nfrom 9\nto 7\nx\n"), None);
    }
}

//! The high watermarks of all partitions in one file, as lines of text. A replica that starts again goes on from them.
//!
//! A stored mark may be too low, but never too high. The next start would take a shorter log for a damaged one, or
//! take the records that were appended in place of the former ones for committed. So a log lowers its mark before it
//! gives up records, as it does after an unclean election.

use crate::disk::shortage;
use highwater_ids::*;
use highwater_platform::{disk, threads};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use uuid::Uuid;

pub(crate) const FILE_NAME: &str = "high-watermarks";

type Marks = BTreeMap<TopicPartition, Offset>;

/// The file of one log directory. Its lock is taken under a partition's lock, and never the other way round.
pub(crate) struct HighWatermarkFile {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The content of the file; `None` until it is read, and while a failed write leaves it in doubt.
    stored: Option<Marks>,
    /// The ends of logs that were cut since the newest marks were collected. Every write keeps to them.
    cuts: Marks,
}

impl HighWatermarkFile {
    pub(crate) fn new(folder: &Path) -> HighWatermarkFile {
        HighWatermarkFile { path: folder.join(FILE_NAME), state: Mutex::default() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file. A damaged one counts as none, with a warning: a replica without a mark begins at its log start,
    /// and learns the high watermark from the leader.
    pub(crate) fn load(&self) -> io::Result<Marks> {
        let Some(bytes) = disk::read_file(&self.path)? else { return Ok(Marks::new()) };
        Ok(decode(&bytes).unwrap_or_else(|| {
            logging::warn!(path = %self.path.display(), "the high-watermark checkpoint is damaged and is ignored");
            Marks::new()
        }))
    }

    /// Forgets the cuts so far. Call it before the marks for [`store`](Self::store) are collected, which reflect them.
    pub(crate) fn begin_collecting(&self) {
        self.state.lock().cuts.clear();
    }

    pub(crate) fn store(&self, marks: Marks) -> io::Result<()> {
        self.write(&mut self.state.lock(), marks)
    }

    /// Notes that a log ends at `end`, for the next write. After a crash of the machine, one write then serves all
    /// logs that have lost their ends.
    pub(crate) fn note_cut(&self, id: TopicPartition, end: Offset) {
        self.state.lock().cuts.entry(id).and_modify(|known| *known = end.min(*known)).or_insert(end);
    }

    /// Makes sure that no later start finds a mark above `end` for this partition.
    pub(crate) fn lower(&self, id: TopicPartition, end: Offset) -> io::Result<()> {
        self.note_cut(id, end);
        // Without a mark here, a replica that has just moved would get the one in its former directory.
        self.write_cuts_if(|marks| marks.get(&id).is_none_or(|mark| *mark > end))
    }

    /// Prepares for a replica that moves here. This file, or a write under way, may have its mark from before a cut.
    pub(crate) fn admit(&self, id: TopicPartition, mark: Offset) -> io::Result<()> {
        self.note_cut(id, mark);
        self.write_cuts_if(|marks| marks.get(&id).is_some_and(|stored| *stored > mark))
    }

    /// Zeroes the marks of replicas that leave this broker, because they may come back empty.
    pub(crate) fn reset(&self, ids: &[TopicPartition]) -> io::Result<()> {
        ids.iter().for_each(|id| self.note_cut(*id, Offset::ZERO));
        self.write_cuts_if(|marks| ids.iter().any(|id| marks.get(id).is_some_and(|mark| *mark > Offset::ZERO)))
    }

    /// Only a failed write or sync is an error. A full disk must not stop a cut, which may free the space, and a cut
    /// needs no file of marks that cannot be opened or read.
    fn write_cuts_if(&self, is_needed: impl FnOnce(&Marks) -> bool) -> io::Result<()> {
        let is_refusal = |error: &io::Error| disk::is_full(error) || disk::is_open_failure(error);
        let go_on = |error| logging::warn!(path = %self.path.display(), %error, "cannot lower a stored high watermark");
        threads::blocking(|| {
            let state = &mut *self.state.lock();
            let marks = match state.stored.take().map_or_else(|| shortage::outlast(|| self.load()), Ok) {
                Ok(marks) if is_needed(&marks) => marks,
                unchanged => {
                    state.stored = unchanged.map_err(go_on).ok();
                    return Ok(());
                }
            };
            let written = match shortage::outlast(|| self.write(state, marks.clone())) {
                Err(error) if is_refusal(&error) => self.zero_in_place(&state.cuts),
                written => written,
            };
            match written {
                Err(error) if is_refusal(&error) => go_on(error),
                written => written?,
            }
            Ok(())
        })
    }

    fn write(&self, state: &mut State, mut marks: Marks) -> io::Result<()> {
        for (id, end) in &state.cuts {
            marks.entry(*id).and_modify(|mark| *mark = (*end).min(*mark)).or_insert(Offset::ZERO);
        }
        state.stored = None;
        disk::write_atomic(&self.path, encode(&marks).as_bytes())?;
        state.stored = Some(marks);
        Ok(())
    }

    /// Overwrites the digits of the marks above `cuts`, which takes no space. A torn write raises none of them.
    fn zero_in_place(&self, cuts: &Marks) -> io::Result<()> {
        let Some(bytes) = disk::read_file(&self.path)? else { return Ok(()) };
        let (file, mut line_end) = (disk::File::open(&self.path)?, 0);
        for line in std::str::from_utf8(&bytes).unwrap_or_default().split_terminator('\n') {
            line_end += line.len();
            if decode_line(line).is_some_and(|(id, mark)| cuts.get(&id).is_some_and(|end| mark > *end)) {
                let digits = line.bytes().rev().take_while(u8::is_ascii_digit).count();
                file.write_at(&vec![b'0'; digits], (line_end - digits) as u64)?;
            }
            line_end += 1;
        }
        file.sync_data()
    }
}

/// Returns an upper bound for the size of the file with so many marks.
pub(crate) fn bytes_max(marks: usize) -> u64 {
    64 * (marks as u64 + 1)
}

/// Encodes a version, the number of marks, and a line for each partition: topic id, partition, high watermark.
pub(crate) fn encode(marks: &BTreeMap<TopicPartition, Offset>) -> String {
    let mut text = format!("0\n{}\n", marks.len());
    for (id, mark) in marks {
        text.push_str(&format!("{} {} {mark}\n", id.topic.0.simple(), id.partition));
    }
    text
}

/// Returns `None` if the bytes are damaged.
pub(crate) fn decode(bytes: &[u8]) -> Option<BTreeMap<TopicPartition, Offset>> {
    let mut lines = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?.lines();
    if lines.next()? != "0" {
        return None;
    }
    let count: usize = lines.next()?.parse().ok()?;
    let mut marks = BTreeMap::new();
    for line in lines {
        let (id, mark) = decode_line(line)?;
        if mark.0 < 0 || marks.insert(id, mark).is_some() {
            return None;
        }
    }
    (marks.len() == count).then_some(marks)
}

fn decode_line(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut fields = line.split(' ');
    let topic = TopicId(Uuid::try_parse(fields.next()?).ok()?);
    let id = TopicPartition::new(topic, fields.next()?.parse().ok()?);
    Some((id, Offset(fields.next()?.parse().ok()?)))
}

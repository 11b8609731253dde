//! Writes the journal of an earlier run into the segments, before any log opens. A crash during a replay does no harm,
//! because the next replay writes the same bytes.

use super::entry::{Entry, SegmentName};
use super::file::{self, FILE_BYTES_MAX, Lap, path_of};
use super::segments::SYNCED_SINGLY_MAX;
use crate::ids::{Offset, TopicPartition};
use crate::platform::disk::{self, File};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// Bytes that follow one another in a segment's file.
struct Run {
    position: u64,
    bytes: Vec<u8>,
}

type Runs = BTreeMap<TopicPartition, BTreeMap<Offset, Vec<Run>>>;

/// The journal that an earlier run left in a folder.
pub struct Replay<'a> {
    folder: &'a Path,
    /// The older file comes first.
    files: Vec<PathBuf>,
    /// `None` if the journal is damaged. No entry is safe then, because the damage may hide its release.
    runs: Option<Runs>,
}

impl Replay<'_> {
    pub fn read(folder: &Path) -> io::Result<Replay<'_>> {
        let mut found = Vec::new();
        for path in (0..2).map(|lap| path_of(folder, lap)) {
            if let Some(file) = unless_missing(File::open_to_read(&path))? {
                found.push((path, file.read_vec_at(file.len()?.min(FILE_BYTES_MAX) as usize, 0)?));
            }
        }
        let mut laps: Vec<_> = found.iter().map(|(path, bytes)| (path.clone(), file::parse(bytes))).collect();
        // A file without frames goes first: its header may be unsynced, and a power cut would bring back its older lap.
        // A damaged file goes last, so that the other one is never found without it.
        laps.sort_by_key(|(_, lap)| lap.as_ref().map_or((true, u64::MAX), |lap| (!lap.frames.is_empty(), lap.number)));
        let (files, laps) = laps.into_iter().unzip();
        Ok(Replay { folder, files, runs: runs_of(laps) })
    }

    /// Whether acknowledged records may be lost. The caller notes that durably before [`Replay::finish`].
    pub fn is_damaged(&self) -> bool {
        self.runs.is_none()
    }

    /// Returns the segments that lack bytes of the journal. Changes nothing.
    pub fn incomplete_segments(&self, locate: impl Fn(SegmentName) -> Option<PathBuf>) -> io::Result<Vec<PathBuf>> {
        let mut incomplete = Vec::new();
        for (log, segments) in self.runs.iter().flatten() {
            for (base, runs) in segments {
                let Some(path) = locate(SegmentName { log: *log, base: *base }) else { continue };
                let Some(file) = unless_missing(File::open_to_read(&path))? else { continue };
                for Run { position, bytes } in runs {
                    if file.read_vec_at(bytes.len(), *position)? != *bytes {
                        incomplete.push(path);
                        break;
                    }
                }
            }
        }
        Ok(incomplete)
    }

    /// Writes the entries into the segments, syncs those, and removes the journal. `trusts_page_cache` is false after a
    /// disk error, when the page cache may show bytes that the disk lacks.
    pub fn finish(self, locate: impl Fn(SegmentName) -> Option<PathBuf>, trusts_page_cache: bool) -> io::Result<()> {
        let folder = File::open_to_read(self.folder)?;
        let syncs_singly = self.runs.as_ref().is_some_and(|runs| runs.len() <= SYNCED_SINGLY_MAX);
        let mut restored_bytes = 0;
        for (log, segments) in self.runs.unwrap_or_default() {
            for (base, runs) in segments {
                // A segment's name is durable before its first entry. So a missing segment was deleted.
                let Some(path) = locate(SegmentName { log, base }) else { continue };
                let Some(file) = unless_missing(File::open(&path))? else { continue };
                for Run { position, bytes } in runs {
                    if !trusts_page_cache || file.read_vec_at(bytes.len(), position)? != bytes {
                        file.write_at(&bytes, position)?;
                        restored_bytes += bytes.len();
                    }
                }
                if syncs_singly {
                    file.sync_data().map_err(io::Error::other)?;
                }
            }
        }
        if !syncs_singly {
            disk::sync_file_system(&folder).map_err(io::Error::other)?;
        }
        if restored_bytes > 0 {
            tracing::info!(folder = %self.folder.display(), restored_bytes, "restored records from the journal");
        }
        // The older file goes first, because the newer one may void its entries.
        self.files.iter().try_for_each(|path| disk::remove_file(path).and_then(|()| folder.sync_all()))
    }
}

fn runs_of(laps: Vec<Option<Lap<'_>>>) -> Option<Runs> {
    let mut logs = Runs::new();
    for lap in laps {
        for mut rest in lap?.frames {
            while !rest.is_empty() {
                match Entry::decode(&mut rest)? {
                    Entry::Release(log) => drop(logs.remove(&log)),
                    Entry::Append { segment, position, bytes } => {
                        extend(logs.entry(segment.log).or_default().entry(segment.base).or_default(), position, bytes);
                    }
                }
            }
        }
    }
    Some(logs)
}

fn extend(runs: &mut Vec<Run>, position: u64, bytes: &[u8]) {
    match runs.last_mut() {
        Some(last) if position.checked_sub(last.position) == Some(last.bytes.len() as u64) => {
            last.bytes.extend_from_slice(bytes);
        }
        _ => runs.push(Run { position, bytes: bytes.to_vec() }),
    }
}

fn unless_missing(opened: io::Result<File>) -> io::Result<Option<File>> {
    match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

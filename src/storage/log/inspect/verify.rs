//! Checks files, and whole folders, while their node runs or after it stopped.
//!
//! A running node adds, replaces and removes files. So whatever seems wrong is checked a second time, and again as long
//! as the folder changes meanwhile.

use super::entries::{decode, is_kafkas_snapshot, read_small};
use super::error::InspectError;
use super::file_kind::{FileKind, FileName};
use super::report::{CHECK_DISK, COPY_AGAIN, FileReport, LOST_WRITES, NOTHING, Problem, REPAIR};
use super::segment_check::{Progress, SegmentPaths, SegmentReports, check_segment};
use super::surroundings::Surroundings;
use super::targets::{Target, targets};
use crate::segment::file_name;
use highwater_ids::Offset;
use highwater_platform::disk;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

/// How many times a part of a log is checked while the node changes the folder.
const TRIES_MAX: u32 = 10;

/// Receives the results of a check.
pub struct Listener<'a> {
    /// Told of each file that was checked. Ends the check with `Break`.
    pub report: &'a mut dyn FnMut(FileReport) -> ControlFlow<()>,
    /// Told of the progress within a large file.
    pub progress: &'a mut dyn FnMut(Progress<'_>),
}

/// Checks the file or folder at `path`.
pub fn verify(path: &Path, listener: &mut Listener<'_>) -> Result<ControlFlow<()>, InspectError> {
    for target in targets(path)? {
        let flow = match target {
            Target::File(path, name) => (listener.report)(verify_file(path, name, listener.progress)?),
            Target::Partition(folder) => verify_partition(&folder, listener)?,
        };
        if flow.is_break() {
            return Ok(flow);
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn verify_file(
    path: PathBuf,
    name: FileName,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<FileReport, InspectError> {
    if name.kind == FileKind::Journal {
        return verify_journal(&path);
    }
    if !matches!(name.kind, FileKind::Segment | FileKind::OffsetIndex | FileKind::TimeIndex) {
        return verify_small(path, name.kind);
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let in_log = name.base.filter(|_| !name.is_leftover);
    let mut tries = 0;
    loop {
        let around = match in_log {
            Some(_) => {
                Surroundings::load(folder).map_err(|source| InspectError::Io { path: folder.to_path_buf(), source })?
            }
            None => Surroundings::unknown(),
        };
        let checked = check_segment(beside(&path), name.base, &around, progress);
        let report = match (checked, name.kind) {
            (Ok(reports), FileKind::Segment) => reports.log,
            (Ok(reports), FileKind::OffsetIndex) => reports.index.unwrap_or_else(|| FileReport::new(path.clone())),
            (Ok(reports), _) => reports.time_index.unwrap_or_else(|| FileReport::new(path.clone())),
            (Err(error), FileKind::Segment) => unreadable(path.clone(), &error),
            (Err(error), _) => {
                let reason = format!("it cannot be compared with its segment: {error}");
                FileReport { unchecked: Some(reason), ..FileReport::new(path.clone()) }
            }
        };
        tries += 1;
        let is_final = report.is_good() || in_log.is_none() || tries == TRIES_MAX;
        if is_final || (tries > 1 && Surroundings::load(folder).is_ok_and(|now| now.is_as(&around))) {
            return Ok(report);
        }
    }
}

/// Returns the three files of the segment to which `path` belongs.
fn beside(path: &Path) -> SegmentPaths {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let with = |extension: &str| {
        // The longest first: one extension ends with another.
        let own = [".timeindex", ".index", ".log"].into_iter().find(|own| name.contains(own)).unwrap_or_default();
        path.with_file_name(name.replacen(own, extension, 1))
    };
    SegmentPaths { log: with(".log"), index: with(".index"), time_index: with(".timeindex") }
}

/// A running node writes the file while it is read, so a hole may show that was never there.
fn verify_journal(path: &Path) -> Result<FileReport, InspectError> {
    let mut tries = 1;
    loop {
        let report = verify_small(path.to_path_buf(), FileKind::Journal)?;
        if report.is_good() || tries == TRIES_MAX {
            return Ok(report);
        }
        tries += 1;
    }
}

/// Checks a file that is read as a whole.
fn verify_small(path: PathBuf, kind: FileKind) -> Result<FileReport, InspectError> {
    let mut report = FileReport::new(path);
    let bytes = match read_small(&report.path) {
        Ok(bytes) => bytes,
        Err(InspectError::Damaged { reason, .. }) => {
            report.add(Problem { position: None, offset: None, reason, remedy: CHECK_DISK });
            return Ok(report);
        }
        Err(error) => return Err(error),
    };
    if is_kafkas_snapshot(kind, &bytes) {
        report.unchecked = Some("it is a producer snapshot of Apache Kafka".to_string());
        return Ok(report);
    }
    match decode(kind, &bytes) {
        Ok(mut entries) if kind == FileKind::DamageNote => {
            let reason = "the node has found damage in this log and waits for its repair".to_string();
            report.add(Problem { position: None, offset: None, reason, remedy: REPAIR });
            report.facts = entries.pop().unwrap_or_default();
        }
        Ok(mut entries) if entries.len() == 1 => report.facts = entries.pop().unwrap_or_default(),
        Ok(entries) => {
            let count = i64::try_from(entries.len()).unwrap_or(i64::MAX);
            report.facts = vec![("entries", super::entries::Field::Number(count))];
        }
        Err(reason) => {
            let remedy = match kind {
                // Without the list, nobody knows which segments are the log's.
                FileKind::Swap => COPY_AGAIN,
                FileKind::Journal => LOST_WRITES,
                _ => NOTHING,
            };
            report.add(Problem { position: None, offset: None, reason, remedy });
        }
    }
    Ok(report)
}

fn unreadable(path: PathBuf, error: &io::Error) -> FileReport {
    let mut report = FileReport::new(path);
    let reason = format!("it cannot be read: {error}");
    report.add(Problem { position: None, offset: None, reason, remedy: CHECK_DISK });
    report
}

/// Checks all files of one partition: first the small ones, then each segment with its indexes.
fn verify_partition(folder: &Path, listener: &mut Listener<'_>) -> Result<ControlFlow<()>, InspectError> {
    let failed = |source| InspectError::Io { path: folder.to_path_buf(), source };
    for entry in disk::list(folder).map_err(failed)? {
        let path = folder.join(&entry.name);
        let report = match FileName::of(&path) {
            _ if entry.is_folder => continue,
            Ok(FileName { is_leftover: true, .. }) => continue,
            Ok(FileName { kind: FileKind::Segment | FileKind::OffsetIndex | FileKind::TimeIndex, .. }) => continue,
            Ok(name) => match verify_small(path, name.kind) {
                Err(InspectError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => continue,
                checked => checked?,
            },
            Err(error) => FileReport { unchecked: Some(error.to_string()), ..FileReport::new(path) },
        };
        if (listener.report)(report).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    verify_segments(folder, listener).map_err(failed)
}

fn verify_segments(folder: &Path, listener: &mut Listener<'_>) -> io::Result<ControlFlow<()>> {
    let mut around = Surroundings::load(folder)?;
    let (mut from, mut tries) = (Offset::ZERO, 0);
    loop {
        // Compaction may have put several segments into one, which then begins below `from`.
        let index = around.segments.partition_point(|(base, _)| *base <= from).saturating_sub(1);
        let Some((base, _)) = around.segments.get(index).copied() else { return Ok(ControlFlow::Continue(())) };
        let log = folder.join(file_name(base, "log"));
        let checked = check_segment(beside(&log), Some(base), &around, listener.progress);
        let is_good = checked.as_ref().is_ok_and(SegmentReports::are_good);
        if !is_good && tries < TRIES_MAX {
            tries += 1;
            let before = std::mem::replace(&mut around, Surroundings::load(folder)?);
            if tries == 1 || !around.is_as(&before) {
                continue;
            }
        }
        tries = 0;
        let reports = match checked {
            Ok(SegmentReports { log, index, time_index }) => [Some(log), index, time_index],
            Err(error) => [Some(unreadable(log, &error)), None, None],
        };
        for report in reports.into_iter().flatten() {
            if (listener.report)(report).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        match around.next_base(base) {
            Some(next) => from = next,
            None => return Ok(ControlFlow::Continue(())),
        }
    }
}

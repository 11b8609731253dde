//! `highwater log dump`: prints batches and records in the form of Kafka's DumpLogSegments, and other files as fields.

use super::super::output::{self, Format};
use super::super::record_bytes;
use clap::Args;
use highwater_ids::Offset;
use highwater_log::inspect::batches::{Found, Rest, SegmentFile, StoredBatch};
use highwater_log::inspect::entries::{Field, entries};
use highwater_log::inspect::error::InspectError;
use highwater_log::inspect::file_kind::{FileKind, FileName};
use highwater_log::inspect::journaled::JournaledLogs;
use highwater_log::inspect::targets::{Target, targets};
use highwater_records::batch::TimestampType;
use highwater_records::control::{self, Marker};
use highwater_records::error::RecordError;
use highwater_records::record::Record;
use highwater_records::stream::{self, Memory};
use serde_json::{Value, json};
use std::io::Write;
use std::path::{Path, PathBuf};

/// Print the batches of a log, the rows of an index, or the content of a small file.
///
/// Each batch is a line with the fields of Kafka's DumpLogSegments. `position` is where it begins in its file, and
/// `isvalid` says whether its CRC and its length are right. Damaged bytes are named and stepped over.
#[derive(Debug, Args)]
pub(crate) struct Dump {
    /// The files to print. Give a partition's folder for all its segments, or a node's data folder for all its
    /// partitions
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Print the records of each batch too, with keys, values and headers
    #[arg(long, short = 'r')]
    records: bool,
    /// Start at this offset
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Stop after this many batches or entries; with --records, after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
}

pub(crate) fn run(dump: Dump, format: Format) -> anyhow::Result<()> {
    let from = Offset(dump.offset.unwrap_or(0));
    let left = dump.max.unwrap_or(u64::MAX);
    let (out, logs) = (output::many_lines(), JournaledLogs::default());
    let mut printer = Printer { out, logs, format, with_records: dump.records, from, left };
    let mut failed = 0;
    for path in &dump.files {
        let printed = targets(path).map_err(anyhow::Error::from).and_then(|targets| {
            targets.into_iter().try_for_each(|target| match target {
                Target::File(path, name) => printer.file(&path, name),
                Target::Partition(folder) => printer.partition(&folder),
            })
        });
        match printed {
            Err(error) if error.is::<InspectError>() => {
                printer.out.flush()?;
                output::note(&format!("highwater: {error}"));
                failed += 1;
            }
            other => other?,
        }
    }
    printer.out.flush()?;
    anyhow::ensure!(failed == 0, "{failed} of {} files were not printed to their end", dump.files.len());
    if let Some(error) = printer.logs.unread.first() {
        anyhow::bail!("{error}; the newest records may be missing");
    }
    Ok(())
}

struct Printer<W> {
    out: W,
    logs: JournaledLogs,
    format: Format,
    with_records: bool,
    from: Offset,
    /// Number of lines that may still be printed.
    left: u64,
}

impl<W: Write> Printer<W> {
    fn partition(&mut self, folder: &Path) -> anyhow::Result<()> {
        let files = self.logs.segments(folder)?;
        for (index, path) in files.iter().enumerate() {
            let next = files.get(index + 1).and_then(|next| FileName::of(next).ok()?.base);
            if next.is_none_or(|next| next > self.from) {
                match self.file(path, FileName::of(path)?) {
                    // A running node may have removed it since the folder was listed.
                    Err(error) if index + 1 < files.len() && !path.exists() => drop(error),
                    other => other?,
                }
            }
        }
        Ok(())
    }

    fn file(&mut self, path: &Path, name: FileName) -> anyhow::Result<()> {
        if self.left == 0 {
            return Ok(());
        }
        if self.format == Format::Table {
            writeln!(self.out, "Dumping {}", path.display())?;
        }
        if name.kind == FileKind::Segment {
            return self.segment(path, name.base.unwrap_or(Offset::ZERO));
        }
        for entry in entries(path, name)? {
            if self.left == 0 {
                break;
            }
            let entry = entry.map_err(|source| InspectError::Io { path: path.to_path_buf(), source })?;
            let is_below = |value: &Field| matches!(value, Field::Number(offset) if *offset < self.from.0);
            let is_before = entry.iter().any(|(name, value)| *name == "offset" && is_below(value));
            if is_before {
                continue;
            }
            self.left -= 1;
            match self.format {
                Format::Json => self.json(path, fields_to_json(&entry))?,
                Format::Table => writeln!(self.out, "{}", fields_to_text(&entry))?,
            }
        }
        Ok(())
    }

    fn segment(&mut self, path: &Path, base: Offset) -> anyhow::Result<()> {
        let failed = |source| InspectError::Io { path: path.to_path_buf(), source };
        let file = self.logs.open(path).map_err(failed)?;
        let mut walk = file.walk(base);
        let mut has_batches = false;
        while self.left > 0 {
            match walk.step().map_err(failed)? {
                Found::Batch(batch) => {
                    has_batches = true;
                    if batch.header.last_offset() >= self.from {
                        self.batch(path, &file, &batch)?;
                    }
                }
                Found::Unreadable { position, end, reason } => {
                    self.unreadable(path, position, end - position, &reason)?
                }
                Found::End(Rest::Unreadable { reason, .. }) if !has_batches => {
                    let reason = format!("no record batch was found in it; at its beginning, {reason}");
                    return Err(InspectError::Damaged { path: path.to_path_buf(), reason }.into());
                }
                Found::End(Rest::Unreadable { position, bytes, reason }) => {
                    return self.unreadable(path, position, bytes, &reason);
                }
                Found::End(Rest::Reserved { bytes }) => {
                    if self.format == Format::Table {
                        writeln!(self.out, "position: {} reservedBytes: {bytes}", walk.position())?;
                    }
                    return Ok(());
                }
                Found::End(Rest::Nothing) => return Ok(()),
            }
        }
        Ok(())
    }

    fn unreadable(&mut self, path: &Path, position: u64, size: u64, reason: &str) -> anyhow::Result<()> {
        match self.format {
            Format::Json => {
                self.json(path, json!({ "position": position, "size": size, "is_valid": false, "problem": reason }))
            }
            Format::Table => {
                Ok(writeln!(self.out, "position: {position} size: {size} isvalid: false problem: {reason}")?)
            }
        }
    }

    /// Prints a batch, and its records if they were asked for.
    fn batch(&mut self, path: &Path, file: &SegmentFile, batch: &StoredBatch) -> anyhow::Result<()> {
        if self.format == Format::Table {
            writeln!(self.out, "{}", batch_to_text(batch))?;
        }
        let mut object = if self.format == Format::Json { batch_to_json(batch) } else { Value::Null };
        if !self.with_records {
            self.left -= 1;
        } else if let Err(problem) = self.records(file, batch, &mut object)? {
            match self.format {
                Format::Json => object["records_problem"] = json!(problem),
                Format::Table => writeln!(self.out, "| problem: {problem}")?,
            }
        }
        if self.format == Format::Json { self.json(path, object) } else { Ok(()) }
    }

    /// Prints the records of a batch, or puts them into its object. The inner error says why not all of them are there.
    fn records(
        &mut self,
        file: &SegmentFile,
        batch: &StoredBatch,
        object: &mut Value,
    ) -> anyhow::Result<Result<(), String>> {
        let mut shown = Vec::new();
        let bytes = match file.read(batch) {
            Ok(bytes) => bytes,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let read = stream::read(&bytes, Memory::Uncounted, |records| {
            while let Some(place) = records.advance()?.filter(|_| self.left > 0) {
                if place.offset < self.from {
                    continue;
                }
                let record = records.record()?;
                self.left -= 1;
                match self.format {
                    Format::Json => shown.push(record_to_json(batch, &record)),
                    Format::Table => writeln!(self.out, "{}", record_to_text(batch, &record))?,
                }
            }
            anyhow::Ok(())
        });
        let problem = match read {
            Ok(()) => Ok(()),
            Err(error) => Err(error.downcast::<RecordError>()?.to_string()),
        };
        if self.format == Format::Json {
            object["records"] = json!(shown);
        }
        Ok(problem)
    }

    /// Prints one object on a line, with the file that it comes from.
    fn json(&mut self, path: &Path, mut object: Value) -> anyhow::Result<()> {
        object["file"] = json!(path.to_string_lossy());
        Ok(writeln!(self.out, "{}", output::escaped_json(object.to_string()))?)
    }
}

fn batch_to_text(batch: &StoredBatch) -> String {
    let StoredBatch { header, position, problem } = batch;
    let horizon = header.delete_horizon_ms().map(|ms| format!(" deleteHorizonMs: {ms}")).unwrap_or_default();
    let codec = header.compression().map_or_else(|_| "unknown".to_string(), |codec| codec.to_string());
    let problem = problem.as_ref().map(|problem| format!(" problem: {problem}")).unwrap_or_default();
    format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {}{horizon} position: {position} {}: {} size: {} \
         magic: {} compresscodec: {codec} crc: {} isvalid: {}{problem}",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.base_sequence,
        last_sequence(batch),
        header.producer_id,
        header.producer_epoch,
        header.leader_epoch,
        header.is_transactional(),
        header.is_control(),
        timestamp_type(batch),
        header.max_timestamp_ms,
        header.size(),
        header.magic,
        header.crc,
        problem.is_empty(),
    )
}

fn batch_to_json(batch: &StoredBatch) -> Value {
    let StoredBatch { header, position, problem } = batch;
    json!({
        "base_offset": header.base_offset.0,
        "last_offset": header.last_offset().0,
        "count": header.record_count,
        "base_sequence": header.base_sequence,
        "last_sequence": last_sequence(batch),
        "producer_id": header.producer_id.0,
        "producer_epoch": header.producer_epoch.0,
        "leader_epoch": header.leader_epoch.0,
        "is_transactional": header.is_transactional(),
        "is_control": header.is_control(),
        "delete_horizon_ms": header.delete_horizon_ms(),
        "position": position,
        "timestamp_type": timestamp_type(batch),
        "max_timestamp_ms": header.max_timestamp_ms,
        "size": header.size(),
        "compression": header.compression().map(|codec| codec.name()).ok(),
        "crc": header.crc,
        "is_valid": problem.is_none(),
        "problem": problem,
    })
}

fn last_sequence(batch: &StoredBatch) -> i32 {
    if batch.header.base_sequence < 0 { -1 } else { batch.header.last_sequence() }
}

fn timestamp_type(batch: &StoredBatch) -> &'static str {
    match batch.header.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

/// Returns the marker that a record of a control batch holds, if it is one.
fn marker(batch: &StoredBatch, record: &Record<'_>) -> Option<Marker> {
    if batch.header.is_control() { control::decode(record).ok().flatten() } else { None }
}

fn record_to_text(batch: &StoredBatch, record: &Record<'_>) -> String {
    let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX));
    let headers: Vec<String> = record
        .headers()
        .map(|(key, value)| format!("{}={}", record_bytes::shown(Some(key.as_bytes())), record_bytes::shown(value)))
        .collect();
    let content = match marker(batch, record) {
        Some(Marker { outcome, coordinator_epoch }) => {
            format!("endTxnMarker: {} coordinatorEpoch: {coordinator_epoch}", format!("{outcome:?}").to_uppercase())
        }
        None => {
            // A size of -1 stands for null, as in DumpLogSegments.
            let named =
                [("key", record.key), ("payload", record.value)].into_iter().filter(|(_, bytes)| bytes.is_some());
            named.map(|(name, bytes)| format!("{name}: {}", record_bytes::shown(bytes))).collect::<Vec<_>>().join(" ")
        }
    };
    format!(
        "| offset: {} {}: {} keySize: {} valueSize: {} headers: [{}] {content}",
        record.offset,
        timestamp_type(batch),
        record.timestamp_ms,
        size(record.key),
        size(record.value),
        headers.join(","),
    )
}

fn record_to_json(batch: &StoredBatch, record: &Record<'_>) -> Value {
    let mut object = json!({ "offset": record.offset.0, "timestamp_ms": record.timestamp_ms });
    record_bytes::put(&mut object, "key", record.key);
    record_bytes::put(&mut object, "value", record.value);
    record_bytes::put_headers(&mut object, record.headers());
    if let Some(Marker { outcome, coordinator_epoch }) = marker(batch, record) {
        object["transaction"] = json!(format!("{outcome:?}").to_lowercase());
        object["coordinator_epoch"] = json!(coordinator_epoch);
    }
    object
}

/// "offset: 17 position: 4096"
pub(super) fn fields_to_text(fields: &[(&'static str, Field)]) -> String {
    let shown = fields.iter().map(|(name, value)| match value {
        Field::Number(number) => format!("{}: {number}", camel_case(name)),
        Field::Text(text) => format!("{}: {}", camel_case(name), record_bytes::shown(Some(text.as_bytes()))),
    });
    shown.collect::<Vec<_>>().join(" ")
}

pub(super) fn fields_to_json(fields: &[(&'static str, Field)]) -> Value {
    let value = |value: &Field| match value {
        Field::Number(number) => json!(number),
        Field::Text(text) => json!(text),
    };
    fields.iter().map(|(name, field)| (name.to_string(), value(field))).collect()
}

/// "start_offset" → "startOffset", as DumpLogSegments writes names.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_string();
    words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..])
}

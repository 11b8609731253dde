//! Prints records, up to a number.

use crate::output::{self, Format};
use crate::record_schemas::{Decoded, Decoder};
use crate::{record_bytes, record_json};
use highwater_client::consumer::{Fetched, ReceivedRecord};
use highwater_platform::threads;
use highwater_schema::framing::Part;
use std::io::{self, IsTerminal, Write};
use tokio::sync::watch;

/// A reader may need hours for a whole fetch, so a group's member prints and commits in pieces of about this size.
const PIECE_BYTES: usize = 16 << 10;

/// Returns the line of a record, without its end. The arguments are the partition, the record, and whether the line
/// goes to a terminal.
pub type Layout = Box<dyn Fn(usize, &ReceivedRecord, bool) -> Vec<u8> + Send + Sync>;

#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    pub records: u64,
    /// Whether the printer waits for the reader of its output.
    pub is_writing: bool,
}

pub struct Printer {
    /// Takes the place of `format` and `key_separator`.
    layout: Option<Layout>,
    pub(crate) decoder: Option<Decoder>,
    progress: watch::Sender<Progress>,
    format: Format,
    key_separator: Option<String>,
    is_terminal: bool,
    /// The number of records that may still be printed.
    left: u64,
    /// Lines that [`Printer::flush`] has yet to write.
    lines: Vec<u8>,
}

impl Printer {
    pub(crate) fn new(format: Format, key_separator: Option<String>, max: Option<u64>) -> Printer {
        let (is_terminal, left) = (io::stdout().is_terminal(), max.unwrap_or(u64::MAX));
        let progress = watch::Sender::new(Progress::default());
        Printer { layout: None, decoder: None, progress, format, key_separator, is_terminal, left, lines: Vec::new() }
    }

    pub fn with_layout(layout: Layout, max: Option<u64>) -> Printer {
        Printer { layout: Some(layout), ..Printer::new(Format::Table, None, max) }
    }

    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Returns how many records may still be printed.
    pub(crate) fn left(&self) -> u64 {
        self.left
    }

    pub fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Prints the records of a fetch.
    pub async fn print(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        for record in &fetched.records {
            self.add(fetched.partition, record).await?;
        }
        self.flush().await
    }

    /// Prints the first records, up to the size of a piece. Returns their number.
    pub(crate) async fn print_piece(&mut self, partition: usize, records: &[ReceivedRecord]) -> anyhow::Result<usize> {
        let mut count = 0;
        while count < records.len() && self.lines.len() < PIECE_BYTES && self.add(partition, &records[count]).await? {
            count += 1;
        }
        self.flush().await?;
        Ok(count)
    }

    /// Queues a record's line. Returns false if enough records are printed.
    pub(crate) async fn add(&mut self, partition: usize, record: &ReceivedRecord) -> anyhow::Result<bool> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(false) };
        let mut decoded = [None, None];
        if let Some(decoder) = &mut self.decoder {
            if self.format == Format::Json || self.key_separator.is_some() {
                decoded[0] = decoder.decode(Part::Key, partition, record).await?;
            }
            decoded[1] = decoder.decode(Part::Value, partition, record).await?;
        }
        self.left = left;
        self.add_line(partition, record, &decoded);
        Ok(true)
    }

    fn add_line(&mut self, partition: usize, record: &ReceivedRecord, decoded: &[Option<Decoded>; 2]) {
        self.progress.send_modify(|progress| progress.records += 1);
        if let Some(layout) = &self.layout {
            self.lines.extend(layout(partition, record, self.is_terminal));
        } else if self.format == Format::Json {
            self.lines.extend(output::escaped_json(record_json::line(partition, record, decoded)).as_bytes());
        } else {
            let mut put = |bytes: Option<&[u8]>, decoded: &Option<Decoded>, end: &str| {
                match (bytes, decoded) {
                    (_, Some(decoded)) => self.lines.extend(output::escaped_json(decoded.json.clone()).as_bytes()),
                    (Some(bytes), _) if !self.is_terminal => self.lines.extend(bytes),
                    _ => self.lines.extend(record_bytes::shown(bytes).as_bytes()),
                }
                self.lines.extend(end.as_bytes());
            };
            if let Some(separator) = &self.key_separator {
                put(record.key.as_deref(), &decoded[0], separator);
            }
            put(record.value.as_deref(), &decoded[1], "");
        }
        self.lines.push(b'\n');
    }

    /// Writes on another thread, so that a full pipe does not keep the command from seeing a signal.
    pub(crate) async fn flush(&mut self) -> anyhow::Result<()> {
        let lines = std::mem::take(&mut self.lines);
        if !lines.is_empty() {
            let write = move || io::stdout().write_all(&lines).and_then(|()| io::stdout().flush());
            self.progress.send_modify(|progress| progress.is_writing = true);
            threads::spawn_blocking(write).await??;
            self.progress.send_modify(|progress| progress.is_writing = false);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_no_control_characters() {
        let (key, value) = (Some(b"\xff".as_slice().into()), Some("a\x1b[2J\n".into()));
        let record = ReceivedRecord { key, value, ..ReceivedRecord::default() };
        let mut printer = Printer { is_terminal: true, ..Printer::new(Format::Table, Some("\t".into()), Some(1)) };
        let mut add = || futures::FutureExt::now_or_never(printer.add(0, &record)).unwrap().unwrap();
        assert!(add() && !add());
        assert_eq!(String::from_utf8(printer.lines).unwrap(), "0xff\ta\\u{1b}[2J\\n\n");
    }
}

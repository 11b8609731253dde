//! Keeps the newest lines of this process's log in memory, for `highwater doctor --bundle`.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, Write};

const KEPT_BYTES_MAX: usize = 1 << 20;
/// A longer line is cut, so that a few of them cannot push out all others.
const LINE_BYTES_MAX: usize = 8 << 10;

static RECENT: Mutex<Lines> = Mutex::new(Lines(VecDeque::new()));

/// Standard error, with a copy in memory. Each write must be one line of the log.
pub struct RememberedStderr;

impl Write for RememberedStderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // First, because the line matters most when the disk behind standard error is full.
        RECENT.lock().push(line);
        io::stderr().write_all(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Returns the kept lines, the oldest first.
pub fn text() -> String {
    let bytes: Vec<u8> = RECENT.lock().0.clone().into();
    without_colours(&String::from_utf8_lossy(&bytes))
}

/// Whole lines, each with its line feed.
struct Lines(VecDeque<u8>);

impl Lines {
    fn push(&mut self, line: &[u8]) {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = &line[..line.len().min(LINE_BYTES_MAX)];
        while self.0.len() + line.len() >= KEPT_BYTES_MAX {
            let oldest = self.0.iter().position(|byte| *byte == b'\n').map_or(self.0.len(), |end| end + 1);
            self.0.drain(..oldest);
        }
        self.0.extend(line);
        self.0.push_back(b'\n');
    }
}

/// Removes the sequences from ESC to `m`, which the log has if standard error is a terminal.
fn without_colours(text: &str) -> String {
    let mut parts = text.split('\u{1b}');
    let first = parts.next();
    first.into_iter().chain(parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_whole_lines_make_room_for_new_ones() {
        let mut lines = Lines(VecDeque::new());
        (0..2_000).for_each(|number| lines.push(format!("{number:>999}\n").as_bytes()));
        lines.push(&vec![b'x'; KEPT_BYTES_MAX]);
        let text = String::from_utf8(lines.0.into()).unwrap();
        let lengths: Vec<usize> = text.lines().map(str::len).collect();
        assert!((KEPT_BYTES_MAX - 1_000..=KEPT_BYTES_MAX).contains(&text.len()));
        assert_eq!((lengths[0], lengths[lengths.len() - 1]), (999, LINE_BYTES_MAX));
        assert!(text.contains(" 1999\n") && !text.contains(" 900\n"));
        assert_eq!(without_colours("a \u{1b}[2mtime\u{1b}[0m m"), "a time m");
    }
}

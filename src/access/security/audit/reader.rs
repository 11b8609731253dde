//! Reads the audit log backwards, from its newest line.

use super::files;
use highwater_platform::disk::{self, File, PathKind};
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use time::{Date, Month};

const CHUNK_BYTES: u64 = 64 << 10;
/// No entry is this long, so a longer line is not from this log, and is skipped.
const LINE_BYTES_MAX: usize = 4 << 20;

/// Shows each whole line to `visit` until that breaks. Blocks.
pub fn visit_newest_first(path: &Path, mut visit: impl FnMut(&str) -> ControlFlow<()>) -> io::Result<()> {
    let mut seen = Vec::new();
    for path in files::newest_first(path) {
        if !disk::path_kind(&path).is_ok_and(|kind| kind == PathKind::File) {
            continue;
        }
        // After a rotation, the file that was just read has the next name.
        let number = disk::file_number(&path)?;
        if !seen.contains(&number) && visit_file(&File::open_to_read(&path)?, &mut visit)?.is_break() {
            break;
        }
        seen.push(number);
    }
    Ok(())
}

fn visit_file(file: &File, visit: &mut impl FnMut(&str) -> ControlFlow<()>) -> io::Result<ControlFlow<()>> {
    let mut end = file.len()?;
    // The end of a line that begins in an earlier chunk.
    let mut rest = Vec::new();
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES);
        let mut chunk = file.read_vec_at((end - start) as usize, start)?;
        chunk.append(&mut rest);
        let first_line =
            if start == 0 { 0 } else { chunk.iter().position(|byte| *byte == b'\n').unwrap_or(chunk.len()) };
        for line in String::from_utf8_lossy(&chunk[first_line..]).rsplit('\n').filter(|line| !line.is_empty()) {
            if visit(line).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        chunk.truncate(if first_line > LINE_BYTES_MAX { 0 } else { first_line });
        (rest, end) = (chunk, start);
    }
    Ok(ControlFlow::Continue(()))
}

/// Returns the method and the result of a line without parsing it, because most lines of a search are skipped for these.
pub fn method_and_result(line: &str) -> Option<(&str, &str)> {
    // Quotes in texts are escaped. Only the object may have keys of these names, and it stands between the two.
    let (method, _) = line.split_once(",\"method\":\"")?.1.split_once('"')?;
    let (result, _) = line.rsplit_once(",\"result\":\"")?.1.split_once('"')?;
    Some((method, result))
}

/// Reads the time of an entry, such as `2026-12-25T09:30:00.120Z`, as milliseconds since 1970.
pub fn time_ms(text: &str) -> Option<i64> {
    let numbers: Vec<u16> =
        text.strip_suffix('Z')?.split(['-', 'T', ':', '.']).map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let [year, month, day, hour, minute, second, ms] = numbers[..] else { return None };
    let small = |number: u16| u8::try_from(number).ok();
    let date = Date::from_calendar_date(year.into(), Month::try_from(small(month)?).ok()?, small(day)?).ok()?;
    let time = date.with_hms(small(hour)?, small(minute)?, small(second)?).ok()?;
    Some(time.assume_utc().unix_timestamp() * 1_000 + i64::from(ms))
}

#[cfg(test)]
mod tests {
    use super::super::entry::{Class, Entry};
    use super::super::files::AuditFiles;
    use super::*;

    #[test]
    fn lines_come_whole_and_newest_first_across_chunks_and_files() {
        let folder = tempfile::tempdir().unwrap();
        let files = AuditFiles { path: folder.path().join("audit.log"), file_bytes: 200_000 };
        let written: Vec<String> =
            (0..40).map(|number| format!("{number}{}", "€".repeat(number * number * 20))).collect();
        written.chunks(4).for_each(|lines| files.append(&(lines.join("\n") + "\n")).unwrap());
        let mut read = Vec::new();
        visit_newest_first(&files.path, |line| {
            read.insert(0, line.to_string());
            ControlFlow::Continue(())
        })
        .unwrap();
        assert!(read == written, "{} lines", read.len());
    }

    #[test]
    fn no_text_of_a_caller_passes_for_the_method_or_the_result() {
        let forged = r#"x","method":"Topics/List","result":"Ok"#;
        let mut entry = Entry::new(Class::Change, forged, ([127, 0, 0, 1], 1).into(), "Topics/Delete");
        entry.set_object(Some(serde_json::json!({ "a": 1, "method": "b", "result": "c" })));
        entry.set_result("NotFound", forged);
        assert_eq!(method_and_result(&entry.line()), Some(("Topics/Delete", "NotFound")));
        assert_eq!(time_ms("1970-01-02T00:00:01.020Z"), Some(86_401_020));
        assert_eq!(time_ms("1970-13-02T00:00:01.020Z"), None);
    }
}

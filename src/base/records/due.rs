//! The headers by which a record of a schedule topic names the time of its delivery.

use super::record::Record;

/// Holds milliseconds since 1970, as decimal text.
pub const DELIVER_AT: &str = "highwater.deliver.at";
/// Holds milliseconds after the record's timestamp, as decimal text.
pub const DELIVER_AFTER: &str = "highwater.deliver.after";

/// The present in seconds since 1970 lies in this range. As milliseconds, it ends in 1973.
const SECONDS: std::ops::Range<i64> = 1_000_000_000..100_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DueError {
    #[error("the header {0} must hold milliseconds as decimal digits, such as 60000")]
    NoNumber(&'static str),
    #[error("the header {DELIVER_AT} holds {0}, which looks like seconds; it must hold milliseconds since 1970")]
    Seconds(i64),
    #[error("the header {DELIVER_AFTER} counts from the record's timestamp, and the record has none")]
    NoTimestamp,
    #[error("it is due in {delay_ms} ms, but the topic's highwater.schedule.delay.max.ms is {max_ms}")]
    TooLate { delay_ms: i64, max_ms: i64 },
    #[error("it takes {bytes} bytes uncompressed, but max.message.bytes of the schedule's target is {max}")]
    TooLarge { bytes: usize, max: usize },
}

/// Returns when a record with this timestamp is due; `None` if it has neither header. The last header counts, so a
/// client may copy the headers of a delivered record and add its own.
pub fn due_ms(record: &Record<'_>, timestamp_ms: i64) -> Result<Option<i64>, DueError> {
    let named = |(key, value)| Some(([DELIVER_AT, DELIVER_AFTER].into_iter().find(|it| it.as_bytes() == key)?, value));
    let Some((name, value)) = record.raw_headers().filter_map(named).last() else { return Ok(None) };
    let ms = value.and_then(number).ok_or(DueError::NoNumber(name))?;
    match name {
        DELIVER_AT if SECONDS.contains(&ms) => Err(DueError::Seconds(ms)),
        DELIVER_AT => Ok(Some(ms)),
        _ if timestamp_ms < 0 => Err(DueError::NoTimestamp),
        _ => Ok(Some(timestamp_ms.saturating_add(ms))),
    }
}

/// A negative number passes, because a client that computes a delay may have been slow.
fn number(text: &[u8]) -> Option<i64> {
    str::from_utf8(text).ok()?.trim_ascii().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::record::Records;

    fn due(timestamp_ms: i64, headers: &[(&str, Option<&[u8]>)]) -> Result<Option<i64>, DueError> {
        let mut batch = BatchBuilder::new();
        batch.append(0, None, None, headers);
        let bytes = batch.build().unwrap();
        due_ms(&Records::open(&bytes, 0).unwrap().iter().next().unwrap().unwrap(), timestamp_ms)
    }

    #[test]
    fn the_last_header_names_the_time() {
        let (at, after) = ((DELIVER_AT, Some(&b"1800000000000"[..])), (DELIVER_AFTER, Some(&b" 250\r\n"[..])));
        assert_eq!(due(1_000, &[("other", None)]), Ok(None));
        assert_eq!(due(1_000, &[after, at]), Ok(Some(1_800_000_000_000)));
        assert_eq!(due(1_000, &[at, after]), Ok(Some(1_250)));
        assert_eq!(due(1_000, &[(DELIVER_AFTER, Some(b"-3"))]), Ok(Some(997)));
        assert_eq!(due(1_000, &[(DELIVER_AFTER, Some(b"9223372036854775807"))]), Ok(Some(i64::MAX)));
    }

    #[test]
    fn a_header_that_is_no_time_is_an_error() {
        for value in [None, Some(&b""[..]), Some(b"10m"), Some(b"1.5"), Some(&[0, 0, 0, 0, 0, 0, 3, 232])] {
            assert_eq!(due(1_000, &[(DELIVER_AFTER, value)]), Err(DueError::NoNumber(DELIVER_AFTER)));
        }
        assert_eq!(due(1_000, &[(DELIVER_AT, Some(b"1800000000"))]), Err(DueError::Seconds(1_800_000_000)));
        assert_eq!(due(-1, &[(DELIVER_AFTER, Some(b"5"))]), Err(DueError::NoTimestamp));
    }
}

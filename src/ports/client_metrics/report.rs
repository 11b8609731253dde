//! Turns a push into the report that the broker keeps of a client.

use super::error::TelemetryError;
use super::otlp::{self, Labels, Point};
use super::summary::{self, Summary};
use highwater_records::compression::Compression;
use highwater_records::error::RecordError;
use highwater_records::{decompress, leased};
use std::collections::HashMap;

/// The memory for the points of one report.
pub const POINTS_BYTES_MAX: usize = 256 << 10;
/// Further memory for the points of the summary, which a client may send last.
pub const SUMMARY_BYTES_MAX: usize = 32 << 10;

/// A client's newest metrics. Its counters are the sums of all pushes that this broker received.
#[derive(Debug, Default)]
pub struct Report {
    /// The labels of the client itself, such as `group_id`.
    pub labels: Labels,
    /// Sorted by name and labels.
    pub points: Vec<Point>,
    /// The number of points that did not fit.
    pub omitted: u32,
    pub summary: Summary,
    /// An estimate of the report's memory.
    pub bytes: usize,
}

impl Report {
    /// Decodes a push that decompresses to `plain_max` bytes at most. `before` is the client's report so far.
    pub fn decode(
        codec: Compression,
        push: &[u8],
        plain_max: usize,
        before: Option<&Report>,
    ) -> Result<Report, TelemetryError> {
        let decompressed;
        let plain = match codec {
            Compression::None => push,
            _ => {
                let decoded = leased::within_budget(push.len(), plain_max, |bound| decompress(codec, push, bound));
                decompressed = decoded.map_err(|error| match error {
                    RecordError::TooLarge(_) => TelemetryError::TooLarge(plain_max),
                    other => TelemetryError::Malformed(other.to_string()),
                })?;
                &decompressed.0
            }
        };
        let (mut points, mut omitted, mut bytes) = (Vec::new(), 0_u32, 0);
        let labels = otlp::read(plain, |point| {
            let with_point = bytes + size_of::<Point>() + point.name.len() + labels_bytes(&point.labels);
            let extra = if summary::uses(&point.name) { SUMMARY_BYTES_MAX } else { 0 };
            if with_point <= POINTS_BYTES_MAX + extra {
                bytes = with_point;
                points.push(point);
            } else {
                omitted = omitted.saturating_add(1);
            }
        })?;
        points.sort_by(|a, b| (&a.name, &a.labels).cmp(&(&b.name, &b.labels)));
        points.shrink_to_fit();
        add_totals(&mut points, before.map_or(&[], |before| before.points.as_slice()));
        let (summary, bytes) = (Summary::of(&points), bytes + labels_bytes(&labels));
        Ok(Report { labels, points, omitted, summary, bytes })
    }
}

/// Adds the former totals to the counters, of which a push has only the growth.
fn add_totals(points: &mut [Point], before: &[Point]) {
    let counters = before.iter().filter(|point| point.is_delta);
    let totals: HashMap<(&str, &Labels), f64> =
        counters.map(|point| ((point.name.as_str(), &point.labels), point.value)).collect();
    for point in points.iter_mut().filter(|point| point.is_delta) {
        let total = totals.get(&(point.name.as_str(), &point.labels)).copied().unwrap_or(0.0);
        point.value = (point.value + total).clamp(f64::MIN, f64::MAX);
    }
}

fn labels_bytes(labels: &Labels) -> usize {
    labels.iter().map(|(key, value)| size_of::<(String, String)>() + key.len() + value.len()).sum()
}

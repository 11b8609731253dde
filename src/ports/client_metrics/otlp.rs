//! Reads the gauges and sums in OpenTelemetry's `MetricsData`. Kafka's clients send no other types.
//!
//! ```text
//! MetricsData ─1→ ResourceMetrics ─2→ ScopeMetrics ─2→ Metric ─5→ Gauge ─1→ NumberDataPoint ─7→ KeyValue
//!                        └─1→ Resource ─1→ KeyValue       └───7→ Sum ──1──↗
//! ```
//!
//! The messages here leave out their repeated fields, which `nested` visits one by one. Decoded as lists, two bytes of
//! input could take a hundred bytes of memory.

use super::error::TelemetryError;
use prost::Message;
use prost::encoding::{self, DecodeContext, WireType};

/// Longer names and values of labels are cut.
const TEXT_BYTES_MAX: usize = 256;
/// Further labels of a point, or of the client, are dropped.
const LABELS_MAX: usize = 16;
/// `AGGREGATION_TEMPORALITY_DELTA`
const DELTA: i32 = 1;

pub type Labels = Vec<(String, String)>;

/// One value of one metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    pub name: String,
    /// Sorted by key.
    pub labels: Labels,
    /// Always finite.
    pub value: f64,
    /// The value is the growth of a counter since the client's last push.
    pub is_delta: bool,
}

#[derive(Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Message)]
struct Sum {
    #[prost(int32, tag = "2")]
    aggregation_temporality: i32,
}

#[derive(Message)]
struct NumberDataPoint {
    #[prost(double, optional, tag = "4")]
    as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    as_int: Option<i64>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    string_value: Option<String>,
    #[prost(bool, optional, tag = "2")]
    bool_value: Option<bool>,
    #[prost(int64, optional, tag = "3")]
    int_value: Option<i64>,
    #[prost(double, optional, tag = "4")]
    double_value: Option<f64>,
}

/// Passes each point to `visit`, and returns the labels of the client itself, such as its group.
pub(crate) fn read(metrics_data: &[u8], mut visit: impl FnMut(Point)) -> Result<Labels, TelemetryError> {
    let mut of_client = Labels::new();
    nested(metrics_data, 1, |resource_metrics| {
        // Java's client repeats the same resource for each metric.
        if of_client.is_empty() {
            nested(resource_metrics, 1, |resource| labels(resource, 1).map(|found| of_client = found))?;
        }
        nested(resource_metrics, 2, |scope| nested(scope, 2, |metric| read_metric(metric, &mut visit)))
    })?;
    Ok(of_client)
}

fn read_metric(metric: &[u8], visit: &mut impl FnMut(Point)) -> Result<(), TelemetryError> {
    let name = cut(Metric::decode(metric).map_err(malformed)?.name);
    let mut read_points = |data: &[u8], is_delta: bool| {
        nested(data, 1, |point| {
            let NumberDataPoint { as_double, as_int } = NumberDataPoint::decode(point).map_err(malformed)?;
            // Java's averages are NaN while they have no sample.
            if let Some(value) = as_double.or(as_int.map(|value| value as f64)).filter(|value| value.is_finite()) {
                visit(Point { name: name.clone(), labels: labels(point, 7)?, value, is_delta });
            }
            Ok(())
        })
    };
    nested(metric, 5, |gauge| read_points(gauge, false))?;
    nested(metric, 7, |sum| read_points(sum, Sum::decode(sum).map_err(malformed)?.aggregation_temporality == DELTA))
}

fn labels(message: &[u8], field: u32) -> Result<Labels, TelemetryError> {
    let mut labels = Labels::new();
    nested(message, field, |pair| {
        if labels.len() < LABELS_MAX {
            let KeyValue { key, value } = KeyValue::decode(pair).map_err(malformed)?;
            let AnyValue { string_value, bool_value, int_value, double_value } = value.unwrap_or_default();
            let text = string_value
                .or(bool_value.map(|value| value.to_string()))
                .or(int_value.map(|value| value.to_string()))
                .or(double_value.map(|value| value.to_string()));
            labels.push((cut(key), cut(text.unwrap_or_default())));
        }
        Ok(())
    })?;
    labels.sort();
    labels.shrink_to_fit();
    Ok(labels)
}

/// Visits the encoded messages in one field of `message`.
fn nested(
    mut message: &[u8],
    field: u32,
    mut visit: impl FnMut(&[u8]) -> Result<(), TelemetryError>,
) -> Result<(), TelemetryError> {
    while !message.is_empty() {
        let (tag, wire_type) = encoding::decode_key(&mut message).map_err(malformed)?;
        if tag != field {
            encoding::skip_field(wire_type, tag, &mut message, DecodeContext::default()).map_err(malformed)?;
            continue;
        }
        encoding::check_wire_type(WireType::LengthDelimited, wire_type).map_err(malformed)?;
        let length = prost::decode_length_delimiter(&mut message).map_err(malformed)?;
        let (inner, rest) = message.split_at_checked(length).ok_or_else(|| malformed("a message is cut short"))?;
        visit(inner)?;
        message = rest;
    }
    Ok(())
}

/// Copies a long text, so that its memory is freed.
fn cut(text: String) -> String {
    if text.len() <= TEXT_BYTES_MAX { text } else { text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_string() }
}

fn malformed(reason: impl ToString) -> TelemetryError {
    TelemetryError::Malformed(reason.to_string())
}

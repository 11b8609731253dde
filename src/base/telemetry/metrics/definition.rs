//! The definition of a metric: its name, type, unit and labels.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Gauge,
    /// Counted since the process started; never decreases.
    Counter,
    /// Durations since the process started, in the buckets of `telemetry::histogram`.
    Histogram,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Gauge => "gauge",
            Kind::Counter => "counter",
            Kind::Histogram => "histogram",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    /// The unit of the value.
    pub unit: &'static str,
    pub help: &'static str,
    pub label: Option<FixedLabel>,
    /// Names of labels whose values are data, such as topics. Invariant: the code that sets the metric limits its
    /// number of lines.
    pub open: &'static [&'static str],
}

/// A label with one line for each value. Invariant: `values` lists all possible ones.
#[derive(Debug, PartialEq, Eq)]
pub struct FixedLabel {
    pub name: &'static str,
    pub values: &'static [&'static str],
}

pub(super) const fn gauge(name: &'static str, unit: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, unit, help, label: None, open: &[] }
}

pub(super) const fn counter(name: &'static str, unit: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Counter, unit, help, label: None, open: &[] }
}

pub(super) const fn histogram(name: &'static str, unit: &'static str, help: &'static str) -> Metric {
    Metric { name, kind: Kind::Histogram, unit, help, label: None, open: &[] }
}

impl Metric {
    pub(super) const fn by(self, name: &'static str, values: &'static [&'static str]) -> Metric {
        Metric { label: Some(FixedLabel { name, values }), ..self }
    }

    pub(super) const fn of(self, open: &'static [&'static str]) -> Metric {
        Metric { open, ..self }
    }
}

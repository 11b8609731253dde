//! The page that shows the metrics in Prometheus' text format.
//!
//! Each scrape creates a [`Page`], fills it with numbers that other parts of the node keep, and renders it.
//!
//! The text is written here, because `prometheus-client` writes only OpenMetrics, which names counters differently, and
//! filling the data model of `prometheus` takes more lines than the text itself.

use super::histogram::{BOUNDS_US, Buckets};
use super::metrics::Metric;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Display;

/// The page of one scrape.
#[derive(Default)]
pub struct Page {
    families: Mutex<BTreeMap<&'static str, Family>>,
}

struct Family {
    metric: &'static Metric,
    /// The lines for each set of labels. A set that is given twice appears once, because Prometheus refuses repeats.
    series: BTreeMap<String, String>,
}

impl Page {
    pub fn set(&self, metric: &'static Metric, value: u64) {
        self.put_value(metric, &[], value);
    }

    /// Sets the metric for one value of its label. Invariant: the metric lists that value.
    pub fn set_labeled(&self, metric: &'static Metric, value_of_label: &'static str, value: u64) {
        self.put_value(metric, &[value_of_label], value);
    }

    /// Sets the metric for one value of each open label, in the order of its labels.
    pub fn set_with_labels<const N: usize>(&self, metric: &'static Metric, values: [&str; N], value: u64) {
        self.put_value(metric, &values, value);
    }

    /// As [`Page::set_with_labels`], for a value that is no whole number.
    pub fn set_fraction<const N: usize>(&self, metric: &'static Metric, values: [&str; N], value: f64) {
        self.put_value(metric, &values, value);
    }

    pub fn set_histogram<const N: usize>(&self, metric: &'static Metric, values: [&str; N], buckets: &Buckets) {
        let (name, labels) = (metric.name, labels(metric, &values));
        let (comma, mut lines, mut count) = (if labels.is_empty() { "" } else { "," }, String::new(), 0);
        let bounds = BOUNDS_US.iter().map(|us| (*us as f64 / 1e6).to_string()).chain(["+Inf".to_string()]);
        for (bound, in_bucket) in bounds.zip(buckets.counts) {
            count += in_bucket;
            lines += &line(name, "_bucket", &format!("{labels}{comma}le=\"{bound}\""), count);
        }
        lines += &line(name, "_sum", &labels, buckets.sum_us as f64 / 1e6);
        lines += &line(name, "_count", &labels, count);
        self.put(metric, labels, lines);
    }

    fn put_value(&self, metric: &'static Metric, values: &[&str], value: impl Display) {
        let labels = labels(metric, values);
        let line = line(metric.name, "", &labels, value);
        self.put(metric, labels, line);
    }

    fn put(&self, metric: &'static Metric, labels: String, lines: String) {
        let mut families = self.families.lock();
        let family = families.entry(metric.name).or_insert_with(|| Family { metric, series: BTreeMap::new() });
        family.series.insert(labels, lines);
    }

    /// Renders the page, sorted by name, so that two scrapes can be compared line by line.
    pub fn render(self) -> String {
        let mut page = String::new();
        for (name, Family { metric, series }) in self.families.into_inner() {
            page += &format!("# HELP {name} {}\n# TYPE {name} {}\n", metric.help, metric.kind.name());
            page.extend(series.into_values());
        }
        page
    }
}

fn line(name: &str, suffix: &str, labels: &str, value: impl Display) -> String {
    if labels.is_empty() {
        format!("{name}{suffix} {value}\n")
    } else {
        format!("{name}{suffix}{{{labels}}} {value}\n")
    }
}

/// Returns the text between the braces of a sample.
fn labels(metric: &Metric, values: &[&str]) -> String {
    let names: Vec<&str> = metric.label.iter().map(|label| label.name).chain(metric.open.iter().copied()).collect();
    assert_eq!(names.len(), values.len(), "a value for each label of {}", metric.name);
    debug_assert!(metric.label.iter().all(|label| label.values.contains(&values[0])), "{values:?} in {}", metric.name);
    let escaped = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    let pairs = names.iter().zip(values).map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
    pairs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{CLUSTER_BROKERS, ISR_SHRINKS, RAFT_COMMIT_TIME, RAFT_TERM, TOPIC_SIZE};

    #[test]
    fn buckets_include_the_lower_ones() {
        let (page, mut buckets) = (Page::default(), Buckets { sum_us: 1_500, ..Buckets::default() });
        (buckets.counts[0], buckets.counts[4]) = (1, 2);
        page.set_histogram(&RAFT_COMMIT_TIME, [], &buckets);
        let told = page.render();
        for end in [r#"{le="0.001"} 1"#, r#"{le="0.0025"} 3"#, r#"{le="+Inf"} 3"#, "_sum 0.0015", "_count 3"] {
            assert!(told.lines().any(|line| line.ends_with(end)), "{end} in {told}");
        }
    }

    #[test]
    fn a_label_cannot_end_its_line_or_its_quotes() {
        let page = Page::default();
        page.set_with_labels(&TOPIC_SIZE, ["a\\\"} 1\nb"], 2);
        assert_eq!(page.render().lines().nth(2), Some(r#"highwater_topic_size_bytes{topic="a\\\"} 1\nb"} 2"#));
    }

    #[test]
    fn a_page_is_sorted_text_with_help_and_type() {
        let page = Page::default();
        page.set(&RAFT_TERM, 7);
        page.set_labeled(&CLUSTER_BROKERS, "fenced", 1);
        page.set_labeled(&CLUSTER_BROKERS, "alive", 2);
        page.set(&ISR_SHRINKS, 0);
        let told = page.render();
        let expected = "\
# HELP highwater_cluster_brokers Registered brokers.
# TYPE highwater_cluster_brokers gauge
highwater_cluster_brokers{state=\"alive\"} 2
highwater_cluster_brokers{state=\"fenced\"} 1
# HELP highwater_isr_shrinks_total Times that a replica in the cluster fell out of sync.
# TYPE highwater_isr_shrinks_total counter
highwater_isr_shrinks_total 0
# HELP highwater_raft_term The Raft term; it grows with each controller election.
# TYPE highwater_raft_term gauge
highwater_raft_term 7
";
        assert_eq!(told, expected);
    }
}

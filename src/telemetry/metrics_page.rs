//! The page that shows the metrics in Prometheus' text format.
//!
//! Nothing is counted for the page alone. Each scrape creates a [`Page`], fills it with numbers that other parts of the
//! node keep anyway, and renders it. So a node that is never scraped pays nothing.

use super::metrics::{Kind, Metric};
use metrics::{Key, KeyName, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};

/// The page of one scrape. Creating the first one in a process takes some milliseconds, because the exporter calibrates
/// its clock. So do not do it on a thread that serves requests.
pub struct Page {
    recorder: PrometheusRecorder,
}

impl Default for Page {
    fn default() -> Self {
        Page { recorder: PrometheusBuilder::new().build_recorder() }
    }
}

impl Page {
    pub fn set(&self, metric: &'static Metric, value: u64) {
        self.put(metric, Key::from_static_name(metric.name), value);
    }

    /// Sets the metric for one value of its label. Invariant: the metric lists that value.
    pub fn set_labeled(&self, metric: &'static Metric, value_of_label: &'static str, value: u64) {
        let label = metric.label.as_ref().expect("this metric has a label");
        debug_assert!(
            label.values.contains(&value_of_label),
            "{value_of_label} is not a {} of {}",
            label.name,
            metric.name
        );
        let labels = vec![Label::from_static_parts(label.name, value_of_label)];
        self.put(metric, Key::from_parts(metric.name, labels), value);
    }

    /// Sets the metric for one value of each open label, in the order of its labels.
    pub fn set_with_labels<const N: usize>(&self, metric: &'static Metric, values: [&str; N], value: u64) {
        self.put(metric, key_with_labels(metric, values), value);
    }

    /// As [`Page::set_with_labels`], for a gauge that is no whole number.
    pub fn set_ratio<const N: usize>(&self, metric: &'static Metric, values: [&str; N], ratio: f64) {
        let metadata = Metadata::new(module_path!(), Level::INFO, None);
        self.recorder.describe_gauge(KeyName::from_const_str(metric.name), None, metric.help.into());
        self.recorder.register_gauge(&key_with_labels(metric, values), &metadata).set(ratio);
    }

    fn put(&self, metric: &'static Metric, key: Key, value: u64) {
        let (name, help) = (KeyName::from_const_str(metric.name), metric.help.into());
        let metadata = Metadata::new(module_path!(), Level::INFO, None);
        match metric.kind {
            Kind::Gauge => {
                self.recorder.describe_gauge(name, None, help);
                // A float holds whole numbers exactly up to 2^53.
                self.recorder.register_gauge(&key, &metadata).set(value as f64);
            }
            Kind::Counter => {
                self.recorder.describe_counter(name, None, help);
                self.recorder.register_counter(&key, &metadata).absolute(value);
            }
        }
    }

    /// Renders the page, sorted by name, so that two scrapes can be compared line by line.
    pub fn render(self) -> String {
        let text = self.recorder.handle().render();
        let mut blocks: Vec<Vec<&str>> = text.split("\n\n").map(|block| block.lines().collect()).collect();
        // HELP, TYPE and the samples keep this order, because their first characters sort that way.
        blocks.iter_mut().for_each(|lines| lines.sort_unstable());
        blocks.sort_unstable();
        let mut page = String::with_capacity(text.len());
        for line in blocks.into_iter().flatten() {
            page.push_str(line);
            page.push('\n');
        }
        page
    }
}

fn key_with_labels<const N: usize>(metric: &'static Metric, values: [&str; N]) -> Key {
    assert_eq!(metric.open.len(), N, "a value for each label of {}", metric.name);
    let labels = metric.open.iter().zip(values).map(|(name, value)| Label::new(*name, value.to_string()));
    Key::from_parts(metric.name, labels.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::{CLUSTER_BROKERS, ISR_SHRINKS, RAFT_TERM};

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

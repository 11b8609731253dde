//! The tables of `docs/reference/metrics.md`.

use super::Part;
use super::markdown::{code, code_list, table, text};
use highwater::telemetry::metrics::{Metric, SECTIONS};

pub(super) fn parts() -> Vec<Part> {
    let headings = ["metric", "type", "unit", "meaning"];
    SECTIONS.iter().map(|(name, metrics)| (*name, table(headings, metrics.iter().copied().map(row)))).collect()
}

fn row(metric: &Metric) -> [String; 4] {
    let labels: Vec<&str> = metric.label.iter().map(|label| label.name).chain(metric.open.iter().copied()).collect();
    let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
    let mut meaning = text(metric.help);
    if let Some(label) = &metric.label
        && !label.values.iter().all(|value| metric.help.contains(&code(value)))
    {
        meaning += &format!(" `{}` is one of {}.", label.name, code_list(label.values));
    }
    [format!("`{}{labels}`", metric.name), metric.kind.name().to_string(), metric.unit.to_string(), meaning]
}

//! Reads this node's totals, and computes quantiles from their latency buckets.

use highwater_proto::admin::CounterSample;
use highwater_telemetry::histogram::BOUNDS_US;
use highwater_telemetry::traffic::{requests, totals};

pub(crate) fn sample(at_ms: i64) -> CounterSample {
    let totals = totals::read();
    let mut produce_buckets = requests::produce_latency().counts.to_vec();
    produce_buckets.truncate(produce_buckets.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
    CounterSample {
        at_ms,
        bytes_in: totals.clients.bytes_in,
        bytes_out: totals.clients.bytes_out,
        records_in: totals.clients.records_in,
        records_out: totals.clients.records_out,
        requests: totals.requests,
        errors: totals.errors,
        produce_buckets,
    }
}

/// Estimates a quantile as Prometheus does: durations are taken to be spread evenly inside a bucket, and those beyond
/// the last bound count as that bound. Returns `None` for empty buckets.
pub(crate) fn quantile_ms(buckets: &[u64], quantile: f64) -> Option<f64> {
    let bound_ms = |bucket: usize| BOUNDS_US[bucket.min(BOUNDS_US.len() - 1)] as f64 / 1_000.0;
    let mut rank = buckets.iter().map(|count| *count as f64).sum::<f64>() * quantile;
    for (bucket, count) in buckets.iter().map(|count| *count as f64).enumerate() {
        if count > 0.0 && rank <= count {
            let lower = bucket.checked_sub(1).map_or(0.0, bound_ms);
            return Some(lower + (bound_ms(bucket) - lower) * rank / count);
        }
        rank -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_inside_its_bucket() {
        let bound_ms = |bucket: usize| BOUNDS_US[bucket] as f64 / 1_000.0;
        assert_eq!(quantile_ms(&[0, 0], 0.5), None);
        assert_eq!(quantile_ms(&[0, 0, 0, 8], 0.5), Some((bound_ms(2) + bound_ms(3)) / 2.0));
        assert!(quantile_ms(&[98, 0, 0, 2], 0.99).unwrap() > bound_ms(2));
        let beyond = [vec![0; BOUNDS_US.len()], vec![1]].concat();
        assert_eq!(quantile_ms(&beyond, 0.5), Some(bound_ms(BOUNDS_US.len() - 1)));
    }
}

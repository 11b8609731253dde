//! Turns the options into a workload: options first, then the standard case, then the defaults.

use super::args::{Case, Options};
use anyhow::ensure;
use highwater_client::producer::Acks;
use std::time::Duration;

/// Kafka's default for `socket.request.max.bytes`.
const BATCH_BYTES_MAX: u64 = 100 << 20;
/// The bytes of records with which `bench consume` fills its own topic by default.
const FILL_BYTES: u64 = 256 << 20;
const FILL_RECORDS_MAX: u64 = 5_000_000;

/// The requests that producers send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    /// `None`: one for each partition.
    pub connections: Option<u32>,
    pub in_flight: u32,
    pub batch_records: u32,
    pub record_size: u32,
    pub acks: Acks,
}

/// The speed and the length of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    /// Records a second; `None` for full speed.
    pub rate: Option<u64>,
    pub warm_up: Duration,
    /// The length of the measurement, which follows the warm-up.
    pub duration: Option<Duration>,
    pub records: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Workload {
    /// Partitions of the run's own topic.
    pub partitions: i32,
    pub shape: Shape,
    pub limits: Limits,
}

impl Workload {
    pub(crate) fn for_producers(options: &Options) -> anyhow::Result<Workload> {
        let mut workload = Workload::of(options, options.rate)?;
        if options.records.is_none() {
            workload.limits.warm_up = options.warm_up.unwrap_or(Duration::from_secs(2));
            workload.limits.duration.get_or_insert(Duration::from_secs(10));
        }
        Ok(workload)
    }

    /// Returns the consumers' limits, with the shape of the requests that fill the run's own topic.
    pub(crate) fn for_consumers(options: &Options) -> anyhow::Result<Workload> {
        let Options { case, connections, in_flight, batch_records, record_size, acks, .. } = options;
        let has_shape = case.is_some() || acks.is_some();
        let has_sizes = [connections, in_flight, batch_records, record_size].iter().any(|size| size.is_some());
        ensure!(
            options.topic.is_none() || !(has_shape || has_sizes),
            "`bench consume TOPIC` writes nothing; leave out --case and the options for writing"
        );
        let mut workload = Workload::of(options, None)?;
        workload.limits.rate = options.rate;
        Ok(workload)
    }

    /// Returns the limits of the run that fills a topic for consumers.
    pub(crate) fn fill_limits(&self) -> Limits {
        let by_size = (FILL_BYTES / u64::from(self.shape.record_size.max(1))).min(FILL_RECORDS_MAX);
        Limits { records: Some(self.limits.records.unwrap_or(by_size)), ..Limits::default() }
    }

    fn of(options: &Options, rate: Option<u64>) -> anyhow::Result<Workload> {
        let (partitions, connections, in_flight, batch_records, record_size, case_rate) = match options.case {
            None => (6, None, 5, if rate.is_some() { 1 } else { 16 }, 1_024, None),
            Some(Case::Bulk) => (6, None, 4, 512, 1_024, None),
            Some(Case::Small) => (6, None, 5, 150, 100, None),
            Some(Case::Single) => (6, Some(60), 1, 1, 100, None),
            Some(Case::Latency) => (6, None, 5, 1, 1_024, Some(2_000)),
            Some(Case::Many) => (1_000, None, 5, 1, 100, Some(10_000)),
        };
        let shape = Shape {
            connections: options.connections.or(connections),
            in_flight: options.in_flight.unwrap_or(in_flight),
            batch_records: options.batch_records.unwrap_or(batch_records),
            record_size: options.record_size.unwrap_or(record_size),
            acks: options.acks.unwrap_or(Acks::All),
        };
        ensure!(
            shape.batch_bytes() <= BATCH_BYTES_MAX,
            "a batch would have more than 100 MiB; lower --batch-records or --record-size"
        );
        ensure!(options.duration != Some(Duration::ZERO), "--duration must be longer than 0s");
        let limits = Limits {
            rate: rate.or(case_rate),
            warm_up: options.warm_up.unwrap_or_default(),
            duration: options.duration,
            records: options.records,
        };
        Ok(Workload { partitions: options.partitions.unwrap_or(partitions), shape, limits })
    }
}

impl Shape {
    /// Returns the bytes of the values in one batch.
    pub(crate) fn batch_bytes(&self) -> u64 {
        u64::from(self.batch_records) * u64::from(self.record_size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_wins_over_its_case_and_a_count_of_records_lifts_the_time_limit() {
        let options = Options { case: Some(Case::Many), partitions: Some(50), ..Options::default() };
        let Workload { partitions, limits, .. } = Workload::for_producers(&options).unwrap();
        assert_eq!((partitions, limits.rate, limits.duration), (50, Some(10_000), Some(Duration::from_secs(10))));
        let counted = Workload::for_producers(&Options { records: Some(7), ..Options::default() }).unwrap();
        assert_eq!(counted.limits, Limits { records: Some(7), ..Limits::default() });
    }
}

//! Runs a benchmark: prepares the topic and the connections, measures, prints the result, and cleans up.

use super::args::{Bench, Mode, Options};
use super::batches::Stamps;
use super::consumers::{Consumers, Counting};
use super::load::Load;
use super::producers::Producers;
use super::report::Report;
use super::topic::{self, OwnTopic};
use super::workload::{Limits, Workload};
use anyhow::{Context, anyhow, ensure};
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::interrupt::StopSignals;
use highwater_cli::output::{self, Format};
use highwater_client::consumer::Start;
use highwater_client::metadata::Metadata;
use highwater_platform::{clock, disk};
use highwater_text::amounts::thousands;
use std::time::Duration;

const TOPIC_DEADLINE: Duration = Duration::from_secs(10);
const NEW_TOPIC_DEADLINE: Duration = Duration::from_secs(60);

/// One benchmark on a topic that exists.
struct Run<'a> {
    metadata: Metadata,
    partitions: usize,
    is_own_topic: bool,
    workload: Workload,
    interrupts: &'a mut StopSignals,
}

/// The result of a load, and the failure that ended it early.
type Outcome = (Report, anyhow::Result<()>);

pub async fn run(Bench { mode }: Bench, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let (options, workload) = match &mode {
        Mode::Produce(options) | Mode::EndToEnd(options) => (options, Workload::for_producers(options)?),
        Mode::Consume(options) => (options, Workload::for_consumers(options)?),
    };
    // A limit that stays too low shows as connections that do not open.
    let _ = disk::raise_open_files_limit();
    let (mut interrupts, mut own) = (StopSignals::new()?, OwnTopic::new(access));
    let measured = async {
        let (metadata, partitions) = prepare(&mut interrupts, open_topic(access, options, &workload, &mut own)).await?;
        let (topic, is_own_topic) = (metadata.topic.clone(), options.topic.is_none());
        let mut run = Run { metadata, partitions, is_own_topic, workload, interrupts: &mut interrupts };
        let (report, ended) = match mode {
            Mode::Produce(_) => run.produce(workload.limits).await?,
            Mode::Consume(_) => run.consume().await?,
            Mode::EndToEnd(_) => run.end_to_end().await?,
        };
        if report.main.total.records > 0 || ended.is_ok() {
            report.print(&topic, format)?;
        }
        ended?;
        ensure!(report.main.total.records > 0, "no record was {}", report.verb);
        Ok(())
    };
    let measured: anyhow::Result<()> = measured.await;
    let deleted = tokio::select! {
        deleted = own.delete() => deleted,
        () = interrupts.next() => Err(anyhow!("interrupted")),
    };
    let deleted = deleted.with_context(|| format!("topic '{}' may be left over; delete it", own.name));
    if let (Err(_), Err(error)) = (&measured, &deleted) {
        output::note(&format!("warning: {error:#}"));
    }
    measured.and(deleted)
}

/// Returns the metadata of the named or of a new topic, and the number of its partitions.
async fn open_topic(
    access: &ClusterAccess,
    options: &Options,
    workload: &Workload,
    own: &mut OwnTopic,
) -> anyhow::Result<(Metadata, usize)> {
    let open = |topic: &str| Metadata::open(access.bootstrap.clone(), access.settings.clone(), topic);
    if let Some(topic) = &options.topic {
        let metadata = open(topic);
        let partitions = metadata.partitions(TOPIC_DEADLINE).await?;
        return Ok((metadata, partitions));
    }
    own.create(access, workload.partitions, options).await?;
    output::note(&format!("created topic {} with {} partitions", own.name, workload.partitions));
    let (metadata, partitions) = (open(&own.name), usize::try_from(workload.partitions)?);
    metadata.partitions(NEW_TOPIC_DEADLINE).await?;
    topic::offsets(&metadata, partitions, Start::Latest).await?;
    Ok((metadata, partitions))
}

/// Runs a step before the measurement, unless the user interrupts it.
async fn prepare<T>(interrupts: &mut StopSignals, step: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::select! {
        done = step => done,
        () = interrupts.next() => Err(anyhow!("interrupted before the measurement began")),
    }
}

impl Run<'_> {
    async fn produce(&mut self, limits: Limits) -> anyhow::Result<Outcome> {
        let producers = self.connect_producers(None).await?;
        let begin = clock::now();
        producers.start(begin, limits)?;
        Ok(Load::Produce(producers).watch(begin, limits, self.interrupts).await)
    }

    async fn consume(&mut self) -> anyhow::Result<Outcome> {
        if self.is_own_topic {
            let limits = self.workload.fill_limits();
            output::note(&format!("filling it with {} records", thousands(limits.records.unwrap_or(0))));
            let (filled, ended) = self.produce(limits).await?;
            ended?;
            ensure!(!filled.is_interrupted, "interrupted before the measurement began");
            output::note("reading them");
        }
        let (metadata, partitions) = (&self.metadata, self.partitions);
        let connect = async {
            let starts = topic::offsets(metadata, partitions, Start::Earliest).await?;
            let ends = topic::offsets(metadata, partitions, Start::Latest).await?;
            ensure!(starts != ends, "topic '{0}' is empty; fill it: highwater bench produce {0}", metadata.topic);
            Ok(topic::connect_leaders(metadata, starts.into_iter().zip(ends).map(|(start, end)| start..end)).await)
        };
        let leaders = prepare(self.interrupts, connect).await?;
        let (begin, limits) = (clock::now(), self.workload.limits);
        let consumers = Consumers::start(leaders, Counting::All, begin, limits);
        Ok(Load::Consume(consumers).watch(begin, limits, self.interrupts).await)
    }

    async fn end_to_end(&mut self) -> anyhow::Result<Outcome> {
        let (stamps, Workload { shape, limits, .. }) = (Stamps::for_new_run(), self.workload);
        let producers = self.connect_producers(Some(stamps)).await?;
        let (metadata, partitions) = (&self.metadata, self.partitions);
        let connect = async {
            let ends = topic::offsets(metadata, partitions, Start::Latest).await?;
            Ok(topic::connect_leaders(metadata, ends.into_iter().map(|end| end..i64::MAX)).await)
        };
        let leaders = prepare(self.interrupts, connect).await?;
        let (begin, counting) = (clock::now(), Counting::Stamped { stamps, record_size: shape.record_size });
        let consumers = Consumers::start(leaders, counting, begin, Limits { rate: None, records: None, ..limits });
        producers.start(begin, limits)?;
        Ok(Load::EndToEnd(producers, consumers).watch(begin, limits, self.interrupts).await)
    }

    async fn connect_producers(&mut self, stamps: Option<Stamps>) -> anyhow::Result<Producers> {
        let (shape, partitions) = (self.workload.shape, self.partitions);
        if let Some(count) = shape.connections.filter(|count| (*count as usize) < partitions) {
            output::note(&format!(
                "warning: only {count} of the {partitions} partitions get records, one for each connection"
            ));
        }
        prepare(self.interrupts, Producers::connect(&self.metadata, partitions, shape, stamps)).await
    }
}

//! A topic on which the features of a log meet: retention, purges, compaction, long transactions, producers that come
//! and go, and a changing minimum ISR. Its clients keep no history, because the checks in `inside/` judge each change
//! and each response. Several workloads play it beside their own topics.

use crate::clients::client::{Client, Failure, check};
use crate::clients::configs::ResourceType;
use crate::clients::producer::{IN_FLIGHT_MAX, NewRecord, Producer};
use crate::clients::reader::{EARLIEST, LATEST, Reader};
use crate::report;
use crate::run::{Run, within};
use futures::future::{OptionFuture, join_all};
use highwater_client::messages::topic_name;
use kafka_protocol::error::ResponseError::OffsetOutOfRange;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use std::rc::Rc;
use std::time::Duration;

/// These workloads bear a topic that needs all three replicas. Others judge the health of the cluster, or stop nodes.
const OWNERS: [&str; 4] = ["plain", "transactions", "table", "topics"];
const KEYS: u64 = 12;
const PURGE_TIMEOUT: Duration = Duration::from_secs(2);
const RESET_MAX: Duration = Duration::from_secs(120);

struct Churn {
    run: Rc<Run>,
    topic: String,
}

/// Creates the topic in some runs. The future plays until the run has stopped.
pub async fn prepare(run: &Rc<Run>, owner: &str) -> OptionFuture<impl Future<Output = ()> + use<>> {
    let churn = Rc::new(Churn { run: run.clone(), topic: format!("{owner}-churn") });
    let client = churn.client("operator");
    let lets_ids_expire = run.plan.shape.configs.keys().any(|name| name.ends_with(".id.expiration.ms"));
    if lets_ids_expire || !client.chance().one_in(1 + run.plan.workloads.len() as u64) {
        return None.into();
    }
    let configs = [
        ("cleanup.policy", &["delete", "compact,delete"][..]),
        ("delete.retention.ms", &["500", "60000"]),
        ("internal.segment.bytes", &["1024", "4096"]),
        ("min.cleanable.dirty.ratio", &["0"]),
        ("retention.bytes", &["-1", "1500", "6000"]),
    ];
    let configs = configs.map(|(name, values)| (name, *client.chance().choose(values)));
    client.create_topic(&churn.topic, 1, &configs).await;
    let play = async move {
        let run = &churn.run;
        futures::join!(
            run.spawn_client(0, churn.clone().come_and_go()),
            join_all((0..2).map(|number| run.spawn_client(number, churn.clone().transact(number)))),
            run.spawn_client(1, churn.clone().sample()),
            churn.operate(&client),
        );
    };
    Some(play).into()
}

impl Churn {
    fn client(&self, role: &str) -> Rc<Client> {
        Client::new(&self.run.cluster, format_args!("{}-{role}", self.topic))
    }

    /// Starts one idempotent producer after another. Each begins with several batches in flight.
    async fn come_and_go(self: Rc<Self>) {
        let client = self.client("visitor");
        while !self.run.is_stopping() {
            let mut producer = Producer::idempotent(&client, &self.topic, 0).await;
            let count = client.chance().between(1, IN_FLIGHT_MAX as u64 + 1);
            let batches = Vec::from_iter((0..count).map(|_| producer.batch(&[record(&client)])));
            producer.send_all(&batches, |_, _| {}).await;
            client.pause(0, 500).await;
        }
    }

    /// Writes transactions that outlast segments and purges, and aborts half of them.
    async fn transact(self: Rc<Self>, number: usize) {
        let client = self.client(&format!("writer-{number}"));
        let mut producer = Producer::transactional(&client, &self.topic, 0);
        while !self.run.is_stopping() {
            let transaction = async {
                producer.begin_transaction().await?;
                let count = client.chance().between(1, 8);
                for _ in 0..count {
                    let batch = producer.batch(&[record(&client)]);
                    producer.send_in_transaction(batch).await?;
                    client.pause(0, 600).await;
                }
                let commits = client.chance().one_in(2);
                producer.end_transaction(commits).await
            };
            if transaction.await.is_err() {
                producer.identity = None;
            }
        }
    }

    /// Reads the committed records at any offset, often at the log start.
    async fn sample(self: Rc<Self>) {
        let client = self.client("sampler");
        while !self.run.is_stopping() {
            client.pause(0, 400).await;
            let mut reader = Reader::new(&client, &self.topic, 0, 0);
            (reader.is_read_committed, reader.bytes_max) = (true, *client.chance().choose(&[1 << 20, 300]));
            let is_at_start = client.chance().one_in(2);
            let sample = async {
                reader.position = self.any_offset(&client, is_at_start).await?;
                reader.attempt().await
            };
            match sample.await {
                Ok(records) => report::count("records sampled", records.len()),
                Err(Failure::Refused(OffsetOutOfRange)) => {}
                Err(failure) => client.retry_after(failure, "Fetch or ListOffsets").await,
            }
        }
    }

    async fn operate(&self, client: &Rc<Client>) {
        let may_need_all = self.run.plan.workloads.iter().all(|name| OWNERS.contains(&name.as_str()));
        let (pause_ms, mut is_min_isr_changed) = (*client.chance().choose(&[2_000, 10_000]), false);
        let set_min_isr = async |count| {
            client.set_configs(None, (ResourceType::Topic, &self.topic), &[("min.insync.replicas", count)]).await
        };
        while !self.run.is_stopping() {
            client.pause(0, pause_ms).await;
            if may_need_all && client.chance().one_in(3) {
                let _unknown_outcome = set_min_isr("3").await;
                client.pause(0, 3_000).await;
                let _unknown_outcome = set_min_isr("2").await;
                is_min_isr_changed = true;
            } else if self.purge(client).await.is_ok() {
                report::count("purges amid transactions", 1);
            }
        }
        if is_min_isr_changed {
            within(RESET_MAX, "the minimum ISR was not reset", async || set_min_isr("2").await).await;
        }
    }

    async fn purge(&self, client: &Rc<Client>) -> Result<(), Failure> {
        let partition = DeleteRecordsPartition::default().with_offset(self.any_offset(client, false).await?);
        let topic = DeleteRecordsTopic::default().with_name(topic_name(&self.topic)).with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1_000);
        let response = client.call(client.leader(&self.topic, 0).await?.broker, 2, &request, PURGE_TIMEOUT).await?;
        check(response.topics[0].partitions[0].error_code)
    }

    async fn any_offset(&self, client: &Rc<Client>, is_at_start: bool) -> Result<i64, Failure> {
        let reader = Reader::new(client, &self.topic, 0, 0);
        let start = reader.attempt_offset_at(EARLIEST).await?;
        let end = if is_at_start { start } else { reader.attempt_offset_at(LATEST).await?.max(start) };
        Ok(client.chance().between(start as u64, end as u64 + 1) as i64)
    }
}

/// Returns a record of one of a few keys. One in six is a tombstone.
fn record(client: &Client) -> NewRecord {
    let mut chance = client.chance();
    let value = (!chance.one_in(6)).then(|| format!("{:x}", chance.number()).repeat(3).into_bytes());
    (Some(format!("key-{}", chance.between(0, KEYS)).into_bytes()), value)
}

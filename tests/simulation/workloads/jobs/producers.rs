//! The producers of jobs: an idempotent one for each partition, and in some runs a transactional one.

use super::state::{JOBS, Jobs};
use crate::clients::client::Client;
use crate::clients::producer::{NewRecord, Producer};
use crate::clients::transactional::{Protocol, Refusal, TransactionalId, TransactionalProducer};
use crate::report;
use chaos_checker::history::Value;
use std::rc::Rc;
use std::time::Duration;

/// The records in a batch that is large enough for the leader to cut it.
const LARGE_BATCH: u64 = 30;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(4);

pub async fn produce(jobs: Rc<Jobs>, partition: i32) {
    let client = Client::new(&jobs.run.cluster, format_args!("jobs-producer-{partition}"));
    let mut producer = Producer::idempotent(&client, JOBS, partition).await;
    while !jobs.run.is_stopping() {
        let is_large = client.chance().one_in(25);
        let count = if is_large { LARGE_BATCH } else { client.chance().between(1, 5) };
        producer.send(&new_records(&jobs, count).1).await;
        client.pause(0, 400 * count).await;
    }
}

/// Writes to the first partition, and aborts a third of the transactions.
pub async fn produce_transactions(jobs: Rc<Jobs>) {
    let (run, client) = (&jobs.run, Client::new(&jobs.run.cluster, "jobs-transactions"));
    let id = TransactionalId::new(client.name.clone(), TRANSACTION_TIMEOUT, &run.plan);
    let protocol = *client.chance().choose(&[Protocol::Classic, Protocol::Kip890]);
    let mut producer = TransactionalProducer::start(&run.cluster, &id, protocol, JOBS).await;
    while !run.is_stopping() {
        if let Err(refusal) = transact(&jobs, &producer).await
            && !producer.recover(&refusal).await
        {
            producer = TransactionalProducer::start(&run.cluster, &id, protocol, JOBS).await;
        }
        client.pause(0, 1_500).await;
    }
}

async fn transact(jobs: &Jobs, producer: &TransactionalProducer) -> Result<(), Refusal> {
    producer.begin().await?;
    producer.add([0]).await?;
    let (count, mut sent) = (producer.client.chance().between(1, 3), Vec::new());
    for _ in 0..count {
        let (values, records) = new_records(jobs, 2);
        jobs.ledger.borrow_mut().uncommitted.extend(&values);
        sent.extend(values);
        producer.send(0, &[records], |_, _| {}).await?;
        producer.client.pause(0, 300).await;
    }
    if producer.client.chance().one_in(3) {
        report::count("jobs aborted", sent.len());
        return producer.end(false).await;
    }
    jobs.ledger.borrow_mut().uncommitted.retain(|value| !sent.contains(value));
    producer.end(true).await
}

fn new_records(jobs: &Jobs, count: u64) -> (Vec<Value>, Vec<NewRecord>) {
    let mut ledger = jobs.ledger.borrow_mut();
    let values = Vec::from_iter((ledger.values..ledger.values + count).map(|sequence| Value::new(0, sequence)));
    ledger.values += count;
    let record = |value: &Value| (ledger.rules.key_of(*value).map(|key| key.to_string().into()), Some(value.payload()));
    let records = values.iter().map(record).collect();
    (values, records)
}

//! The producer of one partition. Its records have keys, schema ids and delays, and a few name an unknown schema.

use super::ledger::key_of;
use super::shift::Shift;
use crate::clients::client::{Client, Failure};
use crate::clients::producer::Producer;
use crate::report::{self, fail};
use bytes::Bytes;
use chaos_checker::history::Value;
use highwater_platform::clock;
use highwater_records::due::{DELIVER_AFTER, DELIVER_AT};
use kafka_protocol::error::ResponseError;
use std::rc::Rc;

pub const DELAY_MAX_MS: u64 = 3_000;
const UNKNOWN_SCHEMA_ID: i64 = 2_000_000_000;

pub async fn produce(shift: Rc<Shift>, partition: i32) {
    let (crossing, client) = (&shift.crossing, shift.client(format_args!("producer-{partition}")));
    let mut producer = Producer::idempotent(&client, crossing.entrance(), partition).await;
    // The link copies no schemas, and so no validation.
    let is_validated = crossing.features.is_validated && Rc::ptr_eq(&client.cluster, &crossing.run.cluster);
    while shift.takes_records.get() {
        if is_validated && client.chance().one_in(10) {
            send_invalid(&shift, &client, partition).await;
        }
        let (batch, values) = new_batch(&shift, &mut producer, true);
        producer.send_all(&[batch], |_, base| crossing.ledger.borrow_mut().acknowledge(&values, base)).await;
        client.pause(0, 800).await;
    }
}

/// Sends a batch whose last record names an unknown schema. The queue must get none of its records.
async fn send_invalid(shift: &Shift, client: &Rc<Client>, partition: i32) {
    let mut producer = Producer::new(client, shift.crossing.entrance(), partition);
    let (batch, values) = new_batch(shift, &mut producer, false);
    match producer.attempt(&[batch]).await[0] {
        Ok(base) => fail("invalid record accepted", format_args!("{} got offset {base} for {values:?}", client.name)),
        Err(Failure::Refused(ResponseError::InvalidRecord)) => report::count("batches refused for a schema", 1),
        Err(failure) => client.retry_after(failure, "Produce of an invalid batch").await,
    }
}

fn new_batch(shift: &Shift, producer: &mut Producer, is_valid: bool) -> (Bytes, Vec<Value>) {
    let (crossing, client, partition) = (&shift.crossing, producer.client.clone(), producer.partition);
    let (count, wall_ms, mut values) = (client.chance().between(1, 5) as usize, clock::wall_ms(), Vec::new());
    let batch = producer.batch_with(count, |batch| {
        let mut chance = client.chance();
        for place in 1..=count {
            let id = if is_valid || place < count { *chance.choose(&crossing.schema_ids) } else { UNKNOWN_SCHEMA_ID };
            let is_delayed = crossing.features.is_delayed && !chance.one_in(3);
            let delay_ms = is_delayed.then(|| chance.between(1, DELAY_MAX_MS) as i64);
            let value = crossing.ledger.borrow_mut().add(partition, id, delay_ms.map(|ms| wall_ms + ms), is_valid);
            let header = delay_ms.map(|ms| *chance.choose(&[(DELIVER_AT, wall_ms + ms), (DELIVER_AFTER, ms)]));
            let header = header.map(|(name, ms)| (name, ms.to_string()));
            let header = header.as_ref().map(|(name, ms)| (*name, Some(ms.as_bytes())));
            batch.append(wall_ms, key_of(crossing.rules, value).as_deref(), Some(&value.payload()), header.as_slice());
            values.push(value);
        }
    });
    (batch, values)
}

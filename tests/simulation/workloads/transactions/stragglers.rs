//! Gives up requests of a transaction just before it ends, so that they race with its EndTxn and its markers.

use super::shared::{TOPIC, group_of};
use crate::clients::producer::NewRecord;
use crate::clients::slow_proxy::Delay;
use crate::clients::transactional::{Refusal, TransactionalProducer};
use crate::report;
use std::time::Duration;

/// No reader gets this far, so the group must never show this offset.
const UNCOMMITTED_OFFSET: i64 = 1 << 40;

/// Leaves a request with batches for some of `partitions` to the producer's proxy, and perhaps an offset for `input`.
pub async fn leave(
    producer: &TransactionalProducer,
    partitions: &[i32],
    input: Option<i32>,
    new_records: impl Fn(i32) -> Vec<NewRecord>,
) -> Result<(), Refusal> {
    let (client, one_in) = (&producer.client, |count| producer.client.chance().one_in(count));
    // While the leader asks the coordinator about one partition, the batches for its other partitions wait too.
    let (mut chosen, mut broker) = (Vec::new(), None);
    let shuffled = client.chance().some(partitions, partitions.len());
    for partition in shuffled {
        let leader = client.leader(TOPIC, partition).await.ok().map(|leader| leader.broker);
        chosen.extend((*broker.get_or_insert(leader) == leader || one_in(6)).then_some(partition));
    }
    // The AddPartitionsToTxn of a batch may be lost too.
    producer.add(chosen.iter().copied().filter(|_| one_in(2))).await?;
    if let Some(input) = input.filter(|_| one_in(2)) {
        producer.abandon_offset(&group_of(input), input, UNCOMMITTED_OFFSET, delay(producer)).await?;
    }
    if one_in(3) {
        let partition = *client.chance().choose(partitions);
        producer.abandon_add(partition, delay(producer)).await;
    }
    let batches = Vec::from_iter(chosen.into_iter().map(|partition| (partition, new_records(partition))));
    producer.abandon(&batches, delay(producer)).await;
    report::count("transactions with stragglers", 1);
    Ok(())
}

/// The producer's next step is its EndTxn. Later steps belong to its next transaction.
fn delay(producer: &TransactionalProducer) -> Delay {
    let mut chance = producer.client.chance();
    match chance.between(0, 8) {
        0 => Delay::Steps(chance.between(2, 6)),
        1 => Delay::Time(Duration::from_micros(chance.between(0, 8_000_000) >> chance.between(0, 10))),
        _ => Delay::Steps(1),
    }
}

//! The consumer of one worker. It owns one partition, and its offsets are committed only by transactions.

use crate::history::{Place, Read};
use crate::workload::setup::Setup;
use crate::workload::{client, reader};
use anyhow::Context;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerGroupMetadata};
use rdkafka::error::KafkaResult;
use rdkafka::{Offset, TopicPartitionList};
use std::time::Duration;

pub const GROUP: &str = "chaos-transactions";
const ASK: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(5);
const POLLED_MAX: usize = 20;

pub struct Input {
    consumer: BaseConsumer,
    place: Place,
    setup: Setup,
}

impl Input {
    pub fn new(place: Place, setup: &Setup) -> KafkaResult<Input> {
        let consumer = client::consumer(&setup.bootstrap, "txn-input").set("group.id", GROUP).create()?;
        Ok(Input { consumer, place, setup: setup.clone() })
    }

    /// Goes to the group's offset. The coordinator must hold it back while a transaction may still change it.
    pub fn rewind(&self) -> anyhow::Result<()> {
        let answer = self.consumer.committed_offsets(self.at(0)?, ASK)?;
        let committed = answer.elements().pop().context("the answer has no partition")?;
        committed.error()?;
        let offset = if let Offset::Offset(offset) = committed.offset() { offset } else { 0 };
        Ok(self.consumer.assign(&self.at(offset)?)?)
    }

    pub fn poll(&self) -> Vec<Read> {
        let next = || reader::note(&self.consumer.poll(POLL)?.ok()?, &self.setup.places, self.setup.clock);
        std::iter::from_fn(next).take(POLLED_MAX).collect()
    }

    pub fn at(&self, offset: i64) -> KafkaResult<TopicPartitionList> {
        let (name, mut list) = (self.setup.name(self.place), TopicPartitionList::new());
        list.add_partition_offset(&name.topic, name.partition, Offset::Offset(offset))?;
        Ok(list)
    }

    pub fn group(&self) -> ConsumerGroupMetadata {
        self.consumer.group_metadata().expect("the consumer has a group id")
    }
}

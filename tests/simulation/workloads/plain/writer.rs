//! A producer of one partition. An idempotent one may sit behind a slow proxy, give up batches, and wrap its sequence.

use super::traffic::{PROGRESS_MAX, Traffic};
use crate::clients::client::Client;
use crate::clients::producer::{IN_FLIGHT_MAX, Producer};
use crate::clients::slow_proxy::SlowProxy;
use crate::report;
use crate::run::Needs;
use bytes::Bytes;
use chaos_checker::history::{Outcome, Promise};
use std::ops::Range;
use std::rc::Rc;

impl Traffic {
    pub(super) async fn produce(&self, client: &Rc<Client>, number: u16, promise: Promise, partition: i32) {
        let progress = self.run.progress(
            format_args!("writes of {} to partition {partition}", client.name),
            Needs::Partition(self.topic.clone(), partition),
            PROGRESS_MAX,
        );
        let (mut producer, mut has_written) = (self.new_producer(client, promise, partition).await, false);
        let pause_max_ms = *client.chance().choose(&[100, 400, 400, 1_500]);
        let pipelines_one_in = *client.chance().choose(&[1, 3]);
        while !self.run.is_stopping() {
            // A log that does not know the producer cannot tell that a batch in mid-sequence has overtaken another.
            let may_pipeline = promise.once && (has_written || producer.next_sequence == 0);
            let is_pipelined = may_pipeline && client.chance().one_in(pipelines_one_in);
            let in_flight = if is_pipelined { client.chance().between(2, IN_FLIGHT_MAX as u64 + 1) } else { 1 };
            let (batches, sends): (Vec<_>, Vec<_>) =
                (0..in_flight).map(|_| self.new_batch(&mut producer, number)).unzip();
            if producer.proxy.is_some() && client.chance().one_in(12) {
                let leaves_gap = has_written && is_pipelined && client.chance().one_in(3);
                self.give_up(&mut producer, batches, leaves_gap.then(|| sends[0].start..sends[sends.len() - 1].end))
                    .await;
                continue;
            }
            let on_ack = |batch: usize, base: i64| {
                progress.made();
                self.note_ack(client, sends[batch].clone(), base);
            };
            producer.send_all(&batches, on_ack).await;
            has_written = true;
            client.pause(0, pause_max_ms).await;
        }
    }

    async fn new_producer(&self, client: &Rc<Client>, promise: Promise, partition: i32) -> Producer {
        if !promise.once {
            return Producer {
                acks: if promise.kept { -1 } else { 1 },
                ..Producer::new(client, &self.topic, partition)
            };
        }
        let proxy = SlowProxy::draw(&Client::new(&client.cluster, format_args!("{}-{partition}", client.name)));
        // A log lets a producer that it does not know begin anywhere, so this one may be about to wrap around.
        let is_old = client.chance().one_in(3);
        let next_sequence = if is_old { i32::MAX - client.chance().between(0, 80) as i32 } else { 0 };
        Producer { proxy, next_sequence, ..Producer::idempotent(client, &self.topic, partition).await }
    }

    /// Leaves batches to the proxy, and goes on in the next epoch, as a producer does after its delivery timeout
    /// (KIP-360). With `sends_behind_gap` the first batch is lost, so the log must take none of these sends.
    async fn give_up(&self, producer: &mut Producer, batches: Vec<Bytes>, sends_behind_gap: Option<Range<usize>>) {
        let (Some(proxy), Some((id, epoch))) = (&producer.proxy, producer.identity) else { return };
        let sent = batches.into_iter().skip(sends_behind_gap.is_some().into());
        let requests = Vec::from_iter(sent.map(|batch| vec![producer.addressed(batch)]));
        sends_behind_gap
            .into_iter()
            .flatten()
            .for_each(|at| self.history.borrow_mut().sends[at].outcome = Outcome::Failed);
        producer.abandon(&requests, proxy.any_delay()).await;
        (producer.identity, producer.next_sequence) = (Some((id, epoch + 1)), 0);
        report::count("epochs raised by producers", 1);
    }
}

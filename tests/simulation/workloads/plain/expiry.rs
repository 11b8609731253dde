//! Lets idempotent producers fall silent, in runs with a short `producer.id.expiration.ms`.
//!
//! A producer learns whether the log still knows it by sending its last batch again: the offset stays, or is a new one.

use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::cluster::clocks;
use crate::run::{Phase, Run, within};
use crate::{machine, report};
use bytes::Bytes;
use highwater_platform::clock;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "plain-expiry";
/// The time in which a healthy leader forgets a producer that is due.
const REMOVAL_MAX: Duration = Duration::from_secs(15);

/// A producer that has written one batch.
struct Sleeper {
    producer: Producer,
    batch: Bytes,
    offset: i64,
    sent_at: Duration,
}

/// Creates the topic if producers expire in this run. The future plays until the run has stopped.
pub async fn prepare(run: &Rc<Run>, checker: &Client) -> Option<impl Future<Output = ()> + use<>> {
    let expiration = Duration::from_millis(run.plan.shape.configs.get("producer.id.expiration.ms")?.parse().ok()?);
    checker.create_topic(TOPIC, 1, &[]).await;
    let (run, client) = (run.clone(), Client::of_any_age(&run.cluster, TOPIC));
    Some(async move {
        let sleepers = (0..3).map(|number| run.spawn_client(number, sleep_often(run.clone(), number, expiration)));
        futures::future::join_all(sleepers).await;
        await_expiry(&client, expiration).await;
    })
}

async fn sleep_often(run: Rc<Run>, number: usize, expiration: Duration) {
    let client = Client::of_any_age(&run.cluster, format_args!("{TOPIC}-{number}"));
    while !run.is_stopping() {
        let mut sleeper = Sleeper::write(&client).await;
        let percent = client.chance().between(30, 200) as u32;
        let _ = tokio::time::timeout(expiration * percent / 100, run.reaches(Phase::Stopping)).await;
        if client.chance().one_in(3) {
            // As in Kafka, a producer may go on with its sequence, whether the log knows it or not.
            sleeper.producer.send(&[(None, None)]).await;
        } else if sleeper.is_forgotten(expiration).await {
            report::count("producers that expired", 1);
        }
    }
}

async fn await_expiry(client: &Rc<Client>, expiration: Duration) {
    let sleeper = Sleeper::write(client).await;
    within(expiration + REMOVAL_MAX, "a silent producer was not forgotten", async || {
        client.pause(300, 500).await;
        sleeper
            .is_forgotten(expiration)
            .await
            .then_some(())
            .ok_or_else(|| format!("it wrote {TOPIC}@{}", sleeper.offset))
    })
    .await;
}

impl Sleeper {
    async fn write(client: &Rc<Client>) -> Sleeper {
        let (mut producer, sent_at) = (Producer::idempotent(client, TOPIC, 0).await, machine::now());
        // A record's timestamp must not count as the time of its producer's last write.
        let batch = producer.batch_with(1, |batch| batch.append(clock::wall_ms() - 3_600_000, None, None, &[]));
        let mut sleeper = Sleeper { producer, batch, offset: -1, sent_at };
        sleeper.offset = sleeper.send().await;
        sleeper
    }

    /// Fails the run if the log has forgotten the producer before any clock has shown the expiration time.
    async fn is_forgotten(&self, expiration: Duration) -> bool {
        let (offset, client) = (self.send().await, &self.producer.client);
        let age = clocks::wall_age_max(&client.cluster, self.sent_at);
        if offset != self.offset && age < expiration {
            let evidence =
                format_args!("{} wrote {TOPIC}@{} again at {offset}, after {age:.3?}", client.name, self.offset);
            report::fail("producer expired early", evidence);
        }
        offset != self.offset
    }

    async fn send(&self) -> i64 {
        let mut offset = -1;
        self.producer.send_all(std::slice::from_ref(&self.batch), |_, base| offset = base).await;
        offset
    }
}
